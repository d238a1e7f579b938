/** Types for the checkers' input and findings. Both are plain data, so that a test can write them by hand. */

import type { ClientOperation } from "./history.ts";

/** What one node reports about itself and its cluster, limited to the fields that are checked or counted. */
export interface NodeView {
  /** The output of `denamo status`. */
  readonly status: {
    readonly node: string;
    readonly state: string;
    readonly coordinator: {
      readonly inFlight: number;
      readonly failures: Readonly<Record<string, number>>;
      readonly failovers: number;
      readonly readRepairs: number;
      readonly sloppyPuts: number;
    };
    readonly store: {
      readonly engine: { readonly keys: number; readonly refusing: string | null };
      readonly incomplete: number;
      readonly damage: number;
      readonly alarms: number;
      readonly trees: { readonly wrong: number };
      readonly tombstones: { readonly known: number; readonly collected: number };
    };
    readonly hints: {
      readonly count: number;
      readonly taken: number;
      readonly delivered: number;
      readonly refused: number;
      readonly bytes: number;
    };
    readonly background: { readonly waiting: number };
    readonly connections: { readonly clients: number; readonly peers: number };
    readonly actors: readonly { readonly name: string; readonly waiting: number }[];
  };
  /** The output of `denamo cluster-state`. */
  readonly state: {
    readonly clusterId: string;
    readonly ring: { readonly epoch: number; readonly checksum: number };
    readonly quorum: { readonly n: number };
    readonly members: readonly { readonly id: string; readonly liveness: string }[];
  };
  /** The output of `denamo ring`. `owners` lists the owners of each partition, as indexes into `members`. */
  readonly ring: {
    readonly epoch: number;
    readonly checksum: number;
    readonly members: readonly { readonly id: string }[];
    readonly owners: readonly (readonly number[])[];
  };
}

/** One replica's copy of a key: one line of `denamo explain`. */
export interface ReplicaState {
  readonly key: string;
  /** The id of the replica's node. */
  readonly node: string;
  /** `found`, `missing`, or the reason why the replica could not report its copy. */
  readonly answer: string;
  /** The version vector of the replica's copy, as `actor:counter` pairs. */
  readonly version: readonly string[];
  /** The siblings, including tombstones. */
  readonly siblings: readonly {
    readonly dot: string;
    readonly sizeBytes: number;
    readonly tombstone: boolean;
  }[];
}

/** The hash tree of one owner of a partition: one line of the `partitions` command. */
export interface TreeState {
  /** The id of the node that owns the partition and reported this tree. */
  readonly node: string;
  readonly partition: number;
  /** The number of keys in the partition, or null if the owner could not report it. */
  readonly keys: number | null;
  /** The root hash of the tree, or null if the owner could not report it. */
  readonly digest: string | null;
}

/**
 * The results of reading one key through the native port and through the Redis port, one after the other. Only atomic
 * calls have written the key.
 */
export interface PortViews {
  readonly key: string;
  /** The values that a plain `get` returned when it read all replicas. */
  readonly native: readonly string[];
  /** The reply to the Redis command `GET`: one value, an error, or an empty list if the key is absent. */
  readonly redis: readonly string[];
}

/** What transactions have left in the stores, once the cluster has had time to resolve all intents. */
export interface Leftovers {
  /** The keys of which a replica has an intent. */
  readonly heldKeys: readonly string[];
  /** The largest number of attempts that a ledger lists for one run of a coordinator. */
  readonly ledgerEntries: number;
}

/** The final state of the cluster, collected after all faults have healed. */
export interface Ending {
  /**
   * The hash trees of every owner of every partition. The simulator collects them before the final reads, as soon as
   * the owners agree or its wait for that times out. Absent if they were not collected.
   */
  readonly trees?: readonly TreeState[];
  /** What the native port and the Redis port return for each key that only atomic calls have written. */
  readonly ports?: readonly PortViews[];
  /** Absent if the history has no transactions. */
  readonly leftovers?: Leftovers;
  /** What each member reports about itself and the cluster. */
  readonly nodes: readonly NodeView[];
  /** Every replica's copy of every key. */
  readonly replicas: readonly ReplicaState[];
}

/** Everything that the checkers know about one history: its settings, its calls, and the cluster's final state. */
export interface Evidence {
  /** The configured number of replicas of a key. */
  readonly n: number;
  /** The largest number of members that the cluster ever had. Defaults to the final number of members. */
  readonly maxMembers?: number;
  /** Whether one node may have lost data that it had made durable. */
  readonly losses: boolean;
  /**
   * The start time of the first fault that can lose data (default 0). Data loss cannot explain a value that is missing
   * from a read that ended before this time.
   */
  readonly firstLossMs?: number;
  /**
   * Whether a node's disk may have been rolled back to an older copy (default false). Such a node serves stale data
   * until a peer that remembers a later start of the node tells it so. A read with R = 1 may reach only that node, and
   * may therefore miss acknowledged writes.
   */
  readonly restores?: boolean;
  /**
   * Whether the cluster uses sloppy quorums, in which fallback nodes accept writes for replicas that are down (default
   * false). Reads are required to see such writes only after hinted handoff has delivered them.
   */
  readonly sloppy?: boolean;
  /** How much too early or too late a value may expire, because the clocks of the members differ (default 0). */
  readonly clockErrorMs?: number;
  /** Whether the wall clock of a node was wrong at any time (default false). */
  readonly wrongClocks?: boolean;
  /**
   * An upper bound on the number of writer ids (the actors in version vectors) that the stores of all nodes have used.
   * A replica store takes a new id at each start, and for each partition that it hands off. A hint store takes a new id
   * each time that it has delivered hints.
   */
  readonly starts: number;
  /**
   * The number of writes for which a retry created a version (default 0). Each of them may leave one extra entry, a
   * retry marker, in the key's version vector.
   */
  readonly resent?: number;
  /** The number of nodes that were down or slow at some time. Absent if any other kind of fault occurred. */
  readonly faultyNodes?: number;
  /** The calls of all clients, with their responses. */
  readonly operations: readonly ClientOperation[];
  /** The final state of the cluster, after all faults have healed. */
  readonly ending: Ending;
}

/** The number of one of the five guarantees in `cli/docs/concepts/consistency.md`. */
export type Sentence = 1 | 2 | 3 | 4 | 5;

/** A finding of a checker: something that must never happen. */
export interface Violation {
  /** A short, fixed phrase that names the kind of violation, such as "an acknowledged write is lost". */
  readonly checker: string;
  /** The number of the violated guarantee. Absent if the finding concerns the cluster's general health. */
  readonly sentence?: Sentence;
  /** A human-readable description of what went wrong. */
  readonly detail: string;
  /** The affected key, if the violation concerns a single key. */
  readonly key?: string;
}
