/** Calls for many keys or items at once. */

import { BatchError, type Client, DenamoError, type GetResult } from "../../../net/api/client_mod.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { failureOf, machine, onStage, replicasOf } from "../stage.ts";

const ALONE = { nodes: 1, node: { quorum: { n: 1, r: 1, w: 1 } } };
const names = (count: number) => Array.from({ length: count }, (_, n) => `${n}`.padStart(5, "0"));
const itemsOf = (client: Client, options = {}) =>
  Array.fromAsync(client.items("k").range(options), ({ item }) => item);

Deno.test("many: each key has its result, and duplicates and later calls keep their order", () =>
  onStage(ALONE, async ({ cluster }) => {
    const client = await cluster.connect();
    const entries = names(400).map((name, n) => [n % 2 === 0 ? "same" : name, { n }] as const);
    // The last keys of the batch are not sent yet when the other two calls are made.
    const calls = [client.setMany(entries), client.set("00399", { n: -1 }), client.get("00397")] as const;
    const [written, , found] = await Promise.all(calls);
    assertEquals([written.length, found.json()], [400, { n: 397 }]);
    await client.deleteMany(new Set(["00003", "missing"]));
    const results = await client.getMany<{ n: number }>(["same", "00399", "00003", "00001", "same"]);
    assertEquals(results.map((one) => one.json()?.n), [398, -1, undefined, 1, 398]);
    assertEquals(await client.getMany([]), []);
  }));

Deno.test("many: one bad entry is refused by its position, and nothing is written", () =>
  onStage(ALONE, async ({ cluster }) => {
    const client = await cluster.connect();
    await client.set("old", 1);
    const refuses = (entry: unknown, message: string) =>
      assertRejects(() => client.setMany([["new", 1], entry as never]), Error, `entries[1]: ${message}`);
    await refuses(["", 1], "the key is empty");
    await refuses(["a", new Uint8Array(LIMITS.valueBytes + 1)], "the value has");
    await refuses(["a", undefined], "value is undefined");
    await refuses("ab", "expected a pair");
    await refuses(["a", 1, { ttlMs: 5 }], "expected a pair");
    await assertRejects(() => client.deleteMany(["old", 7 as never]), TypeError, "keys[1]");
    for (const keys of ["old", Uint8Array.of(1), client.keys(), { old: 1 }, null]) {
      await assertRejects(() => client.deleteMany(keys as never), TypeError, "in an array");
    }
    for (const options of [{ ttlMs: 0 }, { timeoutMs: 0 }]) {
      const { code, definite } = await failureOf(client.setMany([["new", 1]], options));
      assertEquals([code, definite], ["bad-request", true]);
    }
    assertEquals(await Array.fromAsync(client.keys()), ["old"]);
  }));

Deno.test("many: keys that fail reject the call, and the error has the results of the others", () =>
  onStage({ ...ALONE, nodes: 2 }, async ({ cluster }) => {
    const client = await cluster.connect({ to: [0] });
    const keys = names(20);
    const isUp = await Promise.all(keys.map(async (key) => (await replicasOf(client, key))[0] === 0));
    cluster.kill(1);
    const entries = keys.map((key) => [key, key] as const);
    const writing = await assertRejects(() => client.setMany(entries, { sloppy: false }), BatchError);
    assertEquals([writing.results.map((one) => !(one instanceof DenamoError)), writing.definite], [
      isUp,
      false,
    ]);
    const reading = await assertRejects(() => client.getMany(keys, { sloppy: false }), BatchError<GetResult>);
    assertEquals(
      [reading.results.map((one) => one instanceof DenamoError ? null : one.text()), reading.definite],
      [keys.map((key, n) => isUp[n] ? key : null), true],
    );
  }));

Deno.test("many: a batch ends early if it is aborted or nothing succeeds, and frees its keys", () =>
  onStage(ALONE, async ({ cluster, world }) => {
    const client = await cluster.connect();
    const entries = names(2_000).map((key) => [key, 1] as const);
    const controller = new AbortController();
    const aborted = assertRejects(() => client.setMany(entries, { signal: controller.signal }), BatchError);
    controller.abort();
    assertEquals((await aborted).code, "aborted");
    assertEquals((await client.get("01999")).values, []);

    cluster.kill(0);
    const { clock } = world.environment(machine(9));
    const began = clock.now();
    const { results } = await assertRejects(() => client.setMany(entries, { timeoutMs: 1_000 }), BatchError);
    assert(clock.now() - began < 4_000);
    const last = results.at(-1);
    assert(last instanceof DenamoError && last.definite && last.message.includes("not sent"));
  }));

Deno.test("items: a range in reverse has the items of the same range forwards", () =>
  onStage(ALONE, async ({ cluster }) => {
    const client = await cluster.connect();
    const longest = "\0".repeat(LIMITS.keyBytes);
    const all = ["", "\0", longest, "a", "a\0", "ab", "b"];
    for (const key of ["j", "k", "k\0", longest]) {
      for (const name of all) await client.items(key).set(name, 1);
    }
    for (const from of [undefined, ...all]) {
      for (const range of [{ from }, { to: from }, { prefix: from }, { from, to: "ab" }]) {
        const expected = (await itemsOf(client, range)).reverse();
        assertEquals(await itemsOf(client, { ...range, reverse: true }), expected);
        assertEquals(await itemsOf(client, { ...range, reverse: true, limit: 2 }), expected.slice(0, 2));
      }
    }
    assertEquals(await client.items(longest).clear(), all.length);
  }));

Deno.test("items: updates of two clients leave siblings, which the next update must merge", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const [ann, bob] = [(await cluster.connect()).items("k"), (await cluster.connect()).items("k")];
    const add = (tag: string) => (tags: string[] = []) => [...tags, tag];
    const merge = (all: string[][]) => all.flat().sort();
    await Promise.all([ann.update("tags", add("a"), { merge }), bob.update("tags", add("b"), { merge })]);
    assertEquals((await ann.get("tags")).values.length, 2);
    await ann.update("tags", add("c"), { merge });
    assertEquals((await bob.get("tags")).json(), ["a", "b", "c"]);
  }));

Deno.test("items: clear deletes all earlier items, page by page, and ends although writers go on", () =>
  onStage(ALONE, async ({ cluster }) => {
    const [client, writer] = [await cluster.connect(), await cluster.connect()];
    await Promise.all(names(1_100).map((name) => client.items("k").set(`old ${name}`, 1)));
    await Promise.all([client.set("k", "own"), client.items("k2").set("other", 1)]);
    let isCleared = false;
    const clearing = client.items("k").clear().finally(() => isCleared = true);
    for (let n = 99_999; !isCleared; n--) await writer.items("k").set(`new ${n}`, 1);
    assert(await clearing >= 1_100);
    const left = await itemsOf(client);
    assert(left.length > 0 && left.every((name) => name.startsWith("new")));
    assertEquals([(await client.get("k")).text(), await client.items("k2").clear()], ["own", 1]);
    assertEquals(await client.items("k2").clear(), 0);
  }));

Deno.test("items: clear leaves a value that it has not listed, and a failure says that others are deleted", () =>
  onStage(ALONE, async ({ cluster }) => {
    const [client, writer] = [await cluster.connect(), await cluster.connect()];
    const [items, others] = [client.items("k"), writer.items("k")];
    const fill = () => Promise.all(names(600).map((name) => items.set(name, "old")));
    const untilBegun = async () => {
      while ((await others.get("00599")).value) continue;
    };
    await fill();
    const clearing = items.clear();
    await untilBegun();
    await others.set("00360", "new"); // near the end of the first page, which is listed already
    assertEquals([await clearing, (await items.get("00360")).texts()], [600, ["new"]]);

    await fill();
    const controller = new AbortController();
    const failing = failureOf(items.clear({ signal: controller.signal }));
    await untilBegun();
    controller.abort();
    assertEquals((await failing).definite, false);
  }));
