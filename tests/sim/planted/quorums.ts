/**
 * Planted bugs in the coordinator: how it chooses replicas and counts their answers.
 *
 * @module
 */

import { partitionOf, preferenceList } from "../../../actors/dynamo/ring/ring.ts";
import { type QuorumOptions, ReadQuorum } from "../../../actors/dynamo/quorum/read_quorum.ts";
import { expiry, WriteQuorum } from "../../../actors/dynamo/quorum/write_quorum.ts";
import type { StoredObject } from "../../../actors/dynamo/object/object.ts";
import { decodeObject } from "../../../actors/dynamo/object/codec.ts";
import type { ReadAnswer, WriteAnswer } from "../../../actors/dynamo/quorum/answers.ts";
import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import { toHex } from "../../../storage/util/bytes.ts";
import type { CoordinatorCore } from "../../../actors/coordinator/coordinator_core.ts";
import {
  ALL_WRITE,
  APART,
  type Bug,
  CALM,
  ONE_OF_TWO,
  OPTIONS,
  type Plant,
  SHORT_MS,
  TWO_OF_THREE,
} from "./bug.ts";
import { brittle, oneVictim, wipedAlone } from "./timetable.ts";

/** Replaces functions in the coordinator of every node. */
function coordinator(core: Partial<CoordinatorCore>): Plant {
  return { cores: { coordinator: core } };
}

/** Returns the first reply instead of merging all replies. */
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

/** Waits for R identical replies, and repairs nothing. */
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

/** Returns only the value with the latest wall time, but the context of all values. */
class LatestOnly extends ReadQuorum {
  override response(): StoredObject | null {
    const object = super.response();
    if (object === null) return null;
    const latest = object.siblings.reduce((a, b) => b.wallMs > a.wallMs ? b : a);
    return { ...object, siblings: [latest] };
  }
}

/** Counts replicas that may have lost data. */
class IncompleteCounts extends ReadQuorum {
  override add(replica: NodeId, answer: ReadAnswer): void {
    super.add(
      replica,
      !answer.ok && answer.code === "incomplete" ? { ok: true, object: answer.object } : answer,
    );
  }
}

/** Finds outdated replicas, but does not repair them. */
class NoRepair extends ReadQuorum {
  override repairs(): [] {
    return [];
  }
}

/** Counts replicas that may have stored the write, but did not say so. */
class MaybeCounts extends WriteQuorum {
  override add(replica: NodeId, answer: WriteAnswer): void {
    super.add(replica, answer.ok || answer.definite ? answer : { ok: true });
  }
}

/** Bugs in quorums and preference lists. */
export const QUORUM_BUGS: readonly Bug[] = [
  {
    name: "a write is acknowledged when one replica has it, instead of W",
    breaks: "a later read can miss the write, because too few replicas have it",
    plan: APART,
    plant: () => coordinator({ writeQuorum: (options) => new WriteQuorum({ ...options, needed: 1 }) }),
  },
  {
    name: "in a sloppy cluster, a strict write also counts stand-ins",
    breaks: "a strict read misses the write, because the replicas do not have it yet",
    plan: { ...OPTIONS, quorum: TWO_OF_THREE, sloppy: true },
    plant: () => coordinator({ writeQuorum: (options) => new WriteQuorum({ ...options, sloppy: true }) }),
  },
  {
    name: "a write counts replicas that may not have stored it",
    breaks: "a broken connection is taken for an acknowledgement",
    plan: { faults: ["delay"], quorum: ALL_WRITE, adjust: brittle, from: 5 },
    plant: () => coordinator({ writeQuorum: (options) => new MaybeCounts(options) }),
  },
  {
    name: "a read is answered after one reply, instead of R",
    breaks: "the replica that answered may not be among the W that have the latest write",
    plan: APART,
    plant: () => coordinator({ readQuorum: (options) => new ReadQuorum({ ...options, needed: 1 }) }),
  },
  {
    name: "a read waits for all N replicas, instead of R",
    breaks: "while one node is down, its keys cannot be read",
    plan: { ...CALM, quorum: TWO_OF_THREE },
    plant: () =>
      coordinator({
        readQuorum: (options) => new ReadQuorum({ ...options, needed: options.replicas.length }),
      }),
  },
  {
    name: "a write waits for all N replicas, instead of W",
    breaks: "while one node is down, its keys cannot be written",
    plan: { ...CALM, quorum: TWO_OF_THREE },
    plant: () =>
      coordinator({
        writeQuorum: (options) => new WriteQuorum({ ...options, needed: options.replicas.length }),
      }),
  },
  {
    name: "a read returns the first reply, instead of merging R replies",
    breaks: "the latest write may be in one of the replies that are ignored",
    plan: APART,
    plant: () => coordinator({ readQuorum: (options) => new FirstReply(options) }),
  },
  {
    name: "a read counts only identical replies",
    breaks: "if three replicas answer v2, v1 and nothing, the read fails, though v2 is there (RLDB)",
    plan: APART,
    isUnmended: true,
    plant: () => coordinator({ readQuorum: (options) => new IdenticalReplies(options) }),
  },
  {
    name: "a read returns only the sibling with the latest wall time",
    breaks: "the context covers the siblings that are not shown, so the reader's next write replaces them",
    plan: { faults: ["clock-skew", "delay", "pause"], forMs: SHORT_MS },
    plant: () => coordinator({ readQuorum: (options) => new LatestOnly(options) }),
  },
  {
    name: "an incomplete replica counts towards R",
    breaks: "a wiped store answers that the key does not exist",
    plan: { faults: [], quorum: ONE_OF_TWO, adjust: wipedAlone },
    plant: () => coordinator({ readQuorum: (options) => new IncompleteCounts(options) }),
  },
  {
    name: "a read finds outdated replicas and does not repair them",
    breaks: "the replicas stay different",
    plan: { faults: ["no-space", "sync-error"], quorum: TWO_OF_THREE },
    isUnmended: true,
    plant: () => coordinator({ readQuorum: (options) => new NoRepair(options) }),
  },
  {
    name: "a write that timed out is reported as certainly failed",
    breaks: "the write may still happen, though the client was told that it did not",
    plan: { faults: ["two-way", "majority", "slow-disk", "pause"], forMs: SHORT_MS, from: 3 },
    plant: () => coordinator({ expiry: (...of) => ({ ...expiry(...of), definite: true }) }),
  },
  {
    name: "a put tries only the first node of the preference list",
    breaks: "while one node is down, a third of the keys cannot be written (RLDB)",
    plan: { faults: ["pause", "kill"], quorum: TWO_OF_THREE, adjust: oneVictim },
    plant: () =>
      coordinator({
        nextCoordinator: ({ nodes: { self }, place: { replicas: [first] }, request: { forwarded }, tried }) =>
          tried.length > 0 ? undefined : forwarded ? self : first,
      }),
  },
  {
    name: "the last replica of every preference list is left out",
    breaks: "each key has only N - 1 replicas",
    plan: { ...CALM, from: 3 },
    plant: () => coordinator({ preferenceList: (...of) => preferenceList(...of).slice(0, -1) }),
  },
  {
    name: "one node maps keys to other partitions than the other nodes",
    breaks: "the other nodes do not find the keys that it writes (FAULTS 53)",
    plan: CALM,
    plant: () => ({
      cores: (index) =>
        index > 0 ? {} : {
          coordinator: { partitionOf: (key, partitions) => partitions - 1 - partitionOf(key, partitions) },
        },
    }),
  },
];
