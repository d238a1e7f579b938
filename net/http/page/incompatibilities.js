/** A cluster-wide table of Redis incompatibilities: refused commands, and multi-key writes and transactions. */

import { html } from "./preact.js";
import { useFew } from "./health.js";
import { Heading } from "./source.js";
import { number } from "./words.js";

/** How many rows are shown until the user expands the table. */
const FEW = 8;
const OUTCOMES = {
  "unsupported": "Refused: not supported",
  "several-keys": "Refused for several keys",
  "script-command": "Lua script refused: it calls an unsupported command",
  "forbidden": "Refused for lack of permission",
  "not-isolated": "over several keys: not isolated",
};

export function Incompatibilities({ members, asOf }) {
  const all = members.flatMap(({ summary }) => summary?.incompatibilities ?? []);
  const rows = [...Map.groupBy(all, ({ reason, command }) => `${reason} ${command}`)]
    .map(([id, same]) => ({ ...same[0], id, count: same.reduce((sum, { count }) => sum + count, 0) }))
    .sort((a, b) => b.count - a.count);
  const [shown, more] = useFew(rows, FEW, "command");
  if (rows.length === 0) return null;
  return html`
    <section class="incompatibilities" aria-labelledby="incompatibilities">
      <header>
        <${Heading} id="incompatibilities" title="Redis compatibility issues" asOf=${asOf} />
      </header>
      <p>Applications often hide these errors. A member's counts reset when it restarts.
        ${members.some(({ summary }) => summary === null) &&
          " Members that do not report are not included."}</p>
      <ol>
        ${shown.map(({ id, command, reason, count }) => html`
          <li key=${id}>
            <code>${command}</code>
            <span>${OUTCOMES[reason]}</span>
            <span class="figure">${number(count)}</span>
          </li>
        `)}
      </ol>
      ${more}
    </section>
  `;
}
