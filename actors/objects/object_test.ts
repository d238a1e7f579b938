/**
 * Tests single operations on objects. `object_history_test.ts` tests whole histories.
 *
 * @module
 */

import { assert, assertEquals, assertStrictEquals } from "../runtime/testing/assert.ts";
import { crc32c } from "../runtime/crc32c.ts";
import { LIMITS } from "../runtime/limits.ts";
import { type Dot, EMPTY_CLOCK, withDot } from "./version_vector.ts";
import {
  createVersion,
  knows,
  seenAfter,
  type StoredObject,
  verifyValues,
  withoutValues,
  type Write,
} from "./object.ts";
import { includes, merge } from "./merge.ts";
import { has, NONE, withWrites } from "./replaced.ts";
import { clockOf, liveValues } from "./testing/objects.ts";

const A = "a".repeat(32);
const B = "b".repeat(32);
const C = "c".repeat(32);
const at = (actor: string, counter: number): Dot => ({ actor, counter });
const request = (n: number) => `${n}`.padStart(32, "0");

function write(n: number, dot: Dot, over: Partial<Write> = {}): Write {
  const value = over.value === undefined ? new TextEncoder().encode(`bar${n}`) : over.value;
  const crc = value === null ? 0 : crc32c(value);
  return { context: EMPTY_CLOCK, value, crc32c: crc, requestId: request(n), wallMs: n, dot, ...over };
}

function created(local: StoredObject | null, write: Write): StoredObject {
  const outcome = createVersion(local, write);
  assert(outcome.ok && outcome.applied);
  return outcome.object;
}

const dotsOf = (object: StoredObject) => object.siblings.map(({ dot }) => `${dot.actor[0]}${dot.counter}`);

Deno.test("FAULTS 29: a write whose context is older than a delete is kept, and brings no deleted value back", () => {
  const one = created(null, write(1, at(A, 1)));
  const deleted = created(one, write(2, at(A, 2), { value: null, context: one.clock }));
  assertEquals(liveValues(deleted), []);
  const stale = created(deleted, write(3, at(A, 3), { context: one.clock }));
  assertEquals(dotsOf(stale), ["a2", "a3"]);
  assertEquals(liveValues(stale).map((live) => new TextDecoder().decode(live.value)), ["bar3"]);
  assertEquals(merge(stale, one), stale);
});

Deno.test("FAULTS 31: a write and its retry through another coordinator are merged into one sibling", () => {
  const first = created(null, write(1, at(B, 1)));
  const again = created(null, write(1, at(A, 9)));
  assertEquals(dotsOf(merge(first, again)), ["a9"], "the smallest dot stays");
  const known = createVersion(first, write(1, at(C, 1)));
  assert(known.ok && !known.applied);
  assertStrictEquals(known.object, first);
  const next = created(first, write(2, at(B, 2), { context: first.clock }));
  assertEquals(dotsOf(merge(next, again)), ["b2"], "a retry of a replaced write is removed");
  const retried = createVersion(next, write(1, at(C, 1)));
  assert(retried.ok && !retried.applied);
});

Deno.test("FAULTS 31: if a retry stored a write under two version ids, a delete that has seen either id removes both", () => {
  const first = created(null, write(1, at(B, 1)));
  const again = created(null, write(1, at(A, 9)));
  const both = merge(first, again);
  assertEquals(both.siblings[0]!.also, [at(B, 1)]);
  assertEquals(merge(again, first), both);
  // The client has read the write under the dot b1. The replica where it deletes the write uses the dot a9.
  const deleted = created(both, write(2, at(C, 1), { value: null, context: first.clock }));
  assertEquals(liveValues(deleted), []);
  assertEquals(liveValues(merge(deleted, again)), []);
  // This replica does not know the dot b1. Only a merge with an object that knows it shows that the write is deleted.
  const blind = created(again, write(3, at(C, 2), { value: null, context: first.clock }));
  for (const known of [both, first]) {
    assertEquals([liveValues(merge(blind, known)), liveValues(merge(known, blind))], [[], []]);
  }
  assert(!includes(blind, both) && includes(merge(blind, both), blind));
});

Deno.test("FAULTS 31: if a retried write was stored twice and one copy was deleted, a merge drops the other copy, even after a later write", () => {
  // Seed 915992275: the retry b1 was read and deleted, while the first attempt a1 was on a node that was cut off.
  const first = created(null, write(1, at(A, 1)));
  const retried = created(null, write(1, at(B, 1)));
  const deleted = created(retried, write(2, at(B, 2), { value: null, context: retried.clock }));
  // Then a client that has read the delete writes on that node.
  const later = created(first, write(3, at(A, 2), { context: deleted.clock }));
  assertEquals(dotsOf(later), ["a1", "a2"]);
  assertEquals(dotsOf(merge(later, deleted)), ["a2"]);
  assertEquals(dotsOf(merge(deleted, later)), ["a2"]);
});

Deno.test("object: the request ids of overwritten writes, which identify retries, are still recorded after a write with a far-future timestamp", () => {
  let object = created(null, write(1, at(A, 1), { wallMs: Number.MAX_SAFE_INTEGER - 1000 }));
  for (let n = 2; n <= 3 * LIMITS.replacedRequests; n++) {
    object = created(object, write(n, at(A, n), { context: object.clock, wallMs: n }));
    assert(has(object.replaced, request(n - 1)));
  }
});

Deno.test("FAULTS 31: a retry is recognised until its key has been overwritten too often; then it becomes a sibling", () => {
  let object = created(null, write(1, at(A, 1)));
  const late = created(null, write(1, at(B, 1)));
  for (let n = 2; n <= 1 + LIMITS.replacedRequests; n++) {
    object = created(object, write(n, at(A, n), { context: object.clock }));
    assertEquals(merge(object, late).siblings.length, 1, `overwritten ${n - 1} times`);
  }
  object = created(object, write(99, at(A, 99), { context: object.clock }));
  assertEquals(object.replaced.length, 15 * LIMITS.replacedRequests);
  assertEquals(dotsOf(merge(object, late)), ["a99", "b1"]);
});

Deno.test("FAULTS 32: two writes with the same context through one coordinator become two siblings", () => {
  const one = created(null, write(1, at(A, 1)));
  const two = created(one, write(2, at(A, 2), { context: one.clock }));
  const three = created(two, write(3, at(A, 3), { context: one.clock }));
  assertEquals(dotsOf(three), ["a2", "a3"]);
  assert(verifyValues(three));
});

Deno.test("FAULTS 26: a write is refused if the object or the context already contains its new version id (dot)", () => {
  const five = created(null, write(1, at(A, 5)));
  for (const dot of [at(A, 5), at(A, 4)]) {
    const refused = createVersion(five, write(2, dot));
    assert(!refused.ok && refused.code === "future-dot");
    const byContext = createVersion(null, write(2, dot, { context: five.clock }));
    assert(!byContext.ok && byContext.code === "future-dot");
  }
});

Deno.test("FAULTS 28: above the sibling limit, writes that add a sibling are refused, but merges are not", () => {
  let full: StoredObject | null = null;
  for (let n = 1; n <= LIMITS.siblings; n++) full = created(full, write(n, at(A, n)));
  assert(full !== null);
  const refused = createVersion(full, write(999, at(A, 999)));
  assert(!refused.ok && refused.code === "too-many-siblings");
  let other: StoredObject | null = null;
  for (let n = 1; n <= LIMITS.siblings; n++) other = created(other, write(1000 + n, at(B, n)));
  assert(other !== null);
  const over = merge(full, other);
  assertEquals(over.siblings.length, 2 * LIMITS.siblings);
  const exchanged = created(over, write(4000, at(A, 4000), { context: clockOf(at(A, 1)) }));
  assertEquals(exchanged.siblings.length, 2 * LIMITS.siblings, "as many as before are not refused either");
  const half = created(over, write(5000, at(A, 5000), { context: clockOf(at(A, 50)) }));
  assertEquals(half.siblings.length, 2 * LIMITS.siblings - 49, "fewer than before is never refused");
  const resolved = created(half, write(5001, at(A, 5001), { context: half.clock }));
  assertEquals(resolved.siblings.length, 1);
});

Deno.test("limits: a write is refused if it makes an object too large, unless the object was even larger before", () => {
  const sized = (bytes: number) => ({ value: new Uint8Array(bytes), crc32c: 0 });
  const header = 9 + 24 + 43;
  const most = created(null, write(1, at(A, 1), sized(LIMITS.objectBytes - header)));
  const refused = createVersion(null, write(1, at(A, 1), sized(LIMITS.objectBytes - header + 1)));
  assert(!refused.ok && refused.code === "too-large");
  assertEquals(createVersion(most, write(2, at(A, 2))).ok, false);
  const small = created(null, write(3, at(C, 1), sized(99)));
  const over = merge(merge(most, created(null, write(2, at(B, 1), sized(9)))), small);
  const shrunk = created(over, write(4, at(C, 2), { ...sized(9), context: small.clock }));
  assertEquals(dotsOf(shrunk), ["a1", "b1", "c2"]);
  assertEquals(liveValues(created(over, write(5, at(B, 2), { value: null, context: over.clock }))), []);
});

Deno.test("limits: a write is refused if it makes the version vector of an object too long", () => {
  const actors = Array.from({ length: LIMITS.newClockEntries }, (_, n) => at(`${n}`.padStart(32, "0"), 1));
  const refused = createVersion(null, write(1, at(A, 1), { context: actors }));
  assert(!refused.ok && refused.code === "too-large");
  const full = created(null, write(1, at(A, 1), { context: actors.slice(1) }));
  assertEquals(created(full, write(2, at(A, 2))).siblings.length, 2);
  const over = merge(full, created(null, write(3, at(B, 1))));
  assertEquals(createVersion(over, write(4, at(C, 1))).ok, false);
  assertEquals(created(over, write(4, at(B, 2))).siblings.length, 3);
});

Deno.test("new version: the time at which a value expires is stored in whole milliseconds, and returned to readers", () => {
  const expiryOf = (expiresMs: number) =>
    liveValues(created(null, write(1, at(A, 1), { expiresMs })))[0]!.expiresMs;
  assertEquals([5.7, 0, -3].map(expiryOf), [5, 0, 0]);
  const forever = created(null, write(1, at(A, 1)));
  assertEquals(["expiresMs" in forever.siblings[0]!, "expiresMs" in liveValues(forever)[0]!], [false, false]);
});

Deno.test("object: verifyValues() detects a value that does not match its checksum", () => {
  const one = created(null, write(1, at(A, 1)));
  assert(verifyValues(one));
  const good = one.siblings[0]!;
  const bad = { ...good, value: new TextEncoder().encode("baz1") };
  for (const siblings of [[bad], [bad, good], [good, bad]]) assert(!verifyValues({ ...one, siblings }));
});

Deno.test("new version: a client's next write replaces its own last write, but no sibling that it has not read", () => {
  const write = (n: number, own?: Dot): Write => ({
    ...{ context: EMPTY_CLOCK, value: Uint8Array.of(n), crc32c: crc32c(Uint8Array.of(n)), wallMs: n },
    ...{ requestId: `${n}`.padStart(32, "0"), dot: { actor: "a", counter: n }, ...(own && { own }) },
  });
  const after = (local: StoredObject | null, next: Write) => {
    const created = createVersion(local, next);
    assert(created.ok);
    return created.object;
  };
  const stranger = after(null, write(1));
  const first = after(stranger, write(2));
  const seen = seenAfter(first, { clock: EMPTY_CLOCK }, write(2).requestId);
  assertEquals(seen, { clock: EMPTY_CLOCK, own: { actor: "a", counter: 2 } });
  const second = after(first, write(3, seen.own));
  assertEquals(second.siblings.map(({ requestId }) => requestId), [request(1), request(3)]);
  assertEquals(seenAfter(after(null, write(1)), { clock: EMPTY_CLOCK }, write(1).requestId), {
    clock: stranger.clock,
  });
  // Write 4 has replaced the client's write. The client has not seen write 4, so its next write must keep it.
  const replaced = after(stranger, { ...write(4), context: stranger.clock });
  assertEquals(seenAfter(replaced, { clock: EMPTY_CLOCK }, write(1).requestId), { clock: EMPTY_CLOCK });
});

Deno.test("object: withoutValues() removes the values and keeps the versions", () => {
  const value = new Uint8Array(10_000);
  const write = { context: EMPTY_CLOCK, value, crc32c: crc32c(value), wallMs: 1, requestId: "1".repeat(32) };
  const created = createVersion(null, { ...write, dot: { actor: "a", counter: 1 } });
  assert(created.ok);
  const short = withoutValues(created.object);
  assertEquals(short.clock, created.object.clock);
  assert(verifyValues(short) && knows(short, write.requestId));
  assertEquals(liveValues(short), []);
});

Deno.test("merge: a write is not lost if the context of its retry already contains the first attempt", () => {
  for (const [one, other] of [[A, B], [B, A]] as const) {
    const first = created(null, write(1, at(one, 1)));
    // A coordinator that does not have the object cannot know that this is a retry.
    const again = created(null, write(1, at(other, 1), { context: first.clock }));
    const both = merge(first, again);
    assertEquals(both.siblings, [{ ...first.siblings[0]!, dot: at(A, 1), also: [at(B, 1)] }]);
    assertEquals(merge(again, first), both);
    for (const part of [first, again]) assertEquals([merge(both, part), merge(part, both)], [both, both]);
  }
});

Deno.test("merge: the siblings of both objects are sorted by their version ids (dots)", () => {
  const one = created(created(null, write(1, at(A, 1))), write(2, at(C, 1)));
  const other = created(null, write(3, at(B, 1)));
  for (const merged of [merge(one, other), merge(other, one)]) {
    assertEquals(dotsOf(merged), ["a1", "b1", "c1"]);
  }
});

Deno.test("merge: a write that was stored under several version ids (dots) becomes one sibling", () => {
  const retried = created(null, write(1, at(A, 1), { wallMs: 70 }));
  const here = created(created(null, write(1, at(C, 1), { wallMs: 30 })), write(2, at(B, 1)));
  const third = created(null, write(1, at(C, 9), { wallMs: 50 }));
  for (const merged of [merge(here, retried), merge(retried, here)]) {
    assertEquals(dotsOf(merged), ["a1", "b1"]);
    assertEquals([merged.siblings[0]!.also, merged.siblings[0]!.wallMs], [[at(C, 1)], 70]);
    assertEquals([merge(merged, retried), merge(retried, merged)], [merged, merged]);
    assertEquals(
      dotsOf(created(merged, write(3, at(C, 2)))),
      ["a1", "b1", "c2"],
      "a write without a context replaces nothing",
    );
  }
  // Two writes were retried in the opposite order.
  const inOrder = created(created(null, write(1, at(B, 1))), write(2, at(B, 2)));
  const again = created(created(null, write(2, at(A, 1))), write(1, at(A, 2)));
  assertEquals([merge(inOrder, again), merge(again, inOrder)].map(dotsOf), [["a1", "a2"], ["a1", "a2"]]);
  // Two replicas know different dots of the write.
  const second = created(null, write(1, at(B, 5)));
  const [one, other] = [merge(retried, second), merge(retried, third)];
  for (const merged of [merge(one, other), merge(other, one)]) {
    assertEquals(merged.siblings.map(({ dot, also }) => [dot, also]), [[at(A, 1), [at(B, 5), at(C, 9)]]]);
  }
});

Deno.test("merge: if two replicas applied the same two writes in opposite order, both writes become siblings", () => {
  const inTurn = (actor: string, ...requests: number[]) =>
    requests.reduce<StoredObject | null>((object, n, i) => {
      return created(object, write(n, at(actor, 1 + i), { context: object?.clock ?? EMPTY_CLOCK }));
    }, null)!;
  assertEquals(dotsOf(merge(inTurn(A, 1, 2), inTurn(B, 2, 1))), ["a2", "b2"]);
});

// This test records a fault, and not the wanted behaviour: write 1 or write 2 should survive. The fault cannot occur if
// the client fetches the context once and sends it with every attempt, but that costs each `set` a second round trip.
Deno.test("known fault: if two retried writes overwrite each other, a third sibling removes both (seed 9903377)", () => {
  const inTurn = (actor: string, first: number, second: number) => {
    const object = created(null, write(first, at(actor, 1)));
    return created(object, write(second, at(actor, 2), { context: object.clock }));
  };
  const both = merge(inTurn(A, 1, 2), inTurn(B, 2, 1));
  assertEquals(dotsOf(merge(both, created(null, write(3, at(C, 1))))), ["c1"]);
});

Deno.test("includes(a, b): it is false if merging b into a would add clock entries or remove a sibling", () => {
  const one = created(null, write(1, at(A, 1)));
  const two = created(one, write(2, at(A, 2)));
  assert(includes(one, { ...one }) && includes(two, one) && !includes(one, two));
  assert(!includes(one, { ...one, clock: withDot(one.clock, at(C, 1)) }));
  // The result is also false if the merge cannot add an old id, because the list is full of newer ids.
  const young = Array.from({ length: LIMITS.replacedRequests }, (_, n) => {
    return { requestId: request(100 + n), wallMs: 99 };
  });
  const full = { ...two, replaced: withWrites(NONE, young) };
  const less = { ...two, siblings: two.siblings.slice(0, 1) };
  assertEquals([dotsOf(merge(full, less)), includes(full, less)], [["a1"], false]);
});

Deno.test("merge: the result keeps the ids of overwritten writes from both objects", () => {
  const knownOf = (object: StoredObject) => [1, 2, 3, 4].filter((n) => has(object.replaced, request(n)));
  // On each of two replicas a different write was replaced. Both now hold the same sibling and the same clock.
  const first = created(null, write(1, at(A, 1)));
  const second = created(null, write(2, at(B, 1)));
  const last = write(3, at(C, 1), { context: [...first.clock, ...second.clock] });
  const [here, there] = [created(first, last), created(second, last)];
  assertEquals([here.clock, here.siblings], [there.clock, there.siblings]);
  assertEquals([knownOf(here), knownOf(there)], [[1], [2]]);
  for (const [a, b] of [[here, there], [there, here]] as const) {
    assert(!includes(a, b), "the other object knows more replaced requests");
    assertEquals(knownOf(merge(a, b)), [1, 2]);
  }
  // This replica never had the write that was replaced. It learns the id when it merges an object that has it.
  const blind = created(null, write(4, at(C, 2), { context: first.clock }));
  assertEquals(knownOf(blind), []);
  assertEquals([knownOf(merge(blind, first)), knownOf(merge(first, blind))], [[1], [1]]);
  // A merge with an object that has no list keeps the list.
  assertEquals(knownOf(merge(here, created(null, write(4, at(B, 2))))), [1]);
});
