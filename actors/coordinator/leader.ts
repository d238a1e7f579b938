/**
 * The actor `leader` makes atomic changes. `actors/dynamo/atomic/leader.ts` has the rules, and explains why they are
 * safe. This file queues the changes of each key, and carries out the steps of each batch with the help of the
 * coordinator and the replica store. `leader_router.ts` finds the node that leads.
 */

import { backoffMs } from "../../storage/util/backoff.ts";
import { toHex } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { Recent } from "../../storage/util/recent.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { redisTypes } from "../datatypes/redis_types.ts";
import type { ChangeDraft } from "../dynamo/atomic/draft.ts";
import {
  type AtomicOutcome,
  decideBatch,
  type LeaderHost,
  Leadership,
  type Replicable,
  type Setback,
  type Steps,
  type WaitingChange,
} from "../dynamo/atomic/leader.ts";
import { needsTombstone } from "../dynamo/atomic/reading.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import type { ConflictPolicy } from "../dynamo/object/conflicts.ts";
import type { NodeId, RequestId } from "../dynamo/object/ids.ts";
import { isItemKey, termKeyOf } from "../dynamo/object/stored_key.ts";
import type { Term } from "../dynamo/object/winner.ts";
import { partitionOf, type Ring } from "../dynamo/ring/ring.ts";
import { validateKey } from "../kv/validate.ts";
import { ScriptEngine } from "../lua/engine.ts";
import { definitely, type LeaderRequest } from "../messages/coordinator_protocol.ts";
import type { NodeActor, NodeContext } from "../messages/directory.ts";
import type { LeaderProtocol, RoutedChange } from "../messages/leader_protocol.ts";
import { AskError } from "../runtime/messages.ts";
import { periodic } from "../runtime/periodic.ts";
import { LeaderRouter } from "./leader_router.ts";

export interface LeaderOptions {
  readonly node: NodeId;
  readonly ring: () => Ring;
  readonly conflicts: ConflictPolicy;
  /** The cluster's time: the median of the members' wall clocks. Null if this node does not know it yet. */
  readonly wallMs: () => number | null;
  /** Called when this node has replaced a value that had expired. Items do not count. */
  readonly onExpired?: () => void;
}

/** How often the actor checks that the nodes which owe it an answer are still there. */
const TICK_MS = 250;
/** The most changes in one batch. A batch is applied without a pause, so it must not take long. */
const BATCH_CHANGES = 256;
/** The pause of a leader that has met another term again. */
const PAUSE = { minMs: 4, maxMs: 200 };
/** How long after its deadline a step still waits for the coordinator or the store. */
const GRACE_MS = 250;

export function leader(options: LeaderOptions): NodeActor<LeaderProtocol> {
  return {
    name: "leader",
    reentrant: true,
    start(context) {
      const begun = new Recent<RequestId, true>(LIMITS.recentRequests);
      const router: LeaderRouter = new LeaderRouter(options, context, (change) => batches.add(change));
      const batches = new Batches(options, context, router);
      return {
        change: (change) => router.route(change),
        apply: (change) => refusalOf(change, options.ring(), begun) ?? router.deliver(change.leader, change),
        reaches: ({ node }) => router.reaches(node),
        peerLost: ({ node }) => router.onPeerLost(node),
        tick: periodic(context, "tick", () => router.watch(), () => TICK_MS),
      };
    },
  };
}

/**
 * Returns why this node neither makes nor passes on a change that another node has sent; null if it may.
 *
 * @param begun the request ids of the changes that have arrived recently. This change is added.
 */
function refusalOf(change: RoutedChange, ring: Ring, begun: Recent<RequestId, true>): AtomicOutcome | null {
  // Reject a duplicate message. The client may have been told that the first attempt changed nothing, and applying the
  // duplicate would make that answer false (found with simulator seed 9107195).
  if (begun.get(change.requestId)) {
    return { ok: false, code: "timeout", message: "this change was tried before", definite: false };
  }
  begun.set(change.requestId, true);
  if (ring.members.some(({ id }) => id === change.leader)) return validateKey(change.key);
  return {
    ...definitely("ring-changing", "the leader is not a member of this node's ring"),
    declined: "unable",
  };
}

type QueuedChange = WaitingChange & RoutedChange & { readonly deadline: number };

/** Runs one batch of a key at a time. The changes that arrive meanwhile form the next batch. */
class Batches {
  /** The waiting changes of each key for which a batch is under way, by the key's hex digits. */
  readonly #queues = new Map<string, QueuedChange[]>();
  readonly #leaderships = new Map<number, Leadership>();
  readonly #scripts: ScriptEngine;

  constructor(
    readonly options: LeaderOptions,
    readonly context: NodeContext<LeaderProtocol>,
    readonly router: LeaderRouter,
  ) {
    this.#scripts = new ScriptEngine(context.environment.clock);
  }

  add(change: RoutedChange): Promise<AtomicOutcome> {
    return new Promise((done) => {
      const { router } = this;
      const queuedAt = router.stalls.tick();
      const queued = {
        ...change,
        deadline: queuedAt + change.timeoutMs,
        done,
        get createBy() {
          return router.isStale(change, queuedAt) ? -Infinity : change.createBy;
        },
      };
      const name = toHex(change.key);
      const queue = this.#queues.get(name);
      if (queue !== undefined) queue.push(queued);
      else this.#run(name, [queued]).catch(this.context.crash);
    });
  }

  async #run(name: string, queue: QueuedChange[]): Promise<void> {
    this.#queues.set(name, queue);
    while (queue.length > 0) {
      const batch = queue.splice(0, BATCH_CHANGES);
      const host = new BatchHost(this.options, this.context, redisTypes(this.#scripts.run), batch);
      const leadership = this.#leaderships.get(host.partition) ?? new Leadership();
      this.#leaderships.set(host.partition, leadership);
      // A term without a majority would still spread by repair, and would depose the owner that is able to lead.
      const shortage = leadership.term === null ? await this.router.findShortage(host.partition) : null;
      if (shortage !== null) {
        for (const { done } of batch) done(shortage);
        continue;
      }
      const steps = decideBatch(host, leadership, batch);
      for (let step = steps.next(); !step.done;) step = steps.next(await step.value);
    }
    this.#queues.delete(name);
  }
}

/** Carries out the steps of one batch. Each step yields a promise. */
class BatchHost implements LeaderHost {
  readonly key: Uint8Array;
  readonly clusterId: string;
  readonly conflicts: ConflictPolicy;
  readonly partition: number;
  readonly #request: Omit<LeaderRequest, "term">;
  readonly #mayUseReserve: boolean;

  constructor(
    readonly options: LeaderOptions,
    readonly context: NodeContext<LeaderProtocol>,
    readonly types: LeaderHost["types"],
    batch: readonly QueuedChange[],
  ) {
    const { clusterId, partitions } = options.ring();
    const key = this.key = batch[0]!.key;
    this.clusterId = clusterId;
    this.conflicts = options.conflicts;
    this.partition = partitionOf(key, partitions);
    this.#mayUseReserve = batch.some(({ mayUseReserve }) => mayUseReserve);
    this.#request = {
      key,
      deadline: Math.max(...batch.map(({ deadline }) => deadline)),
      patient: batch.every(({ patient }) => patient),
      trace: batch.find(({ trace }) => trace)?.trace,
    };
  }

  now(): number {
    return this.context.environment.clock.now();
  }

  wallMs(): number | null {
    const wallMs = this.options.wallMs();
    return wallMs === null ? null : Math.max(0, Math.trunc(wallMs));
  }

  claimTerm(least: Term) {
    const body = { partition: this.partition, least, mayUseReserve: this.#mayUseReserve };
    return wait(this.context.ref("replica_store").ask("claimTerm", body, this.#timeout()));
  }

  read(term: Term) {
    const body = { ...this.#request, term };
    return wait(this.context.ref("coordinator").ask("readAsLeader", body, this.#timeout()));
  }

  *create(draft: ChangeDraft, createBy: number) {
    const body = { partition: this.partition, key: this.key, draft, createBy };
    const created = yield* wait(
      this.context.ref("replica_store").ask("createChange", body, this.#timeout()),
    );
    if (created.ok && needsTombstone(draft.read, draft.nowMs) && !isItemKey(this.key)) {
      this.options.onExpired?.();
    }
    return created;
  }

  write(what: "key" | "term", { object, record, gcRound }: Replicable, term: Term) {
    const key = what === "key" ? this.key : termKeyOf(this.partition);
    // Only the write of a version waits for silent owners: if it fails, the change is in doubt.
    const patient = what === "key" && this.#request.patient;
    const body = { ...this.#request, key, term, patient, object: record ?? encodeObject(object), gcRound };
    return wait(this.context.ref("coordinator").ask("writeAsLeader", body, this.#timeout()));
  }

  *pause(attempt: number): Steps<void> {
    const { clock, random } = this.context.environment;
    yield sleep(clock, backoffMs(PAUSE, attempt, random.next()));
  }

  #timeout() {
    return { timeoutMs: Math.max(0, this.#request.deadline - this.now()) + GRACE_MS };
  }
}

/** Waits for the answer of another actor of this node. A missing answer becomes a setback. */
function* wait<T>(asked: Promise<T>): Steps<T | Setback> {
  return (yield asked.catch((error): Setback => {
    if (!(error instanceof AskError)) throw error;
    const code = error.code === "overloaded" || error.code === "timeout" ? error.code : "unavailable";
    return {
      ok: false,
      code,
      message: `the ${error.to.actor} of the leader has not answered`,
      definite: error.definite,
    };
  })) as T | Setback;
}
