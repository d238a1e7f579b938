/**
 * A randomized model of transactions (`actors/dynamo/transaction/transaction.ts` explains the protocol), above the real
 * leader and real objects. Clients run transactions and single calls while coordinators crash and pause, waiters abort
 * attempts at random times, and every partition suffers the faults of `atomic_model.ts`.
 *
 * Without plain writes, a history must be strictly serializable. With them, each key on its own must satisfy
 * `atomic_checker.ts`. Not modelled: holds and wound-wait, which only ensure progress, and a single node's shared sync.
 */

import type { PartChange } from "../../actors/dynamo/atomic/change_layout.ts";
import type { PhaseResult, Procedure } from "../../actors/dynamo/atomic/leader.ts";
import { encodeCalls } from "../../actors/calls/executor.ts";
import { repliesOf } from "../../actors/dynamo/atomic/testing/commands.ts";
import { type Shown, winningValue } from "../../actors/dynamo/object/conflicts.ts";
import { decodeSeen } from "../../actors/dynamo/object/context.ts";
import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import {
  runTransaction,
  type TransactionHost,
  type TransactionOutcome,
  type TransactionPart,
} from "../../actors/dynamo/transaction/transaction.ts";
import { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { type AtomicCall, checkHistory, type ModelValue } from "./atomic_checker.ts";
import { drawFaultMix, type FaultMix } from "./atomic_fault_mix.ts";
import { CLUSTER_ID, KEYS } from "./atomic_node.ts";
import { DECLINED } from "./atomic_store.ts";
import { FOREVER, TICKS, TimedWorld, waitFor } from "./atomic_world.ts";
import { ModelViolation } from "./scheduler.ts";
import { isStrictlySerializable, type KeyAccess, type ModelTransaction } from "./transaction_checker.ts";
import { ModelCoordinator, nameOf, TransactionStore } from "./transaction_store.ts";

/**
 * `snapshot` reads several keys. `overwrite` writes several blindly, and `swap` also returns their old values.
 * `guarded` checks some keys and writes some. `watching` does that after WATCH. `computed` reads all its keys and
 * writes some, as a script does. `get` and `set` are atomic calls on one key, and the last three are plain writes.
 */
type CallKind =
  | "snapshot"
  | "overwrite"
  | "swap"
  | "guarded"
  | "watching"
  | "computed"
  | "get"
  | "set"
  | "replace"
  | "put"
  | "update";

interface TransactionMix extends Partial<Omit<FaultMix, "calls">> {
  readonly kinds: readonly CallKind[];
  readonly partitions?: number;
  /** The fraction of writes that are deletes. */
  readonly deletes?: number;
  /** The longest time between two crashes or pauses of a coordinator. */
  readonly coordinatorCalm?: number;
  /** See `ModelCoordinator`. */
  readonly lateSteps?: number;
}

const ATOMIC: readonly CallKind[] = [
  "snapshot",
  "snapshot",
  "overwrite",
  "swap",
  "guarded",
  "guarded",
  "get",
  "set",
];
const REDIS: readonly CallKind[] = [
  "computed",
  "computed",
  "watching",
  "watching",
  "snapshot",
  "swap",
  "get",
  "set",
];
const CALM = {
  faults: [],
  loss: 0,
  lostWrites: 0,
  slow: 0.1,
  rivals: 0,
  ttls: 0,
  keys: 1,
  idles: false,
  think: 10,
};
const QUICK = { tickMs: 4, resolution: 1 };

// deno-fmt-ignore
export const TRANSACTION_MIXES = {
  anything: { kinds: ATOMIC, deletes: 0.2, coordinatorCalm: 400, lostWrites: 0.1 },
  calm: { ...CALM, kinds: ATOMIC, deletes: 0.2 },
  skew: { ...CALM, kinds: ["guarded", "guarded", "snapshot"], partitions: 2, slow: 0.3, think: 3 },
  crashes: { ...CALM, kinds: ["swap", "swap", "snapshot", "get"], coordinatorCalm: 120 },
  slowFinishes: { ...CALM, kinds: ["swap", "swap", "get"], partitions: 4, keys: 2, slow: 0, lateSteps: 0.3 },
  rivals: { ...CALM, kinds: ATOMIC, rivals: 0.5, lostWrites: 0.2, slow: 0, repairs: 60, timeout: 8, deletes: 0.2 },
  blindSets: {
    ...CALM, kinds: ["swap", "set", "set", "set", "get"], partitions: 2, keys: 2, faults: ["cut"], calm: 10,
    atCreate: 0, atAnswer: 0, slow: 0, syncs: 1, repairs: 600, timeout: 8, think: 5, lateSteps: 0.5, lostWrites: 0.3,
  },
  staleOwners: { ...CALM, kinds: ["snapshot", "set", "set"], partitions: 2, slow: 0.2, lostWrites: 0.5, think: 3 },
  expiry: { ...CALM, kinds: ATOMIC, ttls: 0.5, repairs: 20, coordinatorCalm: 400 },
  collection: { ...CALM, kinds: ATOMIC, deletes: 0.6, idles: true, coordinatorCalm: 200, repairs: 20 },
  sets: { ...CALM, ...QUICK, kinds: ["overwrite", "guarded", "guarded", "replace", "get", "get"], lostWrites: 0.1 },
  puts: { ...CALM, ...QUICK, kinds: ["overwrite", "guarded", "put", "update", "get", "get"], lostWrites: 0.1 },
  plainWithFaults: {
    kinds: ["overwrite", "guarded", "guarded", "set", "replace", "put", "update", "get", "get"], ttls: 0,
    lostWrites: 0.1, coordinatorCalm: 400,
  },
  redis: { ...CALM, kinds: REDIS, deletes: 0.2, ttls: 0.2 },
  redisWithFaults: { kinds: REDIS, deletes: 0.2, coordinatorCalm: 400, lostWrites: 0.1 },
} satisfies Record<string, TransactionMix>;

export type TransactionMixName = keyof typeof TRANSACTION_MIXES;

const CLIENTS = 4;
const MAX_CALLS = 120;
/** A transaction may take twice as long as a single call. Tombstone collection still waits longer than that. */
const LEASE = 2 * TICKS.deadline;
const PLAIN_KINDS: readonly string[] = ["replace", "put", "update"];

export interface TransactionHistory {
  readonly calls: readonly ModelTransaction[];
  readonly counts: Readonly<Record<string, number>>;
  readonly violation: ModelViolation | null;
}

/** Generates one random history and checks it. The same mix and seed always give the same history. */
export function playTransactions(name: TransactionMixName, seed: number): TransactionHistory {
  const random = new SimulatedRandom(`${seed}/transactions/${name}`);
  const mix: TransactionMix = TRANSACTION_MIXES[name];
  const world = new TimedWorld(random, { ...drawFaultMix("anything", random), ...mix });
  const store = new TransactionStore(world, mix.partitions ?? 3);
  const coordinators = [0, 1].map(() => new ModelCoordinator(store, mix.lateSteps ?? 0.05));
  const calls: ModelTransaction[] = [];
  for (let n = 0; n < CLIENTS; n++) {
    world.spawn(FOREVER, new TransactionClient(mix, coordinators[n % 2]!, calls).run());
  }
  if (mix.coordinatorCalm) world.spawn(FOREVER, disturb(world, coordinators, mix.coordinatorCalm));
  try {
    world.run();
    check(store, calls);
    return { calls, counts: world.counts, violation: null };
  } catch (error) {
    if (!(error instanceof ModelViolation)) throw error;
    return { calls, counts: world.counts, violation: error };
  }
}

function* disturb(
  world: TimedWorld,
  coordinators: readonly ModelCoordinator[],
  calm: number,
): Procedure<void> {
  for (;;) {
    yield* world.sleep(calm);
    const coordinator = world.random.pick(coordinators);
    const crashes = world.random.chance(0.5);
    world.count(`coordinators that ${crashes ? "crash" : "pause"}`);
    if (crashes) coordinator.restart();
    else coordinator.wakesAt = world.now + world.random.integer(80);
  }
}

function check(store: TransactionStore, calls: readonly ModelTransaction[]): void {
  if (!calls.some(({ kind }) => PLAIN_KINDS.includes(kind))) {
    const verdict = isStrictlySerializable(calls, store.keys);
    if (verdict === false) throw new ModelViolation("not strictly serializable", "the calls have no order");
    return store.world.count(verdict ? "serializable histories" : "undecided histories");
  }
  for (const partition of store.partitions) {
    checkHistory(
      partition,
      calls.flatMap((call) =>
        call.accesses.flatMap((access) => {
          const [owner, index] = store.locate(nameOf(access.key));
          return owner === partition ? project(call, access, index) : [];
        })
      ),
    );
  }
}

/** Returns what a call did to one key, as a call of `atomic_model.ts`. */
function project(call: ModelTransaction, access: KeyAccess, key: number): AtomicCall[] {
  const { kind, beganAt, returnedAt, outcome, accesses } = call;
  const { written, expected, saw = [], winner, shown } = access;
  const times = { key, beganAt, returnedAt, outcome, endedAt: outcome === "ok" ? returnedAt : Infinity };
  if (shown) {
    return [{ ...times, kind: "get", value: { text: "", expiresAt: Infinity }, found: winner!, shown }];
  }
  if (!written || accesses.some(({ hasFailedCheck }) => hasFailedCheck)) return [];
  const write = { ...times, value: written, saw, ...outcome === "ok" && { isWritten: true } };
  if (kind === "replace" || kind === "put" || kind === "update") return [{ ...write, kind }];
  return [expected === undefined ? { ...write, kind: "set" } : { ...write, kind: "cas", expected }];
}

/** The context and values that a client received in its latest response for a key. */
interface Knowledge {
  readonly context: Uint8Array;
  readonly winner: ModelValue | null;
  readonly values: readonly ModelValue[];
}

const NOTHING_KNOWN: Knowledge = { context: new Uint8Array(0), winner: null, values: [] };

class TransactionClient {
  readonly store: TransactionStore;
  readonly world: TimedWorld;
  readonly #known = new Map<number, Knowledge>();

  constructor(
    readonly mix: TransactionMix,
    readonly coordinator: ModelCoordinator,
    readonly calls: ModelTransaction[],
  ) {
    this.store = coordinator.store;
    this.world = this.store.world;
  }

  *run(): Procedure<void> {
    const { world, calls } = this;
    while (calls.length < MAX_CALLS) {
      yield* world.sleep(world.faultMix.think);
      if (world.isIdle) continue;
      const kind = world.random.pick(this.mix.kinds);
      const accesses = this.#plan(kind);
      const call: ModelTransaction = {
        kind,
        accesses,
        beganAt: world.now,
        returnedAt: Infinity,
        outcome: "unknown",
      };
      calls.push(call);
      const result = yield* this.#make(kind, accesses);
      call.outcome = result.ok ? "ok" : result.definite ? "failed" : "unknown";
      call.returnedAt = world.now;
      world.count(`${kind}: ${call.outcome}`);
    }
  }

  #plan(kind: CallKind): KeyAccess[] {
    const { world, world: { random }, store } = this;
    const isSingle = kind === "get" || kind === "set" || PLAIN_KINDS.includes(kind);
    const keys = new Set<number>();
    const count = isSingle ? 1 : Math.min(store.keys, random.pick([2, 2, 3]));
    while (keys.size < count) keys.add(random.integer(store.keys));
    return [...keys].map((key, at) => {
      const { winner: expected, values: saw } = this.#known.get(key) ?? NOTHING_KNOWN;
      const expiresAt = kind !== "swap" && random.chance(world.faultMix.ttls)
        ? world.now + 20 + random.integer(60)
        : Infinity;
      const isDelete = kind !== "swap" && random.chance(this.mix.deletes ?? 0);
      const written = isDelete ? null : { text: `${this.calls.length}.${key}`, expiresAt };
      if (kind === "snapshot" || kind === "get") return { key };
      if (kind === "update") return { key, written, saw };
      if (kind === "computed") return random.chance(0.6) ? { key, written } : { key };
      if (kind !== "guarded" && kind !== "watching") return { key, written };
      if (at > 0 && random.chance(0.6)) return { key, expected, saw };
      return random.chance(0.5) ? { key, written, expected, saw } : { key, written };
    });
  }

  *#make(kind: CallKind, accesses: readonly KeyAccess[]): Procedure<PhaseResult<object>> {
    const [first] = accesses as [KeyAccess];
    if (kind === "set") return yield* this.store.change(nameOf(first.key), this.#overwriteOf(first));
    if (kind === "replace" || kind === "put" || kind === "update") {
      return yield* this.#writePlainly(kind, first);
    }
    if (kind === "get") {
      const read = yield* this.store.read(nameOf(first.key), { kind: "read" });
      if (read.ok) this.#noteRead(first, read);
      return read;
    }
    if (kind === "computed") return yield* this.#compute(accesses);
    const outcome = yield* this.#transact(accesses.map((access) => this.#partOf(kind, access)));
    if (!outcome.ok) return outcome;
    if (kind === "watching") {
      this.world.count(`watching: ${outcome.isCommitted ? "committed" : "refused"}`);
      // A refusal says nothing about the values, because a key may have got its old one back.
      if (!outcome.isCommitted) return { ...DECLINED, definite: true };
    }
    if (kind === "guarded") this.world.count(`guarded: ${outcome.isCommitted ? "committed" : "refused"}`);
    for (const [at, result] of outcome.parts.entries()) {
      const access = accesses[at]!;
      access.hasFailedCheck = result.failedChecks.length > 0;
      if (kind === "snapshot") this.#noteRead(access, result);
      if (kind === "swap") access.found = repliesOf(result.answers[0]!).split(" ")[1] ?? null;
      const { key, written } = access;
      if (written === undefined || !outcome.isCommitted) continue;
      // A value with a short time to live may have been gone at once, and then the context says "absent".
      if (written !== null && written.expiresAt < Infinity) this.#known.delete(key);
      else {
        this.#known.set(key, {
          context: result.context,
          winner: written,
          values: written ? [written] : [],
        });
      }
    }
    return outcome;
  }

  /** Names only some keys at first, and asks for the others one at a time. The response is what the last run read. */
  #compute(accesses: readonly KeyAccess[]): Procedure<TransactionOutcome> {
    const { world } = this;
    const changes = accesses.map((access) => access.written === undefined ? [] : [this.#overwriteOf(access)]);
    const named = accesses.slice(0, 1 + world.random.integer(accesses.length));
    const parts = named.map(({ key }) => ({ key: nameOf(key), checks: [], changes: [], showsValues: true }));
    return this.#transact(parts, function* (keys, read) {
      yield* world.sleep(4);
      if (keys.length < accesses.length) {
        world.count("keys that a computation adds");
        return { ok: true, missingKeys: [nameOf(accesses[keys.length]!.key)] };
      }
      for (const [at, access] of accesses.entries()) {
        const found = winningValue(read[at]!);
        access.found = found && decodeUtf8(found.value);
      }
      return { ok: true, changes };
    });
  }

  #partOf(kind: CallKind, access: KeyAccess): TransactionPart {
    const { key, expected, written } = access;
    const { context, winner } = this.#known.get(key) ?? NOTHING_KNOWN;
    if (kind === "watching") {
      const watched = expected === undefined ? undefined : { context, exists: winner !== null };
      return {
        key: nameOf(key),
        checks: [],
        watched,
        changes: written === undefined ? [] : [this.#overwriteOf(access)],
      };
    }
    const checks = expected === undefined ? [] : [context];
    if (written === undefined) {
      return { key: nameOf(key), checks, changes: [], showsValues: kind === "snapshot" };
    }
    if (kind !== "swap") return { key: nameOf(key), checks, changes: [this.#overwriteOf(access)] };
    const [, index] = this.store.locate(nameOf(key));
    const calls = encodeCalls([[encodeUtf8("GETSET"), KEYS[index]!, encodeUtf8(written!.text)]]);
    return {
      key: nameOf(key),
      checks,
      changes: [{ kind: "commands", calls, protocol: 2, seed: 0, mayWrite: true }],
    };
  }

  #overwriteOf({ written }: KeyAccess): PartChange {
    if (!written) return { kind: "overwrite", value: null };
    const expiry = written.expiresAt < Infinity && { expiresMs: this.world.msOf(written.expiresAt) };
    return { kind: "overwrite", value: encodeUtf8(written.text), ...expiry };
  }

  /** Runs a transaction at the client's coordinator. If that crashes, the outcome is unknown once the lease ends. */
  #transact(
    parts: readonly TransactionPart[],
    compute?: TransactionHost["compute"],
  ): Procedure<TransactionOutcome> {
    const { world, coordinator, coordinator: { start } } = this;
    const host = { ...coordinator.hostFor(world.now + LEASE), compute };
    return waitFor((resume) => {
      const serve = function* () {
        resume(yield* runTransaction(host, parts));
      };
      world.spawn(start, serve());
      world.after(LEASE + world.faultMix.timeout, FOREVER, () => resume({ ...DECLINED, definite: false }));
    });
  }

  #writePlainly(
    kind: "replace" | "put" | "update",
    { key, written }: KeyAccess,
  ): Procedure<PhaseResult<object>> {
    const { store, world } = this;
    const [partition, index] = store.locate(nameOf(key));
    const { context } = kind === "update" && this.#known.get(key) || NOTHING_KNOWN;
    const { vector, own } = decodeSeen(context, KEYS[index]!, CLUSTER_ID)!;
    const write = {
      value: encodeUtf8(written!.text),
      requestId: partition.newRequestId(),
      ...kind !== "replace" && { context: vector, own },
    };
    const until = world.now + TICKS.deadline / 2;
    return store.atOwner(nameOf(key), until, (node) => node.put(index, write, until));
  }

  #noteRead(access: KeyAccess, read: Shown & { readonly context: Uint8Array }): void {
    const toModel = ({ value, expiresMs }: SiblingValue) => (
      {
        text: decodeUtf8(value),
        expiresAt: expiresMs === undefined ? Infinity : this.world.tickOf(expiresMs),
      }
    );
    const found = winningValue(read);
    const [winner, values] = [found && toModel(found), read.values.map(toModel)];
    Object.assign(access, { found: winner?.text ?? null, winner, shown: values });
    this.#known.set(access.key, { context: read.context, winner, values });
  }
}
