/**
 * Tests hash trees with a store that does not return all keys at once: it cannot be read for a moment, or the values
 * are large.
 *
 * @module
 */

import { EngineError } from "../../storage/engine/engine.ts";
import { withChanges } from "../../net/test_cluster/instruments/with_changes.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals, assertNotEquals } from "../../storage/util/testing/assert.ts";
import { exchange } from "./exchange.ts";
import { decodeDigest } from "../dynamo/merkle/digest.ts";
import { objectOf, TestSide } from "./testing/side.ts";

const KEYS = 6;

Deno.test("hash tree: an anti-entropy exchange repairs a tree that is incomplete after a read error (simulator seed 1800700514)", async () => {
  const theirs = await TestSide.open();
  const first = await TestSide.open();
  for (let n = 0; n < KEYS; n++) {
    for (const side of [theirs, first]) side.write(0, encodeUtf8(`key ${n}`), objectOf(1, n + 1));
  }
  let isMisreading = true;
  const engine = withChanges(first.engine, {
    scan(options) {
      if (!isMisreading) return first.engine.scan(options);
      options.onDamaged?.(new EngineError("corrupt", "misread"));
      return { entries: [], done: true };
    },
  });
  const mine = await TestSide.open(engine);
  mine.rebuildTrees();
  isMisreading = false;
  const keys = () => [mine, theirs].map(({ trees }) => decodeDigest(trees.root(0)!).keys);
  assertEquals(keys(), [0, KEYS]);
  const options = { placement: { partition: 0, epoch: 1 }, mine, theirs };
  const { ok } = await exchange({ ...options, spend: async () => {}, pause: async () => {} });
  assertEquals(ok, true);
  mine.rebuildTrees();
  assertEquals(keys(), [KEYS, KEYS]);
  assertEquals(mine.trees.root(0), theirs.trees.root(0));
  assertNotEquals(mine.trees.root(0), null);
});

Deno.test("hash tree: listing only the first page of a large leaf's keys does not change the root hash or cause a new scan", async () => {
  const side = await TestSide.open();
  for (let n = 0; n < KEYS; n++) {
    side.write(0, encodeUtf8(`key ${n}`), objectOf(1, n + 1, "x".repeat(200_000)));
  }
  side.rebuildTrees();
  const before = side.trees.root(0);
  assertNotEquals(before, null);
  const page = side.trees.keys({ partition: 0, epoch: 1, after: null, upTo: null });
  assertEquals([page.ok, page.next !== null], [true, true]);
  assertEquals([side.trees.root(0), side.trees.rebuildSlice()], [before, "done"]);
});

Deno.test("hash tree: listing the keys of a leaf corrects the leaf's wrong hash, even if the listing takes several pages", async () => {
  const side = await TestSide.open();
  const keys = Array.from({ length: KEYS }, (_, n) => encodeUtf8(`key ${n}`));
  for (const [n, key] of keys.entries()) side.write(0, key, objectOf(1, n + 1, "x".repeat(200_000)));
  await side.engine.write([{ partition: 0, key: keys[1]!, record: objectOf(2, 1) }]); // without telling the tree
  const sound = await TestSide.open(side.engine);
  sound.rebuildTrees();
  assertNotEquals(side.trees.root(0), sound.trees.root(0));
  let pages = 0;
  for (let after: Uint8Array | null = null; pages === 0 || after !== null; pages++) {
    after = (side.trees.keys({ partition: 0, epoch: 1, after, upTo: null })).next;
  }
  assertEquals([pages > 1, side.trees.describe().wrong], [true, 1]);
  assertEquals(side.trees.root(0), sound.trees.root(0));
});
