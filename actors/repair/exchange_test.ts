import * as fc from "fast-check";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import type { KeyPage } from "../dynamo/merkle/difference.ts";
import { EMPTY_DIGEST, encodeDigest } from "../dynamo/merkle/digest.ts";
import { exchange, type ExchangeOptions, type ExchangeOutcome, lacksMost, type Side } from "./exchange.ts";
import { NO_ANSWER, objectOf, TestSide } from "./testing/side.ts";
import { PAGE_ENTRIES } from "../messages/store_protocol.ts";
import { packEntries } from "../messages/tree_protocol.ts";

const P = 0;
const HERE = { partition: P, epoch: 1 };
const keyOf = (n: number) => encodeUtf8(`key ${n}`);

/** Returns the keys and records of a side, as hex digits. */
function contents(side: TestSide): Record<string, string> {
  const page = side.engine.scan({ partition: P, limit: 100_000, limitBytes: 1 << 30 });
  return Object.fromEntries(page.entries.map(({ key, record }) => [key.toHex(), record.toHex()]));
}

function meet(mine: Side, theirs: Side, more: Partial<ExchangeOptions> = {}): Promise<ExchangeOutcome> {
  const pause = () => Promise.resolve();
  return exchange({ placement: HERE, mine, theirs, pause, spend: pause, ...more });
}

/**
 * Random keys. `at` is the side that holds the key, or both, and `n` is the version. A key can occur several times.
 */
const holdings = fc.array(
  fc.record({ key: fc.nat({ max: 2_000 }), at: fc.constantFrom("mine", "theirs", "both"), n: fc.nat(3) }),
  { maxLength: 400, size: "max" },
);

async function sidesOf(
  held: readonly { key: number; at: string; n: number }[],
): Promise<[TestSide, TestSide]> {
  const [mine, theirs] = [await TestSide.open(), await TestSide.open()];
  held.forEach(({ key, at, n }) => {
    const object = objectOf(n + (at === "mine" ? 10 : at === "theirs" ? 20 : 30), key + 1);
    if (at !== "theirs") mine.write(P, keyOf(key), object);
    if (at !== "mine") theirs.write(P, keyOf(key), object);
  });
  mine.rebuildTrees();
  theirs.rebuildTrees();
  return [mine, theirs];
}

Deno.test("anti-entropy: after an exchange, both replicas have the merged data of both", async () => {
  await fc.assert(
    fc.property(holdings, async (held) => {
      const [mine, theirs] = await sidesOf(held);
      const both = await TestSide.open();
      for (const side of [mine, theirs]) {
        const page = side.engine.scan({ partition: P, limit: 100_000, limitBytes: 1 << 30 });
        for (const { key, record } of page.entries) both.write(P, key, record);
      }
      const { ok, why } = await meet(mine, theirs);
      assert(ok, `${why}`);
      const expected = contents(both);
      assertEquals(contents(mine), expected);
      assertEquals(contents(theirs), expected);
      for (const side of [mine, theirs, both]) side.rebuildTrees();
      assertEquals(mine.trees.root(P), both.trees.root(P));
      assertEquals(theirs.trees.root(P), both.trees.root(P));
      assertEquals(mine.trees.describe().wrong + theirs.trees.describe().wrong, 0);
    }),
    { numRuns: 40 },
  );
});

Deno.test("anti-entropy: an interrupted exchange reports failure, and the next one completes it", async () => {
  const held = Array.from(
    { length: 300 },
    (_, key) => ({ key, at: ["mine", "theirs", "both"][key % 3]!, n: 0 }),
  );
  for (let broken = 0;; broken++) {
    const [mine, theirs] = await sidesOf(held);
    let asks = 0;
    theirs.onAsk = () => {
      if (asks++ === broken) throw NO_ANSWER;
    };
    const { ok } = await meet(mine, theirs, { batchKeys: 100 });
    const isEqual = JSON.stringify(contents(mine)) === JSON.stringify(contents(theirs));
    if (ok) {
      assert(broken > 4 && isEqual, `${broken}`);
      break;
    }
    assert(!ok);
    theirs.onAsk = () => {};
    assert((await meet(mine, theirs, { batchKeys: 100 })).ok);
    assertEquals(contents(mine), contents(theirs));
  }
});

Deno.test("anti-entropy: writes during an exchange are not lost, and the hash trees stay correct", async () => {
  const held = Array.from({ length: 500 }, (_, key) => ({ key, at: key % 50 === 0 ? "mine" : "both", n: 0 }));
  const [mine, theirs] = await sidesOf(held);
  let n = 0;
  const written = new Map<string, string>();
  for (const [i, side] of [mine, theirs].entries()) {
    side.onAsk = () => {
      const key = keyOf(1_000 + ++n);
      const object = objectOf(40 + i, n);
      side.write(P, key, object);
      written.set(key.toHex(), object.toHex());
      side.trees.rebuildSlice();
    };
  }
  assert((await meet(mine, theirs)).ok);
  for (const side of [mine, theirs]) side.onAsk = () => {};
  assert((await meet(mine, theirs)).ok);
  const [here, there] = [contents(mine), contents(theirs)];
  assertEquals(here, there);
  for (const [key, object] of written) assertEquals(here[key], object);
  assertEquals(mine.trees.describe().wrong + theirs.trees.describe().wrong, 0);
});

Deno.test("anti-entropy: one differing key among 20,000 is found with few messages and few reads", async () => {
  const held = Array.from({ length: 20_000 }, (_, key) => ({ key, at: "both", n: 0 }));
  const [mine, theirs] = await sidesOf(held);
  mine.write(P, keyOf(7), objectOf(10, 8));
  theirs.asked.length = 0;
  let read = 0;
  const { scan } = theirs.engine;
  theirs.engine.scan = (options) => {
    const page = scan.call(theirs.engine, options);
    if (!(page instanceof Promise)) read += page.entries.length;
    return page;
  };
  const { ok, repaired, bytes } = await meet(mine, theirs);
  assertEquals({ ok, repaired }, { ok: true, repaired: 1 });
  assert(theirs.asked.length <= 8, theirs.asked.join());
  assert(read < 400 && bytes < 10_000, `${read} records, ${bytes} bytes`);
});

Deno.test("anti-entropy: even if two hash trees have different leaf boundaries, the keys of equal ranges are not transferred", async () => {
  const [mine, theirs] = [await TestSide.open(), await TestSide.open()];
  const keys = Array.from({ length: 20_000 }, (_, n) => keyOf(100_000 + n));
  const object = objectOf(30, 1);
  // The other owner gets the keys of each pair in the wrong order, so its tree lacks half of the cuts.
  keys.forEach((key, n) => [mine.write(P, key, object), theirs.write(P, keys[n ^ 1]!, object)]);
  for (const side of [mine, theirs]) side.rebuildTrees();
  assert(theirs.trees.describe().leaves < 0.6 * mine.trees.describe().leaves);
  mine.write(P, keys[7_000]!, objectOf(10, 8));
  const { ok, repaired, bytes } = await meet(mine, theirs);
  assertEquals({ ok, repaired }, { ok: true, repaired: 1 });
  assert(bytes < 15_000, `${bytes} bytes`);
});

Deno.test("anti-entropy: a tree with far larger leaves is compared at the cuts that both trees have", async () => {
  const [fine, coarse] = [await TestSide.open(undefined, 2), await TestSide.open(undefined, 64)];
  const object = objectOf(30, 1);
  for (let n = 0; n < 5_000; n++) {
    for (const side of [fine, coarse]) side.write(P, keyOf(100_000 + n), object);
  }
  for (const [n, [mine, theirs]] of ([[fine, coarse], [coarse, fine]] as const).entries()) {
    mine.write(P, keyOf(102_000), objectOf(10, n + 1));
    let listed = 0;
    const keys = theirs.trees.keys.bind(theirs.trees);
    theirs.trees.keys = (...asked) => {
      const page = keys(...asked);
      listed += page.keys.length;
      return page;
    };
    const { ok, repaired } = await meet(mine, theirs);
    assertEquals({ ok, repaired }, { ok: true, repaired: 1 });
    assert(listed < 500, `${listed} keys were listed`);
  }
});

Deno.test("anti-entropy: it fails if a replica cannot replace its damaged object", async () => {
  const held = Array.from({ length: 100 }, (_, key) => ({ key, at: "both", n: 0 }));
  const [mine, theirs] = await sidesOf(held);
  await theirs.engine.write([{ partition: P, key: keyOf(5), record: encodeUtf8("rotten") }]);
  theirs.trees.markDirty(P, keyOf(5));
  theirs.rebuildTrees();
  const damaged = await meet(mine, theirs, {
    theirs: {
      ask: (kind, body) => kind === "treeMerge" ? Promise.reject(NO_ANSWER) : theirs.ask(kind, body),
    },
  });
  assertEquals([damaged.ok, damaged.why], [false, NO_ANSWER.message]);
  assertEquals(theirs.trees.describe().wrong, 0);
});

/** The fields of messages that the tests use. */
interface Question {
  readonly keys: readonly Uint8Array[];
  readonly entries: readonly unknown[];
}

/** Answers a message. `ask` returns the normal answer. */
type Answering = (kind: string, question: Question, ask: () => Promise<KeyPage>) => unknown;

/** Returns a side for which `how` answers the messages. */
function answering(side: Side, how: Answering): Side {
  return {
    ask: async (kind, body) =>
      await how(kind, body as never, () => side.ask(kind, body) as Promise<never>) as never,
  };
}

const differing = Array.from(
  { length: 40 },
  (_, key) => ({ key, at: key % 2 === 0 ? "mine" : "theirs", n: 0 }),
);

Deno.test("anti-entropy: if an answer contains only some of the keys, the next request asks for the rest", async () => {
  const [mine, theirs] = await sidesOf(differing);
  const inShortPages = (side: Side) =>
    answering(side, async (kind, body, ask) => {
      if (kind === "treeObjects") return side.ask(kind, { ...HERE, keys: body.keys.slice(0, 2) });
      const answer = await ask();
      if (kind !== "treeKeys" || answer.keys.length <= 3) return answer;
      return { ...answer, keys: answer.keys.slice(0, 3), next: answer.keys[2]!.key };
    });
  const { ok, repaired } = await meet(inShortPages(mine), inShortPages(theirs), { batchKeys: 5 });
  assertEquals({ ok, repaired }, { ok: true, repaired: 40 });
  assertEquals(Object.keys(contents(mine)).length, 40);
  assertEquals(contents(mine), contents(theirs));
});

Deno.test("anti-entropy: a failed request ends the exchange, and the result gives the reason", async () => {
  const fails = { ok: false };
  const cases: [at: "mine" | "theirs", kind: string, change: object | string, why: string][] = [
    ["mine", "treeChunks", fails, "this node's hash tree is not available"],
    ["theirs", "treeDigests", fails, "the other owner's hash tree is not available"],
    ["theirs", "treeDigests", { digests: [] }, "the other owner's hash tree is not available"],
    ["mine", "treeKeys", fails, "this node cannot list its keys"],
    ["theirs", "treeKeys", fails, "the other owner cannot list its keys"],
    ["theirs", "treeObjects", fails, "an owner cannot read its objects"],
    ["theirs", "treeObjects", { done: 0 }, "an owner cannot read its objects"],
    ["theirs", "treeObjects", { entries: [] }, "an object on the other owner is damaged"],
    ["mine", "treeObjects", { entries: [] }, "an object on this node is damaged"],
    ["mine", "treeMerge", "refused", "an owner refused to store the objects sent to it"],
    ["theirs", "treeMerge", "refused", "an owner refused to store the objects sent to it"],
  ];
  const many = Array.from(
    { length: 1_000 },
    (_, key) => ({ key, at: key % 2 === 0 ? "mine" : "theirs", n: 0 }),
  );
  for (const [at, wrong, change, why] of cases) {
    const [mine, theirs] = await sidesOf(wrong === "treeDigests" ? many : differing);
    const how: Answering = async (kind, _, ask) => {
      const answer = await ask();
      if (kind !== wrong) return answer;
      return typeof change === "string" ? change : { ...answer, ...change };
    };
    const outcome =
      await (at === "mine" ? meet(answering(mine, how), theirs) : meet(mine, answering(theirs, how)));
    assertEquals([outcome.ok, outcome.isThrough, outcome.why], [false, false, why], `${at} ${wrong}`);
  }
});

Deno.test("anti-entropy: keys that the other owner refuses do not count as repaired", async () => {
  const [mine, theirs] = await sidesOf([1, 2, 3].map((key) => ({ key, at: "mine", n: 0 })));
  const refusing = answering(
    theirs,
    (kind, _, ask) => kind === "treeMerge" ? Promise.resolve("refused") : ask(),
  );
  const { ok, repaired } = await meet(mine, refusing);
  assertEquals({ ok, repaired }, { ok: false, repaired: 0 });
});

/** Waits long enough for an exchange to continue, if nothing holds it up. */
async function aWhile(): Promise<void> {
  for (let tick = 0; tick < 100; tick++) await Promise.resolve();
}

Deno.test("anti-entropy: if a replica is busy, objects are sent to it again after a pause", async () => {
  const [mine, theirs] = await sidesOf(differing);
  const sent: number[] = [];
  let pauses = 0;
  const pause = async () => {
    await aWhile();
    pauses++;
  };
  const busy = answering(mine, (kind, { entries }, ask) => {
    if (kind !== "treeMerge") return ask();
    sent.push(entries.length);
    assert(sent.length < 100, "it is asked without a pause");
    return pauses < 2 ? "busy" : ask();
  });
  assertEquals((await meet(busy, theirs, { pause })).ok, true);
  assertEquals([sent, pauses], [[0, 0, 0, 20], 2]);
});

Deno.test("anti-entropy: it leaves out damaged objects, and then does not report success", async () => {
  const damaged: Answering = async (kind, _, ask) =>
    kind === "treeKeys" ? { ...await ask(), isDamaged: true } : ask();
  for (const [at, more] of [[0, {}], [1, {}], [1, { isOneWay: true, fetchesAll: true }]] as const) {
    const sides = await sidesOf(differing);
    const [mine, theirs] = sides.map((side, index) => index === at ? answering(side, damaged) : side);
    const { ok, isThrough, why } = await meet(mine!, theirs!, more);
    assertEquals([ok, isThrough, why], [false, true, "damaged data was skipped"]);
  }
});

Deno.test("anti-entropy: a one-way exchange fetches what this replica lacks, and sends nothing to the other one", async () => {
  const twoVersions = [{ key: 90, at: "mine", n: 0 }, { key: 90, at: "theirs", n: 0 }];
  const [mine, theirs] = await sidesOf([...differing, ...twoVersions]);
  const before = contents(theirs);
  let paid = 0;
  const spend = (sizeBytes: number) => Promise.resolve(void (paid += sizeBytes));
  const { ok, repaired, bytes } = await meet(mine, theirs, { isOneWay: true, spend });
  assertEquals(paid % LEAF_BYTES, bytes % LEAF_BYTES, "all transferred bytes, and a fixed price per leaf");
  assertEquals([ok, repaired, Object.keys(contents(mine)).length], [true, 21, 41]);
  assertEquals(contents(theirs), before);
});

Deno.test("anti-entropy: a full fetch of a partition transfers each object once, and keeps the receiver's own versions", async () => {
  const theirsOnly = Array.from({ length: 700 }, (_, key) => ({ key, at: "theirs", n: 0 }));
  const [mine, theirs] = await sidesOf([...theirsOnly, { key: 90, at: "mine", n: 0 }]);
  const [copy, own] = [await TestSide.open(), mine.read(P, keyOf(90))!];
  copy.write(P, keyOf(90), own);
  await meet(copy, theirs, { isOneWay: true });
  theirs.asked.length = 0;
  let paid = 0;
  const spend = (sizeBytes: number) => Promise.resolve(void (paid += sizeBytes));
  const { ok, bytes } = await meet(mine, theirs, { isOneWay: true, fetchesAll: true, spend });
  assertEquals([ok, paid, new Set(theirs.asked)], [true, bytes, new Set(["treeKeys"])]);
  assertEquals(contents(mine), contents(copy));
  const storedBytes = Object.entries(contents(theirs)).flat().join("").length / 2;
  assertEquals(bytes, storedBytes);
});

Deno.test("anti-entropy: a full fetch of a partition fails if a page lacks its objects, or they are cut off", async () => {
  const [mine, theirs] = await sidesOf(differing.filter(({ at }) => at === "theirs"));
  for (const objects of [undefined, Uint8Array.of(1, 0)]) {
    const faulty = answering(theirs, async (_kind, _body, ask) => ({ ...await ask(), objects }));
    assertEquals((await meet(mine, faulty, { isOneWay: true, fetchesAll: true })).ok, false);
  }
});

Deno.test("anti-entropy: fetched objects are not sent back, and all transferred bytes count towards the rate limit of background work", async () => {
  const [mine, theirs] = await sidesOf([{ key: 1, at: "theirs", n: 0 }, { key: 2, at: "theirs", n: 0 }]);
  const { keys } = await theirs.ask("treeKeys", { partition: P, epoch: 1, after: null, upTo: null });
  const listed = keys.reduce((sum, { key, hash }) => sum + key.length + hash.length, 0);
  const fetched = keys.reduce((sum, { key }) => sum + 2 * key.length + theirs.read(P, key)!.length, 0);
  theirs.asked.length = 0;
  const paid: number[] = [];
  const { bytes } = await meet(mine, theirs, {
    spend: (sizeBytes) => Promise.resolve(void paid.push(sizeBytes)),
  });
  assertEquals(theirs.asked.includes("treeMerge"), false);
  assertEquals(bytes, listed + fetched);
  assertEquals(paid.reduce((sum, paidBytes) => sum + paidBytes, 0), LEAF_BYTES + bytes);
  assert(paid.every((paidBytes) => paidBytes > 0));
});

/** The price of a leaf that both sides read. */
const LEAF_BYTES = 16 * 1024;

/** Bytes in a message, or in a part of one. */
function sizeOf(part: unknown): number {
  if (part instanceof Uint8Array) return part.length;
  if (part === null || typeof part !== "object") return 0;
  return Object.values(part).reduce((sum: number, field) => sum + sizeOf(field), 0);
}

Deno.test("anti-entropy: before it requests more hashes, it waits until the rate limit of background work covers the bytes already transferred", async () => {
  const held = Array.from({ length: 200 }, (_, key) => ({ key, at: ["mine", "theirs"][key % 2]!, n: 0 }));
  const common = Array.from({ length: 200 }, (_, key) => ({ key: 1_000 + key, at: "both", n: 0 }));
  const [mine, theirs] = await sidesOf([...held, ...common]);
  let isPaying = false;
  let isOwed = false;
  let travelled = 0;
  const spend = async () => {
    isPaying = true;
    await aWhile();
    isPaying = isOwed = false;
  };
  const near = answering(mine, (_, __, ask) => {
    assert(!isPaying);
    return ask();
  });
  const far = answering(theirs, async (kind, question, ask) => {
    assert(!isPaying && !(kind === "treeDigests" && isOwed), kind);
    const answer = await ask();
    isOwed = true;
    travelled += kind === "treeKeys" ? sizeOf(answer.keys) : sizeOf([question, answer]);
    return answer;
  });
  const { why, bytes } = await meet(near, far, { spend, fanOut: 2 });
  assertEquals([why, bytes], [null, travelled]);
});

Deno.test("anti-entropy: if one leaf of the hash trees differs, only the keys of this leaf are listed", async () => {
  const held = Array.from({ length: 500 }, (_, key) => ({ key, at: "both", n: 0 }));
  for (const changed of [0, 99]) { // a key in the first leaf, and one in the last leaf
    const [mine, theirs] = await sidesOf(held);
    mine.write(P, keyOf(changed), objectOf(10, 1));
    let listed = 0;
    const far = answering(theirs, async (kind, _, ask) => {
      const answer = await ask();
      if (kind === "treeKeys") listed += answer.keys.length;
      return answer;
    });
    assertEquals((await meet(mine, far)).repaired, 1);
    assert(listed < 200, `${listed} keys`);
  }
});

Deno.test("anti-entropy: an exchange with an empty replica takes few messages", async () => {
  const [mine, theirs] = await sidesOf(Array.from({ length: 300 }, (_, key) => ({ key, at: "mine", n: 0 })));
  theirs.onAsk = () => assert(theirs.asked.length < 10, theirs.asked.join());
  assertEquals((await meet(mine, theirs)).why, null);
  assertEquals(contents(theirs), contents(mine));
});

Deno.test("anti-entropy: if two replicas have different versions of a key, both replicas end with both versions", async () => {
  const [mine, theirs] = await sidesOf([{ key: 1, at: "mine", n: 0 }, { key: 1, at: "theirs", n: 0 }]);
  const before = theirs.read(P, keyOf(1))!;
  assert((await meet(mine, theirs)).ok);
  assertEquals(contents(theirs), contents(mine));
  assert(theirs.read(P, keyOf(1))!.length > before.length);
});

Deno.test("backfill: a node fetches a whole partition only if it has less than a quarter of the other owner's keys", () => {
  const digest = (keys: number) => encodeDigest({ ...EMPTY_DIGEST, keys });
  assertEquals([0, 24, 25, 100].map((keys) => lacksMost([digest(keys), digest(100)])), [
    true,
    true,
    false,
    false,
  ]);
  assertEquals([lacksMost([null, digest(100)]), lacksMost([digest(0), null])], [false, false]);
});

Deno.test("anti-entropy: a bug rejects an exchange, and does not pass for a failed repair", async () => {
  const [mine, theirs] = await sidesOf([{ key: 1, at: "theirs", n: 0 }]);
  const bug = new TypeError("planted");
  assert(await meet(mine, theirs, { spend: () => Promise.reject(bug) }).catch((error) => error) === bug);
});

Deno.test("anti-entropy: an exchange ends with an outcome, whatever the other owner answers within its schema", async () => {
  const [intact] = await sidesOf([{ key: 1, at: "mine", n: 0 }]);
  const mine: Side = {
    ask: (kind, body) => kind === "treeMerge" ? Promise.resolve("taken" as never) : intact.ask(kind, body),
  };
  const key = fc.nat(3).map(keyOf);
  const whole = objectOf(1, 1);
  const object = fc.tuple(fc.nat(whole.length - 1), fc.nat(255), fc.nat(whole.length))
    .map(([at, byte, length]) => whole.with(at, byte).slice(0, length));
  const entries = fc.array(fc.record({ key, object }));
  // One record has the fields of all replies.
  const replies = fc.record({
    ok: fc.constant(true),
    digests: fc.array(fc.constantFrom(null, encodeDigest(EMPTY_DIGEST))),
    keys: fc.array(fc.record({ key, hash: fc.constant(new Uint8Array(8)) })),
    next: fc.option(key, { freq: 2 }),
    isDamaged: fc.boolean(),
    objects: fc.oneof(fc.constant(undefined), fc.uint8Array(), entries.map(packEntries)),
    entries,
    done: fc.nat(20),
    gcRound: fc.nat(),
  });
  await fc.assert(
    fc.property(replies, fc.boolean(), async (reply, fetchesAll) => {
      let asksLeft = 1_000;
      const theirs: Side = {
        ask: (kind) =>
          --asksLeft === 0
            ? Promise.reject(NO_ANSWER)
            : Promise.resolve((kind === "treeMerge" ? "taken" : reply) as never),
      };
      await meet(mine, theirs, { fetchesAll, isOneWay: fetchesAll });
      assert(asksLeft > 0, "the exchange does not end");
    }),
    { numRuns: 300 },
  );
});

for (const keys of [1_000, 5_000]) {
  Deno.test(`anti-entropy: while this node rebuilds its tree, the other owner lists its ${keys} keys about once`, async () => {
    const [rebuilding, theirs] = await sidesOf(
      Array.from({ length: keys }, (_, key) => ({ key, at: "both", n: 0 })),
    );
    rebuilding.trees.rebuild(P);
    let listed = 0;
    const counting: Side = {
      async ask(kind, body) {
        const reply = await theirs.ask(kind, body);
        if (kind === "treeKeys") listed += (reply as KeyPage).keys.length;
        return reply;
      },
    };
    assert((await meet(rebuilding, counting)).ok);
    assert(listed >= keys && listed <= 1.3 * keys + PAGE_ENTRIES, `${listed} keys were listed`);
  });
}
