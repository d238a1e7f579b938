import { type Engine, EngineError } from "../../storage/engine/engine.ts";
import { delayedScan } from "../../storage/testing/prefetching.ts";
import { openMemoryEngine } from "../../storage/memory/engine.ts";
import { withChanges } from "../../net/test_cluster/instruments/with_changes.ts";
import { macrotask } from "../../storage/env/real/clock.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { fake } from "../runtime/testing/fake.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { encodeHint } from "./hint_record.ts";
import { KeptHints, UNREADABLE } from "./kept_hints.ts";
import type { Hint } from "../messages/handoff_protocol.ts";
import { salvaging } from "./testing/salvaging.ts";

const TARGET = "ab".repeat(16);
const OTHER = "cd".repeat(16);
/** More hints than any page holds. */
const MANY = 1_010;
const keyOf = (n: number) => Uint8Array.of(n >> 8, n & 255);

/**
 * Store hints for one target, with the keys 0 to `count` - 1. The last one has the GC round `lastStamp`, the others 5.
 */
async function keep(count: number, lastStamp = 5): Promise<{ engine: Engine; hints: KeptHints }> {
  const options = { directory: "d", persist: false, sync: "always" } as const;
  const engine = await openMemoryEngine({ ...new Simulation({ seed: 1 }).environment("n"), ...options });
  const changes = Array.from({ length: count }, (_, n) => {
    const gcRound = n === count - 1 ? lastStamp : 5;
    return {
      partition: 0,
      key: keyOf(n),
      record: encodeHint({ target: TARGET, partition: 3, gcRound, object: keyOf(n) }),
    };
  });
  await engine.write(changes);
  const hints = new KeptHints(engine, fake().environment.log, () => {});
  await hints.count();
  return { engine, hints };
}

/** Whether a hint has a GC round lower than `minRound`. */
const isOlderThan = (minRound: number) => ({ gcRound }: { readonly gcRound: number }) => gcRound < minRound;

Deno.test("kept hints: all hints for a member are counted, and can be read page by page", async () => {
  const { hints } = await keep(MANY);
  assertEquals(hints.usage?.count, MANY);
  const found: Hint[] = [];
  let after: Uint8Array | null = null;
  do {
    const page: { hints: readonly Hint[]; next: Uint8Array | null } = await hints.page(TARGET, after);
    found.push(...page.hints);
    after = page.next;
  } while (after !== null);
  assertEquals(found.map(({ key }) => key), Array.from({ length: MANY }, (_, n) => keyOf(n)));
});

Deno.test("kept hints: a search for outdated hints finds a single outdated hint, even among many newer hints", async () => {
  for (const count of [1, 2, MANY]) {
    assertEquals(await (await keep(count, 5)).hints.hasAny(isOlderThan(5)), false);
    assertEquals(await (await keep(count, 4)).hints.hasAny(isOlderThan(5)), true);
  }
});

Deno.test("kept hints: a delivered hint is deleted only if it has not changed since it was read", async () => {
  const { engine, hints } = await keep(4);
  const page = await hints.page(TARGET, null);
  const grown = encodeHint({ target: TARGET, partition: 3, gcRound: 5, object: keyOf(900) });
  await engine.write([{ partition: 0, key: keyOf(1), record: grown }]);
  await engine.write([{ partition: 0, key: keyOf(2), record: Uint8Array.of(0) }]);
  assertEquals(await hints.discard(TARGET, page.hints.slice(0, 3)), 1);
  const left = await hints.page(TARGET, null);
  assertEquals(left.hints.map(({ key, object }) => [key, object]), [
    [keyOf(1), keyOf(900)],
    [keyOf(3), keyOf(3)],
  ]);
  await hints.count();
  assertEquals(hints.usage?.count, 2);
});

Deno.test("kept hints: a hint that cannot be decoded is removed and reported as damage, and the other hints stay", async () => {
  const { engine, hints } = await keep(3);
  await engine.write([{ partition: 0, key: keyOf(1), record: Uint8Array.of(0) }]);
  await hints.count();
  assertEquals([hints.damaged, hints.usage?.count], [0, 2]);
  assertEquals(await hints.read(TARGET, keyOf(1)), null);
  assertEquals([hints.damaged, hints.usage?.count], [1, 2]);
  assertEquals(engine.get(0, keyOf(1)), null);
});

/** Open and count the hints of an engine. `told.damage`: how often damage was reported. */
async function hintsIn(engine: Engine) {
  const told = { damage: 0 };
  const { environment, lines } = fake();
  const hints = new KeptHints(engine, environment.log, () => told.damage++);
  await hints.count();
  return { hints, told, lines };
}

const hintFor = (target: string, gcRound = 5) =>
  encodeHint({ target, partition: 3, gcRound, object: keyOf(0) });

Deno.test("kept hints: the hints for all members are counted, but each is returned only for its own target", async () => {
  const { engine } = await keep(2);
  await engine.write([{ partition: 1, key: keyOf(0), record: hintFor(OTHER, 4) }]);
  const { hints } = await hintsIn(engine);
  assertEquals(hints.usage?.count, 3);
  assertEquals(await hints.hasAny(isOlderThan(5)), true);
  assertEquals(
    [(await hints.page(TARGET, null)).hints.length, (await hints.page(OTHER, null)).hints.length],
    [2, 1],
  );
  assertEquals(await hints.page("ef".repeat(16), null), { hints: [], next: null });
  await engine.write([{ partition: 0, key: keyOf(0), record: hintFor(OTHER) }]);
  assertEquals((await hints.page(TARGET, null)).hints.length, 1);
  assertEquals(await hints.read(TARGET, keyOf(0)), null);
});

Deno.test("kept hints: if damage to the disk brings back an old copy of a hint, the copy is delivered, too (simulator seed 7000992)", async () => {
  const { engine } = await keep(2);
  await engine.write([{ partition: 1, key: keyOf(1), record: hintFor(TARGET, 4) }]);
  const { hints } = await hintsIn(engine);
  assertEquals(hints.usage?.targets().map(({ count }) => count), [3]);
  for (const left of [1, 0]) {
    await hints.discard(TARGET, (await hints.page(TARGET, null)).hints);
    await engine.sync();
    assertEquals(hints.usage?.count, left);
  }
});

Deno.test("kept hints: a read distinguishes a missing hint from a hint that cannot be read at the moment", async () => {
  const { engine, hints } = await keep(1);
  assertEquals(await hints.read(TARGET, keyOf(9)), null);
  assertEquals(await hints.read(OTHER, keyOf(0)), null);
  const found = await hints.read(TARGET, keyOf(0));
  assertEquals(found !== null && found !== UNREADABLE && found.object, keyOf(0));
  for (const [code, expected] of [["full", UNREADABLE], ["corrupt", null]] as const) {
    const get = () => {
      throw new EngineError(code, "");
    };
    const { hints, told } = await hintsIn(withChanges(engine, { get }));
    assertEquals([await hints.read(TARGET, keyOf(0)), told.damage], [expected, expected === null ? 1 : 0]);
  }
  hints.usage = null;
  assertEquals(await hints.read(TARGET, keyOf(0)), UNREADABLE);
  assertEquals([await hints.hasAny(isOlderThan(0)), await hints.discard(TARGET, [])], [true, 0]);
  await hints.salvage();
  await hints.count();
  assertEquals(hints.usage, (await hintsIn(engine)).hints.usage);
});

Deno.test("kept hints: deleted hints are still counted until their deletion is durable", async () => {
  const { engine, hints } = await keep(4);
  const { hints: some } = await hints.page(TARGET, null);
  const durable = Promise.withResolvers<void>();
  const slow = await hintsIn(withChanges(engine, { write: () => durable.promise }));
  assertEquals(await slow.hints.discard(TARGET, some.slice(1)), 3);
  assertEquals(slow.hints.usage?.count, 4);
  durable.resolve();
  await durable.promise;
  assertEquals(slow.hints.usage?.count, 1);
});

Deno.test("kept hints: if a deletion of hints is not durable, all hints are counted again once the disk works", async () => {
  const { engine, hints } = await keep(4);
  const { hints: some } = await hints.page(TARGET, null);
  let isFull = true;
  let syncs = 0;
  const sync = () => {
    syncs++;
    return isFull ? Promise.reject(new EngineError("full", "")) : engine.sync();
  };
  let written: Promise<void> = Promise.resolve();
  const write: Engine["write"] = (changes) => written = engine.write(changes).then(sync);
  const full = await hintsIn(withChanges(engine, { write, sync, scan: delayedScan(engine, macrotask) }));
  assertEquals(await full.hints.hasAny(isOlderThan(0)), true, "deleted hints may come back after a crash");
  await full.hints.discard(TARGET, some.slice(1));
  await Promise.allSettled([written]);
  await full.hints.catchUp();
  assertEquals(full.hints.usage?.count, 4);
  isFull = false;
  await full.hints.catchUp();
  assertEquals(full.hints.usage?.count, 1);
  const before = syncs;
  await full.hints.catchUp();
  assertEquals(syncs, before, "nothing is synced if every deletion is durable");
});

Deno.test("kept hints: after damaged files were rewritten, all hints are counted again, even on a slow disk", async () => {
  const { engine } = await keep(3);
  const salvage = async () => {
    for (let turn = 0; turn < 3; turn++) await macrotask();
    await engine.write([{ partition: 0, key: keyOf(1), record: hintFor(TARGET) }]);
  };
  const { hints } = await hintsIn(
    withChanges(engine, { ...salvaging({ salvage }), scan: delayedScan(engine, macrotask) }),
  );
  assertEquals(hints.usage?.count, 3);
  await engine.write([{ partition: 0, key: keyOf(1), record: Uint8Array.of(0) }]);
  await hints.read(TARGET, keyOf(1));
  assertEquals(hints.usage?.count, 2);
  await hints.salvage();
  await hints.count();
  assertEquals(hints.usage?.count, 3, "the rewrite has brought back an older hint");
});

Deno.test("kept hints: a damaged hint that cannot be deleted is logged once, and not again until the store's files are rewritten", async () => {
  const { engine } = await keep(1);
  await engine.write([{ partition: 0, key: keyOf(0), record: Uint8Array.of(0) }]);
  await engine.write([{ partition: 0, key: keyOf(1), record: hintFor(TARGET) }]);
  const write = () => Promise.reject(new EngineError("full", ""));
  const { hints, told, lines } = await hintsIn(withChanges(engine, { write }));
  const logged = async () => {
    assertEquals(await hints.read(TARGET, keyOf(0)), null);
    return lines.filter((line) => line.startsWith("error")).length;
  };
  assertEquals([await logged(), await logged()], [1, 1]);
  await hints.salvage();
  await hints.count();
  assertEquals([await logged(), told.damage], [2, 3]);
});

Deno.test("kept hints: a count that has failed is repeated until the disk can be read", async () => {
  const { engine } = await keep(4);
  let isReadable = true;
  const scan: Engine["scan"] = (options) => {
    if (!isReadable) throw new EngineError("exhausted", "too many open files");
    return engine.scan(options);
  };
  const { hints } = await hintsIn(withChanges(engine, { scan }));
  isReadable = false;
  await hints.drop(0, keyOf(0), "it is damaged");
  await hints.catchUp();
  assertEquals(hints.usage, null);
  isReadable = true;
  await hints.catchUp();
  assertEquals(hints.usage?.count, 3);
});
