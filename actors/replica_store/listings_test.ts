import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { decodeObject, encodeObject } from "../dynamo/object/codec.ts";
import type { StoreListRequest } from "../messages/tree_protocol.ts";
import { Listings } from "./listings.ts";
import { CountedRecords, keyOf, numberOf, objectOf, PARTITION } from "./testing/counted_records.ts";

class Stage extends CountedRecords {
  readonly dirty: number[] = [];
  readonly listings = new Listings(this.records, {
    root: () => null,
    markDirty: (_, key) => void this.dirty.push(numberOf(key)),
  });

  page(more: Partial<StoreListRequest> = {}) {
    const all = { partition: PARTITION, epoch: 1, after: null, upTo: null, limit: 1_000 };
    return this.listings.list({ ...all, shows: "outlines", withDeleted: false, ...more });
  }

  /** The numbers of the keys on all pages. */
  async list(more: Partial<StoreListRequest> = {}): Promise<number[]> {
    const { keys, next } = await this.page(more);
    return [
      ...keys.map(({ key }) => numberOf(key)),
      ...next ? await this.list({ ...more, after: next }) : [],
    ];
  }
}

Deno.test("store listing: outlines and hashes need only the heads, and objects come with the same hashes", async () => {
  const stage = new Stage();
  for (let n = 0; n < 3; n++) stage.store(n, objectOf({ sizeBytes: 100_000, expiresMs: 9 }));
  const [outlines, hashes] = [await stage.page(), await stage.page({ shows: "hashes" })];
  assertEquals(stage.readBytes, 2 * 3 * 512);
  assertEquals(decodeObject(outlines.keys[0]!.object!), objectOf({ sizeBytes: 0, expiresMs: 9 }));
  const objects = await stage.page({ shows: "objects" });
  assertEquals(decodeObject(objects.keys[0]!.object!), objectOf({ sizeBytes: 100_000, expiresMs: 9 }));
  for (const { keys } of [outlines, objects]) {
    assertEquals(keys.map(({ key, hash }) => ({ key, hash })), [...hashes.keys]);
  }
});

Deno.test("store listing: large siblings are read, but not sent, and they end the page", async () => {
  const stage = new Stage();
  for (let n = 0; n < 3; n++) stage.store(n, objectOf({ sizeBytes: 300_000 }, null));
  const { keys, next } = await stage.page();
  assertEquals([keys.length, next], [2, keyOf(1)]);
  assertEquals(decodeObject(keys[0]!.object!), objectOf({ sizeBytes: 0 }, null));
  assertEquals(keys[0]!.hash, (await stage.page({ shows: "objects" })).keys[0]!.hash);
});

Deno.test("store listing: only the first listing reads a long run of tombstones, in several answers", async () => {
  const stage = new Stage();
  for (let n = 0; n < 20_000; n++) stage.store(n, n % 9 === 0 ? objectOf(null, null) : objectOf(null));
  stage.store(20_000, objectOf({}));
  const { keys, next, hasSkipped } = await stage.page({ limit: 1 });
  assert(keys.length === 0 && next !== null && hasSkipped && stage.reads < 1_500);
  assertEquals(await stage.list({ limit: 1 }), [20_000]);
  stage.reads = 0;
  assertEquals([await stage.list({ limit: 1 }), stage.reads], [[20_000], 2]);
  assertEquals(await stage.list({ after: keyOf(5), upTo: keyOf(7), withDeleted: true }), [6, 7]);
  assertEquals(await stage.list({ after: keyOf(5), upTo: keyOf(9_000) }), []);
});

Deno.test("store listing: a run of tombstones ends at a live key", async () => {
  const stage = new Stage();
  const live = [100, 101, 500, 999];
  for (let n = 0; n < 1_000; n++) stage.store(n, objectOf(live.includes(n) ? {} : null));
  for (const limit of [1, 3, 1_000, 1]) assertEquals(await stage.list({ limit }), live);
});

Deno.test("store listing: a reverse listing remembers runs of tombstones for both directions", async () => {
  const stage = new Stage();
  const live = [0, 1, 9_500, 9_501];
  for (let n = 0; n < 20_000; n++) stage.store(n, objectOf(live.includes(n) ? {} : null));
  assertEquals(await stage.list({ reverse: true }), live.toReversed());
  for (const reverse of [true, false]) {
    stage.reads = 0;
    assertEquals(await stage.list({ reverse, limit: 1 }), reverse ? live.toReversed() : live);
    assert(stage.reads < 20, `${stage.reads} records were read`);
  }
  assertEquals(await stage.list({ reverse: true, after: keyOf(9_501), upTo: keyOf(1) }), [9_500, 1]);
});

Deno.test("store listing: a page that ends between known tombstones and a large value has a real key as its cursor", async () => {
  const stage = new Stage();
  for (let n = 0; n < 200; n++) stage.store(n, objectOf(n === 0 ? {} : null));
  assertEquals(await stage.list(), [0]);
  stage.store(150, objectOf({ sizeBytes: 700_000 }));
  stage.listings.deleted.revive(PARTITION, keyOf(150));
  assertEquals(stage.page({ shows: "objects", maxBytes: 600_000 }).next?.length, keyOf(0).length);
});

Deno.test("store listing: the cursor does not show whether keys follow behind the range", async () => {
  const stage = new Stage();
  for (const n of [1, 2, 9]) stage.store(n, objectOf({}));
  assertEquals((await stage.page({ upTo: keyOf(5), limit: 2 })).next, null);
});

Deno.test("store listing: a damaged record refuses the listing, and its hash tree is corrected", async () => {
  const stage = new Stage();
  stage.store(4, encodeObject(objectOf(null)).subarray(0, -1));
  assertEquals([(await stage.page()).ok, stage.dirty], [false, [4]]);
});
