/**
 * Draws the hash ring. The partitions run clockwise from the top, and each has one tile per replica, in the colour of
 * its owner. So a tile never moves: a membership change can only recolour it.
 */

import { bandPath, html, point } from "./dashboard.js";
import { colourOf } from "./parts.js";

const INNER = 108;
const OUTER = 156;

/**
 * Highlights the tiles of the `selected` node. If no node is selected, highlights the tiles of the key's partition and
 * the tiles that have a new owner.
 */
export function Tiles({ snapshot: { ring, partition, nodes }, ringBefore, selected }) {
  const width = 2 * Math.PI / ring.length;
  const spanOf = (index) => ({ from: index * width, to: (index + 1) * width });
  const drawTile = (index, name, copy) => {
    const height = (OUTER - INNER) / ring[index].length;
    const outer = OUTER - copy * height;
    const angle = (index + 0.5) * width;
    const { x, y } = point(angle, outer - height / 2);
    const degrees = angle * 180 / Math.PI + (Math.cos(angle) < 0 ? 180 : 0);
    const isUp = nodes.some((node) => node.name === name && node.state === "up");
    const isLit = selected ? name === selected : index === partition || !ringBefore[index].includes(name);
    return html`
      <g class=${isLit ? "tile lit" : "tile"} style=${isUp ? colourOf(name) : {}}>
        <path d=${bandPath(spanOf(index), { inner: outer - height, outer })} />
        <text transform=${`translate(${x} ${y}) rotate(${degrees})`} font-size=${Math.min(
          13,
          height - 2,
        )}>${name}</text>
      </g>
    `;
  };
  const drawPartition = (owners, index) => html`
    <g class="partition">
      <title>Partition ${index}, owned by ${owners.toSorted().join(", ")}</title>
      ${owners.map((name, copy) => drawTile(index, name, copy))}
    </g>
  `;
  const pointer = [[0, 4], [-0.09, 17], [0.09, 17]]
    .map(([aside, inwards]) => point((partition + 0.5) * width + aside, INNER - inwards));
  return html`
    <g>${ring.map(drawPartition)}</g>
    <g class="key">
      <path d=${bandPath(spanOf(partition), { inner: INNER, outer: OUTER })} />
      <polygon points=${pointer.map(({ x, y }) => `${x},${y}`).join(" ")} />
    </g>
  `;
}
