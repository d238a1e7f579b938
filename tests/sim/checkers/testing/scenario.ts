/**
 * Lets a test of the checkers build their input by hand, as a short scenario of calls and responses. The final state is
 * generated to look like that of a healthy cluster, and the test can then modify it.
 */

import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import { check } from "../checkers.ts";
import type { CallOutcome, ClientOperation, ListedEntry } from "../history.ts";
import { TAG } from "../../plans/key_types.ts";
import type { Ending, Evidence, NodeView, ReplicaState } from "../evidence.ts";

/** The properties that a test can specify for a call. Omitted properties get defaults. */
export interface Told extends
  Partial<
    Pick<
      ClientOperation,
      | "adds"
      | "verb"
      | "sloppy"
      | "saidSloppy"
      | "ttlMs"
      | "hasBadContext"
      | "error"
      | "isTwice"
      | "safeMs"
      | "showsOne"
      | "losers"
      | "query"
      | "earlier"
      | "cursor"
    >
  > {
  /** The key of the call. Default: `k`. */
  readonly key?: string;
  /** The read whose context the write uses. Default: none. */
  readonly after?: ClientOperation;
  /**
   * For an overwrite such as `set`: how many replicas the coordinator read first, to replace whatever they hold. With
   * the default of 0, the write replaces only what the read `after` saw.
   */
  readonly asked?: number;
  /** R or W. Default: 2. */
  readonly quorum?: number;
  /** How the call ended. Default: `ok`. */
  readonly outcome?: CallOutcome;
  /** The start and the end of the call. Default: after all earlier calls. */
  readonly atMs?: readonly [startMs: number, endMs: number];
}

/** The cluster settings and faults that a scenario assumes. {@link Evidence} describes the inherited fields. */
export interface Cast extends Partial<Omit<Evidence, "starts" | "faultyNodes" | "operations" | "ending">> {
  /** The number of members. Default: N, which is 3 by default. */
  readonly members?: number;
}

const TIMEOUT_MS = 1_000;

/** A hand-written list of calls and responses, which `evidence()` turns into input for the checkers. */
export class CheckerScenario {
  /** All calls so far, in the order in which the test added them. */
  readonly operations: ClientOperation[] = [];
  readonly #members: number;
  readonly #terms: Omit<Evidence, "operations" | "ending">;
  #nowMs = 0;

  constructor({ n = 3, members = n, maxMembers = members, losses = false, ...terms }: Cast = {}) {
    this.#members = members;
    this.#terms = { ...terms, n, maxMembers, losses, starts: members };
  }

  /** Add a write. */
  put(value: string, told: Told = {}): ClientOperation {
    return this.#tell("put", { ...told, value });
  }

  /** Add a delete. */
  del(told: Told = {}): ClientOperation {
    return this.#tell("del", told);
  }

  /** Add a read that returned these values. */
  get(values: readonly string[], told: Told = {}): ClientOperation {
    return this.#tell("get", { ...told, values });
  }

  /** Add a `list` call that returned these entries. By default, its range is all keys with the prefix `TAG`. */
  list(entries: readonly ListedEntry[], told: Told = {}): ClientOperation {
    return this.#tell("list", { key: TAG, query: { prefix: TAG }, sloppy: false, ...told, entries });
  }

  /** Add a call that changes the time to live of a Redis string. */
  expire(told: Told): ClientOperation {
    return this.#tell("expire", told);
  }

  /** Add a final read, which contacts all replicas after all faults have healed. */
  final(values: readonly string[], told: Told = {}): ClientOperation {
    return this.#tell("get", { quorum: this.#terms.n, ...told, values, isFinal: true });
  }

  /** Builds the checkers' input. In its final state, replicas hold what the last final read of each key returned. */
  evidence(): Evidence {
    const last = new Map<string, readonly string[]>();
    for (const { isFinal, key, values } of this.operations) if (isFinal) last.set(key, values);
    const { operations } = this;
    return { ...this.#terms, operations, ending: correctEnding(this.#terms.n, this.#members, last) };
  }

  #tell(
    kind: ClientOperation["kind"],
    {
      key = "k",
      after,
      asked = 0,
      quorum = 2,
      outcome = "ok",
      atMs,
      value = null,
      values = [],
      isFinal = false,
      error = null,
      ...options
    }:
      & Told
      & Partial<Pick<ClientOperation, "value" | "values" | "entries" | "isFinal">>,
  ): ClientOperation {
    const [startMs, endMs] = atMs ?? [this.#nowMs + 10, outcome === "open" ? Infinity : this.#nowMs + 20];
    this.#nowMs = Math.max(this.#nowMs, Number.isFinite(endMs) ? endMs : startMs);
    const operation = {
      id: this.operations.length,
      client: "c",
      kind,
      key,
      value,
      context: after?.id ?? null,
      asked,
      quorum,
      timeoutMs: TIMEOUT_MS,
      startMs,
      endMs,
      outcome,
      values,
      error,
      isFinal,
      ...options,
    };
    this.operations.push(operation);
    return operation;
  }
}

/**
 * Builds a scenario with `tell`, runs all checkers on it, and asserts that they report exactly the violations named in
 * `wrong`. List each name once, in the order in which the checkers run. An empty list expects no violation.
 */
export function verdict(
  wrong: readonly string[],
  tell: (scenario: CheckerScenario) => void,
  cast: Cast = {},
): void {
  const scenario = new CheckerScenario(cast);
  tell(scenario);
  assertEquals([...new Set(check(scenario.evidence()).map(({ checker }) => checker))], [...wrong]);
}

const PARTITIONS = 4;

/**
 * Builds the final state of a healthy cluster: all members agree, and each key's replicas hold the values in `held`,
 * where null stands for a tombstone.
 */
export function correctEnding(
  n: number,
  members: number,
  held: ReadonlyMap<string, readonly (string | null)[]>,
): Ending {
  const ids = Array.from({ length: members }, (_, index) => `${index}`.repeat(32));
  const owned = Math.min(n, members);
  const nodes = ids.map((id) => viewOf(id, ids, owned, { isSmall: members < n, keys: held.size }));
  const replicas = [...held].flatMap(([key, values]) =>
    ids.slice(0, owned).map((node): ReplicaState => {
      // A healthy cluster has garbage collected every key that consists only of tombstones.
      const isGone = values.every((value) => value === null);
      const siblings = (isGone ? [] : values).map((value, index) => ({
        dot: `ff:${index + 1}`,
        sizeBytes: value?.length ?? 0,
        tombstone: value === null,
      }));
      const isMissing = siblings.length === 0;
      const version = isMissing ? [] : [`ff:${siblings.length}`];
      return { key, node, answer: isMissing ? "missing" : "found", version, siblings };
    })
  );
  const trees = Array.from(
    { length: PARTITIONS },
    (_, partition) =>
      Array.from({ length: owned }, (_, at) => ids[(partition + at) % ids.length]!)
        .map((node) => ({ node, partition, keys: held.size, digest: `${partition}` })),
  );
  return { nodes, replicas, trees: trees.flat() };
}

function viewOf(
  id: string,
  ids: readonly string[],
  n: number,
  { isSmall, keys }: { readonly isSmall: boolean; readonly keys: number },
): NodeView {
  const ring = { epoch: 7, checksum: 77 };
  return {
    status: {
      node: id,
      state: isSmall ? "under-replicated" : "serving",
      coordinator: { inFlight: 0, failures: {}, failovers: 0, readRepairs: 0, sloppyPuts: 0 },
      hints: { count: 0, bytes: 0, taken: 0, delivered: 0, refused: 0 },
      background: { waiting: 0 },
      store: {
        ...{ engine: { keys, refusing: null }, incomplete: 0, damage: 0, alarms: 0, trees: { wrong: 0 } },
        tombstones: { known: 0, collected: 0 },
      },
      connections: { clients: 1, peers: ids.length - 1 },
      actors: [{ name: "coordinator", waiting: 0 }],
    },
    state: {
      clusterId: "c",
      ring,
      quorum: { n },
      members: ids.map((member) => ({ id: member, liveness: "alive" })),
    },
    ring: {
      ...ring,
      members: ids.map((member) => ({ id: member })),
      owners: Array.from(
        { length: PARTITIONS },
        (_, partition) => Array.from({ length: n }, (_, at) => (partition + at) % ids.length),
      ),
    },
  };
}
