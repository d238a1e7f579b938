/** Tests the order and the rate of the listing. The test plays the only owner's store. */

import { sleep } from "../../storage/env/sleep.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { createRing } from "../dynamo/ring/ring.ts";
import type { IndexRange } from "../messages/removal_protocol.ts";
import { fake } from "../runtime/testing/fake.ts";
import { AgreedList } from "./agreed_list.ts";
import { IndexSweep } from "./index_sweep.ts";

const member = { id: "a0".repeat(16), address: "127.0.0.1:1", zone: "z", weight: 1 };
const RING = createRing({ clusterId: "00".repeat(16), cluster: "c", n: 1, partitions: 4, member });

/** The pages behind these were written after the first round began. */
const OLD_PAGES = 30;

/**
 * Each partition has the given number of pages, with one key each; -1 makes it unreadable. Nothing is ever removed.
 * Returns a function that lists for one step, and returns the agreed keys as `partition.page`.
 */
function sweepOver(
  pages: readonly number[],
  roundTripMs: number,
  isAgreed = (_page: number) => true,
  cooldownMs = 0,
) {
  const { environment, clock } = fake();
  async function ask(kind: string, { partition, after, upTo, keys }: IndexRange & { keys: Uint8Array[] }) {
    if (kind === "hashes") {
      await sleep(clock, roundTripMs);
      return { ok: true, hashes: [isAgreed(keys[0]![0]!) ? new Uint8Array(8) : null], cooldownMs };
    }
    if (pages[partition]! < 0) return null;
    const last = Uint8Array.of((after?.[0] ?? 0) + 1);
    return {
      keys: [last],
      last,
      lastMs: last[0]! > OLD_PAGES ? Infinity : 0,
      isDone: last[0] === (upTo?.[0] ?? pages[partition]),
      readBytes: 1,
    };
  }
  const context = { environment, ref: () => ({ ask }), crash: (error: unknown) => assert(false, `${error}`) };
  const sweep = new IndexSweep(context as never, { spend: () => Promise.resolve() });
  return async (maxBytes = Infinity) => {
    const list = new AgreedList(maxBytes);
    const work = sweep.list(RING, [...pages.keys()], list);
    void work.step().then(() => work.stop());
    await clock.advance(10_000);
    return list.first(list.count).map(({ partition, upTo }) => `${partition}.${upTo![0]}`);
  };
}

Deno.test("index sweep: partitions take turns, and an unreadable one does not stop the others", async () => {
  assertEquals(await sweepOver([3, -1, 1, 2], 1)(), ["0.1", "2.1", "3.1", "0.2", "3.2", "0.3"]);
});

Deno.test("index sweep: after a full list, the next round continues there, and then wraps around", async () => {
  const list = sweepOver([6], 1);
  assertEquals(await list(1), ["0.1", "0.2", "0.3", "0.4"]);
  assertEquals(await list(), ["0.5", "0.6", "0.1", "0.2", "0.3", "0.4"]);
});

Deno.test("index sweep: a key is reached behind more disputed keys than one round can read", async () => {
  const list = sweepOver([30], 900, (page) => page === 30);
  assertEquals([await list(), await list(), await list()], [[], [], ["0.30"]]);
});

Deno.test("index sweep: with a round trip of 60 ms, it lists over 60 pages of one partition per second", async () => {
  assert((await sweepOver([250], 60)()).length > 120);
});

Deno.test("index sweep: it returns to the oldest keys, although new ones keep it from reaching the end", async () => {
  const list = sweepOver([250], 900);
  const firsts = [await list(), await list(), await list(), await list()].map(([first]) => first);
  assertEquals(firsts, ["0.1", "0.13", "0.25", "0.1"]);
});

Deno.test("index sweep: each page waits for the cooldown that an owner asks for", async () => {
  assertEquals((await sweepOver([250], 1, undefined, 900)()).length, 12);
});
