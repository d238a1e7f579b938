/** Tests `list` from the client's side. The simulated scenarios and histories test it under faults. */

import { Listings } from "../../actors/replica_store/listings.ts";
import { decodeCursor, encodeCursor } from "../../actors/calls/list_cursor.ts";
import type { ListRequest } from "../../actors/messages/listing_protocol.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { Cluster } from "../test_cluster/cluster.ts";
import { Client } from "./client.ts";
import type { ListOptions } from "./client_options.ts";
import { DenamoError } from "./errors.ts";

const prefix = "t:{ann}:";

async function withClient(
  nodes: number,
  task: (client: Client, cluster: Cluster) => Promise<void>,
): Promise<void> {
  const node = { partitions: 16, storage: { engine: "memory" } } as const;
  await using cluster = await Cluster.inProcess({ nodes, seed: 1, node });
  await cluster.run(async () => await task(await cluster.connect(), cluster));
}

function fill(client: Client, names: string, database = 0): Promise<unknown> {
  return client.setMany([...names].map((name) => [prefix + name, name]), { database });
}

async function namesOf(client: Client, options: Partial<ListOptions> = {}): Promise<string> {
  return (await Array.fromAsync(client.list({ prefix, ...options }), (entry) => entry.text())).join("");
}

/** Asks a node for one page, without the checks of the client. */
function askPage(client: Client, request: Partial<ListRequest> = {}) {
  const all = {
    prefix: encodeUtf8(prefix),
    from: null,
    to: null,
    cursor: null,
    limit: 100,
    timeoutMs: 30_000,
  };
  return client.admin("list", { ...all, ...request }, { timeoutMs: 30_000 });
}

Deno.test("list: a cursor goes on after the last entry that the loop has got, in both directions", () =>
  withClient(3, async (client, cluster) => {
    await fill(client, "gfedcba");
    await client.delete(`${prefix}d`);
    for (const reverse of [false, true]) {
      const pages: string[] = [];
      let cursor: string | undefined;
      do {
        await using other = await cluster.connect();
        const entries = other.list({ prefix, reverse, limit: 4, cursor });
        pages.push((await Array.fromAsync(entries, (entry) => entry.text())).join(""));
        cursor = entries.cursor;
      } while (cursor !== undefined);
      assertEquals(pages, reverse ? ["gfec", "ba"] : ["abce", "fg"]);
    }
    const entries = client.list({ prefix });
    for await (const { key } of entries) if (key === `${prefix}b`) break;
    await client.delete(`${prefix}b`);
    assertEquals(await namesOf(client, { cursor: entries.cursor }), "cefg");
    assertEquals(await namesOf(client, { limit: 0 }), "");
  }));

Deno.test("list: a listing whose first page fails does not look complete, and its cursor leads to all entries", () =>
  withClient(1, async (client, cluster) => {
    await fill(client, "abc");
    const lost = await cluster.connect();
    const entries = lost.list({ prefix });
    await lost.close();
    await assertRejects(() => entries.next(), DenamoError);
    assertEquals([entries.cursor, await namesOf(client, { cursor: entries.cursor })], ["", "abc"]);
  }));

Deno.test("list: a forged cursor leads neither out of the prefix, nor out of the range or the database", () =>
  withClient(1, async (client) => {
    await Promise.all([fill(client, "abcde"), fill(client, "xy", 1), client.set("s:{ann}:z", "z")]);
    const range = { from: `${prefix}b`, to: `${prefix}d` };
    const [first, last] = [prefix, `${prefix}~`].map((key) => encodeCursor(encodeUtf8(key)));
    assertEquals(await namesOf(client, { ...range, cursor: first }), "bc");
    assertEquals(await namesOf(client, { ...range, cursor: last }), "");
    assertEquals(await namesOf(client, { ...range, cursor: last, reverse: true }), "cb");
    assertEquals(await namesOf(client, { ...range, cursor: first, reverse: true }), "");
    assertEquals(await namesOf(client, { database: 1, cursor: first }), "xy");
    const outside = encodeUtf8("s:{ann}:");
    for (
      const forged of [{ cursor: outside }, { from: outside }, { to: outside }]
    ) {
      const page = await askPage(client, forged);
      assertEquals(page.ok || page.code, "bad-request");
    }
  }));

Deno.test("list: a cursor can name every key, and other text is no cursor", () => {
  for (const length of [1, 2, 3, LIMITS.keyBytes]) {
    const key = Uint8Array.from({ length }, (_, at) => 255 - at);
    assertEquals(decodeCursor(encodeURIComponent(encodeCursor(key))), key);
  }
  for (const text of ["", "Y", "YR", "YQ==", "Y Q", "A".repeat(1_000_000)]) {
    assertEquals(decodeCursor(text), undefined);
  }
});

Deno.test("list: an entry is what get returns, for every kind of write, also beside a delete and after expiry", () =>
  withClient(3, async (client, cluster) => {
    await client.increment(`${prefix}atomic`);
    await client.put(`${prefix}deleted`, "stays");
    await cluster.sleep(10);
    await client.delete(`${prefix}deleted`, { context: new Uint8Array(0), isImport: true });
    await client.set(`${prefix}expired`, "v", { ttlMs: 100 });
    await client.set(`${prefix}plain`, { a: 1 }, { ttlMs: 60_000 });
    for (const value of ["1", "2"]) await client.put(`${prefix}siblings`, value);
    await cluster.sleep(200);
    const entries = await Array.fromAsync(client.list({ prefix }));
    assertEquals(entries.map(({ key }) => key.slice(prefix.length)), [
      "atomic",
      "deleted",
      "plain",
      "siblings",
    ]);
    for (const entry of entries) {
      const found = await client.get(entry.key);
      const name = { key: entry.key, keyBytes: new TextEncoder().encode(entry.key) };
      assertEquals([{ ...entry }, entry.ranking], [{ ...name, ...found }, found.ranking]);
    }
  }));

Deno.test("list: a page has at most 1 MiB, or one larger entry", () =>
  withClient(1, async (client) => {
    const sizes = [300_000, 1_500_000, 1, 1];
    await client.setMany(sizes.map((sizeBytes, at) => [prefix + at, new Uint8Array(sizeBytes)]));
    const pages: number[][] = [];
    let cursor: Uint8Array | null = null;
    do {
      const page = await askPage(client, { cursor });
      assert(page.ok);
      pages.push(page.entries.map(({ values }) => values[0]!.value.length));
      cursor = page.next;
    } while (cursor !== null);
    assertEquals(pages, [[300_000], [1_500_000], [1, 1]]);
  }));

testWithSubstitutes(
  "keys reads only one partition if its prefix holds a whole tag",
  () =>
    withClient(1, async (client) => {
      await client.setMany(Array.from({ length: 40 }, (_, n) => [`t:{}:{ann}:${n}`, "v"]));
      await fill(client, "abc");
      const read = new Set<number>();
      substituteMethod(Listings.prototype, "list", (original) =>
        function (this: Listings, request) {
          read.add(request.partition);
          return original.call(this, request);
        });
      const count = async (prefix: string) => (await Array.fromAsync(client.keys({ prefix }))).length;
      assertEquals([await count(prefix), await count("none:{ann}"), read.size], [3, 0, 1]);
      assertEquals([await count("t:{}:{ann}:"), await count("t:{ann")], [40, 3]);
    }),
);

Deno.test("list: a user needs the right to the whole prefix, and gets sealed contexts that put and compareAndSet take", async () => {
  const secrets = ["q7Lw0ZkX3vR9mT2bYc8HdN5uJf1GsA6eKp4WoVi-xBE="];
  await using cluster = await Cluster.inProcess({
    nodes: 1,
    node: { secrets, partitions: 4 },
    client: { secrets },
  });
  await using root = await cluster.connect();
  const [password, longTimeout] = [secrets[0]!.slice(0, 32), { timeoutMs: 30_000 }];
  await root.admin(
    "changeUser",
    { name: "ann", rights: { role: "write", prefixes: [prefix] }, password },
    longTimeout,
  );
  const authority = (await root.admin("users", {}, longTimeout)).authority!;
  await using ann = await Client.connect(cluster.addresses, { user: "ann", password, authority });
  for (const prefix of ["t:{bob}:", "t:{ann}", "t:", ""]) {
    assertEquals(
      (await assertRejects(() => namesOf(ann, { prefix, ...longTimeout }), DenamoError)).code,
      "forbidden",
    );
  }
  await ann.compareAndSet(`${prefix}a`, "open", longTimeout);
  await ann.put(`${prefix}b`, "old", longTimeout);
  const [a, b] = await Array.fromAsync(ann.list({ prefix, ...longTimeout }));
  const claim = async () =>
    (await ann.compareAndSet(a!.key, "mine", { context: a!.context, ...longTimeout })).isWritten;
  assertEquals([await claim(), await claim()], [true, false]);
  await ann.put(b!.key, "new", { context: b!.context, ...longTimeout });
  assertEquals((await ann.get(b!.key, longTimeout)).texts(), ["new"]);
});

Deno.test("list: a context that the program keeps does not keep the values of its page in memory", () =>
  withClient(1, async (client) => {
    await client.set(`${prefix}a`, new Uint8Array(100_000));
    const [entry] = await Array.fromAsync(client.list({ prefix }));
    assertEquals(entry!.context.buffer.byteLength, entry!.context.length);
  }));
