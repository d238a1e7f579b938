import { real } from "../../storage/util/schema.ts";
import { type Fault, FAULT_KINDS, type FaultKind, faultSchema } from "../../storage/env/simulated/faults.ts";
import type { CapturedPacket } from "../../storage/env/simulated/links.ts";
import type { LogLine } from "../../storage/env/simulated/simulation.ts";
import type { ConnectOptions } from "../client/client_options.ts";
import { didYouMean } from "../../storage/util/suggest.ts";
import type { NodeInternals, NodeOptions } from "../server/node.ts";

/** Options of `Cluster.inProcess`. */
export interface ClusterOptions {
  /** How many nodes there are. Default 3. */
  readonly nodes?: number;
  /** The seed of a simulation. Absent: the cluster uses the real clock and loopback sockets. */
  readonly seed?: number;
  /**
   * The faults in a simulation, from the first `Cluster.run` until `Cluster.heal`: either faults with fixed times, or
   * kinds of faults, which then happen at random times. Default: none.
   */
  readonly faults?: readonly FaultKind[] | readonly Fault[];
  /** The number of simulated machines. Default: as many as `nodes`. Nodes on additional machines can join later. */
  readonly machines?: number;
  /**
   * @ignore Only for denamo's own tests: the host of each simulated node, by index. The nodes of a host share its name
   * (`a.invalid` for `a`), its clock and its disk space. A node beyond the list has its own host. Each node adds its
   * index to `resp.port`.
   */
  readonly hosts?: readonly string[];
  /**
   * The zones of a simulation, such as data centres. Nodes are assigned round-robin, and a name may be repeated.
   * A client is in the zone that its option `zone` names. Without this option it is near all zones.
   */
  readonly zones?: readonly string[];
  /**
   * The round-trip time between two `zones`: one value for all pairs, or a table that names each pair once, such as
   * `{ a: { b: 20, c: 140 }, b: { c: 150 } }`. Default 0.
   */
  readonly roundTripMs?: number | Readonly<Record<string, Readonly<Record<string, number>>>>;
  /**
   * Options of every node. The cluster chooses the native ports and the paths itself. Set `resp.port` or `http.port` to
   * 0 for a free port at each node, and read it with `Cluster.addressOf`. On the real clock, any other number is the
   * port of node 0, and the other nodes take the following ports.
   */
  readonly node?: Omit<NodeOptions, "host" | "port" | "advertise" | "seeds">;
  /** @ignore Only for denamo's own tests: the `NodeInternals` of all nodes, or of the node with each index. */
  readonly internals?: object | ((index: number) => object);
  /** Options of every client. */
  readonly client?: Omit<ConnectOptions, "environment">;
  /** Called with every line that a simulated node logs. */
  readonly onLog?: (line: LogLine) => void;
  /** @ignore Unstable. Called with every message between simulated machines. */
  readonly onMessage?: (message: CapturedPacket) => void;
}

/** The upper limit for the start time of a fault and for its duration: one simulated day. */
const MAX_MS = 24 * 3_600_000;

/** The largest round-trip time that may be configured between two zones. It exceeds any real one on earth. */
const MAX_ROUND_TRIP_MS = 500;

const NAMES = Object.keys(
  {
    nodes: 0,
    seed: 0,
    faults: 0,
    machines: 0,
    hosts: 0,
    zones: 0,
    roundTripMs: 0,
    node: 0,
    internals: 0,
    client: 0,
    onLog: 0,
    onMessage: 0,
  } satisfies Record<keyof ClusterOptions, 0>,
);

/** Returns the round-trip time between two different zones. Throws if the options do not specify a valid one. */
export function roundTripOf({ roundTripMs = 0 }: ClusterOptions, a: string, b: string): number {
  const ms = typeof roundTripMs === "number" ? roundTripMs : roundTripMs[a]?.[b] ?? roundTripMs[b]?.[a];
  return real(0, MAX_ROUND_TRIP_MS)(ms, `roundTripMs.${a}.${b}`);
}

function validateZones({ zones, roundTripMs, seed, node }: ClusterOptions): void {
  if (zones === undefined && roundTripMs === undefined) return;
  if (!Array.isArray(zones) || zones.length === 0) throw new TypeError("zones: expected a list of names");
  if (seed === undefined) throw new TypeError('only a simulated cluster has zones: set the option "seed"');
  if (node?.zone !== undefined) throw new TypeError("node.zone: the option zones gives each node its zone");
}

/**
 * Throws if the Redis ports of non-simulated nodes, which are numbered consecutively, would overlap their HTTP ports.
 */
function validatePorts({ nodes = 3, seed, node }: ClusterOptions): void {
  const [resp, http] = [node?.resp?.port, node?.http?.port];
  if (seed !== undefined || !resp || !http || Math.abs(resp - http) >= nodes) return;
  throw new RangeError(
    `node: resp.port and http.port must be at least ${nodes} apart, because each node takes the next port; ` +
      "or set them to 0 for free ports",
  );
}

export function validateOptions(options: ClusterOptions): void {
  const unknown = Object.keys(options).find((name) => !NAMES.includes(name));
  if (unknown !== undefined) {
    throw new TypeError(`a cluster has no option ${unknown}${didYouMean(unknown, NAMES)}`);
  }
  const { nodes = 3, machines = nodes, seed, faults, node = {} } = options;
  if (typeof node !== "object") {
    throw new TypeError("node: expected the options of a node; did you mean nodes?");
  }
  const counts = { nodes, machines, seed: seed ?? 0 };
  for (const [name, count] of Object.entries(counts)) {
    if (!Number.isSafeInteger(count) || count < 0) {
      throw new RangeError(`${name}: expected a whole number of at least 0, not ${count}`);
    }
  }
  if (nodes < 1 || machines < nodes) {
    throw new RangeError(`nodes: expected 1 to ${machines}, the number of machines, not ${nodes}`);
  }
  validateZones(options);
  validatePorts(options);
  if (options.hosts !== undefined && seed === undefined) {
    throw new TypeError('only a simulated cluster has hosts: set the option "seed"');
  }
  if (faults === undefined) return;
  if (seed === undefined) {
    throw new TypeError('faults can be injected only into a simulated cluster: set the option "seed"');
  }
  if (!Array.isArray(faults)) {
    throw new TypeError("faults: expected a list of kinds of faults, or a list of faults with times");
  }
  const timetable = faultSchema(machines, real(0, MAX_MS));
  for (const [index, fault] of (faults as readonly (FaultKind | Fault)[]).entries()) {
    if (typeof fault !== "string") timetable(fault, `faults[${index}]`);
    else if (!FAULT_KINDS.includes(fault)) {
      throw new TypeError(`faults[${index}]: ${fault} is none of ${FAULT_KINDS.join(", ")}`);
    }
  }
}

/** Throws if a simulated node or client has an option that the simulation does not support: TLS, logins or HTTP. */
export function validateSimulated(
  { secrets, user, http, resp }: NodeOptions & ConnectOptions,
  { openHttpPort }: NodeInternals = {},
): void {
  const options = {
    secrets: secrets?.[0],
    user,
    http: openHttpPort ? undefined : http,
    "resp.certificate": resp?.certificate,
  };
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined) continue;
    throw new TypeError(`${name}: a simulation has no TLS, logins or HTTP; leave out this option, or "seed"`);
  }
}
