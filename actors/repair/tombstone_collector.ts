/**
 * The collector removes tombstones from all owners of a key, so that no deleted value can come back.
 *
 * The problem: if tombstones are kept for ever, they pile up. If an owner removes one too early, an older copy of the
 * value may still exist: in a replica that was away, in a hint, in a delayed message, or on a restored disk. When that
 * copy arrives, it looks like a new write, and the deleted value is back.
 *
 * The naive attempts: remove tombstones after some days (Cassandra's `gc_grace_seconds`). Then a node that was away for
 * longer brings deleted values back. Or remove a tombstone when all owners have it (Riak's `delete_mode`). But a
 * fallback may still have a hint, and later send back the value or the tombstone. A tombstone that comes back may even
 * delete a new value that got the same version (Riak's doomstone).
 *
 * The idea: the members collect tombstones in numbered rounds. Every object travels with a GC round: the number of the
 * last round that the sender had announced when it read or created the object. Members announce round E only when all
 * owners hold the tombstone. So any remaining copy of the deleted value was read earlier, and has a GC round lower than
 * E. Once all members refuse such stamps, the value cannot come back, and the tombstone can be removed. The member with
 * the lowest id leads the rounds. The phases are:
 *
 * 1. **list.** The first owner of each partition asks all owners for the hashes of keys that hold nothing but
 *    tombstones. It lists the keys whose hashes are the same everywhere and on disk.
 * 2. **announce.** The leader waits until the deadlines of all earlier writes have passed. Otherwise a late retry of a
 *    replaced write could become a hint with the new GC round. Then all members announce round E. From now on, E is the
 *    GC round of all objects that they read or create.
 * 3. **wait.** The leader waits until all earlier requests and their retries have ended. Otherwise replicas would
 *    refuse these requests for their old GC round.
 * 4. **close.** Every hint store confirms that it has no hints with a lower GC round, and accepts none from now on. If
 *    a store has such a hint, the round is abandoned: after phase 5 the owner would refuse this acknowledged write.
 * 5. **seal.** Every replica store refuses objects with a lower GC round.
 * 6. **collect.** The first owner of each partition asks all owners to remove the listed keys. Keys that have changed
 *    since phase 1 stay.
 *
 * All members must take part in all phases, with the same ring and with complete stores. If a store restarts or loses
 * data during the round, the round is abandoned, which does no harm. While a member does not answer, no tombstones are
 * collected, until it returns or is removed (FAULTS 61).
 *
 * Keys that are not deleted also accumulate metadata that is needed only while older copies exist: old version vector
 * entries, among them retry markers (`actors/dynamo/object/pruning.ts`). The same rounds remove this metadata and keep
 * the value. If such a key has changed since phase 1, it loses only the metadata that it had in phase 1. `backfill.ts`
 * handles old copies in a restored directory or a damaged store.
 */

import { assert } from "../../storage/util/assert.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { EnterPhase, GcRoundsView } from "../dynamo/recovery/gc_rounds.ts";
import { type Hashes, NO_HASHES, type RemovableKey } from "../messages/removal_protocol.ts";
import { type Member, preferenceList, type Ring } from "../dynamo/ring/ring.ts";
import { periodic } from "../runtime/periodic.ts";
import { sleep } from "../../storage/env/sleep.ts";
import type { CollectionStatus, CollectorProtocol, GcPhaseRequest } from "../messages/collector_protocol.ts";
import { type NodeActor, type NodeContext, storeOf } from "../messages/directory.ts";
import {
  chooseLeader,
  findBlockers,
  GC_EVERY_MS,
  GC_WAIT_MS,
  type GcReport,
  nextRound,
  selectAgreedKeys,
} from "../dynamo/recovery/gc_rules.ts";
import { ifExpected } from "../../storage/util/expected.ts";

export interface CollectorOptions {
  readonly node: NodeId;
  readonly ring: () => Ring;
  readonly gcRounds: GcRoundsView;
  readonly enterPhase: EnterPhase<"announce" | "seal">;
  /** The pause between two rounds. Default: {@link GC_EVERY_MS}. */
  readonly gcEveryMs?: number | undefined;
  /** How long a round waits for earlier requests. Default: {@link GC_WAIT_MS}. */
  readonly gcWaitMs?: number | undefined;
}

const ASK = { timeoutMs: 5_000 };
/** The timeout for those phases of tombstone collection in which a member must ask other members before it answers. */
const LONG = { timeoutMs: 20_000 };
const MAX_LISTED = 16_384;
/** A store serves no client while it looks up the keys of one message. */
const SLICE_KEYS = 250;

export function collector(options: CollectorOptions): NodeActor<CollectorProtocol> {
  return {
    name: "collector",
    // Make the actor reentrant, so that a request that times out fails only its handler and does not crash the actor.
    reentrant: true,
    start(context) {
      const { gcEveryMs = GC_EVERY_MS, enterPhase } = options;
      const one = new Collector(options, context);
      const pauseMs = () => gcEveryMs * (0.75 + context.environment.random.next() / 2);
      return {
        look: periodic(context, "look", () => one.lead(), pauseMs),
        list: ({ epoch }) => one.list(epoch),
        announce: (request) => one.enter(request, () => enterPhase("announce", request.round)),
        close: (request) => one.enter(request, () => one.close(request.round)),
        seal: (request) => one.enter(request, () => enterPhase("seal", request.round)),
        collect: (request) => one.collect(request),
        describe: () => one.describe(),
      };
    },
  };
}

/** Thrown to end a round of tombstone collection early. People see the message in the node's status. */
class RoundAborted extends Error {}

export class Collector {
  /** The keys that the latest tombstone collection has selected for cleanup, in slices. */
  #listed: (readonly [partition: number, keys: readonly RemovableKey[]])[] = [];
  #activity = "";
  #waitedFor: readonly NodeId[] = [];

  constructor(readonly options: CollectorOptions, readonly context: NodeContext<CollectorProtocol>) {}

  describe(): CollectionStatus {
    const { gcRounds, ring } = this.options;
    return {
      ...gcRounds.report(),
      leader: chooseLeader(ring()),
      activity: this.#activity,
      waitedFor: this.#waitedFor,
    };
  }

  async lead(): Promise<void> {
    const ring = this.options.ring();
    const leader = chooseLeader(ring);
    if (leader !== this.options.node) {
      this.#waitedFor = [];
      this.#activity = leader === null ? "paused during a membership change" : "led by another member";
      return;
    }
    try {
      this.#activity = await this.#round(ring);
    } catch (error) {
      if (!(error instanceof RoundAborted)) throw error;
      this.#activity = error.message;
      this.context.log.debug("no tombstones are collected now", { why: this.#activity });
    }
  }

  /** Leads a round of tombstone collection. Returns a sentence about the result, for people. */
  async #round(ring: Ring): Promise<string> {
    const waitMs = this.options.gcWaitMs ?? GC_WAIT_MS;
    const reports = await this.#ofAll(ring, "list", () => ({ epoch: ring.epoch }), LONG);
    this.requireAll(ring, reports, "waiting for members that are down or incomplete");
    const count = [...reports.values()].reduce((sum, { listed }) => sum + listed, 0);
    if (count === 0) return "there is nothing to collect";
    const round = nextRound(reports.values());
    assert([...reports.values()].every(({ announced }) => announced < round), "a GC round is used twice");
    const requestOf = (id: NodeId): GcPhaseRequest => ({
      round,
      epoch: ring.epoch,
      runId: reports.get(id)?.runId ?? "",
    });
    /** Makes all members enter the next phase of tombstone collection. Abandons the round if a member cannot. */
    const takeAll = async (kind: "announce" | "close" | "seal") => {
      const answers = await this.#ofAll(ring, kind, requestOf, ASK);
      const taking = new Map([...reports].filter(([id]) => answers.get(id)?.ok === true));
      this.requireAll(ring, taking, `not all members completed the phase "${kind}"`);
    };
    const { clock } = this.context.environment;
    this.#activity = `waiting ${
      1.5 * waitMs / 1_000
    } s for old requests to end, then collecting ${count} keys`;
    await sleep(clock, waitMs / 2);
    await takeAll("announce");
    await sleep(clock, waitMs);
    await takeAll("close");
    await takeAll("seal");
    const collected = await this.#ofAll(ring, "collect", requestOf, LONG);
    const removed = [...collected.values()].reduce((sum, one) => sum + one.removed, 0);
    this.context.log.info("tombstones and long histories were collected", { round, copies: removed });
    return `tombstones and long histories of ${removed} copies were collected`;
  }

  /** Abandons the round, with the message `otherwise`, unless the reports show that every member takes part. */
  requireAll(ring: Ring, reports: ReadonlyMap<NodeId, GcReport>, otherwise: string): void {
    this.#waitedFor = findBlockers(ring, reports);
    if (this.#waitedFor.length > 0) throw new RoundAborted(otherwise);
    assert(reports.size === ring.members.length, "tombstone collection goes on without a member");
  }

  async #ofAll<K extends "list" | "announce" | "close" | "seal" | "collect">(
    ring: Ring,
    kind: K,
    bodyOf: (id: NodeId) => CollectorProtocol[K][0],
    timeout: { readonly timeoutMs: number },
  ): Promise<Map<NodeId, CollectorProtocol[K][1]>> {
    const answers = new Map<NodeId, CollectorProtocol[K][1]>();
    await Promise.all(ring.members.map(async ({ id }) => {
      const other = this.context.ref({ node: id, actor: "collector" });
      const answer = await other.ask(kind, bodyOf(id) as never, timeout).catch(ifExpected(null));
      if (answer !== null) answers.set(id, answer as CollectorProtocol[K][1]);
    }));
    return answers;
  }

  /** Lists the keys whose tombstones or old metadata all owners can remove: phase 1 of tombstone collection. */
  async list(asked: number): Promise<GcReport> {
    const { gcRounds, ring: ringOf } = this.options;
    const ring = ringOf();
    const store = storeOf(this.context, null);
    const { runId, isHealthy } = await store.ask("describeRun", {}, ASK);
    const canTakePart = isHealthy && ring.change === null && ring.epoch === asked;
    this.#listed = [];
    let listed = 0;
    for (let next = 0, left = MAX_LISTED; canTakePart && left > 0;) {
      const removable = await store.ask("listRemovable", { limit: left, from: next }, ASK);
      if (removable === null) break;
      const { partition, keys } = removable;
      next = partition + 1;
      left -= keys.length;
      for (let from = 0; from < keys.length; from += SLICE_KEYS) {
        const slice = keys.slice(from, from + SLICE_KEYS);
        const agreed = selectAgreedKeys(slice, await this.askOwners(ring, partition, slice));
        if (agreed.length > 0) this.#listed.push([partition, agreed]);
        listed += agreed.length;
      }
    }
    const { announced, isSure } = gcRounds.report();
    return { epoch: ring.epoch, isHealthy: canTakePart && isSure, announced, runId, listed };
  }

  /** Asks all owners of a partition for the hashes of these keys. The first owner also reports their old metadata. */
  async askOwners(ring: Ring, partition: number, keys: readonly Uint8Array[]): Promise<Hashes[]> {
    const asked = { partition, epoch: ring.epoch, keys };
    const hashesOf = ({ id }: Member, position: number) =>
      storeOf(this.context, id).ask("hashes", { ...asked, withHistories: position === 0 }, ASK)
        .catch(ifExpected(NO_HASHES));
    return await Promise.all(preferenceList(ring, partition).map(hashesOf));
  }

  /** Enters a phase of tombstone collection, unless this node's ring or store has changed since the round began. */
  async enter(request: GcPhaseRequest, take: () => Promise<boolean>): Promise<{ ok: boolean }> {
    return { ok: await this.#isSame(request) && await take() };
  }

  async #isSame(request: GcPhaseRequest): Promise<boolean> {
    const { runId, isHealthy } = await storeOf(this.context, null).ask("describeRun", {}, ASK);
    return isHealthy && runId === request.runId && this.options.ring().epoch === request.epoch;
  }

  async close(round: number): Promise<boolean> {
    const hints = this.context.ref("hint_store");
    return (await hints.ask("close", { round }, ASK)).isClosed;
  }

  async collect(request: GcPhaseRequest): Promise<{ removed: number }> {
    const { gcRounds, ring } = this.options;
    const listed = this.#listed;
    this.#listed = [];
    let removed = 0;
    if (gcRounds.sealed !== request.round || !await this.#isSame(request)) return { removed };
    for (const [partition, keys] of listed) {
      const asked = { partition, epoch: request.epoch, keys };
      const removeAt = ({ id }: Member) =>
        storeOf(this.context, id).ask("remove", asked, ASK).catch(ifExpected({ removed: 0 }));
      const answers = await Promise.all(preferenceList(ring(), partition).map(removeAt));
      for (const answer of answers) removed += answer.removed;
    }
    return { removed };
  }
}
