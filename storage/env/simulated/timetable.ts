/**
 * Creates random timetables of faults.
 *
 * Some bugs appear only if a kind of fault is absent, for example after many pauses without a restart. Runs that mix
 * all kinds of faults would miss them. So each run first draws which kinds of faults it has, and how often each kind
 * occurs ("Swarm Testing": Groce, Zhang, Eide, Chen and Regehr 2012). A timetable is plain data and is made before the
 * run. So it can be printed, played again, and reduced to the few faults that a failure needs. Removing one fault does
 * not change the others.
 */

import { type Fault, FAULT_KINDS, type FaultKind, FAULTS, MEMBERSHIP } from "./faults.ts";
import type { SimulatedRandom } from "./random.ts";

interface DrawOptions {
  readonly nodes: number;
  readonly forMs: number;
  /** The kinds of faults to choose from. Default: all except membership changes. */
  readonly kinds?: readonly FaultKind[];
  /** If true, the timetable uses every kind of fault in `kinds`. Otherwise it uses a random subset. */
  readonly all?: boolean;
}

/** A timetable draws its faults from at least this many kinds, unless the caller lists fewer. */
const MIN_KINDS = 3;
/** Each kind of fault gets a random frequency from this range, in faults per ten seconds. */
const PER_TEN_SECONDS = [0.4, 4] as const;

/** Choose the faults of a timetable at random. They are ordered by time. */
export function drawFaults(random: SimulatedRandom, options: DrawOptions): Fault[] {
  const { nodes, forMs, kinds = FAULT_KINDS.filter((kind) => !MEMBERSHIP.has(kind)), all = false } = options;
  const loser = random.integer(nodes);
  const chosen = all ? kinds : some(random, kinds);
  const faults = chosen.flatMap((kind) => {
    const own = random.fork(`kind/${kind}`);
    const [low, high] = PER_TEN_SECONDS;
    const everyMs = 10_000 / (low * (high / low) ** own.next()); // the frequency is uniform on a log scale
    const periodFaults: Fault[] = [];
    for (let atMs = own.between(0, everyMs); atMs < forMs; atMs += own.between(0, 2 * everyMs)) {
      periodFaults.push(drawFault(own, kind, Math.round(atMs), nodes, loser));
    }
    return periodFaults;
  });
  return faults.sort((a, b) => a.atMs - b.atMs || FAULT_KINDS.indexOf(a.kind) - FAULT_KINDS.indexOf(b.kind));
}

function drawFault(
  random: SimulatedRandom,
  kind: FaultKind,
  atMs: number,
  nodes: number,
  loser: number,
): Fault {
  const { on, amount: [low, high], lastsMs: [shortest, longest], loses } = FAULTS[kind];
  let victims = [random.integer(nodes)]; // always drawn, so that old seeds keep their timetables
  if (on === "all") victims = [];
  if (on === "some") victims = some(random, [...Array(nodes).keys()], 1, nodes - 1);
  // Draw the duration on a log scale. Many faults are then short, and end before the other nodes detect them.
  const lastsMs = Math.round(shortest * (longest / shortest) ** random.next());
  const rounded = Number(random.between(low, high).toPrecision(4));
  const amount = Math.min(high, Math.max(low, rounded)); // rounding may lead out of the range
  const draw = random.integer(2 ** 31);
  return { kind, atMs, lastsMs, nodes: loses ? [loser] : victims, amount, draw };
}

/** A random selection of at least `min` elements, in their original order. */
function some<T>(random: SimulatedRandom, of: readonly T[], min = MIN_KINDS, max = of.length): T[] {
  const count = Math.min(of.length, min + random.integer(Math.max(1, max - min + 1)));
  const left = [...of.keys()];
  const taken = Array.from({ length: count }, () => left.splice(random.integer(left.length), 1)[0]!);
  return taken.sort((a, b) => a - b).map((index) => of[index]!);
}
