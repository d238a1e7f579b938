/**
 * A history: a list of operations on a store and on its machine. A simple model (`store_model.ts`) runs beside the
 * store.
 *
 * A history is nothing but a list, so that a failing history can be cut down to the few steps that matter. Four rules
 * hold, whatever happens in it. The store shows what its model shows. After every restart, acknowledged records
 * are there, and removed ones are not. A call fails only if the machine has given a reason. When the machine works
 * again, so does the store.
 *
 * @module
 */

import { sleep } from "../env/sleep.ts";
import { LIMITS } from "../util/limits.ts";
import { assert, assertEquals } from "../util/testing/assert.ts";
import { type Change, type Engine, EngineError, type ScanPage } from "../engine/engine.ts";
import { assertLike } from "./likeness.ts";
import {
  type HistoryOperation,
  keyOf,
  type MachineOperation,
  recordOf,
  type SmallChange,
} from "./operation.ts";
import { ScanCursor } from "./scan_cursor.ts";
import type { EngineSubject, EngineWorld, FaultyWorld } from "./subject.ts";
import { StoreModel } from "./store_model.ts";

/** Most bytes of a page. */
const PAGE_BYTES = 500;

const FAULTLESS = {
  readErrorRate: 0,
  writeErrorRate: 0,
  shortWriteRate: 0,
  syncErrorRate: 0,
  exhaustedRate: 0,
};
/** Only these faults may stop all writing until a new process opens the store. */
const POISONS: ReadonlySet<string> = new Set(["writeErrorRate", "syncErrorRate"]);

/** Runs one history. */
export class HistoryRunner {
  readonly #subject: EngineSubject;
  readonly #world: EngineWorld;
  readonly #model = new StoreModel();
  readonly #cursors = new Map<number, ScanCursor>();
  /** Null when no process runs, or when it could not open the store. */
  #engine: Engine | null = null;
  #storeId: string | null = null;
  #serial = 0;
  #copies = 0;
  #begun: Promise<void>[] = [];
  /** Whether the last process ended without a clean close. */
  #isUnclean = false;
  /** Whether the disk has had faults since the store was opened. Then calls may be refused and may fail. */
  #isExcused = false;
  /** Whether a write or a sync may have failed since the machine last worked. */
  #mayBePoisoned = false;

  constructor(subject: EngineSubject, world: EngineWorld) {
    this.#subject = subject;
    this.#world = world;
  }

  /** Run one operation. */
  async play(operation: HistoryOperation): Promise<void> {
    switch (operation.kind) {
      case "kill":
      case "power":
      case "afflict":
      case "fill":
      case "heal":
        return await this.#befall(operation);
      default:
        if (await this.#isOpen()) await this.#alive((engine) => this.#do(engine, operation));
    }
  }

  /** Remove all faults, and end the process once more. After that everything must work. */
  async end(): Promise<void> {
    if (isFaulty(this.#world)) {
      await this.#befall({ kind: "heal" });
      await this.#befall({ kind: "kill" });
    }
    assert(await this.#isOpen(), "the store does not open");
    await this.#alive(async (engine) => {
      assertEquals(await engine.verify(), []);
      await this.#write(engine, [{ p: 0, k: 0, size: 10 }]);
      assertEquals(engine.stats().refusing, null);
    });
    await this.#alive((engine) => this.#do(engine, { kind: "reopen" }));
    await this.#alive((engine) => engine.close());
  }

  // --- the machine --------------------------------------------------------------------------------------------

  async #befall(operation: MachineOperation): Promise<void> {
    const world = this.#world;
    assert(isFaulty(world), "this machine has no faults");
    switch (operation.kind) {
      case "kill":
        world.kill();
        return this.#died();
      case "power":
        if (operation.change > 0) return world.crashAt(operation.change);
        world.crash();
        return this.#died();
      case "afflict":
        this.#isExcused = true;
        this.#mayBePoisoned ||= POISONS.has(operation.affliction);
        world.faults[operation.affliction] = operation.rate;
        return;
      case "fill":
        this.#isExcused = true;
        world.faults.capacityBytes = world.usedBytes() + operation.room;
        return;
      case "heal":
        return await this.#heal(world);
    }
  }

  /** Remove all faults. After a while the store must work again, unless a failed write or sync has poisoned it. */
  async #heal(world: FaultyWorld): Promise<void> {
    Object.assign(world.faults, FAULTLESS, { capacityBytes: Infinity });
    await this.#alive(async (engine) => {
      await pass(world, 2 * LIMITS.fullProbeMs);
      const { refusing } = engine.stats();
      const isPoisoned = this.#mayBePoisoned && refusing?.startsWith("poisoned: ");
      assert(refusing === null || isPoisoned, `writes are refused without a fault: ${refusing}`);
      if (refusing !== null) await this.#close(engine);
      else {
        await engine.sync();
        this.#model.acknowledgeAll();
        await this.#same(engine);
      }
    });
    this.#isExcused = false;
    this.#mayBePoisoned = false;
  }

  #died(): void {
    this.#engine = null;
    this.#begun = [];
    this.#cursors.clear();
    this.#isUnclean = true;
  }

  /** Run a task with the engine. Does nothing when there is no engine. The process may end meanwhile. */
  async #alive(task: (engine: Engine) => Promise<void>): Promise<void> {
    if (this.#engine === null) return;
    if (!await this.#world.survives(task(this.#engine))) this.#died();
  }

  // --- opening and closing ------------------------------------------------------------------------------------

  /** Open the store, unless it is open. Returns whether it is open now. */
  async #isOpen(): Promise<boolean> {
    if (this.#engine !== null) return true;
    if (!await this.#world.survives(this.#open())) this.#died();
    return this.#engine !== null;
  }

  async #open(): Promise<void> {
    const engine = await this.#excuse(() => this.#subject.open(this.#world.place()));
    if (engine === undefined) return;
    assertEquals(engine.storeId, this.#storeId ??= engine.storeId);
    for (const { kind, detail } of engine.damageAtOpen) {
      assert(this.#isUnclean, `damaged after a clean close: ${detail}`);
      assertEquals(kind, "torn-tail", detail);
    }
    await this.#withGoodEyes(async () => {
      await this.#model.observe(async (partition, key) => await engine.get(partition, key));
      await this.#same(engine);
    });
    this.#isUnclean = false;
    this.#engine = engine;
  }

  /** Run a task while all reads succeed. */
  async #withGoodEyes(task: () => Promise<void>): Promise<void> {
    if (!isFaulty(this.#world)) return await task();
    const { faults } = this.#world;
    const { readErrorRate, exhaustedRate } = faults;
    Object.assign(faults, { readErrorRate: 0, exhaustedRate: 0 });
    await task();
    Object.assign(faults, { readErrorRate, exhaustedRate });
  }

  async #close(engine: Engine): Promise<void> {
    this.#engine = null;
    this.#begun = [];
    this.#isUnclean = true;
    const isClean = await this.#excuse(async () => {
      await engine.close();
      return true;
    });
    if (!isClean) return this.#cursors.clear();
    this.#model.acknowledgeAll();
    this.#isUnclean = false;
  }

  /** Returns the result of a task, or undefined if the task has failed because of a fault of the machine. */
  async #excuse<T>(task: () => Promise<T>): Promise<T | undefined> {
    try {
      return await task();
    } catch (error) {
      if (this.#isExcused && error instanceof EngineError) return undefined;
      throw error;
    }
  }

  // --- the store ----------------------------------------------------------------------------------------------

  async #do(engine: Engine, operation: Exclude<HistoryOperation, MachineOperation>): Promise<void> {
    switch (operation.kind) {
      case "write":
        return this.#begin(this.#write(engine, operation.changes));
      case "drop":
        return this.#begin(this.#drop(engine, operation.p));
      case "compact":
        return this.#begin(this.#excuse(() => engine.compact()));
      case "copy":
        return this.#begin(this.#excuse(() => this.#copy(engine)));
      case "scan":
        return await this.#scan(engine, operation);
      case "compare":
        return await this.#same(engine);
      case "verify":
        return await this.#verify(engine);
      case "pause":
        return void await Promise.all(this.#begun.splice(0));
      case "sync":
        return await this.#sync(engine);
      case "reopen":
        await Promise.all(this.#begun.splice(0));
        await this.#close(engine);
        return await this.#open();
    }
  }

  /** Let a task run by itself. The next pause waits for it, and gets its error. */
  #begin(task: Promise<unknown>): void {
    const done = task.then(() => {});
    done.catch(() => {});
    this.#begun.push(done);
  }

  async #sync(engine: Engine): Promise<void> {
    await this.#excuse(async () => {
      await engine.sync();
      this.#model.acknowledgeAll();
    });
  }

  async #write(engine: Engine, small: readonly SmallChange[]): Promise<void> {
    const changes = small.map(({ p, k, size }): Change => {
      return { partition: p, key: keyOf(k), record: size === null ? null : recordOf(++this.#serial, size) };
    });
    let durable: Promise<void>;
    try {
      durable = engine.write(changes);
    } catch (error) {
      this.#refused(error);
      // Compaction gets time, so that the throttle does not refuse the next writes as well.
      if ((error as EngineError).code === "overloaded") await sleep(this.#world.place().clock, 20);
      return;
    }
    const token = this.#model.write(changes);
    for (const { partition, key, record } of changes) if (!record) this.#cursors.get(partition)?.forget(key);
    await this.#excuse(async () => {
      await durable;
      this.#model.acknowledge(token);
    });
  }

  /** Make a copy and check it. It must have every write that had certainly happened when the copy was requested. */
  async #copy(engine: Engine): Promise<void> {
    const known = this.#model.known();
    const place = this.#world.place();
    const directory = `${place.directory}-${++this.#copies}`;
    await engine.copyTo(directory);
    const copy = await this.#subject.open({ ...place, directory });
    assertEquals([copy.storeId, copy.damageAtOpen], [this.#storeId, []]);
    await this.#model.couldShow(known, async (partition, key) => await copy.get(partition, key));
    await copy.close();
  }

  /**
   * Check the error of a refused write. Any engine may be overloaded. Other errors are allowed only after a fault of
   * the machine.
   */
  #refused(error: unknown): void {
    const isKnown = error instanceof EngineError && (this.#isExcused || error.code === "overloaded");
    if (!isKnown) throw error;
  }

  async #drop(engine: Engine, partition: number): Promise<void> {
    // The promise does not tell at once whether the engine refuses to drop the partition. But `refusing` tells whether
    // the engine refuses all writes.
    if (engine.stats().refusing !== null) {
      await engine.dropPartition(partition).then(
        () => assert(false, "a partition was dropped although writes are refused"),
        (error) => this.#refused(error),
      );
      return;
    }
    const durable = engine.dropPartition(partition);
    const token = this.#model.drop(partition);
    this.#cursors.delete(partition);
    await this.#excuse(async () => {
      await durable;
      this.#model.acknowledge(token);
    });
  }

  /** Request a page of a scan. It must show the partition at one moment between the request and the answer. */
  async #scan(
    engine: Engine,
    { p, limit, during }: { p: number; limit: number; during: readonly SmallChange[] },
  ): Promise<void> {
    const cursor = this.#cursors.get(p) ?? new ScanCursor(this.#model.entries(p), limit % 2 === 0);
    this.#cursors.set(p, cursor);
    const options = { partition: p, limit, limitBytes: PAGE_BYTES, ...cursor.position };
    await this.#read(async () => {
      const moments = [this.#model.entries(p)];
      const pending = engine.scan(options);
      for (const change of pending instanceof Promise ? during : []) {
        this.#begin(this.#write(engine, [change]));
        moments.push(this.#model.entries(p));
      }
      const page: ScanPage = await pending;
      if (cursor.take(page, moments, options)) this.#cursors.delete(p);
    });
  }

  /** Check that the store shows what its model shows. */
  async #same(engine: Engine): Promise<void> {
    const { exactCounts } = this.#subject;
    const mayNameTooMany = this.#mayMisread();
    await this.#read(() => assertLike(engine, this.#model, { exactCounts, mayNameTooMany }));
  }

  /** Check that nothing is damaged. If reads may fail, the result does not count. */
  async #verify(engine: Engine): Promise<void> {
    const isSure = !this.#mayMisread();
    await this.#read(async () => {
      const damage = await engine.verify();
      if (isSure) assertEquals(damage, []);
    });
  }

  /** Run a task that only reads. It may fail only if reads of the disk may fail. */
  async #read(task: () => Promise<void>): Promise<void> {
    const mayFail = this.#mayMisread();
    await task().catch((error) => {
      if (!mayFail || !(error instanceof EngineError)) throw error;
    });
  }

  #mayMisread(): boolean {
    if (!isFaulty(this.#world)) return false;
    const { readErrorRate, exhaustedRate } = this.#world.faults;
    return readErrorRate > 0 || exhaustedRate > 0;
  }
}

function isFaulty(world: EngineWorld): world is FaultyWorld {
  return "faults" in world;
}

/** Let time pass on the clock of the process. */
function pass(world: EngineWorld, ms: number): Promise<void> {
  return new Promise((resolve) => void world.place().clock.after(ms, resolve));
}
