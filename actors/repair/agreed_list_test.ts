import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { encodeHash } from "../dynamo/object/hash.ts";
import { divideMemory } from "../node/memory.ts";
import { AgreedList, selectListed } from "./agreed_list.ts";

const RANGE = { partition: 0, after: null, upTo: new Uint8Array(64) };

/** The key `n`, with an object that has this many obsolete entries. */
function agreed(n: number, entries = 0) {
  const vector = Array.from({ length: entries }, () => ({ writerId: "", counter: 1 }));
  return {
    key: Uint8Array.of(n),
    hash: encodeHash({ low: n, high: 1 }),
    ...entries > 0 && { history: { vector } },
  };
}

Deno.test("agreed list: an object that has entered a listed range later, or has changed in it, is not selected", () => {
  const list = new AgreedList(1 << 20);
  list.add(RANGE, [agreed(1), agreed(3), agreed(4)]);
  const keys = [1, 2, 3, 4].map((n) => agreed(n).key);
  const hashes = [agreed(1).hash, agreed(2).hash, encodeHash({ low: 3, high: 2 }), null];
  assertEquals(
    selectListed(list.first(3)[0]!, { keys, hashes, last: null, lastMs: 0, isDone: true, readBytes: 0 }),
    [
      agreed(1),
    ],
  );
});

Deno.test("agreed list: it holds 250,000 keys with the smallest memory, and 1.7 million with the default", () => {
  const page = Array.from({ length: 500 }, (_, n) => agreed(n));
  const list = new AgreedList(divideMemory(LIMITS.minMemoryBytes).gcList);
  while (!list.isFull) list.add(RANGE, page);
  assert(list.count >= 250_000 && list.sizeBytes <= list.maxBytes, `${list.count}`);
  assert(list.count * divideMemory(2 ** 30).gcList / list.maxBytes >= 1_700_000);
});

Deno.test("agreed list: if the histories do not fit, the longest stay, and all keys keep their hashes", () => {
  const list = new AgreedList(20_000);
  const short = Array.from({ length: 100 }, (_, n) => agreed(n, 8));
  for (const page of [short, [agreed(200, 100)], short]) list.add(RANGE, page);
  assert(list.sizeBytes <= list.maxBytes && !list.isFull);
  assertEquals([list.count, list.first(201)[1]!.longKeys], [201, [agreed(200, 100)]]);
});
