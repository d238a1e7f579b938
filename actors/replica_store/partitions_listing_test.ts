import * as fc from "fast-check";
import { LONG_RUN } from "../../storage/keys/dead_ranges.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import type { PartitionsPage, PartitionsRequest } from "../messages/tree_protocol.ts";
import { Listings } from "./listings.ts";
import { PartitionsListing } from "./partitions_listing.ts";
import { CountedRecords, keyOf, numberOf, objectOf } from "./testing/counted_records.ts";

const VALUE = encodeObject(objectOf({}));
const LARGE = encodeObject(objectOf({ sizeBytes: 10_000 }));
const TOMBSTONE = encodeObject(objectOf(null));

/** A store in which the key with the number `n` is in the partition `n % count`, unless a test says otherwise. */
class Stage extends CountedRecords {
  /** The number of writes to each partition, which stands in for its root. */
  readonly #writes = new Map<number, number>();
  readonly listings = new Listings(this.records, {
    root: (partition) => !this.knowsRoots ? null : keyOf(this.#writes.get(partition) ?? 0),
    markDirty: () => {},
  });
  readonly incomplete = new Set<number>();
  slices = 0;
  /** Without roots, no listing can use an earlier search. */
  knowsRoots = true;

  constructor(readonly count: number) {
    super();
  }

  put(n: number, record: Uint8Array, partition = n % this.count): void {
    void this.records.write([{ partition, key: keyOf(n), record }]);
    this.#writes.set(partition, (this.#writes.get(partition) ?? 0) + 1);
  }

  page(more: Partial<PartitionsRequest> = {}, betweenSlices = () => {}): PartitionsPage {
    const partitions = Array.from({ length: this.count }, (_, partition) => partition);
    const all = {
      epoch: 1,
      partitions,
      confirms: [],
      after: null,
      upTo: null,
      limit: 10,
      withDeleted: false,
    };
    const copies = { mayList: ({ partition }: { partition: number }) => !this.incomplete.has(partition) };
    const request = { ...all, shows: "objects", isMerged: true, ...more } as const;
    const listing = new PartitionsListing(this.listings, copies, { now: () => 0 }, request);
    for (;; betweenSlices()) {
      this.slices++;
      const page = listing.runSlice();
      if (page !== null) return page;
    }
  }
}

const entriesOf = ({ parts }: PartitionsPage) =>
  parts.flatMap(({ keys }) => keys).sort((a, b) => numberOf(a.key) - numberOf(b.key));
const numbersOf = (page: PartitionsPage) => entriesOf(page).map(({ key }) => numberOf(key));

Deno.test("merged pages have each live key once, in order and within their limit, wherever the keys are", async () => {
  const record = fc.record({ n: fc.nat(300), partition: fc.nat(4), isDeleted: fc.boolean() });
  const records = fc.uniqueArray(record, { selector: ({ n }) => n, size: "medium" });
  await fc.assert(
    fc.property(records, fc.integer({ min: 1, max: 9 }), fc.boolean(), (records, limit, reverse) => {
      const stage = new Stage(5);
      for (const { n, partition, isDeleted } of records) {
        stage.put(n, isDeleted ? TOMBSTONE : VALUE, partition);
      }
      const found: number[] = [];
      let after: Uint8Array | null = null;
      do {
        const page: PartitionsPage = stage.page({ limit, reverse, after });
        assert(numbersOf(page).length <= limit);
        found.push(...reverse ? numbersOf(page).reverse() : numbersOf(page));
        after = page.next ?? null;
      } while (after !== null);
      const live = records.filter(({ isDeleted }) => !isDeleted).map(({ n }) => n).sort((a, b) => a - b);
      assertEquals(found, reverse ? live.reverse() : live);
    }),
  );
});

Deno.test("a merged page reads only the large values that it sends, and ends at the first that does not fit", () => {
  const stage = new Stage(8);
  for (let n = 0; n < 80; n++) stage.put(n, LARGE, 7 - n % 8);
  const page = stage.page({ maxBytes: 35_000, confirms: [6] });
  assertEquals(entriesOf(page).map(({ object }) => object !== undefined), [true, false, true, true, false]);
  assertEquals(page.next, keyOf(4));
  assert(stage.readBytes < 4 * LARGE.length + 80 * 512, `${stage.readBytes} bytes were read`);
});

Deno.test("a merged page does not send a value that has changed since its hash was taken", () => {
  const stage = new Stage(200);
  stage.put(1, LARGE);
  const page = stage.page({}, () => stage.put(1, encodeObject(objectOf({ sizeBytes: 9_000 }))));
  assertEquals([entriesOf(page).map(({ object }) => object), page.next], [[undefined], keyOf(1)]);
});

Deno.test("16,384 partitions are searched in small slices, and each copy is checked when it is read", () => {
  const stage = new Stage(16_384);
  for (const n of [5, 9_000, 16_000]) stage.put(n, VALUE);
  const page = stage.page({}, () => stage.incomplete.add(5).add(9_000));
  assertEquals([numbersOf(page), page.refused], [[5, 16_000], [9_000]]);
  assert(stage.slices >= 16_384 / 128, `${stage.slices} slices`);
});

Deno.test("behind many deleted keys, slices stay small, pages end early, and later listings jump over the keys", () => {
  const stage = new Stage(8);
  stage.knowsRoots = false;
  for (let n = 0; n < 20_000; n++) stage.put(n, TOMBSTONE);
  stage.put(20_000, VALUE);
  let [maxReads, pages] = [0, 0];
  const endSlice = () => {
    maxReads = Math.max(maxReads, stage.reads);
    stage.reads = 0;
  };
  let page: PartitionsPage | undefined;
  for (; page === undefined || page.next !== undefined; pages++) {
    page = stage.page({ after: page?.next ?? null }, endSlice);
    endSlice();
  }
  assert(pages > 1 && maxReads < 2_000, `${pages} pages, and ${maxReads} records in one slice`);
  assertEquals([numbersOf(page), numbersOf(stage.page())], [[20_000], [20_000]]);
  assert(stage.reads < 8 * 2 * LONG_RUN, `${stage.reads} records were read`);
});

Deno.test("a page that is not merged has one partition after the other, and names the first that it has not read", () => {
  const stage = new Stage(6);
  for (const n of [1, 7, 2, 4, 10, 16, 5]) stage.put(n, VALUE);
  stage.incomplete.add(2);
  const { parts, refused, end } = stage.page({ isMerged: false, limit: 4 });
  assertEquals(
    parts.map(({ partition, keys, next }) => [partition, keys.map(({ key }) => numberOf(key)), next]),
    [[1, [1, 7], null], [4, [4, 10], keyOf(10)]],
  );
  assertEquals([refused, end], [[2], 5]);
});

const HUGE = encodeObject(objectOf({ sizeBytes: 300_000 }));

for (const shows of ["objects", "hashes"] as const) {
  Deno.test(`pages of a few large ${shows} share one search, and only changed partitions are searched again`, () => {
    const stage = new Stage(64);
    for (let n = 0; n < 40; n++) stage.put(n, HUGE);
    let after = stage.page({ shows, limit: 250 }).next ?? null;
    const { scannedRecords } = stage.listings;
    stage.put(30, TOMBSTONE);
    stage.put(40, HUGE);
    const found: number[] = [];
    while (after !== null) {
      const page: PartitionsPage = stage.page({ shows, limit: 250, after });
      assert(numbersOf(page).length <= 4);
      found.push(...numbersOf(page));
      after = page.next ?? null;
    }
    assertEquals(found.slice(-12), [28, 29, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40]);
    assertEquals(stage.listings.scannedRecords - scannedRecords, 2);
  });
}

Deno.test("a remembered search does not stand in for a copy that has become incomplete", () => {
  const stage = new Stage(8);
  for (let n = 0; n < 8; n++) stage.put(n, HUGE);
  const after = stage.page().next!;
  stage.incomplete.add(2);
  const page = stage.page({ after });
  assertEquals([numbersOf(page), page.refused], [[3, 4], [2]]);
  stage.incomplete.clear();
  assertEquals(numbersOf(stage.page({ after })), [2, 3]);
});

Deno.test("every merged page is current and complete up to its end, whichever searches and writes came before", async () => {
  const n = fc.nat(24);
  const step = fc.record({
    write: fc.option(fc.record({ n, isDeleted: fc.boolean() }), { freq: 2 }),
    start: fc.option(n),
    end: fc.constantFrom(null, null, 12),
    limit: fc.constantFrom(2, 3, 250),
    reverse: fc.boolean(),
  });
  await fc.assert(fc.property(fc.array(step, { size: "medium" }), (steps) => {
    const stage = new Stage(5);
    const live = new Set(Array.from({ length: 12 }, (_, at) => 2 * at));
    for (const n of live) stage.put(n, LARGE);
    for (const { write, start, end, limit, reverse } of steps) {
      if (write !== null) {
        stage.put(write.n, write.isDeleted ? TOMBSTONE : LARGE);
        if (write.isDeleted) live.delete(write.n);
        else live.add(write.n);
      }
      const sign = reverse ? -1 : 1;
      const [after, upTo] = [start === null ? null : keyOf(start), end === null ? null : keyOf(end)];
      const page = stage.page({ after, upTo, limit, reverse, maxBytes: 15_000 });
      const last = page.next === undefined ? end : numberOf(page.next);
      assert(
        page.next === undefined || start === null || sign * last! > sign * start,
        "the page has not advanced",
      );
      const isInPage = (n: number) =>
        (start === null || sign * n > sign * start) && (last === null || sign * n <= sign * last);
      assertEquals(numbersOf(page), [...live].filter(isInPage).sort((a, b) => a - b));
    }
  }));
});
