/** The table of members. */

import { html, useState } from "./preact.js";
import { Plan } from "./plan.js";
import { Mark } from "./ring.js";
import { compare } from "./ring_shape.js";
import { hasCurrentReport, useFew } from "./health.js";
import { Heading } from "./source.js";
import { duration, number, size } from "./words.js";

/** How many members are shown at first. */
const FEW = 12;
/** A disk that is fuller than this gets the colour of a warning. */
const FULL_SHARE = 0.85;
const STATES = { alive: "alive", suspect: "does not answer", down: "down" };
const PAST_STATES = { alive: "was alive", suspect: "did not answer", down: "was down" };

/** The columns with figures. `figure` returns a member's number, and `text` formats it. */
const COLUMNS = [
  { name: "Keys", meaning: "Number of keys stored", figure: ({ summary }) => summary.keys, text: number },
  {
    name: "Data",
    meaning: "Size of the data on disk",
    figure: ({ summary }) => summary.diskBytes,
    text: size,
  },
  {
    name: "Disk",
    meaning: "Disk usage, including other programs",
    figure: ({ summary: { freeBytes, totalBytes } }) => totalBytes ? 1 - freeBytes / totalBytes : null,
    text: (share, { freeBytes, totalBytes }) => html`
      <span class=${share > FULL_SHARE ? "disk warning" : "disk"} title=${`${size(freeBytes)} free`}>
        <span class="gauge"><span style=${{ width: `${100 * share}%` }} /></span>
        ${Math.round(100 * share)} % <small>of ${size(totalBytes)}</small></span>
    `,
  },
  {
    name: "Requests/s",
    meaning: "Client requests per second",
    figure: ({ rates }) => rates && rates.reads + rates.writes + rates.failures,
    text: number,
  },
  {
    name: "Latency",
    meaning: "99th percentile (p99) of request latency",
    figure: ({ summary }) => summary.p99Ms,
    text: duration,
  },
  {
    name: "In sync",
    meaning: "When all its partitions last matched the other replicas",
    figure: ({ summary }) => summary.oldestComparedMs,
    text: (ms) => `${duration(ms)} ago`,
  },
  {
    name: "CPU",
    meaning: "CPU usage, as a percentage of one core",
    figure: ({ rates }) => rates && rates.cpu,
    text: (share) => `${Math.round(100 * share)} %`,
  },
  { name: "Memory", meaning: "Memory in use", figure: ({ summary }) => summary.residentBytes, text: size },
];

function figureOf(member, column) {
  return hasCurrentReport(member) ? COLUMNS[column].figure(member) : null;
}

export function Members({ overview, asOf, marks, pointed, onPoint, plan, canChange, onPlan }) {
  const { members, node } = overview;
  const [order, setOrder] = useState({ column: null, isUp: false });
  const [wanted, setWanted] = useState("");
  const found = members.filter(({ address, zone }) => `${address} ${zone}`.includes(wanted.trim()));
  const [shown, more] = useFew(sort(found, order), FEW, "member");
  const version = members.find(({ id }) => id === node)?.summary?.version;
  const sortBy = (column) => setOrder({ column, isUp: order.column === column && !order.isUp });
  return html`
    <section class="members" aria-labelledby="members">
      <header>
        <${Heading} id="members" title="Members" asOf=${asOf} />
        ${members.length > FEW && html`
          <input type="search" placeholder="Address or zone" value=${wanted}
            aria-label="Show only members with this address or zone" onInput=${({ target }) =>
              setWanted(target.value)} />
        `}
        ${canChange &&
          html`<button onClick=${() => onPlan({ kind: "join", member: null })}>Add a member</button>`}
      </header>
      ${plan && html`<${Plan} key=${plan.member} ...${{ plan, overview, onPlan }} />`}
      <table>
        <thead><tr>
          <th scope="col">Member</th><th scope="col">State</th>
          ${COLUMNS.map(({ name, meaning }, column) => html`
            <th scope="col" class="figure" title=${meaning}
              aria-sort=${order.column !== column ? "none" : order.isUp ? "ascending" : "descending"}>
              <button class="plain" onClick=${() => sortBy(column)}>${name}</button></th>
          `)}
          <td></td>
        </tr></thead>
        <tbody>
          ${shown.map((member) => html`
            <${Row} key=${member.id} mark=${marks.get(member.id)}
              ...${{ member, version, asOf, pointed, onPoint, onPlan: canChange && onPlan }} />
          `)}
        </tbody>
      </table>
      ${found.length === 0 && html`<p>No member has “${wanted}” in its address or zone.</p>`}
      ${more}
    </section>
  `;
}

/** Sorts by the chosen column. If none is chosen, members that are suspect or down come first. */
function sort(members, { column, isUp }) {
  const valueOf = (member) => figureOf(member, column) ?? -1;
  const isAway = ({ liveness }) => liveness === "alive" ? 0 : 1;
  return members.toSorted((a, b) =>
    column === null ? isAway(b) - isAway(a) || compare(a, b) : (isUp ? 1 : -1) * (valueOf(a) - valueOf(b))
  );
}

/** One member's row. `version` is that of the node that served the page; a different version is highlighted. */
function Row({ member, mark, version, asOf, pointed, onPoint, onPlan }) {
  const { id, address, zone, liveness, silentMs, summary, overdueMs } = member;
  const isAway = liveness !== "alive";
  const hasFigures = hasCurrentReport(member);
  const silence = overdueMs === undefined ? "" : ` for ${duration(overdueMs)}`;
  const tone = version && summary?.version !== version ? "warning" : "";
  return html`
    <tr class=${pointed === id ? "pointed" : ""} onPointerEnter=${() => onPoint(id)} onPointerLeave=${() =>
      onPoint(null)}>
      <th scope="row"><${Mark} mark=${mark} isAway=${isAway} /> <span class="address">${address}</span>
        <small class="details">zone ${zone}${summary &&
          html`, <span class=${tone}>v${summary.version}</span>`}
        </small></th>
      <td class=${`state ${liveness}`} colspan=${hasFigures ? 1 : 1 + COLUMNS.length}>
        ${(asOf ? PAST_STATES : STATES)[liveness]}
        ${member.isStaged && html`<small> (staged)</small>`}
        ${!isAway && !hasFigures && html`<small class="warning"> (no report${silence})</small>`}
        ${isAway && html`<small> for ${duration(silentMs)}</small>`}</td>
      ${hasFigures && COLUMNS.map(({ name, text }, column) => {
        const figure = figureOf(member, column);
        const style = figure === null ? "figure unknown" : "figure";
        return html`<td class=${style} data-name=${name}>${figure !== null && text(figure, summary)}</td>`;
      })}
      <td class="act">${onPlan && html`
        <button class="plain" aria-label=${`Change ${address}`}
          onFocus=${() => onPoint(id)} onBlur=${() => onPoint(null)}
          onClick=${() =>
            onPlan({ kind: isAway ? "force-remove" : "leave", member: address })}>Change</button>
      `}</td>
    </tr>
  `;
}
