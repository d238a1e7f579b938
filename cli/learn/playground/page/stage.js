/** Draws the cluster: the ring in the middle, the nodes around it, and the shoppers. */

import { NODES } from "../core/actions.ts";
import { sidesIn } from "../core/views.ts";
import { Cut } from "./cut.js";
import { html, point, SIDE } from "./dashboard.js";
import { Flights } from "./flights.js";
import { abbreviate, clip, colourOf } from "./parts.js";
import { Tiles } from "./tiles.js";

const RADIUS = 210;
export const CENTRE = SIDE / 2;
const NODE_RADIUS = 35;
/** The angle of each node in degrees, by initial cluster size. Added nodes fill the gaps, so that no node moves. */
const SEATS = { 3: [0, 120, 240, 65, 295, 160, 200], 5: [0, 72, 144, 216, 288, 180, 108] };
const SHOPPER_PLACES = [["Ann", point(-0.72, 400)], ["Bob", point(0.72, 400)]];
const CHIP = { width: 96, height: 31, limit: 3 };

export function placed({ x, y }) {
  return { transform: `translate(${x}px, ${y}px)` };
}

export function Stage(
  { snapshot, view: { controls: { via }, ringBefore, founders }, player, selected, onSelect },
) {
  const { nodes, owners } = snapshot;
  const { beat, isPaused, durationMs } = player;
  const angles = new Map(
    nodes.map(({ name }) => [name, SEATS[founders][NODES.indexOf(name)] * Math.PI / 180]),
  );
  const places = new Map([
    ...SHOPPER_PLACES,
    ...[...angles].map(([name, angle]) => [name, point(angle, RADIUS)]),
  ]);
  const drawNode = (node) => html`
    <g key=${node.name} style=${placed(places.get(node.name))}>
      <${Holdings} node=${node} angle=${angles.get(node.name)} />
      <${NodeButton} ...${{ node, onSelect }} isOwner=${owners.includes(
        node.name,
      )} isOpen=${node.name === selected} />
    </g>
  `;
  return html`
    <svg class="ring" viewBox="-106 -104 692 672" role="group" aria-label="The ring" onClick=${() =>
      onSelect(null)}>
      <${Cut} ...${{ nodes, angles }} />
      ${SHOPPER_PLACES.map(([name, place]) =>
        html`<${Person} ...${{ name, place }} node=${places.get(via[name])} />`
      )}
      <${Tiles} ...${{ snapshot, ringBefore, selected }} />
      ${!selected && html`<${Legend} snapshot=${snapshot} isBrief=${Boolean(beat)} />`}
      ${nodes.map(drawNode)}
      ${beat &&
        html`<${Flights} key=${beat} flights=${beat.flights} places=${places} durationMs=${
          isPaused ? null : durationMs
        } />`}
    </svg>
  `;
}

/** The legend in the centre of the ring. With `isBrief` it shows only the key, to leave room for the messages. */
function Legend({ snapshot, isBrief }) {
  const key = `“${clip(snapshot.key, 8)}”`;
  if (isBrief) return html`<text class="legend" ...${point(0, 0)}>${key}</text>`;
  const { owners } = snapshot;
  const [near, far] = sidesIn(snapshot).map((side) => side.map(({ name }) => name).join(" "));
  const note = near && far
    ? html`
      <text y="29">${near}</text>
      <path class="cut" d="M-47 43H47" />
      <text class="far" y="57">${far}</text>
    `
    : html`
      <text y="33">Click a node</text>
      <text y="54">to break it</text>
    `;
  return html`
    <g class="legend" style=${placed(point(0, 0))}>
      <text y="-38">${key} lives on</text>
      <text class="big" y="-9">${owners.toSorted().join(owners.length > 3 ? " " : " · ")}</text>
      ${note}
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

function NodeButton({ node: { name, state, isCutOff }, isOwner, isOpen, onSelect }) {
  let note = "";
  if (state !== "up") note = state;
  else if (isCutOff) note = "isolated";
  else if (isOwner) note = "owner";
  const toggle = (event) => {
    event.preventDefault();
    event.stopPropagation();
    onSelect(isOpen ? null : name);
  };
  const onKeyDown = (event) => {
    if (["Enter", " "].includes(event.key)) toggle(event);
  };
  return html`
    <g id=${name} role="button" tabindex="0" aria-label=${`${name} ${note}`} aria-expanded=${isOpen}
      onClick=${toggle}
      onKeyDown=${onKeyDown}>
      <circle class="halo" r=${NODE_RADIUS + 5} />
      <${Disc} ...${{ name, note }} className=${`${state} ${isOwner ? "owner" : ""}`} />
    </g>
  `;
}

export function Disc({ name, note, className }) {
  return html`
    <g class=${`disc ${className}`} style=${colourOf(name)}>
      <circle r=${NODE_RADIUS} />
      <text class="name" y=${note ? -8 : 0}>${name}</text>
      <text class="note" y="13">${note}</text>
    </g>
  `;
}

/** The values and hints of a node, in a stack outside of the ring. */
function Holdings({ node: { copy, hints, isStale, state }, angle }) {
  const chips = [
    ...(copy?.siblings ?? []).map(({ value }) => ({ className: "value", text: abbreviate(value, 3) })),
    ...hints.map(({ target }) => ({ className: "hint", text: `hint for ${target}` })),
    ...isStale ? [{ className: "stale", text: "stale" }] : [],
  ];
  if (chips.length > CHIP.limit) {
    chips.push({ className: "more", text: `${chips.splice(CHIP.limit - 1).length} more` });
  }
  const [dx, dy] = [Math.sin(angle), -Math.cos(angle)];
  const reach = (size, direction) => (size / 2 + NODE_RADIUS + 8) / Math.abs(direction);
  const distance = Math.min(reach(CHIP.width, dx), reach(chips.length * CHIP.height, dy));
  return chips.map(({ className, text }, index) => {
    const place = { x: dx * distance, y: dy * distance + (index - (chips.length - 1) / 2) * CHIP.height };
    return html`
      <g key=${index + text} class=${`chip ${className} ${state}`} style=${placed(place)}>
        <rect x=${-CHIP.width / 2} y="-14" width=${CHIP.width} height="28" rx="9" />
        <text>${text}</text>
      </g>
    `;
  });
}
