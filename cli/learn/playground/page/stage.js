/**
 * Draws the ring. As in the dashboard, the partitions stand beside their first owner, and thinner bands show their
 * further owners. So a partition visibly travels when it gets another first owner.
 */

import { bandPath, html, point, SIDE } from "./dashboard.js";
import { Flights } from "./flights.js";
import { abbreviate, clip, colourOf } from "./parts.js";

export const RADIUS = 186;
export const CENTRE = SIDE / 2;
const NODE_RADIUS = 35;
/** The angle on each side of a node that has no partition. */
const NODE_GAP = 0.23;
const SHOPPER_PLACES = [["Ann", point(-0.74, 384)], ["Bob", point(0.74, 384)]];
const CHIP = { width: 96, height: 31, limit: 3 };

export function placed({ x, y }) {
  return { transform: `translate(${x}px, ${y}px)` };
}

export function Stage({ snapshot, via, player, selected, onSelect }) {
  const { nodes, owners } = snapshot;
  const { beat, isPaused, durationMs } = player;
  const angles = new Map(nodes.map(({ name }, index) => [name, 2 * Math.PI * index / nodes.length]));
  const places = new Map([
    ...SHOPPER_PLACES,
    ...[...angles].map(([name, angle]) => [name, point(angle, RADIUS)]),
  ]);
  const drawNode = (node) =>
    html`
      <g key=${node.name} class="placed" style=${placed(places.get(node.name))}>
        <${Holdings} node=${node} angle=${angles.get(node.name)} />
        <${NodeButton} ...${{ node, onSelect }} isOwner=${owners.includes(
          node.name,
        )} isOpen=${node.name === selected} />
      </g>
    `;
  return html`
    <svg class="ring" viewBox="-90 -84 660 624" role="group" aria-label="The ring" onClick=${() =>
      onSelect(null)}>
      <circle class="floor" cx=${CENTRE} cy=${CENTRE} r=${RADIUS} />
      ${SHOPPER_PLACES.map(([name, place]) =>
        html`<${Person} ...${{ name, place }} node=${places.get(via[name])} />`
      )}
      <${Partitions} ...${{ snapshot, angles }} />
      ${!beat && !selected && html`<${Legend} snapshot=${snapshot} />`}
      ${nodes.map(drawNode)}
      ${beat &&
        html`<${Flights} key=${beat} flights=${beat.flights} places=${places} durationMs=${
          isPaused ? null : durationMs
        } />`}
    </svg>
  `;
}

function Legend({ snapshot: { key, owners } }) {
  return html`
    <g class="legend" style=${placed(point(0, 0))}>
      <text y="-26">“${clip(key, 14)}” lives on</text>
      <text class="big" y="3">${owners.toSorted().join(" · ")}</text>
      <text y="42">Click a node to break it</text>
    </g>
  `;
}

export function Person({ name, place, node = place }) {
  return html`
    <g class="person">
      <line x1=${place.x} y1=${place.y} x2=${node.x} y2=${node.y} />
      <rect x=${place.x - 32} y=${place.y - 22} width="64" height="44" rx="14" />
      <text ...${place}>${name}</text>
    </g>
  `;
}

function Partitions({ snapshot: { ring, partition, key, nodes }, angles }) {
  const sector = 2 * Math.PI / angles.size - 2 * NODE_GAP;
  const groups = Map.groupBy(ring.keys(), (index) => ring[index][0]);
  // The key's partition stands in the middle of its group, where its label has room.
  const group = groups.get(ring[partition][0]);
  group.splice(group.length >> 1, 0, ...group.splice(group.indexOf(partition), 1));
  const spans = ring.map(([first], index) => {
    const width = sector / groups.get(first).length;
    return { width, angle: angles.get(first) - NODE_GAP - width * (groups.get(first).indexOf(index) + 0.5) };
  });
  const isUp = (name) => nodes.find((node) => node.name === name).state === "up";
  const drawPartition = ({ width, angle }, index) => {
    const span = { from: 0.008 - width / 2, to: width / 2 - 0.008 };
    const drawCopy = (name, copy) => {
      const inner = RADIUS - 6 * copy;
      const path = bandPath(span, { inner, outer: inner + (copy === 0 ? 13 : 4) });
      return html`<path d=${path} style=${isUp(name) ? colourOf(name) : {}} />`;
    };
    return html`
      <g class=${index === partition ? "partition chosen" : "partition"} style=${{ rotate: `${angle}rad` }}>
        <title>Partition ${index}, owned by ${ring[index].join(", ")}</title>
        ${ring[index].map(drawCopy)}
      </g>
    `;
  };
  const { angle } = spans[partition];
  const label = clip(key, 7);
  const place = point(angle, RADIUS + 28 + 4 * label.length * Math.abs(Math.sin(angle)));
  return html`<g>${spans.map(drawPartition)}<text class="key placed" style=${
    placed(place)
  }>${label}</text></g>`;
}

function NodeButton({ node: { name, state, isCutOff }, isOwner, isOpen, onSelect }) {
  const note = state !== "up" ? state : isCutOff ? "cut off" : isOwner ? "owner" : "";
  const toggle = (event) => {
    event.preventDefault();
    event.stopPropagation();
    onSelect(isOpen ? null : name);
  };
  return html`
    <g id=${name} role="button" tabindex="0" aria-label=${`${name} ${note}`} aria-expanded=${isOpen}
      onClick=${toggle}
      onKeyDown=${(event) => ["Enter", " "].includes(event.key) && toggle(event)}>
      <circle class=${isCutOff ? "halo cut" : "halo"} r=${NODE_RADIUS + 5} />
      <${Disc} ...${{ name, note }} look=${`${state} ${isOwner ? "owner" : ""}`} />
    </g>
  `;
}

export function Disc({ name, note, look }) {
  return html`
    <g class=${`disc ${look}`} style=${colourOf(name)}>
      <circle r=${NODE_RADIUS} />
      <text class="name" y=${note ? -8 : 0}>${name}</text>
      <text class="note" y="13">${note}</text>
    </g>
  `;
}

/** The values and hints of a node, in a stack outside of the ring. */
function Holdings({ node: { copy, hints, isStale, state }, angle }) {
  const chips = [
    ...(copy?.siblings ?? []).map(({ value }) => ({ look: "value", text: abbreviate(value, 3) })),
    ...hints.map(({ target }) => ({ look: "hint", text: `hint for ${target}` })),
    ...isStale ? [{ look: "stale", text: "stale" }] : [],
  ];
  if (chips.length > CHIP.limit) {
    chips.push({ look: "more", text: `${chips.splice(CHIP.limit - 1).length} more` });
  }
  const [dx, dy] = [Math.sin(angle), -Math.cos(angle)];
  const reach = (size, direction) => (size / 2 + NODE_RADIUS + 8) / Math.abs(direction);
  const distance = Math.min(reach(CHIP.width, dx), reach(chips.length * CHIP.height, dy));
  return chips.map(({ look, text }, index) => {
    const place = { x: dx * distance, y: dy * distance + (index - (chips.length - 1) / 2) * CHIP.height };
    return html`
      <g key=${index + text} class=${`chip ${look} ${state}`} style=${placed(place)}>
        <rect x=${-CHIP.width / 2} y="-14" width=${CHIP.width} height="28" rx="9" />
        <text>${text}</text>
      </g>
    `;
  });
}
