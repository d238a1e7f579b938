/**
 * A node's simulated storage in `atomic_model.ts`. It mirrors `terms.ts` and `version_creator.ts` in
 * `actors/replica_store`.
 */

import type { CreatedChange } from "../../actors/dynamo/atomic/batch.ts";
import { type ChangeDraft, createChange, needsRead } from "../../actors/dynamo/atomic/draft.ts";
import {
  type LeaderFailure,
  NEEDS_READ,
  type PhaseResult,
  type Replicable,
} from "../../actors/dynamo/atomic/leader.ts";
import { comesLate, needsTombstone } from "../../actors/dynamo/atomic/reading.ts";
import { createTerm, isTermOf, termOf } from "../../actors/dynamo/atomic/term.ts";
import { decodeObject, encodeObject } from "../../actors/dynamo/object/codec.ts";
import { Dots, newWriterId } from "../../actors/dynamo/object/dots.ts";
import { merge } from "../../actors/dynamo/object/merge.ts";
import {
  createVersion,
  type StoredObject,
  type VersionOutcome,
  type Write,
} from "../../actors/dynamo/object/object.ts";
import { compareDots, counterOf, type Dot } from "../../actors/dynamo/object/version_vector.ts";
import type { Term } from "../../actors/dynamo/object/winner.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { FOREVER, type ModelStart, TICKS, type TimedWorld } from "./atomic_world.ts";
import { ModelViolation } from "./scheduler.ts";

/** The stored objects of the partition, by index: the keys 0 and 1, and then the leader's term (`TERM_KEY`). */
export type ModelRecords = readonly (StoredObject | null)[];
export const TERM_KEY = 2;
export const NO_RECORDS: ModelRecords = [null, null, null];

/**
 * The owners of the partition. During a move, `others` lists the future owners in the phase `copying`, and the former
 * owners in the phase `settling`.
 */
export interface ModelRing {
  readonly epoch: number;
  readonly owners: readonly number[];
  readonly others: readonly number[];
  readonly phase: "rest" | "copying" | "settling";
}

/** A plain write, without the fields that the store adds. */
export type ModelWrite = Omit<Write, "dot" | "wallMs" | "crc32c">;

export const DECLINED: LeaderFailure = {
  ok: false,
  code: "unavailable",
  message: "declined",
  definite: true,
};

/** Whether two objects have the same versions. The replicas of the product compare encodings instead. */
export function isSameObject(a: StoredObject | null, b: StoredObject | null): boolean {
  if (a === b || a === null || b === null) return a === b;
  const isSame = (x: readonly Dot[], y: readonly Dot[]) =>
    x.length === y.length && x.every((dot, at) => compareDots(dot, y[at]!) === 0);
  return isSame(a.vector, b.vector) && isSame(a.siblings.map(dotOf), b.siblings.map(dotOf));
}

const dotOf = ({ dot }: { readonly dot: Dot }) => dot;

/** Merges two objects, either of which may be null. Returns `a` itself if `b` adds nothing. */
export function mergeAny(a: StoredObject | null, b: StoredObject | null): StoredObject | null {
  if (a === null || b === null) return a ?? b;
  const merged = merge(a, b);
  return isSameObject(merged, a) ? a : isSameObject(merged, b) ? b : merged;
}

export class ModelStore {
  start: ModelStart;
  memory = NO_RECORDS;
  disk = NO_RECORDS;
  /** An older snapshot of the disk, which {@link loseDisk} may restore. */
  backup = NO_RECORDS;
  /** Whether the copy may lack acknowledged writes, because the disk was lost or the node is a new owner. */
  isIncomplete = false;
  /** The leader's term, decoded from `memory[TERM_KEY]`. */
  term: Term = termOf(null);
  /** Every object that this store has created for key 0. The checker uses them as inputs to test `merge`. */
  readonly created: StoredObject[] = [];
  /** How far the node's clocks are from the true time, in ticks. */
  readonly skew: number;
  readonly #dots: Dots;
  /**
   * The records marked as "late": their last atomic change may have arrived after this store learned of a later term.
   * Each stored record is a distinct JavaScript object, so the mark stays with it when it is synced to `disk`.
   */
  readonly #late = new WeakSet<StoredObject>();
  #syncedAt = 0;

  constructor(
    readonly world: TimedWorld,
    readonly node: { readonly id: number; readonly ring: ModelRing; readonly wakesAt: number },
  ) {
    this.start = { isOver: false, process: node };
    this.skew = world.random.integer(2 * TICKS.skew + 1) - TICKS.skew;
    this.#dots = new Dots(() => newWriterId(world.random));
  }

  /** Restarts the store from `disk`, with a new writer id. Records that were not synced are lost. */
  restart(disk = this.disk): void {
    this.start.isOver = true;
    this.start = { isOver: false, process: this.node };
    this.memory = this.disk = disk;
    this.term = termOf(disk[TERM_KEY]!);
    this.#dots.renew();
  }

  /** Replaces the disk with an empty disk or an old backup. The node detects this, and marks its copy as incomplete. */
  loseDisk(): void {
    this.isIncomplete = true;
    this.restart(this.world.sealed === 0 && this.world.random.chance(0.5) ? this.backup : NO_RECORDS);
  }

  /**
   * Whether the store accepts a request. The sender's ring `epoch` must not be outdated, the object must not have been
   * read before the last tombstone collection (`gcRound`), and this node must be an old or new owner.
   */
  accepts(epoch: number, gcRound = Infinity): boolean {
    const { id, ring } = this.node;
    return epoch >= ring.epoch && gcRound >= this.world.sealed &&
      (ring.owners.includes(id) || ring.others.includes(id));
  }

  /**
   * Whether the store may report its term in responses. A store that lost data may have forgotten a term, so it reports
   * none. A future owner that is still copying the partition may report its term.
   */
  remembersTerm(): boolean {
    const { id, ring } = this.node;
    return !this.isIncomplete || ring.phase === "copying" && !ring.owners.includes(id);
  }

  /** Whether the current term was created by this store since its last restart. */
  ownsTerm(): boolean {
    return isTermOf(this.term, this.#dots.writerId);
  }

  /** Whether this store's copy is complete and the partition is not being moved. */
  isAtRest(): boolean {
    return !this.isIncomplete && this.node.ring.phase === "rest";
  }

  isLate(key: number): boolean {
    return this.#late.has(this.memory[key]!);
  }

  hold(key: number, object: StoredObject | null): void {
    if (object === this.memory[key]) return;
    const record = object && { ...object };
    const timely = this.isLate(key) ? null : this.memory[key]!;
    if (record && comesLate(record, timely, this.isAtRest() ? this.term : undefined)) this.#late.add(record);
    this.memory = this.memory.with(key, record);
    if (key === TERM_KEY) this.term = termOf(object);
  }

  merge(key: number, object: StoredObject | null): void {
    this.hold(key, mergeAny(this.memory[key]!, object));
  }

  /** Merges the whole partition of another store, as a backfill does. */
  copyFrom(records: ModelRecords): void {
    records.forEach((object, key) => this.merge(key, object));
  }

  /** Calls `then` when everything that is in memory now is on the disk. */
  sync(then: () => void): void {
    const { world, memory, start } = this;
    this.#syncedAt = Math.max(this.#syncedAt, world.now + world.random.integer(world.faultMix.syncs));
    world.after(this.#syncedAt - world.now, FOREVER, () => {
      if (!start.isOver) this.disk = memory;
      world.within(start, then);
    });
  }

  /** Calls `answer` when an atomic read of `key` may be answered. */
  whenDurable(key: number, answer: () => void): void {
    const { disk, memory } = this;
    if (disk[key] !== memory[key] || disk[TERM_KEY] !== memory[TERM_KEY]) this.sync(answer);
    else this.world.after(0, this.start, answer);
  }

  claim(minTerm: Term): PhaseResult<Replicable & { term: Term }> {
    if (!this.#mayLead()) return DECLINED;
    if (!this.ownsTerm() || this.term < minTerm) {
      const created = createTerm(this.memory[TERM_KEY]!, minTerm, this.#dots.next(), this.#wallMs());
      this.#store(TERM_KEY, created);
      this.world.count("new terms");
    } else this.world.count("terms that are used again");
    return { ok: true, term: this.term, object: this.memory[TERM_KEY]!, gcRound: this.world.announced };
  }

  createChange(key: number, draft: ChangeDraft): PhaseResult<Replicable & CreatedChange> {
    if (!this.#mayLead()) return DECLINED;
    const { term } = this;
    if (term !== draft.term || !this.ownsTerm()) return { ...DECLINED, otherTerm: term };
    if (needsRead(this.memory[key]!, draft)) {
      this.world.count("reads that the own copy demands");
      return NEEDS_READ;
    }
    if (draft.skipsRead) {
      this.world.count(draft.finish ? "finishes without a read" : "changes without a read");
    }
    if (draft.repeats && !draft.finish) this.world.count("commits that lose to a plain write");
    if (needsTombstone(draft.read, draft.nowMs)) this.world.count("expired values");
    this.world.count(draft.next === "same" ? "rewrites" : "changes");
    return this.#store(key, createChange(this.memory[key]!, draft, this.#dots.next(), this.#wallMs()));
  }

  createVersion(key: number, write: ModelWrite): PhaseResult<Replicable> {
    const added = {
      dot: this.#dots.next(),
      wallMs: this.#wallMs(),
      crc32c: write.value ? crc32c(write.value) : 0,
    };
    return this.#store(key, createVersion(this.memory[key]!, { ...write, ...added }), true);
  }

  #mayLead(): boolean {
    return !this.isIncomplete && this.node.ring.owners.includes(this.node.id);
  }

  #store(key: number, created: VersionOutcome, isPlain = false): PhaseResult<Replicable & CreatedChange> {
    if (!created.ok) {
      if (created.code === "too-many-siblings") return DECLINED;
      if (created.code === "superseded" && isPlain) return { ...DECLINED, definite: false };
      throw new ModelViolation("a store refuses its own version", created.message);
    }
    const { writerId } = this.#dots;
    this.#dots.issued = Math.max(this.#dots.issued + 1, counterOf(created.object.vector, writerId));
    // Encode and decode the object, so that the model notices if the codec drops a field.
    const object = decodeObject(encodeObject(created.object));
    this.hold(key, object);
    if (key === 0) this.created.push(object);
    return { ok: true, object, dot: created.dot, gcRound: this.world.announced };
  }

  #wallMs(): number {
    const { now, faultMix: { resolution } } = this.world;
    return this.world.msOf(Math.floor((now + this.skew) / resolution) * resolution);
  }
}
