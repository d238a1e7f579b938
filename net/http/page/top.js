/**
 * The dashboard's version of `denamo top`. Nodes sample calls only on request, so the page polls only while this panel
 * is open.
 */

import { ask } from "./api.js";
import { html, useEffect, useState } from "./preact.js";
import { duration, number, sentence, size } from "./words.js";

/**
 * The pause after a failure, and between checks of whether a hidden page is visible again. No pause is needed after a
 * successful request, because the sampling itself takes time.
 */
const AGAIN_MS = 2_000;
const ROWS = 10;
const LOCKS_DATABASE = 16;

export function Top() {
  const [isOpen, setOpen] = useState(false);
  return html`
    <section class="hottest" aria-labelledby="hottest">
      <header>
        <h2 id="hottest">Hottest keys, tags and users</h2>
        <button aria-expanded=${String(isOpen)} onClick=${() => setOpen(!isOpen)}>${isOpen
          ? "Stop counting"
          : "Count calls"}</button>
      </header>
      ${isOpen ? html`<${Samples} />` : html`<p>The members count calls only while this panel is open.</p>`}
    </section>
  `;
}

function Samples() {
  const [{ report, error }, setState] = useState({});
  const [order, setOrder] = useState("callsPerS");
  useEffect(() => {
    const closed = new AbortController();
    const refresh = async () => {
      if (closed.signal.aborted) return;
      if (document.hidden) {
        setTimeout(refresh, AGAIN_MS);
        return;
      }
      try {
        setState({ report: await ask("top", { signal: closed.signal }) });
        refresh();
      } catch (error) {
        if (error.code === "forbidden") {
          return setState({ error: "this panel requires the admin role" });
        }
        setState({ error: error.message });
        setTimeout(refresh, AGAIN_MS);
      }
    };
    refresh();
    return () => closed.abort();
  }, []);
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
      rows.length > 0 && html`<${Ranking} key=${title} ...${{ title, rows, total, order, setOrder }} />`
    )}
    ${slowest.length > 0 && html`<${Slowest} calls=${slowest} />`}
  `;
}

function Ranking({ title, rows, total, order, setOrder }) {
  const sorter = (rate, label) =>
    html`
      <th class="figure" aria-sort=${order === rate ? "descending" : "none"}>
        <button class="plain" onClick=${() => setOrder(rate)}>${label}</button>
      </th>
    `;
  const placeOf = ({ database }) =>
    database && (database === LOCKS_DATABASE ? " (lock)" : ` (db ${database})`);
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
        ${rows.toSorted((a, b) => b[order] - a[order]).slice(0, ROWS).map((row) =>
          html`
            <tr>
              <th scope="row"><code>${row.name}</code>${placeOf(row)}</th>
              <td class="figure">${number(row.callsPerS)}</td>
              <td class="figure">${size(Math.round(row.bytesPerS))}</td>
              <td class="figure">${(100 * row[order] / (total[order] || 1)).toFixed(1)}%</td>
              <td class="figure">${number(row.failedPerS)}</td>
            </tr>
          `
        )}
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
        ${calls.map(({ command, key, user, member, cause, durationMs, ageMs }) =>
          html`
            <tr>
              <th scope="row"><code>${command} ${key}</code>${user && ` by ${user}`} at ${member}</th>
              <td class="figure">${cause}</td>
              <td class="figure">${duration(durationMs)}</td>
              <td class="figure">${duration(ageMs)}</td>
            </tr>
          `
        )}
      </tbody>
    </table>
  `;
}
