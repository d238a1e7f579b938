/** The input of the checkers and their findings. Both are plain data, so that a test can write them by hand. */

import type { ClientOperation } from "./history.ts";

/** The answers of a node about itself and its cluster, limited to the fields that are checked or counted. */
export interface NodeView {
  /** The answer to `denamo status`. */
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
  /** The answer to `denamo cluster-state`. */
  readonly state: {
    readonly clusterId: string;
    readonly ring: { readonly epoch: number; readonly checksum: number };
    readonly quorum: { readonly n: number };
    readonly members: readonly { readonly id: string; readonly liveness: string }[];
  };
  /** The answer to `denamo ring`. `owners` has indexes into `members` for each partition. */
  readonly ring: {
    readonly epoch: number;
    readonly checksum: number;
    readonly members: readonly { readonly id: string }[];
    readonly owners: readonly (readonly number[])[];
  };
}

/** One replica's copy of a key: one line of `denamo explain`. */
export interface ReplicaState {
  /** The key. */
  readonly key: string;
  /** The id of the replica's node. */
  readonly node: string;
  /** `found`, `missing`, or the reason why the replica cannot say. */
  readonly answer: string;
  /** The clock of the object, as `actor:counter` pairs. */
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
  /** The id of the owner. */
  readonly node: string;
  /** The number of the partition. */
  readonly partition: number;
  /** The number of keys; null if the owner does not know it. */
  readonly keys: number | null;
  /** The root of the hash tree; null if the owner does not know it. */
  readonly digest: string | null;
}

/** The values of a key that only atomic calls have written, as two ports show them one after the other. */
export interface PortViews {
  readonly key: string;
  /** The values of a plain `get` from all replicas. */
  readonly native: readonly string[];
  /** The reply to `GET`: a value, `WRONGTYPE`, or nothing. */
  readonly redis: readonly string[];
}

/** The state of the cluster after everything has healed. */
export interface Ending {
  /**
   * The hash trees of all owners of all partitions. They are read as soon as the owners agree or the time for it is
   * over, and before the final reads. Absent if they were not read.
   */
  readonly trees?: readonly TreeState[];
  /** The keys that only atomic calls have written. */
  readonly ports?: readonly PortViews[];
  /** The answers of all members. */
  readonly nodes: readonly NodeView[];
  /** All replicas of all keys. */
  readonly replicas: readonly ReplicaState[];
}

/** The input of the checkers. */
export interface Evidence {
  /** The configured number of replicas of a key. */
  readonly n: number;
  /** The highest number of members at any time; absent if it is the number in the end. */
  readonly maxMembers?: number;
  /** Whether one node may have lost data that it had made durable. */
  readonly losses: boolean;
  /** When the first fault began that may lose data (default 0). Losses excuse no read that ended earlier. */
  readonly firstLossMs?: number;
  /**
   * Whether the disk of that node may have been replaced by an older copy (default false). Such a node serves the
   * old data until a member that knows of a later start corrects it. A read with R = 1 may ask only this node.
   */
  readonly restores?: boolean;
  /**
   * Whether fallbacks took writes for replicas that were away (default false). Reads must find such writes only
   * after the hints were delivered.
   */
  readonly sloppy?: boolean;
  /** How much too early or too late a value may expire, because the clocks of the members differ (default 0). */
  readonly clockErrorMs?: number;
  /** Whether the wall clock of a node was wrong at any time (default false). */
  readonly wrongClocks?: boolean;
  /**
   * An upper limit for how often stores that create versions took a writer id, for all nodes together. A replica
   * store takes one at each start, and one for each partition that it hands over. A hint store takes one each time
   * that it has delivered hints.
   */
  readonly starts: number;
  /** How many writes were re-sent and then created a version (default 0). Each may leave one retry marker. */
  readonly resent?: number;
  /**
   * The number of nodes that were away or slow at times, if nothing else went wrong; absent if something else did.
   */
  readonly faultyNodes?: number;
  /** The calls of all clients, and the answers. */
  readonly operations: readonly ClientOperation[];
  /** The state of the cluster in the end. */
  readonly ending: Ending;
}

/** The number of a sentence of the consistency model. */
export type Sentence = 1 | 2 | 3 | 4 | 5;

/** A finding of a checker: something that must never happen. */
export interface Violation {
  /** The kind of the mistake, in a few fixed words. It serves as the name of the finding. */
  readonly checker: string;
  /** The sentence that is broken. Absent if the finding is about the soundness of the cluster. */
  readonly sentence?: Sentence;
  /** The details, for people. */
  readonly detail: string;
  /** The key, if the finding is about one. */
  readonly key?: string;
}
