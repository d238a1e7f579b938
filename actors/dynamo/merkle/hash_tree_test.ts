import * as fc from "fast-check";
import { compareBytes, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { checkProperty } from "../../../storage/util/testing/properties.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import type { ObjectHash } from "../object/hash.ts";
import { type Cut, decodeDigest, type Digest, encodeDigest, type HashedKey, isSameDigest } from "./digest.ts";
import * as digestModule from "./digest.ts";
import { HashTree, isCut, LEAF_KEYS } from "./hash_tree.ts";

/** A write or a removal in the store, one page of a tree rebuild, or a dirty mark for a key. */
type Step =
  | { kind: "put"; key: number; value: number }
  | { kind: "remove"; key: number }
  | { kind: "rebuildSlice"; page: number }
  | { kind: "markDirty"; key: number };

const KEYS = 200;
const key = fc.nat({ max: KEYS - 1 });
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: fc.constant("put" as const), key, value: fc.nat({ max: 50 }) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("remove" as const), key }) },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constant("rebuildSlice" as const),
      page: fc.integer({ min: 1, max: 60 }),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("markDirty" as const), key }) },
);

const bytesOf = (n: number) => encodeUtf8(`key ${n}`);

function hashOf(key: number, value: number): ObjectHash {
  const mixed = Math.imul(key + 1, 0x9e3779b1) ^ Math.imul(value + 7, 0x85ebca6b);
  return { low: mixed >>> 0, high: Math.imul(mixed, 0xc2b2ae35) >>> 0 };
}

/** A simple model of the tree: a map that sorts and hashes all its keys for every question. */
class Model {
  readonly held = new Map<number, number>();

  sorted(): HashedKey[] {
    return [...this.held].map(([key, value]) => ({ key: bytesOf(key), hash: hashOf(key, value) }))
      .sort((a, b) => compareBytes(a.key, b.key));
  }

  digest(after: Cut = null, upTo: Cut = null): Digest {
    const inside = this.sorted().filter(({ key }) =>
      (after === null || compareBytes(key, after) > 0) && (upTo === null || compareBytes(key, upTo) <= 0)
    );
    return inside.reduce((sum, { hash }) => ({
      keys: sum.keys + 1,
      low: (sum.low + hash.low) % 2 ** 32 | 0,
      high: (sum.high + hash.high) % 2 ** 32 | 0,
    }), { keys: 0, low: 0, high: 0 });
  }

  cuts(): Cut[] {
    return [null, ...this.sorted().map(({ key }) => key).filter((key) => isCut(key)), null];
  }
}

/** The tested functions. A test replaces one of them to plant a bug. */
const CORE = {
  change: (tree: HashTree, ...change: Parameters<HashTree["change"]>) => tree.change(...change),
};

/** A store with its hash tree, and the model of the tree. */
class Store {
  readonly model = new Model();
  readonly tree: HashTree;
  readonly #core: typeof CORE;

  constructor(held: readonly number[], core = CORE) {
    for (const key of held) this.model.held.set(key, 0);
    this.tree = new HashTree(held.length === 0, LEAF_KEYS, 1);
    this.#core = core;
  }

  play(step: Step): void {
    const { model: { held }, tree } = this;
    if (step.kind === "rebuildSlice") return void this.rebuildSlice(step.page);
    if (step.kind === "markDirty") return tree.markDirty(bytesOf(step.key));
    const before = held.get(step.key);
    if (step.kind === "put") held.set(step.key, step.value);
    else held.delete(step.key);
    const after = held.get(step.key);
    const hashed = (value: number | undefined) => value === undefined ? null : hashOf(step.key, value);
    this.#core.change(tree, bytesOf(step.key), hashed(before), hashed(after));
  }

  /** Rebuilds one page. Returns false if there is nothing to rebuild. */
  rebuildSlice(page: number): boolean {
    const place = this.tree.nextToRebuild();
    if (place === null) return false;
    const all = this.model.sorted().filter(({ key }) =>
      place.after === null || compareBytes(key, place.after) > 0
    );
    const wrong = this.tree.learn(place.after, all.slice(0, page), all.length <= page);
    assertEquals(wrong, 0, "the tree had gone wrong");
    return true;
  }

  settle(page: number): void {
    for (let pages = 0; this.rebuildSlice(page); pages++) {
      assert(pages < 10_000, "the tree rebuild does not end");
    }
  }

  /** Checks that the tree equals its model, as a whole and in every leaf. */
  check(): void {
    const { tree, model } = this;
    assertEquals(tree.digest(), model.digest());
    const cuts = model.cuts();
    assertEquals(tree.leaves, cuts.length - 1);
    const leaves = cuts.slice(1).map((cut, i) => model.digest(cuts[i], cut));
    assertEquals(tree.digests(cuts), leaves);
    assertEquals(tree.chunks(null, null, KEYS), { cuts, digests: leaves });
    assertEquals(tree.learn(null, model.sorted(), true), 0);
  }
}

const histories = fc.record({
  held: fc.uniqueArray(key, { maxLength: 200, size: "max" }),
  steps: fc.array(step, { maxLength: 300, size: "max" }),
  page: fc.integer({ min: 1, max: 60 }),
});

Deno.test("hash tree: after any sequence of writes and scans of the store, its hashes equal those of a simple model", async () => {
  await fc.assert(
    fc.property(histories, ({ held, steps, page }) => {
      const store = new Store(held);
      for (const step of steps) {
        store.play(step);
        const digest = store.tree.digest();
        if (digest !== null) assertEquals(digest, store.model.digest());
      }
      store.settle(page);
      store.check();
    }),
    { numRuns: 60 },
  );
});

Deno.test("hash tree: while the store is scanned, every hash of the tree is either correct or unknown", async () => {
  await fc.assert(
    fc.property(histories, ({ held, steps }) => {
      const store = new Store(held);
      for (const step of steps) {
        store.play(step);
        const cuts = store.model.cuts();
        store.tree.digests(cuts).forEach((digest, i) => {
          if (digest !== null) assertEquals(digest, store.model.digest(cuts[i], cuts[i + 1]));
        });
      }
    }),
    { numRuns: 15 },
  );
});

const PLANTED: Readonly<Record<string, Partial<typeof CORE>>> = {
  "an overwrite does not change the tree": {
    change: (tree, key, before, after) => {
      if (before === null || after === null) tree.change(key, before, after);
    },
  },
  "a removal does not change the tree": {
    change: (tree, key, before, after) => {
      if (after !== null) tree.change(key, before, after);
    },
  },
  "the old hash is not subtracted": { change: (tree, key, _, after) => tree.change(key, null, after) },
};

for (const [bug, core] of Object.entries(PLANTED)) {
  Deno.test(`hash tree: planted bug: ${bug}; the test detects it`, async () => {
    const found = await checkProperty(
      fc.property(histories, ({ held, steps, page }) => {
        const store = new Store(held, { ...CORE, ...core });
        for (const step of steps) store.play(step);
        store.settle(page);
        store.check();
      }),
      { numRuns: 200, endOnFailure: true },
    );
    assert(found.failed);
  });
}

Deno.test("hash tree: if the store has more keys in a leaf than the tree has counted, the leaf is read again", () => {
  const store = new Store([]);
  for (const key of [1, 2, 3]) store.model.held.set(key, 0);
  store.tree.learn(null, store.model.sorted().slice(0, 2), false);
  assertEquals([store.tree.isClean, store.tree.digest()], [false, null]);
  store.settle(50);
  store.check();
});

Deno.test("hash tree: a scan of the store detects and corrects a wrong hash", () => {
  const tree = new HashTree(true, LEAF_KEYS, 1);
  const cut = [...Array(KEYS).keys()].find((n) => isCut(bytesOf(n)))!;
  tree.change(bytesOf(cut), null, hashOf(cut, 0));
  const stored = [{ key: bytesOf(cut), hash: hashOf(cut, 1) }];
  assertEquals(tree.learn(null, stored, true), 1);
  assertEquals(tree.digest(), digestOf(stored));
});

/** The average number of keys in a leaf, in the small trees of the tests below. */
const FEW = 8;

/** Ten leaves of three to twelve keys each. */
function tenLeaves(): HashedKey[][] {
  const leaves: HashedKey[][] = [];
  let open: HashedKey[] = [];
  for (let n = 0; leaves.length < 10; n++) {
    const key = Uint8Array.of(n >> 8, n);
    const isEnd = isCut(key, FEW);
    if (isEnd ? open.length < 2 : open.length > 10) continue;
    open.push({ key, hash: hashOf(n, 0) });
    if (!isEnd) continue;
    leaves.push(open);
    open = [];
  }
  return leaves;
}

const LEAVES = tenLeaves();
const [FIRST, SECOND, THIRD] = LEAVES as [HashedKey[], HashedKey[], HashedKey[]];
/** A key that follows all keys of the ten leaves. */
const KEY_AFTER = Uint8Array.of(255);
const endOf = (leaf: readonly HashedKey[]) => leaf.at(-1)!.key;

function digestOf(...leaves: readonly (readonly HashedKey[])[]): Digest {
  const tree = new HashTree(true, FEW, 1);
  for (const { key, hash } of leaves.flat()) tree.change(key, null, hash);
  return tree.digest()!;
}

/** Returns a tree with these ten leaves. All of them are known. */
function tenLeavesTree(): HashTree {
  const tree = new HashTree(false, FEW, 1);
  tree.learn(null, LEAVES.flat(), true);
  assertEquals([tree.leaves, tree.isClean], [11, true]);
  return tree;
}

const remove = (tree: HashTree, { key, hash }: HashedKey) => tree.change(key, hash, null);

Deno.test("hash tree: a new key requires a scan of the store only if it divides a leaf", () => {
  const tree = new HashTree(true, FEW, 1);
  const [plain, end] = [FIRST[0]!, FIRST.at(-1)!];
  tree.change(plain.key, null, end.hash);
  tree.change(plain.key, end.hash, plain.hash);
  const later = SECOND[0]!;
  tree.change(later.key, null, later.hash);
  assert(tree.isClean);
  tree.change(end.key, null, end.hash);
  assertEquals([tree.isClean, tree.nextToRebuild()], [false, { after: null, keys: 3 }]);
  assertEquals(tree.learn(null, [plain, end, later], true), 0);
  assertEquals([tree.leaves, tree.isClean], [2, true]);
  remove(tree, end);
  assertEquals([tree.leaves, tree.isClean], [1, true]);
});

Deno.test("hash tree: keys inserted in ascending order are split into leaves without a scan of the store", () => {
  const tree = new HashTree(true, FEW, 1);
  const buffer = new Uint8Array(2); // the caller may use the bytes of a key again
  for (const { key, hash } of LEAVES.flat()) {
    buffer.set(key);
    tree.change(buffer, null, hash);
    assert(tree.isClean);
  }
  assertEquals(tree.chunks(null, null, 100), tenLeavesTree().chunks(null, null, 100));
});

Deno.test("hash tree: a leaf is not split before it exceeds its maximum number of keys", () => {
  const all = LEAVES.flat();
  const tree = new HashTree(true, FEW, all.length);
  const [first, ...others] = all;
  for (const { key, hash } of others.toReversed()) tree.change(key, null, hash);
  assertEquals([tree.leaves, tree.isClean], [2, true], "only the greatest key ends a leaf");
  tree.change(first!.key, null, first!.hash);
  assertEquals(tree.nextToRebuild(), { after: null, keys: all.length });
  assertEquals(tree.learn(null, all, true), 0);
  assertEquals([tree.leaves, tree.isClean, tree.digest()], [11, true, digestOf(...LEAVES)]);
});

Deno.test("hash tree: a leaf with too many keys is split only at a key whose hash marks it as a boundary", () => {
  const keys = FIRST.length + SECOND.length;
  const tree = new HashTree(true, FEW, keys - 1);
  for (const { key, hash } of [...FIRST, ...SECOND, THIRD[0]!]) tree.change(key, null, hash);
  assertEquals(tree.learn(null, [...FIRST, ...SECOND, THIRD[0]!], true), 0);
  assertEquals(tree.leaves, 3);
  const [inner] = SECOND;
  remove(tree, FIRST.at(-1)!);
  assertEquals([tree.leaves, tree.isClean], [2, true], "no key inside can end a leaf");
  tree.change(endOf(FIRST), null, FIRST.at(-1)!.hash);
  assertEquals([tree.leaves, tree.isClean], [2, false]);
  remove(tree, inner!);
  assert(!tree.isClean);
});

Deno.test("hash tree: if a key's hash is invalidated, only the keys of its leaf are read again", () => {
  const tree = tenLeavesTree();
  tree.markDirty(SECOND[0]!.key);
  assertEquals([tree.digest(), tree.nextToRebuild()], [null, { after: endOf(FIRST), keys: null }]);
  tree.learn(endOf(FIRST), SECOND, false);
  assertEquals([tree.isClean, tree.digest()], [true, digestOf(...LEAVES)]);
});

Deno.test("hash tree: if the last key of a leaf is no longer stored, the leaf is joined with the next one", () => {
  const [, , ...others] = LEAVES;
  for (const left of [[], SECOND.slice(0, -1)]) {
    const tree = tenLeavesTree();
    remove(tree, FIRST.at(-1)!);
    tree.markDirty(endOf(SECOND));
    for (const hashedKey of SECOND.filter((hashedKey) => !left.includes(hashedKey))) remove(tree, hashedKey);
    const end = FIRST.at(-1)!;
    tree.change(end.key, null, end.hash); // this cut divides the joined leaf
    tree.learn(null, [...FIRST, ...left, THIRD[0]!], false);
    assertEquals([tree.isClean, tree.leaves], [true, 10]);
    assertEquals(tree.digest(), digestOf(FIRST, left, ...others));
  }
});

Deno.test("hash tree: a leaf whose keys were all removed disappears when its key range is scanned again", () => {
  const tree = tenLeavesTree();
  tree.markDirty(endOf(SECOND));
  for (const hashedKey of SECOND) remove(tree, hashedKey);
  tree.learn(endOf(FIRST), [THIRD[0]!], false);
  const [, , ...others] = LEAVES;
  assertEquals([tree.isClean, tree.digest()], [true, digestOf(FIRST, ...others)]);
});

/**
 * Removes the last key of a leaf and puts it back. The leaf and the next one are then one leaf, until a tree rebuild
 * divides it.
 */
function merge(tree: HashTree, leaf: readonly HashedKey[]): void {
  const { key, hash } = leaf.at(-1)!;
  tree.change(key, hash, null);
  tree.change(key, null, hash);
}

Deno.test("hash tree: if two joined leaves have too many keys together, the joined leaf is divided again", () => {
  const keys = [...FIRST, ...SECOND, ...THIRD];
  const tree = new HashTree(true, FEW, keys.length - 1);
  // The last key of the second leaf comes late, so the tree has no boundary there.
  for (const { key, hash } of [...keys.filter((hashedKey) => hashedKey !== SECOND.at(-1)), SECOND.at(-1)!]) {
    tree.change(key, null, hash);
  }
  assertEquals([tree.leaves, tree.isClean], [3, true]);
  remove(tree, FIRST.at(-1)!);
  assertEquals([tree.leaves, tree.isClean], [2, false]);
});

Deno.test("hash tree: while a leaf is being divided, the hash of the whole tree stays known", () => {
  const tree = tenLeavesTree();
  for (let time = 0; time < 2; time++) merge(tree, FIRST);
  const keys = FIRST.length + SECOND.length;
  assertEquals([tree.leaves, tree.nextToRebuild()], [10, { after: null, keys }]);
  const [first, ...others] = [...FIRST, ...SECOND] as [HashedKey, ...HashedKey[]];
  assertEquals(tree.learn(null, [first], false), 0);
  assertEquals(
    [tree.nextToRebuild(), tree.digest()],
    [{ after: first.key, keys: keys - 1 }, digestOf(...LEAVES)],
  );
  assertEquals(tree.learn(first.key, others, false), 0);
  assertEquals([tree.leaves, tree.isClean, tree.digest()], [11, true, digestOf(...LEAVES)]);
});

Deno.test("hash tree: if a leaf that needs a rescan is merged with its neighbour, the merged leaf needs a rescan, too", () => {
  const cases: [begin: (tree: HashTree) => void, lost: readonly HashedKey[]][] = [
    [(tree) => merge(tree, FIRST), SECOND],
    [(tree) => merge(tree, SECOND), FIRST],
    [(tree) => tree.markDirty(endOf(SECOND)), FIRST],
  ];
  for (const [begin, lost] of cases) {
    const tree = tenLeavesTree();
    begin(tree);
    const end = lost.at(-1)!;
    remove(tree, end);
    assertEquals(tree.nextToRebuild()?.after, null);
    const left = LEAVES.flat().filter((hashedKey) => hashedKey !== end);
    assertEquals(tree.learn(null, left, true), 0);
    assertEquals([tree.leaves, tree.isClean, tree.digest()], [10, true, digestOf(left)]);
  }
});

Deno.test("hash tree: a scan does not advance if a page of keys is empty, or if the key at which the page starts was removed meanwhile", () => {
  const tree = tenLeavesTree();
  tree.markDirty(endOf(SECOND));
  const after = endOf(FIRST);
  tree.learn(after, SECOND.slice(0, 1), false);
  const place = { after: SECOND[0]!.key, keys: null };
  assertEquals(tree.nextToRebuild(), place);
  assertEquals(tree.learn(place.after, [], false), 0);
  assertEquals(tree.nextToRebuild(), place);
  remove(tree, FIRST.at(-1)!);
  const before = tree.nextToRebuild();
  assertEquals(tree.learn(after, SECOND, false), 0);
  assertEquals(tree.nextToRebuild(), before);
});

Deno.test("hash tree: a wrong hash of a leaf is found and corrected, even if the keys are read in several pages", () => {
  const changed = [{ ...SECOND[0]!, hash: { low: 1, high: 1 } }, ...SECOND.slice(1)];
  for (const page of [1, 2, changed.length]) {
    const tree = tenLeavesTree();
    let wrong = 0;
    for (let from = 0; from < changed.length; from += page) {
      const after = changed[from - 1]?.key ?? endOf(FIRST);
      wrong += tree.learn(after, changed.slice(from, from + page), false);
    }
    const [, , ...others] = LEAVES;
    assertEquals([wrong, tree.isClean, tree.leaves], [1, true, 11]);
    assertEquals(tree.digest(), digestOf(FIRST, changed, ...others));
  }
});

Deno.test("hash tree: a scan verifies a leaf's hash only if it has covered the leaf's whole key range", () => {
  const rotten = (leaf: readonly HashedKey[]) => leaf.map(({ key }) => ({ key, hash: { low: 1, high: 1 } }));
  const [first, second, last] = [rotten(FIRST), rotten(SECOND), rotten(LEAVES.at(-1)!)];
  const wrong = (after: Cut, entries: readonly HashedKey[], isEnd = false) =>
    tenLeavesTree().learn(after, entries, isEnd);
  assertEquals([wrong(null, first), wrong(endOf(FIRST), second)], [1, 1]);
  assertEquals(wrong(null, [...first, ...second]), 2);
  assertEquals(wrong(null, first.slice(0, -1)), 0, "the end of the leaf was not read");
  assertEquals(wrong(null, [...first.slice(0, -1), SECOND[0]!]), 1, "it was read, and is missing");
  assertEquals(wrong(null, FIRST, true), 9, "all other keys are missing");
  assertEquals(wrong(endOf(LEAVES.at(-2)!), last), 1);
  assertEquals(
    wrong(endOf(last), [{ key: KEY_AFTER, hash: { low: 1, high: 1 } }]),
    0,
    "the last leaf may have more keys",
  );
  assertEquals(wrong(FIRST[0]!.key, second, true), 0, "no leaf begins there");
});

Deno.test("hash tree: a key range has a known hash only if it begins and ends at the border of a leaf", () => {
  const tree = tenLeavesTree();
  const [a, b, c] = [endOf(FIRST), endOf(THIRD), endOf(LEAVES[4]!)];
  assertEquals(tree.chunks(a, c, 2), {
    cuts: [a, b, c],
    digests: [digestOf(SECOND, THIRD), digestOf(LEAVES[3]!, LEAVES[4]!)],
  });
  const inside = SECOND[0]!.key;
  const rest = LEAVES.slice(5);
  assertEquals(tree.digests([null, a, inside, c, null]), [digestOf(FIRST), null, null, digestOf(...rest)]);
  for (const [after, upTo] of [[inside, c], [inside, null], [null, inside], [a, inside], [a, a]]) {
    assertEquals(tree.chunks(after!, upTo!, 2), { cuts: [after!, upTo!], digests: [null] });
  }
});

Deno.test("hash tree: digests are compared by all their fields, and have a fixed encoding", () => {
  const digest = { keys: 1, low: 2, high: 0x01020304 };
  for (const change of [{ keys: 0 }, { low: 0 }, { high: 0 }]) {
    assert(!isSameDigest(digest, { ...digest, ...change }));
  }
  const bytes = encodeDigest(digest);
  assertEquals([...bytes], [0, 0, 0, 1, 0, 0, 0, 2, 1, 2, 3, 4]);
  assert(isSameDigest(decodeDigest(bytes), digest));
});

Deno.test("hash tree: leaves end at the same keys in every version of denamo, so that all nodes can compare trees", () => {
  const ends = [...Array(KEYS).keys()].filter((n) => isCut(bytesOf(n)));
  assertEquals(ends, [1, 55, 71]);
});

testWithSubstitutes("hash tree: the root follows a write without adding up the leaves again", () => {
  const [tree, model] = [new HashTree(false, 2), new Model()];
  for (let key = 0; key < KEYS; key++) model.held.set(key, 0);
  tree.learn(null, model.sorted(), true);
  const before = tree.digest()!;
  model.held.set(5, 1);
  const expected = digestModule.digestOf(model.sorted());
  let additions = 0;
  substitute(digestModule, ({ add }) => ({ add: (...terms) => (additions++, add(...terms)) }));
  tree.change(bytesOf(5), hashOf(5, 0), hashOf(5, 1));
  assertEquals([tree.digest(), additions], [expected, 4]);
  assert(!isSameDigest(before, expected), "the write has changed an earlier answer");
  tree.learn(null, [], true);
  assertEquals(tree.digest(), digestModule.EMPTY_DIGEST);
  tree.markDirty(bytesOf(5));
  assertEquals(tree.digest(), null);
});
