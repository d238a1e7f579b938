/**
 * Checks how the client encodes and decodes keys and values, against a simulated cluster. Every read must return a
 * value as it was written, including its type, and every result must have the shape that the manual documents.
 */

import type { Updater } from "../../../net/client/client_options.ts";
import type { Value } from "../../../net/client/values.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { failureOf, onStage, others } from "../helpers/stage.ts";

Deno.test("every call that writes takes any value, and every call that reads gives it back", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    for (const [n, value] of [{ a: [null] }, 0, false, "", "12", Uint8Array.of(49)].entries()) {
      const [key, prefix, got] = [`k${n}`, `{k${n}}:`, [] as unknown[]];
      const same = (current: unknown) => (got.push(current), current);
      await client.put(key, value);
      await client.update(key, same, { merge: ([winner]) => winner });
      await client.updateAtomically(key, same);
      same((await client.get(key)).json());
      await client.set(key, value);
      await client.update(key, same, { merge: ([winner]) => winner });
      assert((await client.compareAndSet(key, value, await client.get(key))).isWritten);
      const refused = await client.compareAndSet(key, "other");
      same(refused.isWritten || refused.current.json());
      await Promise.all([client.set(`${prefix}a`, value), client.put(`${prefix}b`, value)]);
      for await (const entry of client.list({ prefix })) same(entry.json());
      assertEquals(got, Array(7).fill(value));
    }
    await client.increment("count", 12);
    await client.update<number>("count", (count) => count! + 1, { merge: ([winner]) => winner });
    assertEquals(await client.increment("count"), 14);
  }));

Deno.test("an update without a merge is refused at once, and not only when two clients have met", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const clients = await Promise.all(others(4).map((n) => cluster.connect({ to: [n % 3] })));
    const oneMore = (count = 0) => count + 1;
    const codes = new Set<string>();
    await Promise.all(clients.map(async (client) => {
      for (const _ of others(25)) {
        // @ts-expect-error: the type demands a merge, too
        await client.update("short", oneMore).catch((error) => codes.add(error.code));
        await client.updateAtomically("atomic", oneMore);
      }
    }));
    const client = clients[0]!;
    assertEquals([[...codes], (await client.get("atomic")).json()], [["bad-request"], 100]);
    for (const _ of others(2)) await client.put("short", 1);
    const before = await client.get("short", { r: 3 });
    assertEquals(new Set(before.texts()), new Set(["1"]), "the siblings are equal");
    const error = await failureOf(client.updateAtomically("short", oneMore));
    assertEquals([error.code, error.definite], ["siblings", true]);
    assertMatch(error.message, /put twice without a context.*merge.*increment.*updateAtomically/);
    const copying = async () => await client.set("short", (await client.get<number>("short")).json()! + 1);
    assertEquals((await failureOf(copying())).code, "siblings");
    assertEquals((await client.get("short", { r: 3 })).context, before.context, "nothing was written");
  }));

Deno.test("keys stops at its limit, and a key that is not UTF-8 is reached by its listed text", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    await Promise.all(others(20).map((n) => client.set(`k${n}`, n)));
    for (const limit of [0, 1, 7, 20, 21]) {
      assertEquals(new Set(await Array.fromAsync(client.keys({ limit }))).size, Math.min(limit, 20));
    }
    await client.set(Uint8Array.of(255, 123, 254, 125, 65), "v");
    const [key] = await Array.fromAsync(client.keys({ prefix: "\udcff" }));
    const [entry] = await Array.fromAsync(client.list({ prefix: key!.slice(0, -1) }));
    assertEquals([key, (await client.get(entry!.key)).json()], ["\udcff{\udcfe}A", "v"]);
  }));

Deno.test("every result has the JSON shape that the manual gives", () =>
  onStage({ nodes: 1 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    const json = async (result: unknown) => JSON.parse(JSON.stringify(await result));
    const found = (...values: object[]) => ({
      values: values.map((value) => ({ expiresMs: null, ...value })),
      sloppy: false,
    });
    const key = "{t}k";
    assertEquals(await json(client.get(key)), found());
    assertEquals(await json(client.compareAndSet(key, { a: 1 })), { isWritten: true });
    const current = found({ value: { a: 1 } });
    assertEquals(await json(client.compareAndSet(key, 2)), { isWritten: false, current });
    assertEquals(await json(Array.fromAsync(client.list({ prefix: "{t}" }))), [{ key, ...current }]);

    assertEquals(await json(client.put("two", Uint8Array.of(255))), { sloppy: false });
    await sleep(10);
    await client.put("two", "new");
    assertEquals(await json(client.get("two")), found({ value: "new" }, { value_base64: "/w==" }));

    for (const [text, shown] of [["{", { value_base64: "ew==" }], ["null", { value: null }]] as const) {
      await client.set(key, text, { contentType: "application/json", ttlMs: 60_000 });
      const result = await client.get(key);
      assertEquals(await json(result), found({ ...shown, expiresMs: result.expiresMs[0] }));
    }
  }));

Deno.test("all bytes that the client returns, or passes to a callback, own their buffer", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const [key, value] = ["{t}k", Uint8Array.of(1, 2, 255)];
    const passed: unknown[] = [];
    const keep = (current: unknown) => {
      passed.push(current);
      return value;
    };
    const watch = client.watch(key);
    const results = {
      set: await client.set(key, value),
      put: await client.put(key, value),
      get: await client.get(key),
      update: await client.update(key, keep, { merge: keep }),
      emptyUpdate: await client.update(key, () => undefined, { merge: keep }),
      updateAtomically: await client.updateAtomically(key, keep),
      compareAndSet: await client.compareAndSet(key, value),
      setMany: await client.setMany([[key, value]]),
      getMany: await client.getMany([key]),
      json: (await client.get(key)).json(),
      list: await Array.fromAsync(client.list({ prefix: "{t}" })),
      watch: await watch.next(),
      delete: await client.delete(key),
      deleteMany: await client.deleteMany([key]),
      passed,
    };
    await watch.return!();
    const hasView = (part: unknown): boolean => {
      if (part instanceof Uint8Array) return part.buffer.byteLength > part.length;
      return part instanceof Object && Object.values(part).some(hasView);
    };
    assertEquals(Object.entries(results).filter(hasView).map(([call]) => call), []);
  }));

for (const call of ["update", "updateAtomically"] as const) {
  const options = { merge: <T>([winner]: [T, ...T[]]) => winner, ttlMs: 60_000 };

  Deno.test(`an ${call} that changes nothing keeps the stored bytes and their type, and sets the TTL`, () =>
    onStage({ nodes: 1 }, async ({ cluster, sleep }) => {
      const client = await cluster.connect();
      const assertKept = async (text: string, contentType: string | null) => {
        await client[call]("k", (value) => structuredClone(value), options);
        const found = await client.get("k");
        assertEquals([found.texts(), found.contentTypes], [[text], [contentType]]);
        assert(found.expiresMs[0] !== null);
      };
      for (const text of ["4521e3", "1.10", "-0", '{ "b": 1.0, "1": "\\u00e9" }\n', '"ann"']) {
        for (const contentType of [null, "application/json"]) {
          await client.set("k", text, { contentType });
          await assertKept(text, contentType);
        }
      }
      await client.set("k", "007", { contentType: null });
      await assertKept("007", null);

      for (const sibling of ["1.100", "1.10"]) {
        await sleep(10);
        await client.put("k", sibling, { contentType: null });
      }
      await assertKept("1.10", null);
    }));

  Deno.test(`an ${call} writes a value that was changed in place, or only in its type`, () =>
    onStage({ nodes: 1 }, async ({ cluster }) => {
      const client = await cluster.connect();
      const changed = async <T>(stored: Value, change: (value: T) => unknown) => {
        await client.set("k", stored, { contentType: null });
        await client[call]<unknown>("k", (value) => change(value as T), options);
        return (await client.get("k")).json();
      };
      assertEquals(await changed("[1]", (list: number[]) => list.fill(2)), [2]);
      assertEquals(
        await changed(Uint8Array.of(255), (bytes: Uint8Array) => bytes.fill(49)),
        Uint8Array.of(49),
      );
      assertEquals(await changed("12", String), "12");
      assertEquals(await changed("[1e999]", () => [null]), [null]);
    }));
}

for (const call of ["update", "updateAtomically"] as const) {
  Deno.test(`${call} returns the value that it wrote, null after a delete, and undefined if it wrote nothing`, () =>
    onStage({ nodes: 1 }, async ({ cluster }) => {
      const client = await cluster.connect();
      const valueAfter = async (change: Updater<number>): Promise<number | null | undefined> =>
        (await client[call]<number>("k", change, { merge: ([winner]) => winner })).value;
      assertEquals(await valueAfter(() => 0), 0);
      assertEquals(await valueAfter((count) => count! + 5), 5);
      assertEquals(await valueAfter(() => undefined), undefined);
      assertEquals(await valueAfter(() => null), null);
    }));
}

Deno.test("an updateAtomically that loses a race returns the value of its successful attempt", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const clients = await Promise.all([1, 2, 3, 4].map(() => cluster.connect()));
    let runs = 0;
    const addOne = (count = 0) => {
      runs++;
      return count + 1;
    };
    const results = await Promise.all(clients.map((client) => client.updateAtomically("k", addOne)));
    assertEquals(results.map(({ value }) => value).sort(), [1, 2, 3, 4]);
    assert(runs > clients.length, "no attempt was repeated");
  }));
