/**
 * A node of `atomic_model.ts`: its coordinator, with the leader in it. They mirror `get_operation.ts`, `put.ts`,
 * `leader_operations.ts` and `leader.ts` in `actors/coordinator`, and leave every decision to the product's functions.
 */

import type { ChangeDraft } from "../../actors/dynamo/atomic/draft.ts";
import {
  decideBatch,
  LATE,
  type LeaderHost,
  Leadership,
  type PhaseResult,
  type Procedure,
  type Replicable,
  type WaitingChange,
} from "../../actors/dynamo/atomic/leader.ts";
import {
  areEqual,
  countsForRead,
  countsForWrite,
  isFinal,
  majorityOf,
  type MajorityReading,
  timelyQuorum,
} from "../../actors/dynamo/atomic/reading.ts";
import { laterTerm } from "../../actors/dynamo/atomic/term.ts";
import { redisTypes } from "../../actors/dynamo/atomic/testing/commands.ts";
import { newestWriteMs, type StoredObject } from "../../actors/dynamo/object/object.ts";
import { descends, join } from "../../actors/dynamo/object/version_vector.ts";
import { NO_TERM, type Term } from "../../actors/dynamo/object/winner.ts";
import {
  DECLINED,
  isSameObject,
  mergeAny,
  type ModelRing,
  ModelStore,
  type ModelWrite,
  TERM_KEY,
} from "./atomic_store.ts";
import { type ModelStart, msOf, type TimedWorld, waitFor } from "./atomic_world.ts";

export const CLUSTER_ID = "c".repeat(32);
export const KEYS = [Uint8Array.of(0), Uint8Array.of(1)];

/** The answer of a replica. It names a term only for an atomic request. */
interface ReplicaAnswer {
  readonly from: number;
  readonly object: StoredObject | null;
  readonly gcRound: number;
  readonly term: Term | undefined;
  readonly isLate: boolean;
}

interface ReplicaRequest {
  readonly key: number;
  /** Each of these lists of owners needs a majority. */
  readonly lists: readonly (readonly number[])[];
  readonly isAtomic: boolean;
  /** The object to write; absent for a read. */
  readonly sent?: Replicable;
  readonly needsSelf?: boolean;
  counts(term: Term | undefined): boolean;
  /** Whether a read that has its majority waits a hedge for further answers. */
  wantsMore?(answers: readonly ReplicaAnswer[]): boolean;
}

const HEDGE_TICKS = 3;

function haveSameObject(answers: readonly ReplicaAnswer[]): boolean {
  return answers.every(({ object }) => isSameObject(object, answers[0]!.object));
}

/** The other nodes, and the nemesis. */
export interface ModelPeers {
  readonly nodes: readonly AtomicNode[];
  /** Lets a fault strike the node with the probability `share`. */
  ambush(node: AtomicNode, share: number): void;
}

export class AtomicNode {
  wakesAt = 0;
  /** Until which tick the messages to each other node get lost. */
  readonly cutUntil = [0, 0, 0, 0, 0, 0];
  readonly store: ModelStore;
  start: ModelStart = { isOver: false, process: this };
  leader: ModelLeader = new ModelLeader(this);

  constructor(
    readonly world: TimedWorld,
    readonly peers: ModelPeers,
    readonly id: number,
    public ring: ModelRing,
  ) {
    this.store = new ModelStore(world, this);
  }

  /** The cluster's time as this node sees it, in milliseconds since the Unix epoch. */
  wallMs(): number {
    return msOf(this.world.now + this.store.skew);
  }

  restartLeader(): void {
    this.leader.start.isOver = true;
    this.leader = new ModelLeader(this);
  }

  /** Runs `run` at another node, unless the message gets lost. It may be slow, and may arrive twice. */
  send(to: AtomicNode, start: ModelStart, run: () => void): void {
    const { world, world: { random, weather } } = this;
    if (to === this) return world.within(start, run);
    if (this.cutUntil[to.id]! > world.now || random.chance(weather.loss)) return;
    for (let copies = random.chance(0.02) ? 2 : 1; copies > 0; copies--) {
      world.after(random.integer(random.chance(weather.slow) ? random.pick([12, 12, 50]) : 2), start, run);
    }
  }

  /** Reads a majority: for a leader with this term, for a linearizable read (null), or for a plain read. */
  *read(key: number, term: Term | null | "plain"): Procedure<PhaseResult<MajorityReading>> {
    const { ring } = this;
    const asked = yield* this.ask({
      key,
      lists: [ring.owners],
      isAtomic: term !== "plain",
      needsSelf: term !== null && term !== "plain",
      counts: (named) => term === "plain" || countsForRead({ ok: true, object: null, term: named }, term),
      wantsMore: (answers) =>
        term === null && this.world.weather.hedges && haveSameObject(answers) &&
        !isFinal(this.summarize(answers, ring)),
    });
    if (!asked.ok) return asked;
    const reading = this.summarize(asked.answers, ring);
    if (term === null && reading.object !== null && isFinal(reading)) {
      if (ring.phase !== "rest") this.world.count("final reads during a move");
      const isConfirmed = !reading.needsLateCopy && asked.answers.some(({ isLate }) => isLate);
      if (isConfirmed) this.world.count("final reads beside a late copy");
    }
    return { ok: true, ...reading };
  }

  summarize(answers: readonly ReplicaAnswer[], { owners, others }: ModelRing): MajorityReading {
    const n = Math.max(3, ...this.world.weather.ownerCounts ?? []);
    const answersOfOthers = answers.filter(({ from }) => others.includes(from)).length;
    return {
      object: answers.map((answer) => answer.object).reduce(mergeAny),
      gcRound: Math.min(...answers.map((answer) => answer.gcRound)),
      term: answers.reduce((latest, answer) => laterTerm(latest, answer.term ?? NO_TERM), NO_TERM),
      isEqual: areEqual(haveSameObject(answers), others.length, answersOfOthers),
      needsLateCopy: answers.filter(({ isLate }) => !isLate).length < timelyQuorum(owners.length, n),
    };
  }

  /** Sends an object to all owners: for a leader with this term, or for a plain write (null). */
  write(key: number, sent: Replicable, term: Term | null): Procedure<PhaseResult<object>> {
    return this.ask({
      key,
      lists: [this.ring.owners, this.ring.others],
      isAtomic: term !== null,
      sent,
      counts: (named) => term === null || countsForWrite({ ok: true, term: named }, term),
    });
  }

  /** Makes one attempt of a plain write. Without a context, it first reads one, and then replaces all values. */
  *put(
    key: number,
    write: Omit<ModelWrite, "context"> & Partial<ModelWrite>,
    createBy: number,
  ): Procedure<PhaseResult<object>> {
    let { context, afterMs } = write;
    if (context === undefined) {
      const found = yield* this.read(key, "plain");
      if (!found.ok) return found;
      context = found.object?.vector ?? [];
      afterMs = Math.max(0, newestWriteMs(found.object?.siblings ?? []));
    } else if (!descends(this.store.memory[key]?.vector ?? [], join(context, write.own ? [write.own] : []))) {
      const found = yield* this.read(key, "plain"); // the phase `catching-up`
      if (!found.ok || !this.store.accepts(this.ring.epoch, found.gcRound)) return DECLINED;
      this.store.merge(key, found.object);
    }
    if (this.world.now >= createBy || !this.ring.owners.includes(this.id)) return DECLINED;
    const created = this.store.createVersion(key, { ...write, context, afterMs });
    if (!created.ok) return created;
    this.peers.ambush(this, this.world.weather.atCreate);
    const written = yield* this.write(key, created, null);
    return written.ok ? written : { ...written, definite: false };
  }

  /** Sends a request to the replicas. Returns the answers that count, as soon as each list has a majority. */
  ask(request: ReplicaRequest): Procedure<PhaseResult<{ answers: readonly ReplicaAnswer[] }>> {
    const { world, world: { random, weather }, start, ring: { epoch } } = this;
    const { lists, sent, needsSelf, counts } = request;
    const answers: ReplicaAnswer[] = [];
    const refusers = new Set<number>();
    let otherTerm: Term | undefined;
    const has = (id: number) => answers.some(({ from }) => from === id);
    const hasMajorities = (isIn: (id: number) => boolean) =>
      lists.every((list) => list.length === 0 || list.filter(isIn).length >= majorityOf(list.length));
    return waitFor((resume) => {
      const fail = () => resume({ ...DECLINED, ...(otherTerm && { otherTerm }) });
      const succeed = () => resume({ ok: true, answers: [...answers] });
      const onAnswer = (answer: ReplicaAnswer) => {
        if (has(answer.from) || refusers.has(answer.from)) return;
        if (counts(answer.term)) answers.push(answer);
        else {
          refusers.add(answer.from);
          if (answer.term) otherTerm = laterTerm(otherTerm ?? NO_TERM, answer.term);
        }
        if (hasMajorities(has) && (!needsSelf || has(this.id))) {
          if (request.wantsMore?.(answers)) world.after(HEDGE_TICKS, start, succeed);
          else succeed();
        } else if (!hasMajorities((id) => !refusers.has(id))) fail();
      };
      world.after(weather.timeout, start, fail);
      for (const id of new Set(lists.flat())) {
        const to = this.peers.nodes[id]!;
        // The node's own store may be too busy for a read.
        if (random.chance(to === this ? sent ? 0 : weather.lostWrites / 3 : sent ? weather.lostWrites : 0)) {
          continue;
        }
        const reply = (answer: ReplicaAnswer) => {
          to.send(this, start, () => onAnswer(answer));
          if (to !== this) this.peers.ambush(to, weather.atAnswer);
        };
        this.send(
          to,
          to.store.start,
          () => to.store.accepts(epoch, sent?.gcRound) && to.#serve(request, reply),
        );
      }
    });
  }

  #serve({ key, sent, isAtomic }: ReplicaRequest, reply: (answer: ReplicaAnswer) => void): void {
    const { store, world } = this;
    if (sent) store.merge(key, sent.object);
    else if (store.isIncomplete) return;
    const term = isAtomic && store.remembersTerm() ? store.term : undefined;
    const answer = {
      from: this.id,
      object: store.memory[key]!,
      gcRound: world.announced,
      term,
      isLate: store.isLate(key),
    };
    if (sent) store.sync(() => reply(answer));
    else if (isAtomic) store.whenDurable(key, () => reply(answer));
    else world.after(0, store.start, () => reply(answer));
  }
}

/** One start of the leader. It runs one batch of a key at a time. */
export class ModelLeader {
  readonly start: ModelStart;
  readonly leadership = new Leadership();
  /** The waiting changes of each key for which a batch is under way. */
  readonly #queues = new Map<number, WaitingChange[]>();

  constructor(readonly node: AtomicNode) {
    this.start = { isOver: false, process: node };
  }

  add(key: number, changes: readonly WaitingChange[]): void {
    const queue = this.#queues.get(key);
    if (queue !== undefined) queue.push(...changes);
    else this.node.world.spawn(this.start, this.#run(key, [...changes]));
  }

  *#run(key: number, queue: WaitingChange[]): Procedure<void> {
    this.#queues.set(key, queue);
    while (queue.length > 0) yield* this.decide(new ModelHost(this.node, key), queue);
    this.#queues.delete(key);
  }

  /** Takes all waiting changes as one batch. */
  decide(host: ModelHost, queue: WaitingChange[]): Procedure<void> {
    const batch = queue.splice(0);
    host.deadline = Math.max(...batch.map(({ createBy }) => createBy));
    return decideBatch(host, this.leadership, batch);
  }
}

/** Carries out the phases of one batch. Its monotonic clock counts ticks. */
export class ModelHost implements LeaderHost {
  readonly key: Uint8Array;
  readonly clusterId = CLUSTER_ID;
  readonly types = redisTypes();
  deadline = 0;

  constructor(readonly node: AtomicNode, readonly index: number) {
    this.key = KEYS[index]!;
  }

  now(): number {
    return this.node.world.now;
  }

  wallMs(): number {
    return this.node.wallMs();
  }

  *claimTerm(minTerm: Term) {
    yield* this.#reachStore();
    return this.now() < this.deadline ? this.node.store.claim(minTerm) : DECLINED;
  }

  /** Safety must not depend on this guess, so the model always makes the bold one. */
  expectsMajority(): boolean {
    return true;
  }

  read(term: Term): Procedure<PhaseResult<MajorityReading>> {
    return this.node.read(this.index, term);
  }

  *create(draft: ChangeDraft, createBy: number) {
    const { node } = this;
    yield* this.#reachStore();
    const created = this.now() < createBy ? node.store.createChange(this.index, draft) : LATE;
    if (created.ok) node.peers.ambush(node, node.world.weather.atCreate);
    return created;
  }

  write(what: "key" | "term", sent: Replicable, term: Term) {
    return this.node.write(what === "key" ? this.index : TERM_KEY, sent, term);
  }

  pause(attempt: number): Procedure<void> {
    return this.node.world.sleep(5 * attempt);
  }

  /** Other messages may reach the store before the leader's message. */
  *#reachStore(): Procedure<void> {
    if (this.node.world.random.chance(0.3)) yield* this.node.world.sleep(3);
  }
}
