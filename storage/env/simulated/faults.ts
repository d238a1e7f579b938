/**
 * The kinds of faults of a simulated cluster. `timetable.ts` chooses them, and `net/test_cluster/nemesis.ts` causes
 * them.
 */

import { exact, integer, list, oneOf, real, type Schema, SchemaError } from "../../util/schema.ts";

/** @ignore Unstable. Describes a kind of fault: its effect, and how severe it can be. */
export type FaultKindInfo = {
  readonly what: string;
  /** Which nodes the fault affects: one node, a group of nodes, or the whole cluster. */
  readonly on: "one" | "some" | "all";
  /** The unit of a fault's strength (`Fault.amount`), such as "ms". Empty if this kind of fault has no strength. */
  readonly unit: string;
  /** The lowest and highest strength (`Fault.amount`, such as a delay in ms) that a hand-written fault may have. */
  readonly range: readonly [min: number, max: number];
  /** A randomly generated fault gets a strength from this range: for example a probability, or a delay in ms. */
  readonly amount: readonly [low: number, high: number];
  readonly lastsMs: readonly [low: number, high: number];
  /** Whether this kind of fault can destroy synced data. A run injects such faults into one node only. */
  readonly loses?: true;
  /** How the fault affects the node's process: it is down during the fault, or restarts at the fault's start or end. */
  readonly process?: "down" | "restarted first" | "restarted last";
  /** Whether the fault is a request to change the cluster's membership. */
  readonly isMembership?: true;
};

/** Ten years. If a node follows a broken NTP server, its clock may be wrong by this much. */
const DECADE_MS = 10 * 365 * 24 * 3_600_000;
const ANY = [-Number.MAX_VALUE, Number.MAX_VALUE] as const;

// Properties that several kinds of faults share.
const CHANCE = { on: "one", unit: "chance", range: [0, 1], lastsMs: [200, 6_000] } as const;
const FAILING_READS = { ...CHANCE, lastsMs: [50, 2_000], process: "restarted first" } as const;
const WRONG_READS = { ...FAILING_READS, amount: [0.01, 0.3], loses: true } as const;
const FAILING_WRITES = { ...CHANCE, lastsMs: [50, 3_000], process: "restarted last" } as const;
const DELAY = { on: "one", unit: "ms", range: [0, 60_000], lastsMs: [200, 6_000] } as const;
const WRONG_TIME = { on: "one", unit: "ms", range: [-DECADE_MS, DECADE_MS] } as const;
const NO_AMOUNT = { on: "one", unit: "", range: ANY, amount: [0, 1], lastsMs: [10, 5_000] } as const;
const PARTITION = { ...NO_AMOUNT, lastsMs: [100, 6_000] } as const;
const CUT_OFF = { ...PARTITION, unit: "0.5: clients too", range: [0, 1] } as const;
const DOWN = { ...NO_AMOUNT, process: "down" } as const;
const LOSS = { ...DOWN, lastsMs: [10, 2_000], loses: true } as const;
const MEMBERSHIP_CHANGE = { ...NO_AMOUNT, lastsMs: [1, 2], isMembership: true } as const;
const LOST_MEMBER = { ...MEMBERSHIP_CHANGE, loses: true } as const;

/** The names of the kinds of faults, in the order of {@link FAULTS}, which describes them. */
export type FaultKind =
  | (
    | "message-loss"
    | "message-delay"
    | "message-duplication"
    | "message-reordering"
    | "connection-reset"
    | "reset-before-accept"
    | "nat-timeout"
  )
  | ("one-way-partition" | "two-way-partition" | "majority-partition" | "ring-partition" | "bridge-partition")
  | ("kill" | "power-cut" | "cluster-power-cut" | "pause" | "actor-crash" | "empty-restart" | "slow-node")
  | ("clock-skew" | "clock-jump" | "clock-drift")
  | ("slow-disk" | "no-space" | "no-descriptor" | "sync-error" | "write-error" | "short-write" | "read-error")
  | ("bit-flip" | "misdirected-read" | "misdirected-write" | "bit-rot" | "wipe" | "disk-rollback")
  | ("bad-sector" | "volume-outage")
  | (
    | "join"
    | "stop"
    | "address-change"
    | "leave"
    | "force-remove"
    | "replace"
    | "cancel-change"
    | "replace-running"
    | "rebalance"
  );

/** All kinds of faults, with their properties. Only the names are stable. */
export const FAULTS: Readonly<Record<FaultKind, FaultKindInfo>> = {
  // Faults of the network.
  "message-loss": { ...CHANCE, what: "messages vanish", on: "all", amount: [0.001, 0.03] },
  "message-delay": {
    ...DELAY,
    what: "messages are delayed",
    on: "all",
    amount: [20, 400],
    lastsMs: [200, 8_000],
  },
  "message-duplication": { ...CHANCE, what: "messages arrive twice", on: "all", amount: [0.001, 0.05] },
  "message-reordering": { ...CHANCE, what: "messages overtake each other", on: "all", amount: [0.001, 0.05] },
  "connection-reset": { ...CHANCE, what: "connections break", on: "all", amount: [0.001, 0.02] },
  "reset-before-accept": {
    ...CHANCE,
    what: "connections are reset before they are accepted",
    amount: [0.1, 0.95],
  },
  "nat-timeout": {
    ...DELAY,
    what: "a NAT drops connections that are idle for this many ms",
    on: "all",
    range: [1, 3_600_000],
    amount: [200, 2_500],
    lastsMs: [1_000, 15_000],
  },
  // Network partitions.
  "one-way-partition": { ...CUT_OFF, what: "all messages to a node, or all from it, are lost" },
  "two-way-partition": { ...CUT_OFF, what: "a node is cut off, from the others or from everyone" },
  "majority-partition": { ...PARTITION, what: "the network splits into two groups", on: "some" },
  "ring-partition": { ...PARTITION, what: "a node reaches its two neighbours only", on: "all" },
  "bridge-partition": { ...PARTITION, what: "two halves, and one node that reaches both", on: "some" },
  // Faults of processes and machines.
  "kill": { ...DOWN, what: "kill -9, then a restart" },
  "power-cut": { ...DOWN, what: "a power cut" },
  "cluster-power-cut": {
    ...DOWN,
    what: "a power cut of every node at once",
    on: "all",
    lastsMs: [10, 2_000],
  },
  "pause": { ...NO_AMOUNT, what: "SIGSTOP, then SIGCONT" },
  "actor-crash": { ...NO_AMOUNT, what: "an actor throws", lastsMs: [1, 2] },
  "empty-restart": {
    ...NO_AMOUNT,
    what: "seeds restart without their volumes, and later with them",
    on: "some",
    lastsMs: [200, 8_000],
    process: "restarted last",
  },
  "slow-node": {
    ...DELAY,
    what: "every event takes this many ms",
    range: [0, 1_000],
    amount: [0.1, 2],
    lastsMs: [200, 5_000],
  },
  // Faults of clocks.
  "clock-skew": {
    ...WRONG_TIME,
    what: "wall time is wrong by up to five minutes",
    amount: [-300_000, 300_000],
    lastsMs: [500, 20_000],
  },
  "clock-jump": {
    ...WRONG_TIME,
    what: "wall time jumps by up to ten years, and back",
    amount: WRONG_TIME.range,
    lastsMs: [10, 5_000],
  },
  "clock-drift": {
    what: "time runs fast or slow",
    on: "one",
    unit: "times as fast",
    range: [0.1, 10],
    amount: [0.8, 1.25],
    lastsMs: [500, 20_000],
  },
  // Faults of disks.
  "slow-disk": { ...DELAY, what: "a sync takes this many ms", amount: [20, 1_500] },
  "no-space": {
    what: "the disk is full",
    on: "one",
    unit: "bytes left",
    range: [0, 1e12],
    amount: [0, 600],
    lastsMs: [200, 5_000],
  },
  "no-descriptor": {
    ...CHANCE,
    what: "no file descriptor is left, for files and sockets",
    amount: [0.05, 1],
    lastsMs: [50, 5_000],
  },
  "sync-error": { ...FAILING_WRITES, what: "syncs fail", amount: [0.02, 1] },
  "write-error": { ...FAILING_WRITES, what: "writes fail with EIO", amount: [0.02, 1] },
  "short-write": { ...CHANCE, what: "writes store a part of their bytes", amount: [0.1, 1] },
  "read-error": {
    ...FAILING_READS,
    what: "a restart while reads fail",
    amount: [0.02, 0.5],
    lastsMs: [50, 3_000],
  },
  "bit-flip": { ...WRONG_READS, what: "a restart while reads return a wrong bit" },
  "misdirected-read": { ...WRONG_READS, what: "a restart while reads return other data" },
  "misdirected-write": {
    ...FAILING_WRITES,
    what: "writes go to the wrong offset, then a restart",
    amount: [0.02, 0.5],
    lastsMs: [50, 2_000],
    loses: true,
  },
  "bit-rot": {
    ...LOSS,
    what: "bits flip on the medium, then a restart",
    unit: "bits",
    range: [0, 10_000],
    amount: [1, 5],
    lastsMs: [10, 1_000],
  },
  "wipe": { ...LOSS, what: "the store loses all data, then a restart" },
  "disk-rollback": { ...LOSS, what: "an older copy of the disk is put back, then a restart" },
  "bad-sector": { ...NO_AMOUNT, what: "a sector of a file stays unreadable", lastsMs: [1, 2], loses: true },
  "volume-outage": {
    ...NO_AMOUNT,
    what: "uncached reads fail, then the volumes return",
    on: "some",
    unit: "1: every read",
    range: [0, 2],
    amount: [0.1, 2],
    lastsMs: [200, 10_000],
  },
  // Changes of the members, and other actions of an operator.
  "join": { ...MEMBERSHIP_CHANGE, what: "a node joins; several are staged, then filled" },
  "stop": { ...DOWN, what: "SIGTERM, then a restart" },
  "address-change": { ...DOWN, what: "kill -9, then a restart at another address" },
  "leave": { ...MEMBERSHIP_CHANGE, what: "a member hands over its data, and leaves" },
  "force-remove": { ...LOST_MEMBER, what: "a machine is lost, and removed by force" },
  "replace": { ...LOST_MEMBER, what: "a machine is lost, and a new node takes its place" },
  "cancel-change": { ...MEMBERSHIP_CHANGE, what: "a membership change is cancelled" },
  // This fault can lose data: the leaving member may be down when it should hand its data to the new node.
  "replace-running": { ...LOST_MEMBER, what: "a member hands its data to a new node, and leaves" },
  "rebalance": { ...MEMBERSHIP_CHANGE, what: "a restart with another zone and weight, then a rebalance" },
};

/** All kinds of faults, as a list. */
export const FAULT_KINDS = Object.keys(FAULTS) as FaultKind[];

export const MEMBERSHIP: ReadonlySet<FaultKind> = new Set(
  FAULT_KINDS.filter((kind) => FAULTS[kind].isMembership),
);

/** One fault that is scheduled for a simulated run. */
export interface Fault {
  /** What goes wrong: a key of {@link FAULTS}. */
  readonly kind: FaultKind;
  /** When the fault begins, in milliseconds after the start of the fault schedule. */
  readonly atMs: number;
  /** How long the fault lasts, in milliseconds. */
  readonly lastsMs: number;
  /** The indexes of the nodes that the fault hits. Empty: the whole cluster. */
  readonly nodes: readonly number[];
  /** The strength of the fault: for example a probability, or a delay in ms. `FAULTS[kind].unit` names the unit. */
  readonly amount: number;
  /** @ignore Unstable. The seed for the random choices of this fault, so that they do not depend on other faults. */
  readonly draw: number;
}

/** The nodes that may lose data in this fault. If the fault replaces a member, only the old member can lose data. */
export function losersOf<T>({ kind, nodes }: { kind: FaultKind; nodes: readonly T[] }): readonly T[] {
  return kind === "replace" || kind === "replace-running" ? nodes.slice(0, 1) : nodes;
}

export function describeFault({ kind, nodes, lastsMs, amount }: Fault): string {
  const who = nodes.length === 0 ? "" : ` node${nodes.map((index) => index + 1).join(", node")}`;
  return `${kind}${who} (${amount}) for ${lastsMs} ms`;
}

/** Create a validator for a hand-written fault. `time` is the validator for its fields `atMs` and `lastsMs`. */
export function faultSchema(machines: number, time: Schema<number>): Schema<Fault> {
  const fields = exact({
    kind: oneOf(...FAULT_KINDS),
    atMs: time,
    lastsMs: time,
    nodes: list(integer(0, machines - 1), machines),
    amount: real(...ANY),
    draw: integer(),
  });
  return (value, path) => {
    const fault = fields(value, path);
    const { kind, nodes, amount } = fault;
    const { unit, range: [min, max], on } = FAULTS[kind];
    if (amount < min || amount > max) {
      const expected = `for ${kind} a number from ${min} to ${max} (${unit})`;
      throw new SchemaError(`${path}.amount`, expected, amount);
    }
    if (on !== "all" && nodes.length === 0) {
      throw new SchemaError(`${path}.nodes`, "at least one node", nodes);
    }
    return fault;
  };
}
