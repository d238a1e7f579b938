/**
 * Creates versions from client writes.
 *
 * Only a node that stores the key may create a version. It must merge the version into its stored object before it
 * sends the object to other nodes (`object.ts` explains why). The store reads and replaces the object while it handles
 * one message, so that no other write comes in between.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import { covers, descends, EMPTY_VECTOR } from "../dynamo/object/version_vector.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import { type CausalContext, decodeSeen } from "../dynamo/object/context.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { createVersion, seenAfter, type StoredObject, type VersionOutcome } from "../dynamo/object/object.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import type { Clock as Time, Log } from "../../storage/env/environment.ts";
import { type BugCounter, type INTERNAL_ERROR, reportBug } from "../calls/bugs.ts";
import type { Waiter } from "./commit_groups.ts";
import type { ObjectStore } from "./object_store.ts";
import type { ReplicaStoreOptions } from "./options.ts";
import type { VersionAnswer, VersionRequest } from "../messages/store_protocol.ts";
import type { Placement } from "../dynamo/ring/ownership.ts";
import type { WriteRefusal } from "../dynamo/quorum/answers.ts";
import type { RecordFailure } from "./records.ts";

/** The place where the versions of a key are stored: the replica store, or the hints for one node. */
export interface KeyStorage {
  /** Returns the number of the current round of tombstone garbage collection. It is sent with each new version. */
  gcRound(): number;
  /** Returns the record of the key, null if there is none, or why it cannot be read. */
  read(body: VersionRequest): EncodedObject | null | RecordFailure;
  /** Stores a version, and answers `waiter` when it is durable. Returns null, or why the store refuses the version. */
  write(
    body: Pick<VersionRequest, "partition" | "key">,
    version: CreatedVersion,
    waiter: Waiter,
  ): WriteRefusal | null;
}

/** The result of a client write: the key's new object, both decoded and encoded. */
export interface CreatedVersion {
  readonly object: StoredObject;
  /** The encoded object. */
  readonly record: EncodedObject;
  /** The record that is replaced; null if there is none. */
  readonly before: EncodedObject | null;
}

export interface CreatorOptions extends Pick<ReplicaStoreOptions, "node" | "wallMs" | "space" | "metrics"> {
  readonly store: Pick<ObjectStore, "dots" | "decode" | "renewIfAhead" | "answerCreated" | "log">;
  readonly clock: Time;
  ring(): Ring;
  /** Whether client writes are refused until the members have agreed on the next ring. */
  writesBlocked(): boolean;
  /** Whether the store refuses writes to a partition for now, because its copy of the partition may be outdated. */
  isBarred(partition: number): boolean;
  /** Whether the request must be refused, because its sender used a ring in which the partition has other owners. */
  isMisplaced(placement: Placement): boolean;
  /** Reports a damaged record in the partition. Resolves to false if the report cannot be saved on disk. */
  onDamaged(partition: number): Promise<boolean>;
}

type VersionRefusal = VersionAnswer & { readonly ok: false };

export class VersionCreator {
  constructor(readonly options: CreatorOptions) {}

  /** Creates a version from a client write, and answers the coordinator. */
  create(body: VersionRequest, storage: KeyStorage): void | Promise<void> {
    const refused = this.#refusalOf(body);
    if (refused !== null) return this.#refuse(body, ...refused);
    const { store, ring, metrics } = this.options;
    let seen: CausalContext | null = { vector: EMPTY_VECTOR };
    try {
      if (body.context !== null) seen = decodeSeen(body.context, body.key, ring().clusterId);
    } catch (error) {
      const { code, message } = reportBug(error, store.log, metrics);
      return this.#refuse(body, code, message);
    }
    if (seen === null) {
      const message = "the context is damaged, or belongs to another key or cluster";
      return this.#refuse(body, "bad-context", message);
    }
    if (store.renewIfAhead(seen.vector) || (seen.own && store.renewIfAhead([seen.own]))) {
      return this.#refuse(body, "bad-context", "the context names a version that this node never issued");
    }
    const local = storage.read(body);
    if (typeof local !== "string") return this.#merge(body, seen, local, storage);
    this.#refuse(body, local, "the local store cannot be read or written now");
  }

  /** Refuses a client write, because too many messages wait for the disk. */
  refuseOverloaded(body: VersionRequest): void {
    this.#refuse(body, "overloaded", "too many calls are waiting for the disk; try again");
  }

  /** Returns why this store cannot create any version now; null if it can. */
  #refusalOf(body: VersionRequest): [VersionRefusal["code"], message: string] | null {
    const { clock, isMisplaced, writesBlocked, isBarred } = this.options;
    if (clock.now() >= body.createBy) return ["late", "the write waited too long at this node; try again"];
    if (isMisplaced(body)) return ["wrong-epoch", "the ring changed while the request was in flight"];
    if (writesBlocked()) return ["ring-changing", "the ring is being changed; try again"];
    if (!isBarred(body.partition)) return null;
    return ["unavailable", "this node does not know yet whether its copy of the partition is outdated"];
  }

  #merge(
    body: VersionRequest,
    given: CausalContext,
    local: EncodedObject | null,
    storage: KeyStorage,
  ): void | Promise<void> {
    const { store, clock, node, onDamaged } = this.options;
    const { dots } = store;
    const { partition, requestId, attempt, correlationId, span, isUrgent } = body;
    const held = local === null ? null : store.decode(local);
    const replacesHeld = body.kind === "set" && body.afterMs === undefined;
    const seen: CausalContext = replacesHeld && held !== null ? { vector: held.vector } : given;
    const { vector: context, own } = seen;
    if (local !== null && held === null) {
      this.#refuse(body, "unreadable", "the local replica of the key is damaged");
      return onDamaged(partition).then(() => {});
    }
    const known = held?.vector ?? EMPTY_VECTOR;
    const isBehind = !descends(known, context) || (own !== undefined && !covers(known, own));
    // An overwrite knows the latest timestamp of the versions that it replaces, so this replica need not fetch the ones
    // it lacks. The exception is a very long version vector, which `checkLimits` accepts only from a merge.
    const mustFetch = body.afterMs === undefined || known.length + context.length >= LIMITS.newVectorEntries;
    if (isBehind && !body.caughtUp && mustFetch) {
      return this.#refuse(body, "behind", "the local replica lacks writes that the context includes");
    }
    const expiresMs = this.#expiryOf(body);
    if (expiresMs === null) {
      return this.#refuse(body, "unavailable", "this node does not know the cluster's time yet");
    }
    const created = encodeVersion(store.log, this.options.metrics, () =>
      createVersion(held, {
        context,
        own,
        afterMs: replacesHeld ? 0 : body.afterMs,
        value: body.value,
        crc32c: body.crc32c,
        requestId,
        attempt,
        wallMs: this.options.wallMs() ?? clock.wall(),
        expiresMs,
        contentType: body.contentType,
        isImport: body.kind === "import",
        dot: dots.next(),
      }));
    if (!created.ok) {
      if (created.code === "future-dot") store.renewIfAhead(held?.vector ?? context);
      return this.#refuse(body, created.code, created.message, created.code !== "superseded");
    }
    dots.issued++;
    const { object, dot, record } = created;
    const refusal = storage.write(
      body,
      { object, record, before: local },
      { correlationId, from: node, span, isUrgent },
    );
    if (refusal !== null) {
      const isFull = refusal === "unavailable" && this.options.space?.refusal;
      return this.#refuse(body, refusal, isFull ? "the disk is full" : "the local store is rejecting writes");
    }
    const newSeen = seenAfter(object, seen, dot, body.value === null);
    store.answerCreated(correlationId, {
      ok: true,
      object: record,
      gcRound: storage.gcRound(),
      seen: newSeen,
    });
  }

  /** Returns when the value expires: undefined if never, null if this node does not know the current time yet. */
  #expiryOf({ value, ttlMs, expiresMs }: VersionRequest): number | undefined | null {
    if (ttlMs === undefined || value === null) return expiresMs;
    const nowMs = this.options.wallMs();
    return nowMs === null ? null : nowMs + ttlMs;
  }

  #refuse(
    { correlationId, span }: VersionRequest,
    code: VersionRefusal["code"],
    message: string,
    definite = true,
  ): void {
    span?.end(code);
    this.options.store.answerCreated(correlationId, { ok: false, code, message, definite });
  }
}

/**
 * Creates a version and encodes its object. Both steps are free of side effects, so an unexpected exception fails only
 * this write instead of crashing the store.
 */
export function encodeVersion(
  log: Log,
  metrics: BugCounter | undefined,
  create: () => VersionOutcome,
): VersionOutcome & ({ ok: false } | { ok: true; record: EncodedObject }) | typeof INTERNAL_ERROR {
  try {
    const created = create();
    if (!created.ok) return created;
    return { ok: true, object: created.object, dot: created.dot, record: encodeObject(created.object) };
  } catch (error) {
    return reportBug(error, log, metrics);
  }
}
