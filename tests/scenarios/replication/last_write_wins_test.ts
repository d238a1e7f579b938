/**
 * Tests last-write-wins among `set`s and `delete`s (`actors/dynamo/object/winner.ts`). Readers must see only the latest
 * write, and the values that it has superseded must be freed and never reappear.
 */

import type { Client } from "../../../net/client/client.ts";
import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";

const KEYS = others(12).map((n) => `k${n}`);

/** Runs `play` with two clients, which write through different owners. */
function withRivals(play: (ann: Client, bob: Client, stage: Stage) => Promise<void>): Promise<void> {
  return onStage({ nodes: 3 }, async (stage) => {
    await stage.sleep(2_000); // by then the members have agreed on the time
    await play(await stage.cluster.connect({ to: [0] }), await stage.cluster.connect({ to: [1] }), stage);
  });
}

/** The highest number of versions that a replica stores under one of the keys. */
async function countStored(client: Client): Promise<number> {
  const answers = await Promise.all(
    KEYS.map((key) => client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 })),
  );
  return Math.max(...answers.flatMap(({ replicas }) => replicas.map(({ siblings }) => siblings.length)));
}

Deno.test("after two sets at once, get and list show one value, and the replicas free the other one", () =>
  withRivals(async (ann, bob, { sleep }) => {
    for (const key of KEYS) {
      for (const name of [key, `{cart}:${key}`]) {
        await Promise.all([ann.set(name, "ann"), bob.set(name, "bob")]);
      }
    }
    assertEquals(await countStored(ann), 2, "no sets have met");
    const read = () => Promise.all(KEYS.map(async (key) => (await ann.get(key, { r: 3 })).texts()));
    const winners = await read();
    assertEquals(winners.flat().length, KEYS.length);
    const entries = await Array.fromAsync(ann.list({ prefix: "{cart}:" }));
    assertEquals(entries.map(({ values }) => values.length), KEYS.map(() => 1));
    for (let n = 0; n < 30 && await countStored(ann) > 1; n++) await sleep(10_000);
    assertEquals([await countStored(ann), await read()], [1, winners]);
  }));

const ENDINGS: Readonly<Record<string, (client: Client, key: string) => Promise<unknown>>> = {
  "a delete": (client, key) => client.delete(key),
  "a value that expires": (client, key) => client.set(key, "bob", { ttlMs: 500 }),
};

for (const [name, end] of Object.entries(ENDINGS)) {
  Deno.test(`a set that has lost to ${name} is neither read nor listed, also after the collection`, () =>
    withRivals(async (ann, bob, { sleep }) => {
      for (const [at, key] of KEYS.entries()) {
        const [first, second] = at % 2 ? [ann, bob] : [bob, ann];
        await Promise.all([first.set(key, "ann"), end(second, key)]);
      }
      assertEquals(await countStored(ann), 2, "no writes have met");
      await sleep(600);
      const found = await Promise.all(KEYS.map((key) => ann.get(key, { r: 3 })));
      const left = KEYS.filter((_, at) => found[at]!.json() !== undefined).sort();
      assert(left.length < KEYS.length, "no set has lost");
      assertEquals(found.flatMap(({ values }) => values).length, left.length);
      const list = async () => (await Array.fromAsync(ann.keys())).sort();
      assertEquals(await list(), left);
      const countKeys = async () => (await ann.admin("status", {})).store.tombstones.known;
      for (let n = 0; n < 30 && await countKeys() + await countStored(ann) > 1; n++) await sleep(10_000);
      assertEquals([await countKeys(), await countStored(ann), await list()], [0, 1, left]);
    }));
}

Deno.test("a delete with the context of the winning set does not bring the other set back", () =>
  withRivals(async (ann, bob) => {
    for (const key of KEYS) {
      const written = await Promise.all([ann.set(key, 0), bob.set(key, 1)]);
      const { context } = written[(await ann.get<number>(key, { r: 3 })).json()!]!;
      await ann.delete(key, { context });
      assertEquals((await bob.get(key, { r: 3 })).texts(), []);
    }
  }));

Deno.test("24 clients set one key to 1 MB: every set succeeds, and every read carries one value", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const clients = await Promise.all(others(24).map((n) => cluster.connect({ to: [n % 3] })));
    const value = new Uint8Array(1_000_000);
    await Promise.all(clients.map(async (client) => {
      await client.set("k", value);
      assertEquals((await client.get("k")).values.length, 1);
    }));
  }));

Deno.test("after two HTTP PUTs at once GET answers 200, and beside a DELETE it agrees with the client", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16 } }, async (send, cluster) => {
    const client = await cluster.connect();
    for (const key of KEYS) {
      const path = `/v1/keys/${key}`;
      await Promise.all([0, 1].map((node) => send(node, "PUT", path, { body: "same" })));
      assertEquals((await send(2, "GET", path)).status, 200);
      await Promise.all([send(0, "PUT", path, { body: "v" }), send(1, "DELETE", path)]);
      assertEquals((await send(2, "GET", path)).status, (await client.get(key)).text() ? 200 : 404);
    }
  }));

Deno.test("a set that arrives late as a hint does not return after the later set was deleted with its context", () =>
  onStage({ nodes: 5 }, async ({ cluster, sleep, until }) => {
    const owners = await replicasOf(await cluster.connect(), "k");
    const fallbacks = others(5, ...owners);
    for (const index of owners) cluster.kill(index);
    assert((await (await cluster.connect({ to: fallbacks })).set("k", "hinted")).sloppy);
    for (const index of fallbacks) cluster.kill(index);
    for (const index of owners) await cluster.start(index);
    await sleep(3_000);
    const client = await cluster.connect({ to: owners });
    await client.delete("k", { context: (await client.set("k", "later")).context });
    for (const index of fallbacks) await cluster.start(index);
    const fallback = await cluster.connect({ to: [fallbacks[0]!] });
    await until(async () => (await fallback.admin("status", {})).hints.count === 0);
    assertEquals((await client.get("k", { r: 3 })).texts(), []);
  }));
