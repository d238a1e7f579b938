/**
 * Tests the client's calls for many keys at once, such as `setMany`. Each key must get its own result, writes of the
 * same key must keep their order, and an error must report the results of the keys that succeeded.
 */

import { BatchError, DenamoError, type GetResult } from "../../../net/api/client_mod.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { failureOf, nodeName, onStage, replicasOf } from "../helpers/stage.ts";

const ALONE = { nodes: 1, node: { quorum: { n: 1, r: 1, w: 1 } } };
const names = (count: number) => Array.from({ length: count }, (_, n) => `${n}`.padStart(5, "0"));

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
    assertEquals(results.map((result) => result.json()?.n), [398, -1, undefined, 1, 398]);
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
    assertEquals(
      [writing.results.map((result) => !(result instanceof DenamoError)), writing.definite],
      [isUp, false],
    );
    const reading = await assertRejects(() => client.getMany(keys, { sloppy: false }), BatchError<GetResult>);
    assertEquals(
      [
        reading.results.map((result) => result instanceof DenamoError ? null : result.text()),
        reading.definite,
      ],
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
    const { clock } = world.environment(nodeName(9));
    const began = clock.now();
    const { results } = await assertRejects(() => client.setMany(entries, { timeoutMs: 1_000 }), BatchError);
    assert(clock.now() - began < 4_000);
    const last = results.at(-1);
    assert(last instanceof DenamoError && last.definite && last.message.includes("not sent"));
  }));
