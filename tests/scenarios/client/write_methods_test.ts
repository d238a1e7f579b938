/**
 * Tests the client's methods `put`, `set`, `update` and `delete` against a simulated cluster. Each method must replace
 * exactly the values that it is documented to replace, and concurrent updates must not be lost.
 */

import { assert, assertEquals, fail } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { failureOf, nodeName, onStage, others, replicasOf } from "../helpers/stage.ts";

const oneMore = (count = 0) => count + 1;
const NO_SIBLINGS = { merge: (): number => fail("the key has siblings") };

Deno.test("delete without a context deletes all values that the key has", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    await client.put("session", "ann");
    await client.put("session", "bob");
    await client.delete("session");
    assertEquals((await client.get("session", { r: 3 })).texts(), []);
  }));

Deno.test("set replaces all values of the key: after 200 calls there is one value", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const clients = await Promise.all([0, 1, 2].map((index) => cluster.connect({ to: [index] })));
    for (let n = 0; n < 200; n++) await clients[n % 3]!.set("k", `${n}`);
    assertEquals((await clients[0]!.get("k", { r: 3 })).texts(), ["199"]);
  }));

for (const count of [20, 400]) {
  Deno.test(`after ${count} concurrent update() calls that each add 1 to a key, the value is ${count}`, () =>
    onStage({ nodes: 3 }, async ({ cluster }) => {
      const client = await cluster.connect();
      await Promise.all(Array.from({ length: count }, () => client.update("count", oneMore, NO_SIBLINGS)));
      assertEquals((await client.get("count")).texts(), [`${count}`]);
    }));
}

Deno.test("an update whose answer is lost is applied once", () =>
  onStage({ nodes: 5, seed: 6 }, async ({ cluster, world, sleep }) => {
    const [first, second] = await replicasOf(await cluster.connect(), "balance");
    const client = await cluster.connect({
      to: [first!, second!],
      environment: world.environment("alice"),
    });
    await client.set("balance", 100);
    let merges = 0;
    const deposited = client.update<number>("balance", (balance) => {
      merges++;
      world.network.cut(nodeName(first!), "alice"); // the write arrives, its answer does not
      return balance! + 10;
    }, { ...NO_SIBLINGS, timeoutMs: 10_000 });
    await sleep(100);
    cluster.kill(first!);
    await deposited;
    assertEquals([(await client.get("balance")).texts(), merges], [["110"], 1]);
  }));

Deno.test("an update keeps the expiry time of the value", () =>
  onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    await sleep(2_000); // by then the members have agreed on the time
    await client.set("session", 1, { ttlMs: 5_000 });
    const { expiresMs } = await client.get("session");
    await sleep(2_000);
    await client.update("session", oneMore, NO_SIBLINGS);
    const after = await client.get("session");
    assertEquals([after.text(), after.expiresMs], ["2", expiresMs]);
    await sleep(4_000);
    assertEquals((await client.get("session")).text(), undefined);
  }));

Deno.test("every write returns a context, and a later write with that context replaces the written value", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    let { context } = await client.put("k", "0");
    for (let n = 1; n < 5; n++) ({ context } = await client.put("k", n, { context }));
    ({ context } = await client.update("k", oneMore, NO_SIBLINGS));
    await client.put("k", "6", { context });
    assertEquals((await client.get("k")).texts(), ["6"]);
    ({ context } = await client.set("k", "7"));
    await client.delete("k", { context });
    assertEquals((await client.get("k")).texts(), []);
  }));

/** An application's counter that is always writeable: every process writes its own total. */
class Counter {
  #own = 0;

  constructor(private readonly client: Client, private readonly process: string) {}

  async add(count: number): Promise<void> {
    this.#own += count;
    await this.client.update<Totals>("visits", (totals) => ({ ...totals, [this.process]: this.#own }), {
      merge: mergeTotals,
    });
  }
}

type Totals = Record<string, number>;

/** Returns the highest total of each process. */
function mergeTotals(siblings: readonly Totals[]): Totals {
  const totals: Totals = {};
  for (const [process, total] of siblings.flatMap((sibling) => Object.entries(sibling))) {
    totals[process] = Math.max(totals[process] ?? 0, total);
  }
  return totals;
}

const union = (carts: readonly string[][]) => [...new Set(carts.flat())];

for (const faults of [[], ["pause", "two-way-partition", "kill"]] as const) {
  Deno.test(`no concurrent update of a cart or counter is lost${faults.length > 0 ? ", under faults" : ""}`, () =>
    onStage({ nodes: 3, seed: 3, faults: [...faults] }, async ({ cluster, sleep }) => {
      const expected = new Set<string>();
      let visits = 0;
      await Promise.all(
        others(4).map(async (index) => {
          const client = await cluster.connect();
          const counter = new Counter(client, `p${index}`);
          for (let n = 0; n < 25; n++) {
            const item = `${index}.${n}`;
            const put = client.update<string[]>("cart", (cart = []) => [...cart, item], { merge: union });
            await put.then(() => expected.add(item), () => {});
            await counter.add(1).catch(() => {}); // the next call writes the total, too
            visits++;
            await sleep(100);
          }
          while (!await counter.add(0).then(() => true, () => false));
        }),
      );
      if (faults.length > 0) await cluster.heal();
      const client = await cluster.connect();
      const cart = (await client.get<string[]>("cart", { r: 3 })).json(union)!;
      for (const item of expected) assert(cart.includes(item), `${item} is lost`);
      const totals = Object.values((await client.get<Totals>("visits", { r: 3 })).json(mergeTotals)!);
      assertEquals(totals.reduce((sum, total) => sum + total, 0), visits);
    }));
}

/** An application's sessions as the manual shows them: a logout writes a mark, which wins every merge. */
class Sessions {
  constructor(private readonly client: Client) {}

  async begin(id: string, user: string): Promise<void> {
    await this.client.set(id, user, { ttlMs: LIFE_MS, sloppy: false });
  }

  async renew(id: string): Promise<void> {
    await this.client.update<string>(id, (user) => user || undefined, {
      merge: mergeUsers,
      ttlMs: LIFE_MS,
      sloppy: false,
    });
  }

  async end(id: string): Promise<void> {
    await this.client.set(id, ENDED, { ttlMs: 2 * LIFE_MS, sloppy: false });
  }

  async user(id: string): Promise<string | undefined> {
    return (await this.client.get<string>(id, { sloppy: false })).json(mergeUsers) || undefined;
  }
}

const LIFE_MS = 10_000;
const ENDED = "";

/** A session has ended if any sibling says so. */
function mergeUsers(users: readonly string[]): string {
  return users.includes(ENDED) ? ENDED : users[0]!;
}

Deno.test("login sessions stored as keys: a concurrent renewal can undo a logout that deletes the key, but not a logout that writes an end marker", () =>
  onStage({ nodes: 3, seed: 7 }, async ({ cluster, sleep }) => {
    const [ann, bob, eve] = await Promise.all([0, 1, 2].map((index) => cluster.connect({ to: [index] })));
    const [anns, bobs, eves] = [new Sessions(ann!), new Sessions(bob!), new Sessions(eve!)];
    const ids = Array.from({ length: 40 }, (_, n) => n);
    const logOut = async (id: string, delayMs: number, end: () => Promise<unknown>) => {
      await anns.begin(id, "ann");
      await Promise.all([bobs.renew(id), eves.renew(id), sleep(delayMs).then(end)]);
    };
    for (const n of ids) {
      await logOut(`ended ${n}`, n / 4, () => anns.end(`ended ${n}`));
      await logOut(`deleted ${n}`, n / 4, () => ann!.delete(`deleted ${n}`));
    }
    const loggedIn = async (kind: string) => {
      const users = await Promise.all(ids.map((n) => bobs.user(`${kind} ${n}`)));
      return users.filter((user) => user !== undefined).length;
    };
    assert(await loggedIn("deleted") > 0, "no renewal met a logout: this test shows nothing");
    for (const pauseMs of [0, 0.8 * LIFE_MS, 0.4 * LIFE_MS]) { // at once, before a renewal expires, and after
      await sleep(pauseMs);
      assertEquals(await loggedIn("ended"), 0);
      await Promise.all(ids.map((n) => eves.renew(`ended ${n}`)));
    }
    assertEquals(await loggedIn("ended"), 0);
  }));

Deno.test("put without a context adds a sibling, and is refused if the key already has 100 siblings", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    for (let n = 0; n < 100; n++) await client.put("k", n);
    assertEquals((await failureOf(client.put("k", "100"))).code, "too-many-siblings");
    await client.update("k", oneMore, { merge: (counts) => Math.max(...counts) });
    assertEquals((await client.get("k")).texts(), ["100"]);
  }));
