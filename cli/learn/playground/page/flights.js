/** Draws each message as an arrow along which its label moves. Without animation, the label sits at the midpoint. */

import { html } from "./dashboard.js";

/** The gap between the end of an arrow and the centre of a machine. */
const CLEARANCE = 42;

/** `places` maps the names of machines to points. Without `durationMs`, nothing moves. */
export function Flights({ flights, places, durationMs }) {
  const drawable = flights.filter(({ from, to }) => from !== to && places.has(from) && places.has(to));
  const arrows = [...Map.groupBy(drawable, ({ from, to }) => `${from} ${to}`).values()].map((same) => {
    const { from, to, label, kind, isLost } = same.find(({ kind }) => kind !== "background") ?? same[0];
    const hasReverse = drawable.some((other) => other.from === to && other.to === from);
    const text = isLost ? `${label} ✕` : label;
    return {
      className: `flight ${isLost ? "lost" : kind}`,
      label: kind === "background" ? "" : text,
      ...curve(places.get(from), places.get(to), hasReverse ? 40 : 0),
    };
  });
  const trail = ({ className, path, head }) => html`
    <g class=${className}>
      <path class="trail" d=${path} />
      <path d="M2 0L-10 6V-6Z" transform=${head} />
    </g>
  `;
  return html`
    <g class=${durationMs ? "flights moving" : "flights"} style=${{ "--beat": `${durationMs ?? 0}ms` }}>
      ${arrows.map(trail)}${arrows.map(Packet)}
    </g>
  `;
}

function Packet({ className, path, label }) {
  const [width, height] = label === "" ? [10, 10] : [22 + 8.5 * label.length, 26];
  return html`
    <g class=${`${className} packet`} style=${{ offsetPath: `path("${path}")` }}>
      <rect x=${-width / 2} y=${-height / 2} width=${width} height=${height} rx=${height / 2} />
      <text>${label}</text>
    </g>
  `;
}

/** Returns a curve that bends to its right, so that arrows in opposite directions do not overlap. */
function curve(from, to, bend) {
  const direction = (a, b) => Math.atan2(b.y - a.y, b.x - a.x);
  const move = ({ x, y }, angle, by) => ({ x: x + by * Math.cos(angle), y: y + by * Math.sin(angle) });
  const via = move(
    { x: (from.x + to.x) / 2, y: (from.y + to.y) / 2 },
    direction(from, to) + Math.PI / 2,
    bend,
  );
  const [start, end] = [from, to].map((place) => move(place, direction(place, via), CLEARANCE));
  return {
    path: `M${start.x} ${start.y}Q${via.x} ${via.y} ${end.x} ${end.y}`,
    head: `translate(${end.x} ${end.y}) rotate(${direction(via, to) * 180 / Math.PI})`,
  };
}
