/** Draws one step of an experiment: a ring, the data of each node, and the calls. */

import { bandPath, html, point } from "./dashboard.js";
import { Flights } from "./flights.js";
import { colourOf } from "./parts.js";
import { CENTRE, Disc, Person, placed } from "./stage.js";

const RADIUS = 130;

export function StepPicture({ nodes, ring, ringBefore, messages, calls }) {
  const isRing = nodes.every(({ name, share }) => name !== "" && share === undefined);
  const sent = messages.map(({ from, to, text, hasArrived }) =>
    `${from} → ${to}: ${text}${hasArrived ? "" : " (lost)"}`
  );
  return html`
    ${isRing && html`<${MessageRing} ...${{ nodes, messages }} />`}
    ${ring && html`<${HashRing} ...${{ ring, ringBefore }} />`}
    <ul class="holds">${nodes.map(drawHolds)}</ul>
    <ul class="calls">${countRepeats(calls)}</ul>
    ${sent.length > 0 && html`
      <details>
        <summary>All messages</summary>
        <ul>${countRepeats(sent)}</ul>
      </details>
    `}
  `;
}

function countRepeats(lines) {
  return [...Map.groupBy(lines, (line) => line)]
    .map(([line, { length }]) => html`<li>${line}${length > 1 && ` (${length} times)`}</li>`);
}

function drawHolds({ name, isUp, holds, share }) {
  if (name === "") return html`<li class="dots">${holds}</li>`;
  return html`
    <li style=${isUp ? colourOf(name) : {}}>
      <b>${name}${!isUp && " ✕"}</b>
      ${share !== undefined && html`<span class="share"><i style=${{ width: `${100 * share}%` }} /></span>`}
      <span>${holds.join(" · ") || "nothing"}</span>
    </li>
  `;
}

function MessageRing({ nodes, messages }) {
  const places = new Map(
    nodes.map(({ name }, index) => [name, point(2 * Math.PI * index / nodes.length, RADIUS)]),
  );
  const corners = [-1.15, 1.15, -1.99, 1.99].map((angle) => point(angle, 300));
  const people = [];
  for (const { from, to } of messages) {
    if (places.has(from)) continue;
    const distance = ({ x, y }) => Math.hypot(x - places.get(to).x, y - places.get(to).y);
    places.set(from, corners.sort((a, b) => distance(a) - distance(b)).shift());
    people.push(html`<${Person} name=${from} place=${places.get(from)} />`);
  }
  const flights = messages.map(({ from, to, text, hasArrived }) => (
    { from, to, label: text.split(" ")[0], kind: "request", isLost: !hasArrived }
  ));
  const drawNode = ({ name, isUp }) => html`
    <g style=${placed(places.get(name))}>
      <${Disc} name=${name.replace("node", "n")} className=${isUp ? "up owner" : "dead"} note=${isUp
        ? ""
        : "down"} />
    </g>
  `;
  return html`
    <svg class="ring" viewBox="-70 70 620 330" aria-hidden="true">
      <circle class="floor" cx=${CENTRE} cy=${CENTRE} r=${RADIUS} />
      ${people}${nodes.map(drawNode)}
      <${Flights} ...${{ flights, places }} />
    </svg>
  `;
}

/** The keys in the order of their hashes, in the colours of their owners. Keys with a new owner stand out. */
function HashRing({ ring, ringBefore }) {
  const hasMoved = (index) => ring[index] !== ringBefore[index];
  const starts = [...ring.keys()].filter((index) =>
    ring[index] !== ring[index - 1] || hasMoved(index) !== hasMoved(index - 1)
  );
  const width = 2 * Math.PI / ring.length;
  const arcs = starts.map((start, index) => {
    const name = ring[start];
    const span = { from: start * width, to: (starts[index + 1] ?? ring.length) * width };
    return html`<path class=${hasMoved(start) ? "arc moved" : "arc"} style=${colourOf(name)} d=${
      bandPath(span, { inner: 96, outer: RADIUS })
    } />`;
  });
  return html`<svg class="ring" viewBox="0 100 480 280" aria-hidden="true">${arcs}</svg>`;
}
