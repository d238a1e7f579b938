/**
 * The store of `transaction_model.ts`: several partitions of `atomic_cluster.ts`, each with its own nodes, leaders and
 * faults. One of them holds the ledger. Also the coordinators, which drive the product's rules for transactions.
 */

import { ChangeBatch } from "../../actors/dynamo/atomic/batch.ts";
import type { AtomicChange } from "../../actors/dynamo/atomic/change.ts";
import type { AtomicOutcome, PhaseResult, Procedure } from "../../actors/dynamo/atomic/leader.ts";
import type { Part } from "../../actors/dynamo/atomic/part.ts";
import { isFinal, majorityOf, needsTombstone } from "../../actors/dynamo/atomic/reading.ts";
import { redisTypes } from "../../actors/dynamo/atomic/testing/commands.ts";
import { encodeObject } from "../../actors/dynamo/object/codec.ts";
import { findIntent } from "../../actors/dynamo/object/intent.ts";
import type { StoredObject } from "../../actors/dynamo/object/object.ts";
import { isLedgerKey, ledgerKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { CoordinatorRun } from "../../actors/dynamo/transaction/coordinator_run.ts";
import {
  findFirstExpiry,
  hashOfRecord,
  isUsable,
  matches,
  type ReadReceipt,
} from "../../actors/dynamo/transaction/receipt.ts";
import type {
  ReadOutcome,
  ReadSuccess,
  TransactionHost,
} from "../../actors/dynamo/transaction/transaction.ts";
import { AtomicCluster } from "./atomic_cluster.ts";
import { CLUSTER_ID, KEYS, type ModelReading } from "./atomic_node.ts";
import { DECLINED } from "./atomic_store.ts";
import { FOREVER, type ModelStart, TICKS, type TimedWorld, waitFor } from "./atomic_world.ts";

const IN_DOUBT = { ...DECLINED, code: "timeout", definite: false } as const;
/** The longest wait for the witnesses of a read. */
const CONFIRM_TICKS = 12;

/** Returns the name of a key for the product's rules. The keys are numbered through all partitions. */
export const nameOf = (key: number) => Uint8Array.of(key);

function recordOf(object: StoredObject | null): Uint8Array | null {
  return object && encodeObject(object);
}

function issueReceipt(key: Uint8Array, { object, ring, answered }: ModelReading): ReadReceipt | undefined {
  if (ring.others.length > 0) return undefined;
  const witnesses = answered.slice(0, majorityOf(ring.owners.length)).map(String);
  return {
    key,
    hash: hashOfRecord(key, recordOf(object)),
    witnesses,
    epoch: ring.epoch,
    expiresMs: findFirstExpiry(object),
  };
}

export class TransactionStore {
  readonly partitions: readonly AtomicCluster[];
  readonly ledger: AtomicCluster;

  constructor(readonly world: TimedWorld, partitions: number) {
    this.partitions = Array.from({ length: partitions }, () => new AtomicCluster(world));
    this.ledger = new AtomicCluster(world);
    for (const partition of this.partitions) {
      partition.decide = (attempt) => this.change(ledgerKeyOf(attempt.ledger), { kind: "decide", attempt });
    }
  }

  get keys(): number {
    return this.partitions.length * this.world.faultMix.keys;
  }

  /** Returns the partition of a key, and the key's index in it. */
  locate(name: Uint8Array): readonly [AtomicCluster, number] {
    if (isLedgerKey(name)) return [this.ledger, 0];
    const { length } = this.partitions;
    return [this.partitions[name[0]! % length]!, Math.floor(name[0]! / length)];
  }

  /** Sends a change to a leader. Without an answer, its outcome is unknown once its lease has ended. */
  change(name: Uint8Array, change: AtomicChange, until = Infinity): Procedure<AtomicOutcome> {
    const { world } = this;
    const [partition, index] = this.locate(name);
    const { leader } = partition.leaderFor(partition.anyOwner());
    const createBy = Math.min(until, world.now + TICKS.deadline / 2);
    return waitFor((done) => {
      world.after(
        world.random.integer(4),
        leader.start,
        () => leader.add(index, [{ change, createBy, done }]),
      );
      world.after(Math.max(0, createBy - world.now) + world.faultMix.timeout, FOREVER, () => done(IN_DOUBT));
    });
  }

  /** Runs a task on one of the key's owners. Without a result in time, its outcome is unknown. */
  atOwner<T>(
    name: Uint8Array,
    until: number,
    task: (node: AtomicCluster["nodes"][number], index: number) => Procedure<PhaseResult<T>>,
  ): Procedure<PhaseResult<T>> {
    const { world } = this;
    const [partition, index] = this.locate(name);
    const node = partition.anyOwner();
    const { start } = node;
    return waitFor((resume) => {
      const serve = function* () {
        resume(yield* task(node, index));
      };
      world.after(0, start, () => world.spawn(start, serve()));
      world.after(until - world.now, FOREVER, () => resume(IN_DOUBT));
    });
  }

  /** Runs a change that only reads. As in the product, only a read that the owners cannot answer asks the leader. */
  *read(name: Uint8Array, change: AtomicChange): Procedure<ReadOutcome> {
    const isHeld = (object: StoredObject | null) => this.isHeld(object);
    const found = yield* this.atOwner<ReadSuccess>(
      name,
      this.world.now + TICKS.deadline / 2,
      function* (node, index) {
        const nowMs = node.wallMs();
        const reading = yield* node.read(index, null);
        if (!reading.ok || isHeld(reading.object)) return DECLINED;
        if (!isFinal(reading) || needsTombstone(reading.object, nowMs)) return DECLINED;
        const of = { key: KEYS[index]!, clusterId: CLUSTER_ID, types: redisTypes() };
        const outcome = new ChangeBatch(of, reading.object, nowMs, [change]).outcome(0, null);
        return outcome.ok ? { ...outcome, receipt: issueReceipt(name, reading) } : outcome;
      },
    );
    return found.ok ? found : yield* this.change(name, change);
  }

  /** Asks the witnesses of all receipts at once. A request or its answer may be late or lost. */
  *confirm(receipts: readonly ReadReceipt[]): Procedure<ReadonlySet<ReadReceipt>> {
    const { world } = this;
    const missing = new Map<ReadReceipt, Set<string>>();
    for (const receipt of receipts) {
      const [partition, index] = this.locate(receipt.key);
      const asker = partition.anyOwner();
      if (!isUsable(receipt, receipt.epoch, asker.wallMs())) continue;
      const silent = new Set(this.witnessesOf(receipt));
      missing.set(receipt, silent);
      for (const id of silent) {
        const witness = partition.nodes[Number(id)]!;
        asker.send(witness, witness.store.start, () => {
          const { store, ring } = witness;
          if (store.isIncomplete || ring.epoch !== receipt.epoch) return;
          if (matches(receipt, recordOf(store.memory[index]!))) {
            witness.send(asker, FOREVER, () => silent.delete(id));
          }
        });
      }
    }
    if (missing.size > 0) yield* world.sleep(CONFIRM_TICKS);
    const confirmed = new Set(missing.keys().filter((receipt) => missing.get(receipt)!.size === 0));
    if (confirmed.size > 0) world.count("reads that their witnesses confirm");
    return confirmed;
  }

  witnessesOf({ witnesses }: ReadReceipt): readonly string[] {
    return witnesses;
  }

  isHeld(object: StoredObject | null): boolean {
    return object !== null && findIntent(object.siblings) !== undefined;
  }
}

/** A node that coordinates transactions. It may pause, or crash and start a new run. */
export class ModelCoordinator {
  wakesAt = 0;
  start!: ModelStart;
  run!: CoordinatorRun;

  /** @param lateSteps the fraction of prepares and finishes that the coordinator sends only after a long delay */
  constructor(readonly store: TransactionStore, readonly lateSteps: number) {
    this.restart();
  }

  restart(): void {
    if (this.start) this.start.isOver = true;
    this.start = { isOver: false, process: this };
    this.run = new CoordinatorRun("c".repeat(32), this.newRunName());
  }

  newRunName(): string {
    return this.store.world.random.bytes(8).toHex();
  }

  /** Returns the host of a transaction whose lease ends at the tick `deadline`. */
  hostFor(deadline: number): TransactionHost {
    const { store, store: { world }, run, start, lateSteps } = this;
    function* send(key: Uint8Array, change: AtomicChange, until?: number): Procedure<AtomicOutcome> {
      if (change.kind !== "commit" && world.random.chance(lateSteps)) yield* world.sleep(TICKS.deadline);
      return yield* store.change(key, change, until);
    }
    return {
      run,
      createBy: deadline,
      deadline,
      mayHold: () => true,
      now: () => world.now,
      wallMs: () => world.msOf(world.now),
      clusterMs: () => Math.trunc(world.msOf(world.now)),
      chooseLedger: () => 0,
      reachesMajority: () => true,
      logMark: () => 0,
      read: (key, part: Part) => store.read(key, part),
      confirm: (receipts) => store.confirm(receipts),
      change: (key, part) => send(key, part, deadline),
      send: (key, step) => send(key, step),
      spawn: (procedure) => world.spawn(start, procedure),
      wait: (onWaiting, until) =>
        waitFor<boolean>((resume) => {
          onWaiting(() => resume(true));
          if (until < Infinity) world.after(Math.max(0, until - world.now), start, () => resume(false));
        }),
      pause: () => world.sleep(8),
    };
  }
}
