/**
 * The dashboard's version of `denamo top`. Nodes sample calls only on request, so the page polls only while this panel
 * is open.
 */

import { ask } from "./api.js";
import { html, useEffect, useState } from "./preact.js";
import { useEscape } from "./controls.js";
import { Heading, timeIfOld } from "./source.js";
import { reescaped } from "./values.js";
import { databaseInWords, duration, keyOf, number, sentence, size } from "./words.js";

/**
 * The pause after a failure, and between checks of whether a hidden page is visible again. No pause is needed after a
 * successful request, because the sampling itself takes time.
 */
const AGAIN_MS = 2_000;
const ROWS = 10;

export function Top({ source, isAdmin, onFind }) {
  const [isOpen, setOpen] = useState(false);
  const { report, atMs, error } = useSamples(isOpen);
  useEscape(isOpen, () => setOpen(false));
  if (!isAdmin) return null;
  return html`
    <section class="hottest" aria-labelledby="hottest">
      <header>
        <${Heading} id="hottest" title="Hottest keys, tags and users" asOf=${timeIfOld(source, atMs)} />
        <button aria-expanded=${String(isOpen)} onClick=${() => setOpen(!isOpen)}>${isOpen
          ? "Stop counting"
          : "Count calls"}</button>
      </header>
      ${isOpen
        ? html`<${Samples} ...${{ report, error, onFind }} />`
        : html`<p>The members count calls only while this panel is open.</p>`}
    </section>
  `;
}

/** Takes one sample after another while `isOpen`. Returns the last `report` with its time, or the last `error`. */
function useSamples(isOpen) {
  const [state, setState] = useState({});
  useEffect(() => {
    setState({});
    if (!isOpen) return;
    const closed = new AbortController();
    const refresh = async () => {
      if (closed.signal.aborted) return;
      if (document.hidden) {
        setTimeout(refresh, AGAIN_MS);
        return;
      }
      try {
        setState({ report: await ask("top", { signal: closed.signal }), atMs: Date.now() });
        refresh();
      } catch (error) {
        if (closed.signal.aborted) return;
        setState({ error: error.message });
        setTimeout(refresh, AGAIN_MS);
      }
    };
    refresh();
    return () => closed.abort();
  }, [isOpen]);
  return state;
}

function Samples({ report, error, onFind }) {
  const [order, setOrder] = useState("callsPerS");
  if (error) return html`<p class="error">${sentence(error)}</p>`;
  if (!report) return html`<p>Counting calls…</p>`;
  const { total, silent, keys, tags, users, slowest } = report;
  const sums = `${number(total.callsPerS)} calls/s, ${size(Math.round(total.bytesPerS))}/s, ` +
    `${number(total.failedPerS)} failed/s`;
  const warning = `No response from ${silent.join(", ")}. Calls made there are not included.`;
  return html`
    <p>Cluster total: ${sums}</p>
    ${silent.length > 0 && html`<p class="error">${warning}</p>`}
    ${Object.entries({ Key: keys, Tag: tags, User: users }).map(([title, rows]) =>
      rows.length > 0 && html`
        <${Ranking} key=${title} onFind=${title === "Key" ? onFind : null}
          ...${{ title, rows, total, order, setOrder }} />
      `
    )}
    ${slowest.length > 0 && html`<${Slowest} calls=${slowest} />`}
  `;
}

/** A table of keys, tags or users. If `onFind` is given, a click on a name looks it up. */
function Ranking({ title, rows, total, order, setOrder, onFind }) {
  const sorter = (rate, label) => html`
    <th class="figure" aria-sort=${order === rate ? "descending" : "none"}>
      <button class="plain" onClick=${() => setOrder(rate)}>${label}</button>
    </th>
  `;
  const nameOf = ({ name, database = 0 }) => {
    const text = html`<code class="name">${reescaped(name)}</code>${
      database > 0 && ` (${databaseInWords(database)})`
    }`;
    if (onFind === null) return text;
    return html`<button class="plain" onClick=${() =>
      onFind({ name: keyOf(name), database })}>${text}</button>`;
  };
  return html`
    <table>
      <thead>
        <tr>
          <th>${title}</th>
          ${sorter("callsPerS", "Calls/s")}
          ${sorter("bytesPerS", "Bytes/s")}
          <th class="figure">Share</th>
          <th class="figure">Failed/s</th>
        </tr>
      </thead>
      <tbody>
        ${rows.toSorted((a, b) => b[order] - a[order]).slice(0, ROWS).map((row) => html`
          <tr key=${`${row.database} ${row.name}`}>
            <th scope="row">${nameOf(row)}</th>
            <td class="figure">${number(row.callsPerS)}</td>
            <td class="figure">${size(Math.round(row.bytesPerS))}</td>
            <td class="figure">${(100 * row[order] / (total[order] || 1)).toFixed(1)}%</td>
            <td class="figure">${number(row.failedPerS)}</td>
          </tr>
        `)}
      </tbody>
    </table>
  `;
}

function Slowest({ calls }) {
  return html`
    <table>
      <thead>
        <tr>
          <th>Slow call</th>
          ${["Cause", "Took", "Ago"].map((label) => html`<th class="figure">${label}</th>`)}
        </tr>
      </thead>
      <tbody>
        ${calls.map(({ command, key, user, member, cause, durationMs, ageMs }) => html`
          <tr>
            <th scope="row"><code class="name">${command} ${reescaped(key)}</code>${user &&
              ` by ${user}`} at ${member}</th>
            <td class="figure">${cause}</td>
            <td class="figure">${duration(durationMs)}</td>
            <td class="figure">${duration(ageMs)}</td>
          </tr>
        `)}
      </tbody>
    </table>
  `;
}
