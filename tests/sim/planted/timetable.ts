/**
 * Timetables written by hand, for bugs that show only if one event happens right after another. Random faults would
 * also produce such cases, but not within a few seeds. Everything that a timetable does not set is drawn from the
 * seed as usual.
 *
 * @module
 */

import type { Fault, FaultKind } from "../../../actors/simulated/faults.ts";
import type { Plan, PlannedCall } from "../plans/plan.ts";

/** A fault of one node. The unit of `amount` depends on the kind; see {@link Fault}. */
export function fault(kind: FaultKind, node: number, atMs: number, lastsMs: number, amount = 0): Fault {
  return { kind, nodes: [node], atMs, lastsMs, amount, draw: atMs };
}

/** Add faults to a plan. */
export function withFaults(plan: Plan, more: readonly Fault[]): Plan {
  return { ...plan, faults: [...plan.faults, ...more].sort((a, b) => a.atMs - b.atMs) };
}

/** Node 0 loses its store while the other two nodes are down. It is restarted again before they return. */
export function wipedAlone(plan: Plan): Plan {
  return withFaults(plan, [
    fault("kill", 1, 9_900, 4_000),
    fault("kill", 2, 9_900, 4_000),
    fault("wipe", 0, 10_000, 50),
    fault("kill", 0, 11_000, 50),
  ]);
}

/** Node 0 loses its store. Node 2 has missed the last writes. Node 1 has them, but is down. */
export function wipedBesideStale(plan: Plan): Plan {
  return withFaults(plan, [
    fault("two-way", 2, 5_000, 5_000),
    fault("kill", 1, 9_900, 4_000),
    fault("wipe", 0, 9_900, 50),
  ]);
}

/** Clients begin at this time. By then all nodes can be members. */
const FOUNDING_MS = 6_000;

/** A cluster has two members, and all other nodes ask to join at the same moment. Clients begin at `fromMs`. */
export function founded(plan: Plan, fromMs = FOUNDING_MS): Plan {
  const members = 2;
  const joins = Array.from({ length: plan.nodes - members }, (_, at) => fault("join", members + at, 0, 0));
  const clients = plan.clients.map((calls) =>
    calls.map((call) => ({ ...call, atMs: Math.max(call.atMs - FOUNDING_MS, 0) + fromMs }))
  );
  const others = plan.faults.filter(({ kind }) => kind !== "join");
  return withFaults({ ...plan, members, clients, faults: others }, joins);
}

/** All faults hit the same node. Clients have a long timeout. */
export function oneVictim(plan: Plan): Plan {
  const faults = plan.faults.map((one) => ({ ...one, nodes: [plan.seed % plan.nodes] }));
  return { ...plan, faults, timeoutMs: 5_000 };
}

/** Connections break at random during the whole history. */
export function brittle(plan: Plan): Plan {
  return withFaults(plan, [{ ...fault("reset", 0, 0, plan.forMs, 0.02), nodes: [] }]);
}

/** Many bits flip on the disk of one node, three times. */
export function rotten(plan: Plan): Plan {
  return withFaults(plan, [1, 2, 3].map((turn) => fault("bit-rot", 0, 8_000 * turn, 50, 30)));
}

/**
 * The two halves of the nodes are down in turn, so that many keys have no owner for a while. When a half returns,
 * its disks are full for a moment, so that it cannot take its hints at once. The other half has a power cut
 * `powerMs` after the first half went down. By default, the first half is back by then.
 */
export function hintsAtRisk(plan: Plan, powerMs = 5_000): Plan {
  const halves = [[0, 1, 2], [3, 4, 5]];
  return withFaults(
    plan,
    [0, 1, 2, 3].flatMap((turn) => {
      const [down, up] = turn % 2 === 0 ? [halves[0]!, halves[1]!] : [halves[1]!, halves[0]!];
      const atMs = 500 + 7_000 * turn;
      return [
        ...down.map((node) => fault("kill", node, atMs, 4_000)),
        ...down.map((node) => fault("no-space", node, atMs + 3_900, 1_500, 0)),
        ...up.map((node) => fault("power", node, atMs + powerMs, 200)),
      ];
    }),
  );
}

/** The same half of the nodes is down several times. The other half keeps hints for it, and delivers them. */
export function halfAway(plan: Plan): Plan {
  const turns = [0, 1, 2, 3, 4].map((turn) => 500 + 6_000 * turn);
  return withFaults(plan, turns.flatMap((atMs) => [0, 1, 2].map((node) => fault("kill", node, atMs, 3_000))));
}

/**
 * The cluster begins with three members. The other nodes join while clients write, and later the
 * first member leaves.
 */
export function changing(plan: Plan): Plan {
  const members = 3;
  const newcomers = Array.from(
    { length: plan.nodes - members },
    (_, at) => fault("join", members + at, 8_000, 1),
  );
  return withFaults({ ...plan, members }, [...newcomers, fault("leave", 0, 18_000, 1)]);
}

/** The calls that are made on every key. A quorum of 0 stands for the cluster's R or W. */
type Script = readonly (readonly [kind: PlannedCall["kind"], atMs: number, quorum: number])[];

/** Each key gets its calls this much later than the key before it. */
const STAGGER_MS = 30;

/** Clients make the calls of the script on every key, and no others. A delete takes the context of the last read. */
function scripted(plan: Plan, script: Script, keys = 12): Plan {
  const clients = plan.clients.map((_, client) =>
    script.flatMap(([kind, atMs, quorum]) =>
      Array.from({ length: keys }, (_, key): PlannedCall => {
        const informed = kind === "del";
        return { kind, atMs: atMs + STAGGER_MS * key, key, quorum, informed, sizeBytes: 0 };
      }).filter(({ key }) => key % plan.clients.length === client)
    )
  );
  return { ...plan, clients, keys, timeoutMs: 1_000 };
}

/** A node is down while keys are deleted, and for longer than a collection would take without it. */
export function awayThroughCollection(plan: Plan): Plan {
  const script = [["put", 500, 3], ["get", 3_500, 0], ["del", 4_500, 0], ["get", 25_000, 0]] as const;
  return withFaults(scripted(plan, script), [fault("kill", 2, 2_500, 20_000)]);
}

/** A node is down while keys are overwritten twice, and for longer than a collection would take without it. */
export function awayThroughOverwrites(plan: Plan): Plan {
  const script = [["put", 500, 3], ["get", 3_500, 0], ["del", 4_500, 0], ["get", 5_500, 0], [
    "del",
    6_500,
    0,
  ], ["get", 25_000, 0]] as const;
  const { clients, ...rest } = scripted(plan, script);
  const overwritten = clients.map((calls) =>
    calls.map((call): PlannedCall => call.kind === "del" ? { ...call, kind: "put" } : call)
  );
  return withFaults({ ...rest, clients: overwritten }, [fault("kill", 2, 2_500, 20_000)]);
}

/** The disk of a node is restored to its state before keys were deleted, after the tombstones were collected. */
export function putBackAfterCollection(plan: Plan): Plan {
  const script = [["put", 500, 3], ["get", 3_500, 0], ["del", 4_500, 3], ["get", 26_000, 0]] as const;
  const faults = [fault("kill", 1, 2_500, 100), fault("restore", 1, 20_000, 100)];
  return withFaults(scripted(plan, script), faults);
}

/**
 * A node keeps hints while its disk is backed up. It delivers them, and the keys are deleted and collected. Then
 * the backup is restored, so that the node has the old hints again.
 */
export function hintsPutBack(plan: Plan): Plan {
  const script = [["put", 1_500, 2], ["get", 7_000, 3], ["del", 8_000, 3], ["get", 27_000, 0]] as const;
  const faults = [
    fault("kill", 0, 1_000, 3_000),
    fault("kill", 1, 3_000, 100),
    fault("restore", 1, 22_000, 100),
  ];
  return withFaults(scripted(plan, script), faults);
}

/** Half of the nodes are down at times. The others keep hints for them, while keys are deleted elsewhere. */
export function hintsThroughCollection(plan: Plan): Plan {
  const turns = [0, 1, 2].map((turn) => 2_000 + 8_000 * turn);
  const script = turns.flatMap((atMs) =>
    [["put", atMs - 1_500, 1], ["get", atMs + 800, 1], ["del", atMs + 1_600, 1], [
      "put",
      atMs + 2_600,
      1,
    ]] as const
  );
  const kills = turns.flatMap((atMs) => [0, 1, 2].map((node) => fault("kill", node, atMs, 4_500)));
  // Only clients of the nodes that stay up make calls.
  const well = { ...plan, clients: [[], [], []] };
  const { clients, ...rest } = scripted(well, script, 24);
  // Odd keys are deleted and stay deleted. Even keys are written again instead, and must not be lost.
  const isMeant = ({ kind, key, atMs }: PlannedCall) =>
    key % 2 === 0 ? kind !== "del" : kind !== "put" || atMs < 2_000;
  const meant = clients.map((calls) => calls.filter(isMeant));
  return withFaults({ ...rest, clients: [[], [], [], ...meant] }, kills);
}
