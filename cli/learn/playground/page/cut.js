/** Draws a network partition as a shaded area around the isolated nodes. The area does not cover the hash ring. */

import { html, point, SIDE } from "./dashboard.js";

const INNER = 164;
const OUTER = 325;
/** The angle between the partition's boundary line and the centre of the nearest isolated node, in radians. */
const MARGIN = 0.34;

/** `angles` maps node names to their angles in radians. Adjacent isolated nodes share one boundary line. */
export function Cut({ nodes, angles }) {
  const circle = nodes.toSorted((a, b) => angles.get(a.name) - angles.get(b.name));
  const drawFrom = (first, index) => {
    if (!first.isCutOff || circle.at(index - 1).isCutOff) return null;
    const onwards = [...circle.slice(index), ...circle.slice(0, index)];
    const last = onwards[onwards.findIndex(({ isCutOff }) => !isCutOff) - 1];
    const [from, to] = [first, last].map(({ name }) => angles.get(name));
    return drawSector(from - MARGIN, to + MARGIN + (to < from ? 2 * Math.PI : 0));
  };
  return html`
    <radialGradient id="far-side" gradientUnits="userSpaceOnUse" cx=${SIDE / 2} cy=${SIDE / 2} r=${OUTER}>
      <stop offset="0.5" stop-opacity="0.16" />
      <stop offset="1" stop-opacity="0" />
    </radialGradient>
    <g>${circle.map(drawFrom)}</g>
  `;
}

function drawSector(from, to) {
  const at = (angle, radius) => Object.values(point(angle, radius)).join(" ");
  const middle = (from + to) / 2;
  // Draw each arc as two halves. Each half is under 180 degrees, so SVG's large-arc flag is never needed.
  const arc = (end, radius) =>
    [middle, end].map((angle) => `A${radius} ${radius} 0 0 ${end > middle ? 1 : 0} ${at(angle, radius)}`)
      .join("");
  const line = `M${at(from, OUTER)}L${at(from, INNER + 30)}Q${at(from, INNER)} ${at(from + 0.18, INNER)}` +
    `${arc(to - 0.18, INNER)}Q${at(to, INNER)} ${at(to, INNER + 30)}L${at(to, OUTER)}`;
  return html`
    <path class="far-side" fill="url(#far-side)" d=${line + arc(from, OUTER)} />
    <path class="cut" d=${line} />
  `;
}
