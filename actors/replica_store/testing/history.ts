/**
 * Random histories of one key, for tests. Each history runs on replicas that hold objects, and on a simple model
 * at the same time. The model remembers every attempt of a write, and all attempts that its writer had seen. So
 * the model knows which writes are current. The objects must find out the same from their clocks.
 *
 * @module
 */

import * as fc from "fast-check";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { EMPTY_VECTOR, type VersionVector } from "../../dynamo/object/version_vector.ts";
import { clockOf } from "../../dynamo/object/testing/objects.ts";
import { createVersion, type StoredObject, type Write } from "../../dynamo/object/object.ts";
import { merge } from "../../dynamo/object/merge.ts";
import type { RequestId, WriterId } from "../../dynamo/object/ids.ts";

/** The functions under test. A test plants a bug by replacing one of them. */
export interface Core {
  /** See `object.ts`. */
  createVersion: typeof createVersion;
  /** See `object.ts`. */
  merge: typeof merge;
  /** The object that a coordinator sends to the other replicas, given its merged object and the write. */
  toSend(merged: StoredObject, write: Write): StoredObject;
  /** Returns the part of an object that a replica keeps; null if it keeps nothing. */
  keep(object: StoredObject): StoredObject | null;
  /** The writer id under which a replica creates versions after it has lost its disk. */
  actorAfterWipe(actor: WriterId, wipes: number): WriterId;
}

/** The real functions, without a planted bug. */
export const CORE: Core = {
  createVersion,
  merge,
  toSend: (merged) => merged,
  keep: (object) => object,
  actorAfterWipe: (_actor, wipes) => `${wipes}`.padStart(2, "0").repeat(16),
};

/** One step of a history. If the number of a context or a write is too large, the count starts again at 0. */
export type HistoryStep =
  /**
   * A client writes at replica `at`, with the context of an earlier read or none. The replicas `to` get the write at
   * once.
   */
  | { kind: "put"; at: number; context: number | null; tombstone: boolean; to: number[] }
  /** A client reads from these replicas. */
  | { kind: "read"; from: number[] }
  /** Replica `to` merges the object of replica `from`. */
  | { kind: "sync"; from: number; to: number }
  /** A replica loses its disk. */
  | { kind: "wipe"; at: number }
  /** An earlier write is sent again, to replica `at`. Attempts may arrive in any order, but each only once. */
  | { kind: "retry"; write: number; attempt: number; at: number };

const replica = fc.nat({ max: 3 });
const put = fc.record({
  kind: fc.constant("put" as const),
  at: replica,
  context: fc.option(fc.nat({ max: 30 }), { freq: 3 }),
  tombstone: fc.boolean(),
  to: fc.uniqueArray(replica, { maxLength: 3 }),
});
const read = fc.record({
  kind: fc.constant("read" as const),
  from: fc.uniqueArray(replica, { minLength: 1, maxLength: 3 }),
});
const sync = fc.record({ kind: fc.constant("sync" as const), from: replica, to: replica });
const wipe = fc.record({ kind: fc.constant("wipe" as const), at: replica });
const retry = fc.record({
  kind: fc.constant("retry" as const),
  write: fc.nat({ max: 30 }),
  attempt: fc.constantFrom(2, 256, 512),
  at: replica,
});

/** Histories of up to 40 steps. */
export const steps: fc.Arbitrary<HistoryStep[]> = fc.array(
  fc.oneof(
    { weight: 4, arbitrary: put },
    { weight: 4, arbitrary: read },
    { weight: 3, arbitrary: sync },
    { weight: 1, arbitrary: wipe },
  ),
  { maxLength: 40, size: "max" },
);

/** Histories of up to 40 steps, some of them retries. */
export const stepsWithRetries: fc.Arbitrary<HistoryStep[]> = fc.array(
  fc.oneof(
    { weight: 4, arbitrary: put },
    { weight: 4, arbitrary: read },
    { weight: 3, arbitrary: sync },
    { weight: 3, arbitrary: retry },
    { weight: 1, arbitrary: wipe },
  ),
  { maxLength: 40, size: "max" },
);

/** One attempt of a write in the model. */
interface Attempt {
  readonly requestId: RequestId;
  readonly number: number;
  /** The attempts that the writer had seen. */
  readonly saw: ReadonlySet<Attempt>;
}

/** A replica, and what it knows according to the model. */
export interface Replica {
  /** The object that the replica holds; null if it holds none. */
  object: StoredObject | null;
  /** The model: the attempts that this replica knows. */
  known: ReadonlySet<Attempt>;
  /** The writer id under which the replica creates versions. */
  actor: WriterId;
  /** The counter of the last version that the replica created. */
  counter: number;
}

/** The context of a client, and what the client has seen according to the model. */
interface Seen {
  readonly clock: VersionVector;
  readonly known: ReadonlySet<Attempt>;
}

const NOTHING_SEEN: Seen = { clock: EMPTY_VECTOR, known: new Set() };

/** Four replicas of one key, and their clients. */
export class ReplicaWorld {
  /** The replicas. */
  readonly replicas: Replica[] = ["c", "a", "d", "b"].map((letter) => ({
    object: null,
    known: new Set(),
    actor: letter.repeat(32),
    counter: 0,
  }));
  readonly #core: Core;
  readonly #contexts: Seen[] = [];
  readonly #writes: { readonly write: Omit<Write, "dot">; readonly seen: Seen }[] = [];
  readonly #attempts: Attempt[] = [];
  #wipes = 0;

  /** @param core the functions under test */
  constructor(core: Core) {
    this.#core = core;
  }

  /** Returns the current writes: the attempts that no writer has seen, and that no later attempt has followed. */
  current(known: ReadonlySet<Attempt>): RequestId[] {
    const replaces = (by: Attempt, attempt: Attempt) =>
      by.saw.has(attempt) || by.requestId === attempt.requestId && by.number > attempt.number;
    const all = [...known];
    return all.filter((attempt) => !all.some((by) => replaces(by, attempt))).map(({ requestId }) => requestId)
      .sort();
  }

  /** Run one step of a history. */
  step(step: HistoryStep): void {
    const { replicas } = this;
    if (step.kind === "put") this.#put(step);
    else if (step.kind === "read") this.#read(step.from);
    else if (step.kind === "sync") this.sync(replicas[step.from]!, replicas[step.to]!);
    else if (step.kind === "wipe") this.#wipe(replicas[step.at]!);
    else {
      const earlier = this.#writes[step.write % this.#writes.length];
      if (earlier === undefined) return;
      const { write, seen } = earlier;
      if (
        this.#attempts.some((attempt) =>
          attempt.requestId === write.requestId && attempt.number === step.attempt
        )
      ) {
        return;
      }
      this.#createVersion(replicas[step.at]!, { ...write, attempt: step.attempt }, seen);
    }
  }

  /** Replica `to` merges the object of replica `from`. */
  sync(from: Replica, to: Replica): void {
    if (from.object === null) return;
    this.#receive(to, from.object, from.known);
  }

  #put({ at, context, tombstone, to }: HistoryStep & { kind: "put" }): void {
    const seen = context === null
      ? NOTHING_SEEN
      : this.#contexts[context % this.#contexts.length] ?? NOTHING_SEEN;
    const value = tombstone ? null : new TextEncoder().encode(`value ${this.#writes.length}`);
    const write = {
      context: seen.clock,
      value,
      crc32c: value === null ? 0 : crc32c(value),
      requestId: (0x1000 + this.#writes.length).toString(16).padStart(32, "0"),
      wallMs: this.#writes.length,
    };
    this.#writes.push({ write, seen });
    const coordinator = this.replicas[at]!;
    const sent = this.#createVersion(coordinator, write, seen);
    if (sent === null) return;
    for (const other of to) if (other !== at) this.#receive(this.replicas[other]!, sent, coordinator.known);
  }

  #createVersion(coordinator: Replica, unnamed: Omit<Write, "dot">, seen: Seen): StoredObject | null {
    const write = { ...unnamed, dot: { writerId: coordinator.actor, counter: ++coordinator.counter } };
    const attempt = { requestId: write.requestId, number: write.attempt ?? 0, saw: seen.known };
    this.#attempts.push(attempt);
    const outcome = this.#core.createVersion(coordinator.object, write);
    if (!outcome.ok) return null;
    coordinator.object = this.#core.keep(outcome.object);
    coordinator.known = coordinator.known.union(seen.known).union(new Set([attempt]));
    return this.#core.toSend(outcome.object, write);
  }

  #receive(to: Replica, object: StoredObject, known: ReadonlySet<Attempt>): void {
    to.object = this.#core.keep(to.object === null ? object : this.#core.merge(to.object, object));
    to.known = to.known.union(known);
  }

  #read(from: readonly number[]): void {
    let object: StoredObject | null = null;
    let known: ReadonlySet<Attempt> = new Set();
    for (const replica of from.map((n) => this.replicas[n]!)) {
      if (replica.object === null) continue;
      object = object === null ? replica.object : this.#core.merge(object, replica.object);
      known = known.union(replica.known);
    }
    if (object !== null) this.#contexts.push({ clock: object.vector, known });
  }

  #wipe(replica: Replica): void {
    replica.object = null;
    replica.known = new Set();
    replica.counter = 0;
    replica.actor = this.#core.actorAfterWipe(replica.actor, ++this.#wipes);
  }
}

/** A planted bug: coordinators send only the new version, with a clock that covers its dot and its context. */
export const SENDS_ONLY_THE_NEW_VERSION: Core = {
  ...CORE,
  toSend: (merged, { dot, context }) => ({
    vector: clockOf(...context, dot),
    siblings: merged.siblings.filter((sibling) => sibling.dot === dot),
  }),
};

/** The objects that occur in one history. */
export const objectsOfOneKey: fc.Arbitrary<StoredObject[]> = fc.oneof(steps, stepsWithRetries).map(
  (history) => {
    const world = new ReplicaWorld(CORE);
    const objects: StoredObject[] = [];
    for (const step of history) {
      world.step(step);
      for (const { object } of world.replicas) {
        if (object !== null && !objects.includes(object)) objects.push(object);
      }
    }
    return objects;
  },
).filter((objects) => objects.length > 0);
