/**
 * Writes evidence by hand. A test tells a short story of calls and answers. The final state is that of a healthy
 * cluster, and a test can change it.
 */

import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import { check } from "../checkers.ts";
import type { CallOutcome, ClientOperation, ListedEntry } from "../history.ts";
import { TAG } from "../../plans/key_types.ts";
import type { Ending, Evidence, NodeView, ReplicaState } from "../evidence.ts";

/** Properties of a call. All others have usual values. */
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
  /** Default: `k`. */
  readonly key?: string;
  /** The read whose context the write uses. Default: none. */
  readonly after?: ClientOperation;
  /**
   * How many replicas the coordinator asked before the write, to replace what they know. Default 0: the write
   * replaces only what `after` has seen.
   */
  readonly asked?: number;
  /** R or W. Default: 2. */
  readonly quorum?: number;
  /** Default: `ok`. */
  readonly outcome?: CallOutcome;
  /** The start and the end of the call. Default: after all earlier calls. */
  readonly atMs?: readonly [startMs: number, endMs: number];
}

/** Properties of the cluster. See {@link Evidence} for the defaults of the others. */
export interface Cast extends Partial<Omit<Evidence, "starts" | "faultyNodes" | "operations" | "ending">> {
  /** The number of members. Default: N, which is 3 by default. */
  readonly members?: number;
}

const TIMEOUT_MS = 1_000;

/** A list of calls and answers, from which evidence is made. */
export class Story {
  /** All calls so far, in the order in which they were told. */
  readonly operations: ClientOperation[] = [];
  readonly #members: number;
  readonly #terms: Omit<Evidence, "operations" | "ending">;
  #nowMs = 0;

  /** @param cast the properties of the cluster */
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

  /** Add a read that shows these values. */
  get(values: readonly string[], told: Told = {}): ClientOperation {
    return this.#tell("get", { ...told, values });
  }

  /** Add a listing that shows these entries. By default it lists the whole tag. */
  list(entries: readonly ListedEntry[], told: Told = {}): ClientOperation {
    return this.#tell("list", { key: TAG, query: { prefix: TAG }, sloppy: false, ...told, entries });
  }

  /** Add a change of the time at which a string expires. */
  expire(told: Told): ClientOperation {
    return this.#tell("expire", told);
  }

  /** Add a read of all replicas after everything has healed. */
  final(values: readonly string[], told: Told = {}): ClientOperation {
    return this.#tell("get", { quorum: this.#terms.n, ...told, values, isFinal: true });
  }

  /** The evidence. In the final state, replicas hold the values that the last final read of each key showed. */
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
 * Assert what the checkers find in a story: the name of each finding once, in the order of the checkers. An empty
 * list means that they find nothing.
 */
export function verdict(wrong: readonly string[], tell: (story: Story) => void, cast: Cast = {}): void {
  const story = new Story(cast);
  tell(story);
  assertEquals([...new Set(check(story.evidence()).map(({ checker }) => checker))], [...wrong]);
}

const PARTITIONS = 4;

/**
 * The final state of a healthy cluster: all members agree, and all replicas hold these values. Null is a tombstone.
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
      // A key that holds nothing but tombstones has been collected.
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
