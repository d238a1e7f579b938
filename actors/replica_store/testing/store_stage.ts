/**
 * Runs a replica store on its own, for tests. Its engine is in memory, and a test can make it fail. A fake
 * coordinator collects the answers of the store.
 *
 * @module
 */

import type { PhaseResult } from "../../dynamo/atomic/leader.ts";
import type { Terms } from "../terms.ts";
import { testTrust } from "../../node/testing/trust.ts";
import type { Change, Engine, EngineError } from "../../../storage/engine/engine.ts";
import { openMemoryEngine } from "../../../storage/memory/engine.ts";
import { createRing, type Ring } from "../../dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import type { ActorSpec } from "../../runtime/actor.ts";
import { assert } from "../../../storage/util/testing/assert.ts";
import { oneForOne, stage } from "../../runtime/testing/stage.ts";
import type { Disk } from "../../../storage/env/environment.ts";
import { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { GcRounds, NO_ROUNDS, type Rounds } from "../../dynamo/recovery/gc_rounds.ts";
import { createVersion } from "../../dynamo/object/object.ts";
import { encodeObject } from "../../dynamo/object/codec.ts";
import type { ReplicaStoreProtocol, VersionAnswer } from "../../messages/store_protocol.ts";
import type { ReplicaRead } from "../../messages/key_requests.ts";
import type { ReadAnswer, WriteAnswer } from "../../dynamo/quorum/answers.ts";
import type { EncodedObject } from "../../dynamo/object/ids.ts";
import type { Space } from "../commit_groups.ts";
import type { ReplicaStoreOptions } from "../options.ts";
import { replicaStore } from "../replica_store.ts";
import type { Body, Ref } from "../../runtime/messages.ts";
import type { TrustKeeper } from "../../dynamo/recovery/trust.ts";

/** The id of the store's node. */
export const NODE = "ab".repeat(16);
/** The key that all requests of a stage are for. It belongs to partition 0. */
export const KEY = encodeUtf8("k");
/** The request id of every {@link StoreStage.createVersion}. */
export const REQUEST = "02".repeat(16);

/** The messages that the store sends to a coordinator. */
type Ears = {
  phaseDone: [{ correlationId: number; answer: PhaseResult<object> }, void];
  storeStopped: [unknown, void];
  storeReset: [unknown, void];
  stored: [{ correlationIds: readonly number[] }, void];
  replicaWrote: [{ correlationId: number; answer: WriteAnswer }, void];
  replicaRead: [{ correlationId: number; answer: ReadAnswer }, void];
  created: [{ correlationId: number; answer: VersionAnswer }, void];
};

/** The messages that the store sends to the backfiller and to the ring manager. */
type Backfiller = { backfill: [Record<never, never>, void] };
type RingManager = { sendRing: [{ node: string }, void] };

/** The results of a leader's phases. */
interface PhaseResults {
  claimTerm: ReturnType<Terms["claim"]>;
  createChange: ReturnType<Terms["createChange"]>;
}

/** Settings that a test can change. */
export interface StageOptions {
  /** The ids of other members. All members own all partitions. */
  readonly others?: readonly string[];
  /** Whether every start is lossy. Default: no. */
  readonly lossy?: boolean;
  /** Partitions whose copies may be outdated. */
  readonly outdated?: readonly number[];
  /** The rounds of tombstone collection that the node knows at the start. Default: none. */
  readonly rounds?: Rounds;
  /** Saves that data was lost. Default: this succeeds. */
  readonly onIncomplete?: () => Promise<void>;
  /** Whether other members have confirmed that this node's directory is not an old copy. Default: yes. */
  readonly isConfirmed?: boolean;
  /** Fields that replace those of the ring at the start. */
  readonly ring?: Partial<Ring>;
  /** The records that the engine holds at every start. */
  readonly held?: readonly Change[];
  /** Decides which writes the disk has space for. Default: all. */
  readonly space?: Space;
  readonly budget?: ReplicaStoreOptions["budget"];
  /** Methods that replace those of the engine in memory. */
  readonly engine?: Partial<Engine>;
  /** An engine with files, which replaces the one in memory, and its disk. */
  readonly files?: { readonly disk: Disk; open(): Promise<Engine> };
}

/** A running store, and the functions with which a test controls it. */
export interface StoreStage {
  /** The answers that the coordinator has got, as text, in order. */
  readonly heard: string[];
  /** The answers to reads, in order. */
  readonly answers: readonly ReadAnswer[];
  /** Messages to the backfiller and the ring manager: `backfill`, or `sendRing` and a node. */
  readonly told: string[];
  /** The lines that were logged, each with its level. */
  readonly lines: readonly string[];
  /** The collection rounds that the store knows. */
  readonly gcRounds: GcRounds;
  readonly trust: TrustKeeper;
  /** The store under test. */
  readonly store: Ref<ReplicaStoreProtocol>;
  /** The engine of its latest start. */
  readonly engine: () => Engine;
  /** How often the store has reported that all partitions are complete again. */
  readonly completions: () => number;
  /**
   * From now on, engine writes throw the error `by`. If it is null, they succeed, and become durable when the promise
   * that `next` returns resolves.
   */
  fail(by: EngineError | null, next: () => Promise<void>): void;
  /** Send an object to the store, as a coordinator does. */
  write(object: EncodedObject, correlationId: number, gcRound?: number): Promise<void>;
  /** Read the key, as a coordinator does. */
  read(deadline: number, correlationId: number, more?: Partial<ReplicaRead>): Promise<void>;
  /** Ask the store to create a version, as its coordinator does. */
  createVersion(createBy: number, correlationId: number): Promise<void>;
  /** Let the store run a phase of a leader, and return its result. A crash makes it fail. */
  phase<K extends keyof PhaseResults>(
    kind: K,
    body: Omit<Body<ReplicaStoreProtocol, K>, "correlationId">,
  ): Promise<PhaseResults[K]>;
  /** Send a new ring to the store. `more` replaces some of its fields. */
  ring(epoch: number, more?: Partial<Ring>): Promise<void>;
  /** Let the store crash and start again. */
  crash(): Promise<void>;
  /** The time of the stage's clock. */
  now(): number;
  /** Let time pass, and run everything that becomes due. */
  advance(ms: number): Promise<void>;
  /** Stop the store. */
  stop(): Promise<void>;
}

/** Start a store for a test. */
export async function storeStage(options: StageOptions = {}): Promise<StoreStage> {
  const heard: string[] = [];
  const answers: ReadAnswer[] = [];
  const told: string[] = [];
  const phases: ((result: never) => void)[] = [];
  const backfiller: ActorSpec<Backfiller> = {
    name: "backfiller",
    start: () => ({ backfill: () => void told.push("backfill") }),
  };
  const manager: ActorSpec<RingManager> = {
    name: "ring_manager",
    start: () => ({ sendRing: ({ node }) => void told.push(`sendRing ${node}`) }),
  };
  let durability: () => Promise<void> = () => Promise.resolve();
  let refusal: EngineError | null = null;
  let completions = 0;
  let engine!: Engine;
  const ring = { ...ringOf(options.others ?? []), ...options.ring };
  const trust = testTrust({ hasComparedRounds: options.isConfirmed ?? true });
  const note = trust.note.bind(trust);
  trust.note = (event) => {
    if (event.kind === "backfilled") completions++;
    const saved = note(event);
    return event.kind === "lostWrites" && options.onIncomplete?.() || saved;
  };
  const gcRounds = new GcRounds({
    node: NODE,
    known: options.rounds ?? NO_ROUNDS,
    trust,
    members: () => ring.members.map(({ id }) => id),
    save: () => Promise.resolve(),
  });
  const store = replicaStore({
    wallMs: () => null,
    node: NODE,
    trust,
    reportLoss: () => Promise.resolve(),
    hasLoss: () => false,
    gcRounds,
    ...(options.space && { space: options.space }),
    ...(options.budget && { budget: options.budget }),
    current: () => ({ ring, writesBlocked: false }),
    async open() {
      engine = await (options.files?.open ?? openMemoryEngine)({
        ...new Simulation({ seed: 1 }).environment("n"),
        directory: "d",
        persist: false,
        sync: "always",
      });
      Object.assign(engine, options.engine);
      const write = engine.write.bind(engine);
      await write(options.held ?? []);
      engine.write = (changes) => {
        if (refusal !== null) throw refusal;
        void write(changes);
        return durability();
      };
      await note({
        kind: "storeChecked",
        missing: options.lossy ? "last" : "nothing",
        outdated: options.outdated ?? [],
      });
      return engine;
    },
  });
  const started = await stage(
    oneForOne(backfiller, manager, store, ears(heard, answers, phases)),
    NODE,
    options.files?.disk,
  );
  const ref = started.system.ref<ReplicaStoreProtocol>("replica_store");
  const placed = { key: KEY, partition: 0, epoch: ring.epoch };
  return {
    heard,
    answers,
    told,
    lines: started.lines,
    gcRounds,
    trust,
    store: ref,
    engine: () => engine,
    completions: () => completions,
    fail(by, next) {
      refusal = by;
      durability = next;
    },
    write(object, correlationId, gcRound = 0) {
      ref.tell("write", { ...placed, object, gcRound, correlationId, from: NODE });
      return settled();
    },
    read(deadline, correlationId, more) {
      ref.tell("read", { ...placed, correlationId, from: NODE, deadline, ...more });
      return settled();
    },
    createVersion(createBy, correlationId) {
      const value = encodeUtf8("v");
      const write = { value, crc32c: crc32c(value), context: null, requestId: REQUEST, attempt: 0 };
      ref.tell("createVersion", {
        ...placed,
        ...write,
        kind: "put",
        correlationId,
        createBy,
        caughtUp: false,
      });
      return settled();
    },
    phase: (kind, body) =>
      new Promise((resolve) => ref.tell(kind, { ...body, correlationId: phases.push(resolve) } as never)),
    ring(epoch, more) {
      ref.tell("ring", { ring: { ...ring, ...more, epoch } });
      return settled();
    },
    async crash() {
      started.system.crash("replica_store", new Error("the test says so"));
      await started.clock.advance(1_000);
    },
    now: () => started.environment.clock.now(),
    advance: (ms) => started.clock.advance(ms),
    stop: () => started.system.stop(),
  };
}

function ringOf(others: readonly string[]): Ring {
  const member = (id: string) => ({ id, address: "127.0.0.1:1", zone: "z", weight: 1 });
  const alone = createRing({
    clusterId: "ef".repeat(16),
    cluster: "c",
    n: 1 + others.length,
    partitions: 4,
    member: member(NODE),
  });
  const members = [NODE, ...others].map(member);
  return { ...alone, members, owners: alone.owners.map(() => members.map((_, index) => index)) };
}

function ears(heard: string[], answers: ReadAnswer[], phases: ((result: never) => void)[]): ActorSpec<Ears> {
  const say = (answer: WriteAnswer | VersionAnswer | ReadAnswer) => answer.ok ? "ok" : `${answer.code}`;
  const doubt = (answer: WriteAnswer | VersionAnswer) => answer.ok || answer.definite ? "" : ", in doubt";
  return {
    name: "coordinator",
    start: () => ({
      phaseDone: ({ correlationId, answer }) => phases[correlationId - 1]!(answer as never),
      storeStopped: () => phases.forEach((end) => end({ ok: false } as never)),
      storeReset() {},
      stored: ({ correlationIds }) =>
        void heard.push(...correlationIds.map((correlationId) => `${correlationId} wrote ok`)),
      replicaWrote({ correlationId, answer }) {
        const term = answer.ok && answer.term !== undefined ? `, term ${answer.term}` : "";
        heard.push(`${correlationId} wrote ${say(answer)}${doubt(answer)}${term}`);
      },
      replicaRead({ correlationId, answer }) {
        answers.push(answer);
        heard.push(`${correlationId} read ${say(answer)}`);
      },
      created: ({ correlationId, answer }) =>
        void heard.push(`${correlationId} created ${say(answer)}${doubt(answer)}`),
    }),
  };
}

/** Waits until all messages are handled for which no time has to pass. */
export async function settled(): Promise<void> {
  for (let tick = 0; tick < 50; tick++) await undefined;
}

/** An encoded object with one version. */
export function objectOf(text: string, requestId = "01".repeat(16)): EncodedObject {
  const value = encodeUtf8(text);
  const dot = { writerId: "cd".repeat(16), counter: 1 };
  const outcome = createVersion(null, {
    context: [],
    value,
    crc32c: crc32c(value),
    requestId,
    wallMs: 1,
    dot,
  });
  assert(outcome.ok);
  return encodeObject(outcome.object);
}
