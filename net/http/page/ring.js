/** The picture of the ring: which members have the copies of the keys, which are missing, and what moves. */

import { html, useMemo } from "./preact.js";
import { anglesOf, arcsOf, copiesOf, middle, placeOf, point, SIDE, zonesOf } from "./ring_shape.js";
import { bandOf, bandPath, chordPath, chordRadius } from "./ring_shape.js";
import { counted, size } from "./words.js";

/** Up to this many members, each has its own colour and letter. In a larger cluster, each zone has a colour. */
const MAX_COLOURS = 8;
/** A chord is an arrow between two members. If there are more chords than this, they are drawn as thin lines. */
const MAX_CHORDS = 16;
const LABEL_RADIUS = 213;

/**
 * Maps the id of each member to its letter, and to the style with its colour. All parts of the page use them. Both come
 * from the member's ordinal in the ring, so they are the same on every node, and a replacement inherits them.
 */
export function marksOf(members) {
  const zones = [...new Set(members.map(({ zone }) => zone))].sort();
  const isSmall = areFew(members);
  return new Map(members.map(({ id, zone, ordinal = 0 }) => {
    const name = `c${(isSmall ? ordinal : zones.indexOf(zone)) % MAX_COLOURS}`;
    let letter = "";
    if (isSmall) letter = ordinal < 26 ? String.fromCharCode(65 + ordinal) : String(ordinal + 1);
    return [id, { ordinal, letter, name, colour: { "--colour": `var(--${name})` } }];
  }));
}

/** Whether there are no more members than colours. A member and its replacement count as one. */
function areFew(members) {
  return new Set(members.map(({ ordinal = 0 }) => ordinal)).size <= MAX_COLOURS;
}

export function Mark({ mark, isAway = false }) {
  return html`<span class=${`mark ${isAway ? "away" : ""}`} style=${mark?.colour}>${mark?.letter}</span>`;
}

/**
 * Returns a sentence that says how many replicas of the keys are available. `away` has the ids of the members
 * that are suspect or down.
 */
export function copiesInWords({ members, owners }, away) {
  const there = owners.map((list) => list.filter((index) => !away.has(members[index].id)).length);
  const copies = Math.max(...owners.map(({ length }) => length));
  const min = Math.min(...there);
  if (min === copies) {
    return copies === 1 ? "Every key has 1 replica." : `All ${copies} replicas of every key are available.`;
  }
  const percent = Math.max(
    1,
    Math.round(100 * there.filter((count) => count === min).length / owners.length),
  );
  const keys = percent === 100 ? "every key" : `${percent} % of the keys`;
  return `For ${keys}, ${
    min === 0 ? "no replica is" : `only ${min} of ${copies} replicas ${min === 1 ? "is" : "are"}`
  } available.`;
}

/**
 * Draw the ring. `change` is the membership change under way, and `plan` is a change that is only planned. `place`
 * has the replicas of the key that was looked up; a plan takes precedence over it. `pointed` is the id of the member
 * under the pointer. `asOf` is the time of the members' states, if those are old.
 */
export function Ring({ ring, marks, members, change, plan, place, pointed, onPoint, asOf }) {
  const found = plan ? null : place;
  const arcs = useMemo(() => arcsOf(ring), [ring]);
  const copies = useMemo(() => copiesOf(arcs), [arcs]);
  const away = new Set(members.filter(({ liveness }) => liveness !== "alive").map(({ id }) => id));
  const angles = useMemo(
    () => new Map([...anglesOf(arcs)].map(([member, angle]) => [ring.members[member]?.id, angle])),
    [arcs],
  );
  const radius = chordRadius(Math.max(...ring.owners.map(({ length }) => length)));
  const owners = [...angles.keys()];
  const chords = found
    ? []
    : [...movesOf(plan ?? change, plan !== null, owners), ...plan ? [] : hintsOf(members)]
      .filter(({ from }) => angles.has(from));
  const faint = (id) => pointed === null || pointed === id ? "" : "faint";
  const isSmall = areFew(members);
  return html`
    <figure class=${found ? "ring found" : "ring"}>
      <svg viewBox=${isSmall ? `0 0 ${SIDE} ${SIDE}` : `-60 -20 ${SIDE + 120} ${SIDE + 40}`} role="img"
        aria-label=${`${asOf ? `As of ${asOf}: ` : ""}${copiesInWords(ring, away)}`}>
        <${Patterns} />
        ${[...copies].map(([index, path]) => {
          const { id, address } = ring.members[index];
          const isAway = away.has(id);
          return html`
            <path key=${id} d=${path} fill=${isAway ? "url(#away)" : null}
              class=${`copies ${isAway ? "away" : ""} ${faint(id)}`} style=${marks.get(id).colour}
              onPointerEnter=${() => onPoint(id)} onPointerLeave=${() => onPoint(null)}>
              <title>${address}${isAway && ", which is unreachable"}</title>
            </path>
          `;
        })}
        <${Labels} ...${{ ring, arcs, angles, marks, away, pointed, isSmall }} />
        <g class=${chords.length > MAX_CHORDS ? "many" : ""}>
          ${chords.map((chord) => html`<${Chord} ...${{ chord, angles, radius, faint }} />`)}
        </g>
        <${Amounts} ...${{ chords, angles, radius }} />
        ${found && html`<${Place} ...${{ found, arcs, angles, radius, marks, away }} />`}
        ${!found && chords.length === 0 && html`
          <text class="big" x="240" y="242">${members.length - away.size} of ${members.length}</text>
          <text class="small" x="240" y="264">${aliveInWords(members.length, asOf)}</text>
        `}
      </svg>
      <figcaption>${asOf && html`
        <small class="as-of">as of ${asOf}</small>
      `} ${captionOf({ ring, plan, change, found, chords })}</figcaption>
    </figure>
  `;
}

function aliveInWords(members, asOf) {
  if (asOf) return `${members === 1 ? "member was" : "members were"} alive at ${asOf}`;
  return `${members === 1 ? "member is" : "members are"} alive`;
}

/** Defines the striped fill for members that are suspect or down, and the arrowhead. */
function Patterns() {
  return html`
    <defs>
      <pattern id="away" width="5" height="5" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">
        <rect class="ground" width="5" height="5" />
        <rect class="stripe" width="1.4" height="5" />
      </pattern>
      <marker id="arrow" viewBox="0 0 8 8" refX="6" refY="4" markerWidth="7" markerHeight="7"
        markerUnits="userSpaceOnUse" orient="auto">
        <path d="M0 0L8 4L0 8Z" />
      </marker>
    </defs>
  `;
}

function captionOf({ ring: { members, owners }, plan, change, found, chords }) {
  if (found) {
    return "The circle is sorted by owner, not by hash, and the mark shows the key's partition. The numbers show the" +
      " order in which its replicas are queried.";
  }
  if (plan && chords.length > 0) return "The arrows show what would be copied. Nothing has moved yet.";
  if (change && chords.length > 0) return "The arrows show the partitions that are being copied.";
  if (chords.length > 0) return "The lines are hints: writes waiting for members that are down.";
  if (members.length === 1) return `The ring has ${owners.length} partitions, and all are on this member.`;
  return "The circle represents the key space. The outer band shows which member has the first replica of each key," +
    " and the inner bands show which members have the other replicas.";
}

/**
 * Labels the members with their letters. A large ring labels only the zones, the members that are suspect or
 * down, and the member under the pointer.
 */
function Labels({ ring: { members }, arcs, angles, marks, away, pointed, isSmall }) {
  const shown = members.filter(({ id }) => angles.has(id) && (isSmall || away.has(id) || id === pointed));
  const zones = isSmall ? [] : zonesOf(arcs, members);
  return [
    ...zones.map((zone) => html`
      <path key=${zone.zone} class="zone" d=${bandPath(zone, { inner: 201, outer: 202.5 })} />
      ${label(zone.zone, middle(zone), "small")}
    `),
    ...shown.map(({ id, address }) =>
      label(marks.get(id).letter || address.replace(/:\d+$/, ""), angles.get(id), "letter")
    ),
  ];
}

/** Returns a label outside the circle, anchored so that long text extends away from the circle. */
function label(text, angle, style) {
  const { x, y } = point(angle, LABEL_RADIUS);
  const sideways = Math.sin(angle);
  const isCentred = text.length < 3 || Math.abs(sideways) < 0.2;
  const side = sideways > 0 ? "start" : "end";
  const anchor = isCentred ? "middle" : side;
  return html`<text class=${style} x=${x} y=${y + 5} text-anchor=${anchor}>${text}</text>`;
}

/**
 * The moves of a change or of a plan, as chords. While a cluster has too few members for all copies, a new member gets
 * additional copies, and nobody gives any up. Then the other `owners`, the members with partitions, share the work.
 * @returns {{ from: string, to: string, kind: string, weight: number, amount: number }[]}
 */
export function movesOf(change, isPlan, owners) {
  if (!change) return [];
  const all = change.flows.reduce((sum, { partitions }) => sum + partitions, 0);
  return change.flows.flatMap(({ from, to, partitions }) => {
    const sources = from === null ? owners.filter((id) => id !== to) : [from];
    const weight = partitions / all / sources.length;
    return sources.map((from) => ({
      ...{ from, to, kind: isPlan ? "plan" : "move", weight },
      amount: (isPlan ? change.bytes : change.bytesLeft) * weight,
    }));
  });
}

function hintsOf(members) {
  const hints = members.flatMap(({ id, summary }) =>
    (summary?.hints ?? []).map(({ node: to, count, bytes: amount }) => (
      { from: id, to, kind: "hint", count, amount }
    ))
  );
  const max = Math.max(1, ...hints.map(({ amount }) => amount));
  return hints.filter(({ count }) => count > 0).map((hint) => ({ ...hint, weight: hint.amount / max }));
}

function Chord({ chord: { from, to, kind, weight }, angles, radius, faint }) {
  const path = angles.has(to)
    ? chordPath(angles.get(from), angles.get(to), radius)
    : inwards(angles.get(from), radius);
  const style = `chord ${kind} ${faint(from) && faint(to)}`;
  return html`<path class=${style} d=${path} stroke-width=${1 + 1.5 * weight} marker-end="url(#arrow)" />`;
}

/** Returns a line towards the centre, where a new member is drawn until it has partitions. */
function inwards(from, radius) {
  const [a, b] = [point(from, radius), point(from, 44)];
  return `M${a.x} ${a.y}L${b.x} ${b.y}`;
}

/** The amounts of data that are on the way to members. Only the four largest are shown. */
function Amounts({ chords, angles, radius }) {
  // All new members are drawn in the centre, so they share one label.
  const byTarget = Map.groupBy(chords, ({ to, kind }) => `${kind} ${angles.has(to) ? to : "new"}`);
  const largest = [...byTarget.values()].sort((a, b) => total(b) - total(a)).slice(0, 4);
  return largest.map((some) => {
    const [{ to, kind }] = some;
    const isNew = !angles.has(to);
    const { x, y } = isNew ? { x: SIDE / 2, y: SIDE / 2 - 4 } : point(angles.get(to), 0.45 * radius);
    const targets = new Set(some.map(({ to }) => to)).size;
    const newcomers = targets > 1 ? `${targets} new members` : "new member";
    const writes = some.reduce((sum, { count = 0 }) => sum + count, 0);
    const text = kind === "hint"
      ? counted(writes, "write")
      : `${size(total(some))} ${kind === "plan" ? "" : "left"}`;
    return html`<text class="amount" x=${x} y=${y}>${text}</text>
      ${
        (isNew || kind === "hint") && html`
          <text class="amount" x=${x} y=${y + 15}>${isNew ? newcomers : `${size(total(some))} wait`}</text>
        `
      }`;
  });
}

function total(chords) {
  return chords.reduce((sum, { amount }) => sum + amount, 0);
}

/** Marks the partition of a key, and draws a line to each replica. */
function Place({ found: { partition, replicas }, arcs, angles, radius, marks, away }) {
  const place = placeOf(arcs, partition);
  if (place === null) return null;
  return html`
    <path class="place" d=${bandPath(widened(place), { inner: radius + 2, outer: bandOf(0).outer + 8 })} />
    ${replicas.map(({ node }, index) => {
      const end = point(angles.get(node) ?? 0, radius - 18);
      return html`
        <path class="spoke" d="M240 240L${end.x} ${end.y}" />
        <circle class=${`replica ${away.has(node) ? "away" : ""}`} style=${marks.get(node)?.colour}
          cx=${end.x} cy=${end.y} r="13" />
        <text class="order" x=${end.x} y=${end.y + 5}>${index + 1}</text>
      `;
    })}
    <circle class="hub" cx="240" cy="240" r="36" />
    <text class="small" x="240" y="236">partition</text>
    <text class="order" x="240" y="254">${partition}</text>
  `;
}

/** A partition can be very thin. Widen it, so that it can be seen. */
function widened({ from, to }) {
  const more = Math.max(0, 0.012 - (to - from) / 2);
  return { from: from - more, to: to + more };
}
