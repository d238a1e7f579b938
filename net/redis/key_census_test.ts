import { type ListRequest, OTHER_DATABASES } from "../../actors/messages/listing_protocol.ts";
import type { User } from "../../actors/messages/users.ts";
import { Simulation } from "../../actors/simulated/simulation.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { countKeys, KeyCensus } from "./key_census.ts";
import type { KeyReader } from "./listing.ts";

/** A census whose counts take `tookMs`. The first count finds one key, the second two, and so on. */
function censusOf(tookMs: number) {
  const simulation = new Simulation({ seed: 1 });
  const { clock } = simulation.environment("n1");
  const census = new KeyCensus(clock);
  const world = { counts: 0, isDown: false };
  const count = async () => {
    const keys = ++world.counts;
    await sleep(clock, tookMs);
    return world.isDown ? null : [{ keys, expires: 0, ttlSumMs: 0 }];
  };
  /** Asks after a pause. Returns the number of keys in the answer, and how long the answer took. */
  const askAfter = async (pauseMs: number, isUrgent = false) => {
    await simulation.runFor(pauseMs);
    const begunAt = clock.now();
    const latest = await simulation.complete(census.latest(count, isUrgent));
    return [latest?.databases[0]?.keys ?? null, Math.round((clock.now() - begunAt) / 10) * 10];
  };
  return { world, askAfter };
}

Deno.test("census: a caller waits for a quick count, and only an urgent one skips the pause after it", async () => {
  const { askAfter } = censusOf(100);
  assertEquals(await askAfter(0), [1, 100]);
  assertEquals(await askAfter(1_900), [1, 0]);
  assertEquals(await askAfter(200), [2, 100]);
  assertEquals(await askAfter(0, true), [3, 100]);
});

Deno.test("census: a large store is counted once in twenty-one times the duration, and nobody waits for it", async () => {
  const { world, askAfter } = censusOf(10_000);
  assertEquals(await askAfter(0), [null, 250]);
  for (let n = 0; n < 20; n++) assertEquals(await askAfter(10_000, n % 2 === 0), [1, 0]);
  assertEquals(world.counts, 1);
  assertEquals(await askAfter(10_000), [1, 0]);
  assertEquals(await askAfter(10_100), [2, 0]);
});

Deno.test("census: while counts fail, the last one is shown for five minutes", async () => {
  const { world, askAfter } = censusOf(100);
  await askAfter(0);
  world.isDown = true;
  assertEquals([await askAfter(290_000), await askAfter(20_000)], [[1, 100], [null, 100]]);
});

Deno.test("census: the prefixes of a user are searched in the databases 1 to 15 only if these have keys", async () => {
  const user: User = { name: "ann", role: "read", prefixes: ["a"], verifier: "", version: 1, stamp: "" };
  /** Returns the count of database 3, and the databases that were searched for the user's prefixes. */
  const countAmong = async (names: readonly string[]) => {
    const searched: (number | undefined)[] = [];
    const list = (reader: User | null, { database }: ListRequest) => {
      if (reader !== null) searched.push(database);
      const keys = names.filter((name) => database === OTHER_DATABASES && (reader === null || name === "a"))
        .map((name) => ({ key: Uint8Array.of(name.charCodeAt(0)), database: 3, agreed: {} }));
      return Promise.resolve({ ok: true, keys, next: null });
    };
    const server = { kv: { ask: list } } as unknown as KeyReader["server"];
    return [(await countKeys({ server, user }))![3]!.keys, searched];
  };
  assertEquals(await countAmong([]), [0, [0]]);
  assertEquals(await countAmong(["a", "b"]), [1, [0, OTHER_DATABASES]]);
});
