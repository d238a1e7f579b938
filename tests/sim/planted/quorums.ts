/**
 * Planted bugs in the coordinator: how it chooses replicas and counts their answers.
 *
 * @module
 */

import { partitionOf, type Ring } from "../../../actors/dynamo/ring/ring.ts";
import { type QuorumOptions, ReadQuorum } from "../../../actors/dynamo/quorum/read_quorum.ts";
import { WriteQuorum } from "../../../actors/dynamo/quorum/write_quorum.ts";
import type { StoredObject } from "../../../actors/dynamo/object/object.ts";
import { decodeObject } from "../../../actors/dynamo/object/codec.ts";
import type { ReadAnswer, WriteAnswer } from "../../../actors/dynamo/quorum/answers.ts";
import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import { toHex } from "../../../storage/util/bytes.ts";
import * as plainWrite from "../../../actors/coordinator/plain/plain_write.ts";
import { Messenger } from "../../../actors/coordinator/common/messenger.ts";
import * as putModule from "../../../actors/coordinator/plain/put.ts";
import * as readQuorum from "../../../actors/dynamo/quorum/read_quorum.ts";
import * as writeQuorum from "../../../actors/dynamo/quorum/write_quorum.ts";
import * as preferenceList from "../../../actors/dynamo/ring/preference_list.ts";
import { PreferenceList } from "../../../actors/dynamo/ring/preference_list.ts";
import { substitute, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Bug } from "./bug.ts";
import { fault, inRounds, onEveryKey, type TimedCall, type WrittenPlan } from "./script.ts";
import { ALL_WRITE, APART, CALM, MISSED, readLater, WIPED_ALONE } from "./timetable.ts";

type WriteOptions = ConstructorParameters<typeof WriteQuorum>[0];

/** Plants a bug: all reads use the given faulty subclass of `ReadQuorum` to count and merge the replicas' replies. */
export function readWith(quorum: typeof ReadQuorum): void {
  substitute(readQuorum, () => ({ ReadQuorum: quorum }));
}

/** Plants a bug: all writes use the given faulty subclass of `WriteQuorum` to count the replicas' acknowledgements. */
export function writeWith(quorum: typeof WriteQuorum): void {
  substitute(writeQuorum, () => ({ WriteQuorum: quorum }));
}

/** Plants a bug: a read waits for as many replies as `needed` returns, instead of R. */
function changeReads(needed: (options: QuorumOptions) => number): void {
  readWith(
    class extends ReadQuorum {
      constructor(options: QuorumOptions) {
        super({ ...options, needed: needed(options) });
      }
    },
  );
}

/** Plants a bug: `change` overrides some options of each write's quorum. */
export function changeWrites(change: (options: WriteOptions) => Partial<WriteOptions>): void {
  writeWith(
    class extends WriteQuorum {
      constructor(options: WriteOptions) {
        super({ ...options, ...change(options) });
      }
    },
  );
}

/**
 * Plants a bug: coordinators use a wrong list of owners for each partition, while all other actors use the correct one.
 * `change` maps the correct list to the wrong one. Both hold indexes into `ring.members`.
 */
export function changeOwners(change: (owners: readonly number[]) => number[]): void {
  substitute(preferenceList, (original) => ({
    PreferenceList: class extends original.PreferenceList {
      constructor(override readonly ring: Ring, partition: number, self: NodeId) {
        super(
          { ...ring, owners: ring.owners.with(partition, change(ring.owners[partition]!)) },
          partition,
          self,
        );
      }
    },
  }));
}

/**
 * Plants a bug: while a partition moves, a write goes only to the owners that currently serve reads, instead of to both
 * the old and the new owners.
 */
export function forgetOtherOwners(): void {
  substitute(preferenceList, (original) => ({
    PreferenceList: class extends original.PreferenceList {
      override readonly others: readonly NodeId[] = [];
      override readonly recipients = (this as PreferenceList).replicas;
    },
  }));
}

/**
 * Plants a bug in the first node to start: as a coordinator, it numbers the partitions in reverse order, and so sends
 * requests to the wrong partition.
 */
function mirrorPartitionsAtOneNode(): void {
  let culprit: NodeId | undefined;
  substituteMethod(Messenger.prototype, "setRing", (setRing) =>
    function (this: Messenger, ring) {
      culprit ??= this.self;
      setRing.call(this, ring);
    });
  substituteMethod(
    Messenger.prototype,
    "preferenceListOf",
    (preferenceListOf) =>
      function (this: Messenger, key) {
        const { ring, self } = this;
        if (self !== culprit) return preferenceListOf.call(this, key);
        return new PreferenceList(ring, ring.partitions - 1 - partitionOf(key, ring.partitions), self);
      },
  );
}

/** A buggy read quorum that returns the first reply instead of merging all replies. */
class FirstReply extends ReadQuorum {
  #first: StoredObject | null | undefined;

  override add(replica: NodeId, answer: ReadAnswer): void {
    super.add(replica, answer);
    if (answer.ok && this.#first === undefined) this.#first = super.response();
  }

  override response(): StoredObject | null {
    return this.#first ?? null;
  }
}

/**
 * A buggy read quorum that waits for R identical replies instead of merging different ones, and does no read repair.
 */
class IdenticalReplies extends ReadQuorum {
  readonly #needed: number;
  readonly #counts = new Map<string, { readonly object: StoredObject | null; count: number }>();

  constructor(options: QuorumOptions) {
    super(options);
    this.#needed = options.needed;
  }

  override add(replica: NodeId, answer: ReadAnswer): void {
    const before = this.answered;
    super.add(replica, answer);
    if (!answer.ok || this.answered === before) return;
    const name = answer.object === null ? "" : toHex(answer.object);
    const same = this.#counts.get(name);
    if (same !== undefined) same.count++;
    else this.#counts.set(name, { object: answer.object && decodeObject(answer.object), count: 1 });
  }

  override enough(): boolean {
    return [...this.#counts.values()].some(({ count }) => count >= this.#needed);
  }

  override impossible(): boolean {
    return this.settled() && !this.enough();
  }

  override response(): StoredObject | null {
    return [...this.#counts.values()].find(({ count }) => count >= this.#needed)?.object ?? null;
  }

  override repairs(): [] {
    return [];
  }
}

/** A buggy read quorum that returns only the sibling with the latest timestamp, but a context that covers them all. */
class LatestOnly extends ReadQuorum {
  override response(): StoredObject | null {
    const object = super.response();
    if (object === null) return null;
    const latest = object.siblings.reduce((a, b) => b.wallMs > a.wallMs ? b : a);
    return { ...object, siblings: [latest] };
  }
}

/** A buggy read quorum that counts a reply towards R even if the replica reports that it may have lost data. */
class IncompleteCounts extends ReadQuorum {
  override add(replica: NodeId, answer: ReadAnswer): void {
    super.add(
      replica,
      !answer.ok && answer.code === "incomplete" ? { ok: true, object: answer.object } : answer,
    );
  }
}

/** A buggy read quorum that never does read repair, so outdated replicas stay outdated. */
class NoRepair extends ReadQuorum {
  override repairs(): [] {
    return [];
  }
}

/** A buggy write quorum that counts a failure with an unknown outcome, such as a lost connection, as a success. */
class MaybeCounts extends WriteQuorum {
  override add(replica: NodeId, answer: WriteAnswer): void {
    super.add(replica, answer.ok || answer.definite ? answer : { ok: true });
  }
}

/** Node 2 is down while keys are written. After it has returned, clients read those keys. */
const STALE: WrittenPlan = { clients: readLater(3_000), faults: [fault("kill", 2, 0, 1_000)] };

const STRICT = { sloppy: false } as const;

/**
 * A network partition splits four nodes into two pairs. Clients write and read with strict quorums on both sides,
 * before any node has detected the partition.
 */
const SPLIT: WrittenPlan = {
  ...{ nodes: 4, sloppy: true, faults: [{ ...fault("majority-partition", 0, 100, 6_000), nodes: [0, 1] }] },
  clients: onEveryKey(...Array<TimedCall[]>(4).fill([["put", 200, STRICT], ["get", 200, STRICT]])),
};

/**
 * A network partition splits four nodes into two pairs, and clients use sloppy quorums after the nodes have detected
 * it. On a side with only one owner of the key, that owner and a fallback node then respond without delay.
 */
const SLOPPY_SPLIT: WrittenPlan = {
  ...{ nodes: 4, sloppy: true, faults: [{ ...fault("majority-partition", 0, 100, 14_000), nodes: [0, 1] }] },
  clients: onEveryKey(...Array<TimedCall[]>(4).fill([["put", 12_000], ["get", 13_000]])),
};

/** Each node in turn is paused, and then killed while writes wait for it. The keys are read once all nodes are up. */
const INTERRUPTED: WrittenPlan = {
  quorum: ALL_WRITE,
  clients: inRounds(
    { rounds: 40, everyMs: 100 },
    [["put"], ["get", 6_000]],
    [["get", 7_000]],
    [[
      "get",
      8_000,
    ]],
  ),
  faults: [0, 1, 2].flatMap((
    node,
  ) => [fault("pause", node, 500 + 1_200 * node, 300), fault("kill", node, 700 + 1_200 * node, 200)]),
};

/** Bugs in quorums and preference lists. */
export const QUORUM_BUGS: readonly Bug[] = [
  {
    name: "a write is acknowledged when one replica has it, instead of W",
    breaks: "a later read can miss the write, because too few replicas have it",
    plan: APART,
    plant: () => changeWrites(() => ({ needed: 1 })),
  },
  {
    name: "in a sloppy cluster, a strict write also counts fallbacks",
    breaks: "a strict read misses the write, because the replicas do not have it yet",
    plan: SPLIT,
    plant: () => changeWrites(() => ({ sloppy: true })),
  },
  {
    name: "a read that has counted a fallback does not say sloppy",
    breaks: "the read is stale, and nothing tells its client",
    plan: SLOPPY_SPLIT,
    plant: () =>
      readWith(
        class extends ReadQuorum {
          override get isSloppy(): boolean {
            return false;
          }
        },
      ),
  },
  {
    name: "a write that has counted a fallback does not say sloppy",
    breaks: "a read of the owners misses the write, and nothing tells either client",
    plan: SLOPPY_SPLIT,
    plant() {
      substitute(putModule, (original) => ({
        *put(write) {
          const outcome = yield* original.put(write);
          return outcome.ok ? { ok: true, context: outcome.context } : outcome;
        },
      }));
    },
  },
  {
    name: "a write counts replicas that may not have stored it",
    breaks: "a broken connection is taken for an acknowledgement",
    plan: INTERRUPTED,
    isUnmended: true,
    plant: () => writeWith(MaybeCounts),
  },
  {
    name: "a read is answered after one reply, instead of R",
    breaks: "the replica that answered may not be among the W that have the latest write",
    plan: STALE,
    isUnmended: true,
    plant: () => changeReads(() => 1),
  },
  {
    name: "a read waits for all N replicas, instead of R",
    breaks: "while one node is down, its keys cannot be read",
    plan: CALM,
    plant: () => changeReads(({ replicas }) => replicas.length),
  },
  {
    name: "a write waits for all N replicas, instead of W",
    breaks: "while one node is down, its keys cannot be written",
    plan: CALM,
    plant: () => changeWrites(({ replicas }) => ({ needed: replicas.length })),
  },
  {
    name: "a read returns the first reply, instead of merging R replies",
    breaks: "the latest write may be in one of the replies that are ignored",
    plan: STALE,
    isUnmended: true,
    plant: () => readWith(FirstReply),
  },
  {
    name: "a read counts only identical replies",
    breaks: "if three replicas answer v2, v1 and nothing, the read fails, though v2 is there (RLDB)",
    plan: MISSED,
    isUnmended: true,
    plant: () => readWith(IdenticalReplies),
  },
  {
    name: "a read returns only the sibling with the latest wall time",
    breaks: "the context covers the siblings that are not shown, so the reader's next write replaces them",
    plan: CALM,
    plant: () => readWith(LatestOnly),
  },
  {
    name: "an incomplete replica counts towards R",
    breaks: "a wiped store answers that the key does not exist",
    plan: { ...WIPED_ALONE, clients: readLater(3_500) },
    plant: () => readWith(IncompleteCounts),
  },
  {
    name: "a read finds outdated replicas and does not repair them",
    breaks: "the replicas stay different",
    plan: MISSED,
    isUnmended: true,
    plant: () => readWith(NoRepair),
  },
  {
    name: "a write that timed out is reported as certainly failed",
    breaks: "the write may still happen, though the client was told that it did not",
    plan: APART,
    plant: () =>
      substitute(putModule, ({ put }) => ({
        *put(write) {
          const outcome = yield* put(write);
          return !outcome.ok && outcome.code === "timeout" ? { ...outcome, definite: true } : outcome;
        },
      })),
  },
  {
    name: "a put tries only the first node of the preference list",
    breaks: "while one node is down, a third of the keys cannot be written (RLDB)",
    plan: { clients: onEveryKey([["put"]]) },
    plant: () =>
      substitute(plainWrite, () => ({
        chooseCreator: (
          { messenger: { self }, preferenceList: { replicas: [first] }, request: { forwarded }, tried },
        ) => tried.length > 0 ? undefined : forwarded ? self : first,
      })),
  },
  {
    name: "the last replica of every preference list is left out",
    breaks: "each key has only N - 1 replicas",
    plan: CALM,
    plant: () => changeOwners((owners) => owners.slice(0, -1)),
  },
  {
    name: "one node maps keys to other partitions than the other nodes",
    breaks: "the other nodes do not find the keys that it writes (FAULTS 53)",
    plan: CALM,
    plant: mirrorPartitionsAtOneNode,
  },
];
