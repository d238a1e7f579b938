/**
 * Computes the shapes of the ring. Has no side effects.
 *
 * The circle is the whole key space, cut into one arc for each member: the partitions whose first owner is
 * that member. The outer band of an arc is that first copy; the thinner bands inside show which members have
 * the other copies. Partitions with the same owners are adjacent, so that even a large ring has few shapes.
 */

/** @typedef {{ id: string, address: string, zone: string }} Member */
/** @typedef {{ members: readonly Member[], owners: readonly (readonly number[])[] }} Ring */
/** @typedef {{ from: number, to: number }} Span  Two angles in radians, clockwise from the top. */
/** @typedef {Span & { owners: readonly number[], partitions: number[] }} Run  Partitions with the same owners. */
/** @typedef {Span & { member: number, runs: Run[] }} Arc  The partitions with the same first owner. */

/** The side of the picture, in its own units. The circle is in the middle. */
export const SIDE = 480;
const OUTER = 196;
const FIRST_BAND = 22;
const FURTHER_BAND = 9;
const BAND_GAP = 2;
/** All gaps between the arcs take at most the share `FREE` of the circle. One gap has at most `MAX_GAP` radians. */
const FREE = 0.12;
const MAX_GAP = 0.035;

/**
 * Returns one arc for each first owner. The arcs of one zone are adjacent.
 * @param {Ring} ring
 * @returns {Arc[]}
 */
export function arcsOf({ members, owners }) {
  const byMember = Map.groupBy(owners.keys(), (partition) => owners[partition][0] ?? -1);
  const order = [...byMember.keys()].sort((a, b) => compare(members[a], members[b]));
  const gap = order.length < 2 ? 0 : Math.min(MAX_GAP, FREE * 2 * Math.PI / order.length);
  const perPartition = (2 * Math.PI - gap * order.length) / Math.max(1, owners.length);
  let at = gap / 2;
  return order.map((member) => {
    const from = at;
    const byOwners = Map.groupBy(byMember.get(member), (partition) => owners[partition].join());
    const runs = [...byOwners.keys()].sort().map((key) => {
      const partitions = byOwners.get(key);
      const run = {
        owners: owners[partitions[0]],
        partitions,
        from: at,
        to: at + partitions.length * perPartition,
      };
      at = run.to;
      return run;
    });
    const arc = { member, from, to: at, runs };
    at += gap;
    return arc;
  });
}

/** Sort members by zone, then by address. Numbers in addresses count as numbers. */
export function compare(a, b) {
  if (a === undefined) return b === undefined ? 0 : 1;
  if (b === undefined) return -1;
  return a.zone.localeCompare(b.zone) || a.address.localeCompare(b.address, "en", { numeric: true });
}

/** The inner and the outer radius of the band for a copy; 0 is the first copy. */
export function bandOf(copy) {
  if (copy === 0) return { inner: OUTER - FIRST_BAND, outer: OUTER };
  const outer = OUTER - FIRST_BAND - BAND_GAP - (copy - 1) * (FURTHER_BAND + BAND_GAP);
  return { inner: outer - FURTHER_BAND, outer };
}

/** The radius at which chords begin, inside all bands. */
export function chordRadius(copies) {
  return bandOf(Math.max(0, copies - 1)).inner - 5;
}

/** The point at an angle and a radius, rounded to keep paths short. */
export function point(angle, radius) {
  const round = (value) => Math.round(10 * (SIDE / 2 + value)) / 10;
  return { x: round(radius * Math.sin(angle)), y: round(-radius * Math.cos(angle)) };
}

export function middle({ from, to }) {
  return (from + to) / 2;
}

export function bandPath({ from, to }, { inner, outer }) {
  // An SVG arc cannot go all the way round, so a whole circle is drawn as two halves.
  if (to - from > 1.999 * Math.PI) {
    return bandPath({ from, to: from + Math.PI }, { inner, outer }) +
      bandPath({ from: from + Math.PI, to: from + 2 * Math.PI }, { inner, outer });
  }
  const [a, b, c, d] = [point(from, outer), point(to, outer), point(to, inner), point(from, inner)];
  const isLarge = to - from > Math.PI ? 1 : 0;
  return `M${a.x} ${a.y}A${outer} ${outer} 0 ${isLarge} 1 ${b.x} ${b.y}` +
    `L${c.x} ${c.y}A${inner} ${inner} 0 ${isLarge} 0 ${d.x} ${d.y}Z`;
}

/**
 * Returns the angle of each member: the middle of its arc. A member that is the first owner of no partition
 * has no arc, and gets the middle of the first run that it owns.
 */
export function anglesOf(arcs) {
  const angles = new Map(arcs.map((arc) => [arc.member, middle(arc)]));
  for (const run of arcs.flatMap(({ runs }) => runs)) {
    for (const member of run.owners) if (!angles.has(member)) angles.set(member, middle(run));
  }
  return angles;
}

/** For each member, one path with all the copies that it holds. */
export function copiesOf(arcs) {
  const segments = new Map();
  for (const { owners, from, to } of arcs.flatMap(({ runs }) => runs)) {
    owners.forEach((member, copy) => {
      const held = segments.get(member) ?? [];
      const last = held.findLast((segment) => segment.copy === copy);
      // Merge adjacent segments of the same band into one shape.
      if (last?.to === from) last.to = to;
      else segments.set(member, [...held, { copy, from, to }]);
    });
  }
  const pathOf = (segment) => bandPath(segment, bandOf(segment.copy));
  return new Map([...segments].map(([member, held]) => [member, held.map(pathOf).join("")]));
}

/** A curve that bends towards the middle. The curves of both directions do not cover each other. */
export function chordPath(from, to, radius) {
  const [a, b] = [point(from, radius), point(to, radius - 4)];
  const bend = point(middleAngle(from, to) + 0.25, radius * 0.3);
  return `M${a.x} ${a.y}Q${bend.x} ${bend.y} ${b.x} ${b.y}`;
}

/** The angle in the middle of the shorter way from one angle to another. */
function middleAngle(from, to) {
  const way = ((to - from) % (2 * Math.PI) + 3 * Math.PI) % (2 * Math.PI) - Math.PI;
  return from + way / 2;
}

/** Returns the angles between which a partition lies; null if the ring does not have it. @returns {Span | null} */
export function placeOf(arcs, partition) {
  for (const { runs } of arcs) {
    for (const { partitions, from, to } of runs) {
      const index = partitions.indexOf(partition);
      const each = (to - from) / partitions.length;
      if (index >= 0) return { from: from + index * each, to: from + (index + 1) * each };
    }
  }
  return null;
}

/** The part of the circle that belongs to each zone. Empty if there is only one zone. */
export function zonesOf(arcs, members) {
  const byZone = Map.groupBy(arcs.filter(({ member }) => member >= 0), ({ member }) => members[member].zone);
  if (byZone.size < 2) return [];
  return [...byZone].map(([zone, some]) => ({ zone, from: some[0].from, to: some.at(-1).to }));
}
