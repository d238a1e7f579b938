/**
 * Shows why the five guarantees (`cli/docs/concepts/consistency.md`) treat `set` and `delete` as one kind of call, and
 * `put`, `update` and a `delete` with a context as another. The tests marked "promised" check a guarantee, and those
 * marked "not promised" demonstrate anomalies that the guarantees allow, such as a deleted cart that reappears.
 * `tests/examples/orders_test.ts` has a checkout that avoids both anomalies of the cart.
 */

import type { Client } from "../../../net/client/client.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { failureOf, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";

type Write = (client: Client) => Promise<unknown>;

const APART = { nodes: 3, zones: ["a", "b", "c"], roundTripMs: { a: { b: 40, c: 40 }, b: { c: 40 } } };

const merge = (carts: string[][]) => [...new Set(carts.flat())].sort();
const add = (client: Client, item: string) =>
  client.update<string[]>("cart", (cart = []) => merge([cart, [item]]), { merge });
const deleteAll: Write = (client) => client.delete("cart");
const deleteSeen: Write = async (client) => client.delete("cart", await client.get("cart"));

async function readHealed({ cluster, sleep }: Stage): Promise<string[] | undefined> {
  await cluster.heal();
  await sleep(10_000);
  return (await (await cluster.connect()).get<string[]>("cart", { r: 3 })).json(merge);
}

/** A write reaches only node 0, and fails in doubt. `later` succeeds without this node. Returns the healed cart. */
async function readAfterDoubt(
  stage: Stage,
  write: (client: Client, item: string) => Promise<unknown>,
  later: Write,
) {
  const { cluster, sleep } = stage;
  await sleep(2_000); // by then the members have agreed on the time
  const client = await cluster.connect({ to: [0], zone: "a" });
  await write(client, "book");
  await sleep(100);
  const failure = failureOf(write(client, "pen"));
  await sleep(55); // the call has read the other owners, and its write is on the way to them
  for (const index of [1, 2]) cluster.kill(index);
  assertEquals((await failure).definite, false);
  assert((await client.get<string[]>("cart", { r: 1 })).json()!.includes("pen"));
  cluster.kill(0);
  for (const index of [1, 2]) await cluster.start(index);
  await sleep(3_000);
  const other = await cluster.connect({ to: [1, 2] });
  assertEquals((await other.get("cart")).json(), ["book"]);
  await later(other);
  return await readHealed(stage);
}

Deno.test("promised: a set in doubt does not undo a later delete", () =>
  onStage(APART, async (stage) => {
    assertEquals(
      await readAfterDoubt(stage, (client, item) => client.set("cart", [item]), deleteAll),
      undefined,
    );
  }));

Deno.test("promised: an update in doubt appears beside a later update, and does not undo it", () =>
  onStage(APART, async (stage) => {
    assertEquals(await readAfterDoubt(stage, add, (client) => add(client, "ink")), ["book", "ink", "pen"]);
  }));

for (const [name, remove] of [["a delete", deleteAll], ["a delete with a context", deleteSeen]] as const) {
  Deno.test(`not promised: ${name} does not end an update in doubt, so the cart returns with its node`, () =>
    onStage(APART, async (stage) => {
      assertEquals(await readAfterDoubt(stage, add, remove), ["book", "pen"]);
    }));

  Deno.test(`not promised: after a checkout by ${name}, a sloppy addition brings the bought item back`, () =>
    onStage({ nodes: 5 }, async (stage) => {
      const { cluster, sleep } = stage;
      const client = await cluster.connect();
      const owners = await replicasOf(client, "cart");
      const [stale, ...fresh] = owners;
      const absent = [stale!, ...others(5, ...owners)];
      await add(client, "book");
      await sleep(100);
      for (const index of absent) cluster.kill(index);
      await remove(client);
      for (const index of fresh) cluster.kill(index);
      for (const index of absent) await cluster.start(index);
      await sleep(3_000);
      assert((await add(client, "pen")).sloppy);
      assertEquals(await readHealed(stage), ["book", "pen"]);
    }));
}

Deno.test("not promised: a listing shows sloppy writes of any kind only when the owners have got them", () =>
  onStage({ nodes: 5 }, async ({ cluster, sleep, until }) => {
    const client = await cluster.connect();
    const list = async () =>
      (await Array.fromAsync(client.list({ prefix: "{t}" }), (entry) => entry.text())).join();
    const owners = await replicasOf(client, "{t}");
    await client.setMany([["{t}a", "old"], ["{t}b", "deleted"]]);
    for (const index of owners) cluster.kill(index);
    await sleep(100);
    await Promise.all([client.set("{t}a", "new"), client.delete("{t}b"), client.put("{t}c", "added")]);
    for (const index of others(5, ...owners)) cluster.kill(index);
    for (const index of owners) await cluster.start(index);
    await sleep(3_000);
    assertEquals(await list(), "old,deleted");
    await cluster.heal();
    await until(async () => await list() === "new,added");
  }));
