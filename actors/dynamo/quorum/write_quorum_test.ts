import * as fc from "fast-check";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { fails } from "../../../storage/util/testing/properties.ts";
import { EMPTY_VECTOR } from "../object/version_vector.ts";
import { createVersion } from "../object/object.ts";
import { encodeObject } from "../object/codec.ts";
import type { WriteAnswer, WriteRefusal } from "./answers.ts";
import { type QuorumOptions, ReadQuorum } from "./read_quorum.ts";
import { WriteQuorum } from "./write_quorum.ts";

const REPLICAS = ["n0", "n1", "n2", "n3"];

const refusal: fc.Arbitrary<WriteAnswer> = fc.record({
  ok: fc.constant(false as const),
  code: fc.constantFrom<WriteRefusal>("wrong-epoch", "overloaded", "unavailable", "corrupt", "ring-changing"),
  definite: fc.boolean(),
});
const answer = fc.oneof(fc.constant<WriteAnswer>({ ok: true }), refusal);
const answers = fc.array(fc.tuple(fc.nat({ max: 4 }), answer), { maxLength: 8 });

type Quorum = Pick<WriteQuorum, "add" | "enough" | "impossible" | "silent" | "failure" | "answered">;
type Make = (options: QuorumOptions) => Quorum;
const real: Make = (options) => new WriteQuorum(options);

/** After every answer, the quorum must agree with a simple model: a list of the first answer of each replica. */
function countsLikeTheModel(make: Make) {
  return fc.property(fc.integer({ min: 1, max: 4 }), answers, (needed, answers) => {
    const quorum = make({ needed, replicas: REPLICAS });
    const first = new Map<number, WriteAnswer>();
    for (const [index, answer] of answers) {
      quorum.add(`n${index}`, answer);
      if (index < REPLICAS.length && !first.has(index)) first.set(index, answer);
      const all = [...first.values()];
      const good = all.filter((answer) => answer.ok).length;
      assertEquals(quorum.answered, good);
      assertEquals(quorum.enough(), good >= needed);
      assertEquals(quorum.impossible(), good + (REPLICAS.length - first.size) < needed);
      assertEquals(quorum.silent(), REPLICAS.filter((_, index) => !first.has(index)));
      if (quorum.enough()) continue;
      const failure = quorum.failure();
      const noneKept = all.length === REPLICAS.length && all.every((answer) => !answer.ok && answer.definite);
      assertEquals(failure.definite, noneKept);
      assertEquals([failure.answered, failure.needed], [good, needed]);
      assertEquals(failure.code === "timeout", !quorum.impossible());
      const busy =
        all.filter((answer) => !answer.ok && answer.definite && answer.code === "overloaded").length;
      const wouldDo = good + busy + (REPLICAS.length - first.size) >= needed;
      assertEquals(failure.code === "overloaded", quorum.impossible() && wouldDo);
      if (failure.code === "ring-changing") assert(failure.definite);
    }
  });
}

/**
 * R + W > N: every read that meets its quorum returns an acknowledged write, whichever replicas failed. No read
 * returns a write that definitely failed.
 */
function acknowledgedIsRead(make: Make) {
  const some = fc.shuffledSubarray(["a", "b", "c"]);
  return fc.property(some, some, (keep, read) => {
    const value = encodeUtf8("bar");
    const dot = { writerId: "a".repeat(32), counter: 1 };
    const requestId = "1".repeat(32);
    const outcome = createVersion(null, {
      context: EMPTY_VECTOR,
      value,
      crc32c: crc32c(value),
      requestId,
      wallMs: 0,
      dot,
    });
    assert(outcome.ok);
    const object = encodeObject(outcome.object);
    const write = make({ needed: 2, replicas: ["a", "b", "c"] });
    for (const replica of ["a", "b", "c"]) {
      const kept = keep.includes(replica);
      write.add(replica, kept ? { ok: true } : { ok: false, code: "unavailable", definite: true });
    }
    const reading = new ReadQuorum({ needed: 2, replicas: ["a", "b", "c"] });
    for (const replica of read) {
      reading.add(replica, { ok: true, object: keep.includes(replica) ? object : null });
    }
    if (write.enough() && reading.enough()) assertEquals(reading.response(), outcome.object);
    if (!write.enough() && write.failure().definite) assertEquals(reading.response(), null);
  });
}

Deno.test("write quorum: it counts acknowledgements and refusals exactly as a simple model does", async () => {
  await fc.assert(countsLikeTheModel(real), { numRuns: 5000 });
});

Deno.test("write quorum: reads find every acknowledged write, and never a write that was definitely refused", async () => {
  await fc.assert(acknowledgedIsRead(real), { numRuns: 1000 });
});

class AcknowledgesBeforeW extends WriteQuorum {
  readonly #enough: number;

  constructor(options: QuorumOptions) {
    super(options);
    this.#enough = options.needed - 1;
  }

  override enough(): boolean {
    return this.answered >= this.#enough;
  }
}

class SaysDefiniteAtOnce extends WriteQuorum {
  override failure() {
    return { ...super.failure(), definite: true };
  }
}

class CountsRefusals extends WriteQuorum {
  override add(replica: string, answer: WriteAnswer): void {
    super.add(replica, answer.ok || answer.definite ? answer : { ok: true });
  }
}

Deno.test("write quorum: planted bug is detected: a write is acknowledged before W replicas have it", async () => {
  assert(await fails(countsLikeTheModel((options) => new AcknowledgesBeforeW(options))));
  assert(await fails(acknowledgedIsRead((options) => new AcknowledgesBeforeW(options))));
});

Deno.test("write quorum: planted bug is detected: a write is reported as not done although one replica has it", async () => {
  assert(await fails(countsLikeTheModel((options) => new SaysDefiniteAtOnce(options))));
  assert(await fails(acknowledgedIsRead((options) => new SaysDefiniteAtOnce(options))));
});

Deno.test("write quorum: planted bug is detected: a failure with an unknown outcome counts as an acknowledgement", async () => {
  assert(await fails(countsLikeTheModel((options) => new CountsRefusals(options))));
});

Deno.test("FAULTS 30: if replicas stay silent, the write times out, and the error says that it may have happened", () => {
  const quorum = new WriteQuorum({ needed: 2, replicas: ["a", "b", "c"] });
  quorum.add("a", { ok: true });
  const { code, definite, message } = quorum.failure();
  assertEquals([code, definite], ["timeout", false]);
  assertEquals(
    message,
    "1 of 2 needed replicas acknowledged the write (a ok, b no answer yet, c no answer yet)",
  );
});

Deno.test("write quorum: if all replicas refuse a write for the same temporary reason, the error names that reason", () => {
  const failureOf = (...codes: WriteRefusal[]) => {
    const quorum = new WriteQuorum({ needed: 2, replicas: ["a", "b"] });
    codes.forEach((code, index) => quorum.add("ab"[index]!, { ok: false, code, definite: true }));
    return quorum.failure().code;
  };
  assertEquals(failureOf("overloaded", "overloaded"), "overloaded");
  assertEquals(failureOf("wrong-epoch", "ring-changing"), "ring-changing");
  assertEquals(failureOf("overloaded", "ring-changing"), "quorum-unmet");
  assertEquals(failureOf("unavailable", "unavailable"), "quorum-unmet");
  assertEquals(failureOf("overloaded"), "overloaded", "the other replica may still acknowledge");
});

Deno.test("write quorum: W = 0 throws an error", () => {
  assertThrows(() => new WriteQuorum({ needed: 0, replicas: ["a"] }), RangeError);
  const others = { needed: 0, replicas: ["b"] };
  assertThrows(() => new WriteQuorum({ needed: 1, replicas: ["a"], others }), RangeError);
});

const OK: WriteAnswer = { ok: true };
const LOST: WriteAnswer = { ok: false, code: "unavailable", definite: false };
const REFUSED: WriteAnswer = { ok: false, code: "hints-full", definite: true };

Deno.test("fallbacks: hints on fallbacks do not count while the key's own replicas can still reach W", () => {
  const quorum = new WriteQuorum({ needed: 2, replicas: ["a", "b", "c"], sloppy: true });
  quorum.add("c", LOST);
  quorum.doubt("c");
  assertEquals(quorum.wanting(), ["c"]);
  quorum.addFallback("x", "c");
  assertEquals([quorum.wanting(), quorum.silentFallbacks()], [[], [["x", "c"]]]);
  quorum.add("a", OK);
  quorum.add("x", OK);
  assertEquals([quorum.enough(), quorum.impossible()], [false, false]);
  quorum.add("b", OK);
  assertEquals([quorum.enough(), quorum.isSloppy], [true, false]);
});

Deno.test("fallbacks: if too few replicas are left to reach W, one fallback counts for each missing replica", () => {
  const quorum = new WriteQuorum({ needed: 2, replicas: ["a", "b", "c"], sloppy: true });
  for (const [replica, fallback] of [["b", "x"], ["c", "y"]] as const) quorum.addFallback(fallback, replica);
  quorum.add("x", OK);
  assert(!quorum.enough());
  quorum.addFallback("z", "b");
  quorum.add("z", OK); // a fallback for the same replica as x
  assert(!quorum.enough());
  quorum.add("a", OK);
  assert(quorum.enough() && quorum.isSloppy);
});

Deno.test("fallbacks: hints on fallbacks never count towards a strict write quorum", () => {
  const strict = new WriteQuorum({ needed: 2, replicas: ["a", "b", "c"] });
  for (const [replica, fallback] of [["b", "x"], ["c", "y"]] as const) {
    strict.add(replica, LOST);
    strict.addFallback(fallback, replica);
    strict.add(fallback, OK);
  }
  strict.add("a", OK);
  assert(!strict.enough() && strict.impossible());
  assertEquals([strict.failure().answered, strict.failure().definite], [1, false]);
  const sloppy = new WriteQuorum({ needed: 1, replicas: ["a"], sloppy: true });
  sloppy.add("a", { ok: false, code: "unavailable", definite: true });
  sloppy.addFallback("x", "a");
  assert(!sloppy.impossible());
  sloppy.add("x", REFUSED);
  assert(sloppy.impossible() && sloppy.failure().definite);
  assertEquals(sloppy.wanting(), ["a"]);
});

Deno.test("fallbacks: a replica whose fallback does not answer can be given another fallback", () => {
  const quorum = new WriteQuorum({ needed: 1, replicas: ["a"], sloppy: true });
  quorum.addFallback("x", "a");
  assertEquals([quorum.wanting(), quorum.wanting(true)], [[], ["a"]]);
  quorum.add("x", OK);
  assertEquals(quorum.wanting(true), []);
});

Deno.test("fallbacks: each replica that is down and lacks the write needs a fallback of its own", () => {
  const quorum = new WriteQuorum({ needed: 2, replicas: ["a", "b", "c"], sloppy: true });
  for (const replica of ["a", "b"]) quorum.doubt(replica);
  assertEquals(quorum.wanting(), ["a", "b"]);
  quorum.add("b", OK);
  assertEquals(quorum.wanting(), ["a"]);
  quorum.addFallback("x", "no replica");
  assertEquals(quorum.fallbacks(), []);
  quorum.addFallback("x", "a");
  quorum.addFallback("x", "c");
  assertEquals(quorum.silentFallbacks(), [["x", "a"]]);
  quorum.addFallback("y", "c");
  quorum.add("y", OK);
  assertEquals(quorum.wanting(true), ["a"]);
});

Deno.test("fallbacks: if a replica and its fallback are unreachable, the write fails with an unknown outcome", () => {
  const quorum = new WriteQuorum({ needed: 1, replicas: ["a"], sloppy: true });
  const isLost = (node: string) => node === "a";
  assertEquals([quorum.impossible(), quorum.impossible(isLost)], [false, true]);
  quorum.addFallback("x", "a");
  assertEquals([quorum.impossible(isLost), quorum.impossible(() => true)], [false, true]);
  quorum.add("a", REFUSED);
  assertEquals(quorum.failure(() => true).definite, false);
});

Deno.test("fallbacks: while a partition moves, a write is sloppy if either list of owners needs a fallback", () => {
  const lists = [["a", "b", "c"], ["b", "c", "d"]].map((replicas) => ({ needed: 2, replicas }));
  for (const [first, others] of [lists, lists.toReversed()]) {
    const quorum = new WriteQuorum({ ...first!, others: others!, sloppy: true });
    for (const replica of ["a", "b"]) quorum.doubt(replica);
    for (const replica of ["c", "d"]) quorum.add(replica, OK);
    assertEquals([quorum.enough(), quorum.wanting()], [false, ["b", "a"]]);
    quorum.addFallback("x", "b");
    quorum.add("x", OK);
    assert(quorum.enough() && quorum.isSloppy);
  }
});

Deno.test("write quorum: a moving partition has two quorums (old and new owners); a failed write reports the one that lacks more answers", () => {
  const answered = (replicas: string[], others: QuorumOptions, ...kept: string[]) => {
    const quorum = new WriteQuorum({ needed: 2, replicas, others });
    for (const replica of kept) quorum.add(replica, OK);
    return quorum.failure().answered;
  };
  assertEquals(answered(["a", "b"], { needed: 2, replicas: ["b", "c"] }, "a", "b"), 1);
  assertEquals(answered(["a", "b"], { needed: 2, replicas: ["b", "c"] }, "b", "c"), 1);
  assertEquals(
    answered(["a", "b"], { needed: 1, replicas: ["c"] }, "a"),
    1,
    "both lists lack one acknowledgement",
  );
});

Deno.test("write quorum: while a partition moves, W old owners and W new owners must acknowledge a write", async () => {
  const names = ["a", "b", "c", "d", "e"];
  const list = fc.uniqueArray(fc.constantFrom(...names), { minLength: 1, maxLength: 4 });
  const answers = fc.array(fc.tuple(fc.constantFrom(...names), fc.boolean()), { maxLength: 8 });
  await fc.assert(
    fc.property(list, list, fc.integer({ min: 1, max: 3 }), answers, (before, after, w, said) => {
      const needing = (replicas: string[]) => ({ needed: Math.min(w, replicas.length), replicas });
      const quorum = new WriteQuorum({ ...needing(before), others: needing(after) });
      const first = new Map<string, boolean>();
      for (const [replica, ok] of said) {
        quorum.add(replica, ok ? { ok } : { ok, code: "unavailable", definite: true });
        if (!first.has(replica)) first.set(replica, ok);
      }
      const count = (replicas: string[], isGood: (ok: boolean | undefined) => boolean) =>
        replicas.filter((replica) => isGood(first.get(replica))).length;
      const lists = [before, after].map(needing);
      assertEquals(
        quorum.enough(),
        lists.every((list) => count(list.replicas, (ok) => ok === true) >= list.needed),
      );
      assertEquals(
        quorum.impossible(),
        lists.some((list) => count(list.replicas, (ok) => ok !== false) < list.needed),
      );
      const all = new Set([...before, ...after]);
      assertEquals(new Set(quorum.silent()), new Set([...all].filter((replica) => !first.has(replica))));
    }),
  );
});

/** A node's first letter names its machine. */
const ON_MACHINES = { needed: 2, sloppy: true, machines: (node: string) => node[0]! };

Deno.test("machines: two owners are enough, even if they share a machine", () => {
  const quorum = new WriteQuorum({ ...ON_MACHINES, replicas: ["a1", "a2", "b1"] });
  quorum.addFallback("a3", "b1");
  for (const node of ["a1", "a3"]) quorum.add(node, OK);
  assertEquals([quorum.enough(), quorum.impossible((node) => node === "b1")], [false, false]);
  quorum.add("a2", OK);
  assert(quorum.enough() && !quorum.isSloppy);
});

Deno.test("machines: each quorum of a move that counts a fallback needs two machines", () => {
  const lists = [["a1", "b1", "c1"], ["a1", "b1", "d1"]].map((replicas) => ({ needed: 2, replicas }));
  for (const [first, others] of [lists, lists.toReversed()]) {
    const quorum = new WriteQuorum({ ...ON_MACHINES, ...first!, others: others! });
    quorum.addFallback("a2", "b1");
    quorum.addFallback("a3", "c1");
    for (const node of ["a1", "a2", "a3", "d1"]) quorum.add(node, OK);
    assertEquals([quorum.enough(), quorum.answered, quorum.impossible(() => true)], [false, 1, true]);
    assert(quorum.failure().message.endsWith("nodes on the same machine count as one replica"));
    assertEquals(quorum.crowding(), { replica: "b1", holders: ["a1", "a2", "a3"] });
    quorum.addFallback("d2", "b1");
    assertEquals([quorum.crowding(), quorum.crowding(["d2"])?.replica], [null, "b1"]);
    quorum.add("d2", OK);
    assert(quorum.enough());
  }
});
