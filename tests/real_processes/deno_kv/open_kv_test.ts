/** What `openKv` does beyond the calls that `like_local_test.ts` compares. */

import { copyKvFile, openKv } from "../../../net/deno_kv/runtime/mod.ts";
import { openDatabase } from "../../../net/deno_kv/runtime/open_database.ts";
import { startGateway } from "../../../net/deno_kv/runtime/variables.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";
import {
  assert,
  assertEquals,
  assertMatch,
  assertRejects,
  assertThrows,
} from "../../../storage/util/testing/assert.ts";
import { Scratch, until } from "../helpers/harness.ts";

const times = <T>(count: number, make: (index: number) => T) =>
  Array.from({ length: count }, (_, at) => make(at));
const valuesOf = (entries: AsyncIterable<Deno.KvEntry<unknown>>) =>
  Array.fromAsync(entries, ({ value }) => value);

Deno.test("openKv returns a Deno.Kv on a cluster", async (test) => {
  await using cluster = await Cluster.inProcess({ nodes: 1, node: { partitions: 8 } });
  const client = await cluster.connect();
  await using kv = await openKv(cluster.addresses);
  assert(kv instanceof Deno.Kv);

  await test.step("each database has a prefix of its own, and other names are refused", async () => {
    await using shop = await openKv(client, { database: "shop" });
    await shop.set(["users", "ann"], 1);
    assertEquals(await Array.fromAsync(client.keys({ prefix: "kv:shop:" })), [
      "kv:shop:{\x02users\0}\x02ann\0",
    ]);
    assertEquals((await kv.get(["users", "ann"])).value, null);
    for (const database of ["", "a{b}", "shop:x"]) {
      await assertRejects(() => openKv(client, { database }), TypeError, "the name of a database");
    }
    await assertRejects(() => openKv(client, { zone: "a" }), TypeError, "does not apply");
  });

  await test.step("what denamo lacks is an error that says so", async () => {
    await assertRejects(() => kv.enqueue(1), Error, "not supported");
    await assertRejects(() => kv.listenQueue(() => {}), Error, "denamo has no queues");
    await assertRejects(() => kv.set(["log", kv.commitVersionstamp()], 1), Error, "commitVersionstamp()");
    const commit = kv.atomic().check({ key: ["extra"], versionstamp: null });
    for (let at = 0; at < 1_000; at++) commit.set(["many", at], at);
    await assertRejects(() => commit.commit(), Error, "1001 keys, denamo's limit is 1000");
    await client.set("kv:default:{\x02foreign\0}", "text");
    await assertRejects(() => kv.get(["foreign"]), Error, "a value that Deno KV has not written");
    await assertRejects(() => kv.watch([["foreign"]]).getReader().read(), Error, "has not written");
    assertThrows(() => kv.watch(times(11, (at) => [at])), Error, "Too many keys");
  });

  await test.step("the gateway refuses a wrong token, a large body and garbage with the status 422", async () => {
    await using stack = new AsyncDisposableStack();
    const gateway = await startGateway(await openDatabase(stack, client, {}));
    stack.defer(() => gateway.close());
    const post = async (token: string, body: Uint8Array<ArrayBuffer>) => {
      const headers = { authorization: `Bearer ${token}` };
      const response = await fetch(`${gateway.url}/atomic_write`, { method: "POST", headers, body });
      return `${response.status} ${await response.text()}`;
    };
    assertEquals(await post(crypto.randomUUID(), Uint8Array.of(0)), "422 the access token is wrong");
    assertMatch(await post(gateway.token, Uint8Array.of(0x12, 0x7f)), /^422 /);
    assertMatch(await post(gateway.token, new Uint8Array(2 ** 21 + 1)), /^422 .* at most 2097152 bytes/);
  });

  await test.step("a commit with an impossible sum writes nothing", async () => {
    await kv.set(["text"], "text");
    const commit = kv.atomic().set(["before"], 1).sum(["text"], 1n);
    await assertRejects(() => commit.commit(), Error, "non-U64 value in the database");
    assertEquals((await kv.get(["before"])).value, null);
  });

  await test.step("a key above the limit cannot be written, is absent, and works as a bound", async () => {
    const keyOf = (length: number) => ["long", "x".repeat(length)];
    await kv.set(keyOf(1_003), "longest");
    await assertRejects(() => kv.set(keyOf(1_004), 1), Error, "Key too large for write (max 1011 bytes");
    assertEquals((await kv.get(keyOf(1_004))).value, null);
    assertEquals(await valuesOf(kv.list({ prefix: ["long"], end: keyOf(1_500) })), ["longest"]);
    assertEquals(await valuesOf(kv.list({ prefix: ["long"], start: keyOf(1_500) })), []);
    assertEquals(await valuesOf(kv.list({ prefix: ["long"] }, { batchSize: 1 })), ["longest"]);
  });

  await test.step("pages are filled behind expired keys and large values", async () => {
    const commit = kv.atomic();
    for (let at = 0; at < 300; at++) commit.set(["brief", at], at, at % 100 === 99 ? {} : { expireIn: 1 });
    await commit.commit();
    await until("the expiry", async () => (await kv.get(["brief", 298])).value === null);
    assertEquals(await valuesOf(kv.list({ prefix: ["brief"] }, { batchSize: 2 })), [99, 199, 299]);
    await Promise.all(times(40, (at) => kv.set(["large", at], new Uint8Array(65_536))));
    assertEquals((await valuesOf(kv.list({ prefix: ["large"] }, { reverse: true }))).length, 40);
  });

  await test.step("simultaneous sums all count, and each has its own stamp", async () => {
    const results = await Promise.all(times(1_000, () => kv.atomic().sum(["hits"], 1n).commit()));
    assertEquals((await kv.get<Deno.KvU64>(["hits"])).value?.value, 1_000n);
    assertEquals(new Set(results.map((result) => result.ok && result.versionstamp)).size, 1_000);
  });

  await test.step("a watch shows its unchanged keys too, and sees a delete and an expiry", async () => {
    await kv.set(["a"], "kept");
    const reader = kv.watch([["a"], ["b"]]).getReader();
    const next = async () => (await reader.read()).value!.map(({ value }) => value);
    assertEquals(await next(), ["kept", null]);
    await kv.set(["b"], 1);
    assertEquals(await next(), ["kept", 1]);
    await kv.delete(["a"]);
    assertEquals(await next(), [null, 1]);
    await kv.set(["b"], 2, { expireIn: 1 });
    while ((await next())[1] !== null);
    await reader.cancel();
  });

  await test.step("more watches than one HTTP/2 connection carries block no call, and end with close", async () => {
    const other = await openKv(client);
    const readers = times(210, (at) => other.watch([["watched", at]]).getReader());
    await Promise.all(readers.map((reader) => reader.read()));
    await other.set(["watched", 209], "new");
    assertEquals((await readers[209]!.read()).value![0].value, "new");
    other.close();
    for (const reader of readers) assertEquals((await reader.read()).done, true);
  });

  await test.step("close lets the calls in flight finish, and later ones fail", async () => {
    const other = await openKv(cluster.addresses);
    const calls = times(300, (at) => other.set(["closing", at], at));
    other.close();
    await Promise.all(calls);
    await assertRejects(() => other.get(["closing", 0]), Deno.errors.BadResource);
    assertEquals((await valuesOf(kv.list({ prefix: ["closing"] }))).length, 300);
  });

  await test.step("copyKvFile copies values and expiry times, shows progress, and can be repeated", async () => {
    using scratch = new Scratch();
    const path = `${scratch.path}/kv.sqlite3`;
    using local = await Deno.openKv(path);
    const beforeMs = Date.now();
    await local.atomic().set(["a", 1n], new Set([1]), { expireIn: 3_600_000 }).sum(["b"], 5n)
      .set([true], Uint8Array.of(0)).commit();
    const afterMs = Date.now();
    await using copy = await openKv(client, { database: "copy" });
    const all = (kv: Deno.Kv) =>
      Array.fromAsync(kv.list({ prefix: [] }), ({ key, value }) => Deno.inspect([key, value]));
    const progress: number[][] = [];
    const options = { database: "copy", onProgress: (...counts: number[]) => void progress.push(counts) };
    for (const _ of [1, 2]) assertEquals(await copyKvFile(path, client, options), 3);
    assertEquals(progress, [[3, 3], [3, 3]]);
    assertEquals(await all(copy), await all(local));
    const expiries = await Array.fromAsync(
      client.list({ prefix: "kv:copy:" }),
      ({ expiresMs }) => expiresMs[0],
    );
    assertEquals(expiries.slice(1), [null, null]);
    assert(expiries[0]! > beforeMs + 3_540_000 && expiries[0]! < afterMs + 3_660_000);

    await local.set(["x".repeat(1_500)], 1);
    await assertRejects(() => copyKvFile(path, client, options), Error, "1 keys of more than 1014 bytes");
    await local.enqueue(1);
    await assertRejects(() => copyKvFile(path, client, options), Error, "1 queued messages");
  });
});
