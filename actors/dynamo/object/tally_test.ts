/**
 * Tests counters in random histories of increments, other writes, exchanges, lost disks and collections. A simple model
 * knows every event, and which events its writer had seen.
 *
 * @module
 */

import fc from "fast-check";
import { decodeUtf8, encodeUtf8, equalBytes } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { descends, EMPTY_VECTOR, withDot } from "./version_vector.ts";
import type { CausalContext } from "./context.ts";
import { decodeObject, encodeObject } from "./codec.ts";
import { shownValues } from "./conflicts.ts";
import { isDeleted, withoutHistory } from "./history.ts";
import { merge } from "./merge.ts";
import { causalContextOf, createVersion, type Sibling, type StoredObject, type Write } from "./object.ts";
import { counted, isCounting } from "./tally.ts";
import { writeTimeOf } from "./age.ts";
import { decodeTally, encodeTally, type Tally } from "./tally_codec.ts";

/** The functions under test. A test plants a bug by replacing one of them. */
const CORE = {
  createVersion,
  merge,
  withoutHistory,
  actorAfterWipe: (wipes: number) => `${wipes}`.padStart(32, "0"),
};
type Core = typeof CORE;

type Step =
  | { readonly kind: "add"; readonly at: number; readonly amount: number }
  | {
    readonly kind: "set";
    readonly at: number;
    readonly value: string | null;
    readonly ttlMs: number | null;
  }
  | { readonly kind: "expire"; readonly at: number; readonly ttlMs: number | null }
  | { readonly kind: "read"; readonly from: readonly number[] }
  | { readonly kind: "sync"; readonly from: number; readonly to: number }
  | { readonly kind: "wait" | "agree" }
  | { readonly kind: "wipe" | "collect" | "remove expired"; readonly at: number };

const at = fc.nat({ max: 3 });
const ttlMs = fc.option(fc.constantFrom(5, 50), { freq: 2 });
const value = fc.oneof({ weight: 5, arbitrary: fc.constantFrom("100", "2000", null) }, {
  weight: 1,
  arbitrary: fc.constant("text"),
});
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({ kind: fc.constant("add"), at, amount: fc.integer({ min: -3, max: 9 }) }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("set"), at, value, ttlMs }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("expire"), at, ttlMs }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant("read"), from: fc.uniqueArray(at, { minLength: 1 }) }),
  },
  { weight: 5, arbitrary: fc.record({ kind: fc.constant("sync"), from: at, to: at }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constantFrom("wait", "agree") }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("wipe"), at }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom("collect", "remove expired"), at }) },
);
const steps = fc.array(step, { maxLength: 40, size: "max" });

/** An increment, or a value that was set. `sees` are the increments that no longer count because of it. */
type Event =
  | { readonly kind: "add"; readonly amount: number }
  | {
    readonly kind: "value";
    readonly value: string | null;
    readonly age: number;
    readonly changed: number;
    readonly expires: number;
    readonly sees: ReadonlySet<string>;
  };
type ValueEvent = Event & { kind: "value" };
type Known = ReadonlySet<string>;

interface Replica {
  object: StoredObject | null;
  known: Known;
  writerId: string;
  counter: number;
}

/** Four replicas of one key, and the model. */
class World {
  readonly replicas: Replica[] = ["c", "a", "d", "b"].map((letter) => {
    return { object: null, known: new Set(), writerId: letter.repeat(32), counter: 0 };
  });
  now = 1000;
  readonly #core: Core;
  readonly #events = new Map<string, Event>();
  /** Maps the request id of each version to the events that this version includes. */
  readonly #versions = new Map<string, Known>();
  /** Maps the request id of each version to its value, and to the time of the last set or change that it knows. */
  readonly #bases = new Map<string, { readonly base: ValueEvent | undefined; readonly changed: number }>();
  #context: { readonly seen: CausalContext; readonly known: Known } = {
    seen: { vector: EMPTY_VECTOR },
    known: new Set(),
  };
  /** Events that only an outlived tombstone included. They count again only if another version brings them back. */
  readonly #ignored = new Set<string>();
  /** The deletes of the expirer. */
  readonly #expiries = new Set<string>();
  readonly #expiryChanges = new Set<string>();
  #agreed: StoredObject | null = null;
  #count = 0;

  constructor(core: Core) {
    this.#core = core;
  }

  step(step: Step): void {
    this.now++;
    switch (step.kind) {
      case "add":
        return this.#add(this.replicas[step.at]!, step.amount);
      case "set":
        return this.#set(this.replicas[step.at]!, step.value, this.#expiry(step.ttlMs));
      case "expire":
        return this.#expire(this.replicas[step.at]!, this.#expiry(step.ttlMs));
      case "read":
        return this.#read(step.from.map((n) => this.replicas[n]!));
      case "sync":
        return this.sync(this.replicas[step.from]!, this.replicas[step.to]!);
      case "wait":
        this.now += 20;
        return;
      case "agree":
        this.exchange();
        this.#agreed = this.replicas[0]!.object;
        this.#renewContext(this.#agreed);
        return;
      case "collect":
        return this.#collect(this.replicas[step.at]!);
      case "remove expired":
        return this.#removeExpired(this.replicas[step.at]!);
      case "wipe": {
        const replica = this.replicas[step.at]!;
        this.#count++;
        Object.assign(replica, { object: null, known: new Set(), counter: 0 });
        replica.writerId = this.#core.actorAfterWipe(this.#count) || replica.writerId;
      }
    }
  }

  /**
   * After the increments have been added up, nobody knows which of them a client has seen that has seen only some. So
   * the model has no such clients. The same holds for a client that has missed a change of the expiry time: the sum
   * carries the time of that change, so it looks like a new increment of 0.
   */
  #renewContext(agreed: StoredObject | null): void {
    const { seen, known } = this.#context;
    const all = this.replicas[0]!.known;
    const isCurrent = this.#adds(all).union(this.#expiryChanges.intersection(all)).isSubsetOf(known);
    if (seen.tally !== undefined && !isCurrent && agreed !== null && !isDeleted(agreed)) {
      this.#read(this.replicas);
    }
  }

  sync(from: Replica, to: Replica): void {
    if (from.object === null) return;
    to.object = to.object === null ? from.object : this.#core.merge(to.object, from.object);
    to.known = to.known.union(from.known);
  }

  /** All replicas exchange their objects, and are equal after that. */
  exchange(): void {
    const [first, ...others] = this.replicas;
    for (const other of others) this.sync(other, first!);
    for (const other of others) this.sync(first!, other);
  }

  /** Returns the value that a replica shows to a reader; null if the key does not exist. */
  shown({ object }: Replica): string | null {
    if (object === null) return null;
    const { values } = shownValues("last-write-wins", object, () => 1000 * this.now);
    return values.length === 0 ? null : decodeUtf8(values[0]!.value);
  }

  /** Returns the value that the replica must show according to the model. */
  expected(replica: Replica): string | null {
    const known = this.#withRestart(replica);
    const base = this.#base(known);
    if (base !== undefined && base.expires <= this.now) return null;
    const open = this.#open(known);
    if (open.length === 0 || base?.value === "text") return base?.value ?? null;
    const sum = open.reduce((sum, { amount }) => sum + amount, Number(base?.value ?? 0));
    return `${sum}`;
  }

  /**
   * The events that a replica knows. If the value has expired, but another version got increments after the expiry,
   * one more event sets the counter to 0. It resets only the increments that the expired versions include.
   */
  #withRestart(replica: Replica): Known {
    const { object } = replica;
    const known = this.#withoutOutlived(replica.known, object?.siblings ?? []);
    const base = this.#base(known);
    if (object === null || base === undefined || base.expires > this.now) return known;
    const expiredMs = 1000 * base.expires;
    const isLater = ({ tally, tombstone, wallMs, expiresMs = Infinity }: Sibling) =>
      tally !== undefined && !tombstone && wallMs > expiredMs && expiresMs > wallMs;
    const eventsOf = (siblings: readonly Sibling[]): Known =>
      this.#withoutOutlived(
        new Set(siblings.flatMap(({ requestId }) => [...this.#versions.get(requestId)!])),
        siblings,
      );
    const later = eventsOf(object.siblings.filter(isLater));
    const sees = this.#adds(eventsOf(object.siblings.filter((one) => !isLater(one))));
    const expires = this.#base(later)?.expires ?? Infinity;
    const id = `restart ${this.#events.size}`;
    const changed = Math.max(base.changed, expiredMs) + 1;
    this.#events.set(id, { kind: "value", value: "0", age: base.age, changed, expires, sees });
    const restarted = known.union(new Set([id]));
    return later.size > 0 && this.#open(restarted).length > 0 ? restarted : known;
  }

  /**
   * Of concurrent changes of one value's expiry time, the latest expiry time counts. So a value event no longer counts
   * if another sibling outlives its version. The resets of such an event stay, unless it is the expirer's delete.
   */
  #withoutOutlived(known: Known, siblings: readonly Sibling[]): Known {
    if (siblings.length === 0) return known;
    const outlives = (a: Sibling, b: Sibling) => {
      const [mine, theirs] = [this.#bases.get(a.requestId)!, this.#bases.get(b.requestId)!];
      const isUnseen = mine.changed === a.wallMs || mine.changed > theirs.changed;
      return !a.tombstone && a.writtenAtMs === writeTimeOf(b) &&
        (a.expiresMs ?? Infinity) > (b.expiresMs ?? Infinity) &&
        isUnseen;
    };
    const staying = siblings.filter((one) => !siblings.some((by) => outlives(by, one)));
    const bases = staying.map(({ requestId }) => this.#bases.get(requestId)!.base);
    const deletes = siblings.filter((one) => one.tombstone && !staying.includes(one));
    const others = siblings.filter((one) => !deletes.includes(one));
    const included = new Set(others.flatMap(({ requestId }) => [...this.#versions.get(requestId)!]));
    for (const id of deletes.length > 0 ? known.difference(included) : []) {
      if (this.#expiries.has(id)) this.#ignored.add(id);
    }
    const counting = [...known].filter((id) => !this.#ignored.has(id) || included.has(id));
    return new Set(counting.map((id) => {
      const event = this.#events.get(id)!;
      if (event.kind === "add" || event.age < 0 || bases.includes(event)) return id;
      this.#events.set(`${id} outlived`, { ...event, age: -1 }); // older than every value, so only its resets count
      return `${id} outlived`;
    }));
  }

  #base(known: Known): ValueEvent | undefined {
    const values = [...known].map((id) => this.#events.get(id)!).filter((one) => one.kind === "value");
    const crcOf = ({ value }: ValueEvent) => value === null ? 0 : crc32c(encodeUtf8(value));
    return values.sort((a, b) =>
      b.age - a.age || b.changed - a.changed || crcOf(b) - crcOf(a) || (b.expires > a.expires ? 1 : -1)
    )[0];
  }

  /** The increments that still count. */
  #open(known: Known): (Event & { kind: "add" })[] {
    const events = [...known].map((id) => [id, this.#events.get(id)!] as const);
    const isSeen = (id: string) => events.some(([, event]) => event.kind === "value" && event.sees.has(id));
    return events.flatMap(([id, event]) => event.kind === "add" && !isSeen(id) ? [event] : []);
  }

  #adds(known: Known): Known {
    return new Set([...known].filter((id) => this.#events.get(id)!.kind === "add"));
  }

  #expiry(ttlMs: number | null): number {
    return ttlMs === null ? Infinity : this.now + ttlMs;
  }

  #createVersion(
    replica: Replica,
    write: Partial<Write>,
    expires = Infinity,
  ): { id: string; wallMs: number } | null {
    const requestId = (++this.#count + 0x1000).toString(16).padStart(32, "0");
    const outcome = this.#core.createVersion(replica.object, {
      ...{ context: EMPTY_VECTOR, value: null, crc32c: write.value ? crc32c(write.value) : 0, requestId },
      ...{
        wallMs: 1000 * (this.now + this.#count % 3) + this.#count,
        nowMs: 1000 * this.now,
        ...(expires < Infinity && { expiresMs: 1000 * expires }),
      },
      dot: { writerId: replica.writerId, counter: ++replica.counter },
      ...write,
    });
    if (!outcome.ok) return null;
    replica.object = outcome.object;
    const { wallMs } = outcome.object.siblings.find((sibling) => sibling.requestId === requestId)!;
    return { id: requestId, wallMs };
  }

  #learn(replica: Replica, id: string, event: Event): void {
    this.#events.set(id, event);
    replica.known = replica.known.union(new Set([id]));
    this.#versions.set(id, replica.known);
    const base = event.kind === "value" ? event : this.#base(replica.known);
    this.#bases.set(id, { base, changed: base?.changed ?? 0 });
  }

  #add(replica: Replica, amount: number): void {
    const known = this.#withRestart(replica);
    const base = this.#base(known);
    const created = this.#createVersion(replica, { value: encodeUtf8(`${amount}`), adds: true });
    const isExpired = base !== undefined && base.expires <= this.now;
    assertEquals(created === null, base?.value === "text" && !isExpired, "only numbers can be incremented");
    if (created === null) return;
    replica.known = known;
    if (isExpired) {
      const { age } = base;
      const sees = this.#adds(replica.known);
      const reset = {
        age,
        changed: Math.max(created.wallMs, 1000 * base.expires + 1),
        value: "0",
        expires: Infinity,
        sees,
      };
      this.#learn(replica, `${created.id} reset`, { kind: "value", ...reset });
    }
    this.#learn(replica, created.id, { kind: "add", amount });
  }

  #set(replica: Replica, value: string | null, ttlMs: number): void {
    const { seen: { vector: context, tally }, known } = this.#context;
    this.#catchUp(replica);
    const expires = value === null ? Infinity : ttlMs;
    const created = this.#createVersion(
      replica,
      { value: value === null ? null : encodeUtf8(value), context, ...(tally && { tally }) },
      expires,
    );
    const { id, wallMs } = created!;
    replica.known = replica.known.union(known);
    const sees = this.#adds(known);
    this.#learn(replica, id, { kind: "value", value, age: wallMs, changed: wallMs, expires, sees });
    this.#versions.set(id, known.union(new Set([id])));
  }

  /** A store fetches the versions that a writer has seen before it creates the new version. */
  #catchUp(replica: Replica): void {
    if (descends(replica.object?.vector ?? EMPTY_VECTOR, this.#context.seen.vector)) return;
    for (const other of this.replicas) this.sync(other, replica);
  }

  #expire(replica: Replica, expires: number): void {
    const { object } = replica;
    if (object === null || !isCounting(object.siblings)) return;
    const known = this.#withRestart(replica);
    const base = this.#base(known);
    // The sender changes only a counter that it has found. The counter may have expired since, and then lives on.
    // But nobody finds a counter that the expirer has deleted, whatever increments it had before.
    if (base?.value === null && (base.expires < Infinity || this.#open(known).length === 0)) return;
    const created = this.#createVersion(replica, { value: encodeUtf8("ignored"), writtenAtMs: 1 }, expires);
    assert(created !== null);
    replica.known = known;
    const [value, age] = [base?.value ?? "0", base?.age ?? 0]; // a deleted value is written again, as 0
    const changed = created.wallMs;
    this.#expiryChanges.add(created.id);
    this.#learn(replica, created.id, { kind: "value", value, age, changed, expires, sees: new Set() });
  }

  /** Delete an expired counter, as the expirer does. */
  #removeExpired(replica: Replica): void {
    const { object } = replica;
    const { tombstone, expiresMs = Infinity } = object === null ? {} : counted(object.siblings, Infinity);
    if (object === null || tombstone || expiresMs > 1000 * this.now) return;
    const age = Math.max(...object.siblings.map(writeTimeOf));
    const expires = expiresMs / 1000;
    const known = replica.known = this.#withoutOutlived(replica.known, object.siblings);
    const changed = this.#base(known)?.changed ?? 0;
    const created = this.#createVersion(replica, { context: object.vector, writtenAtMs: age }, expires);
    this.#expiries.add(created!.id);
    const times = { age, changed: expiresMs, expires };
    this.#learn(replica, created!.id, { kind: "value", value: null, ...times, sees: this.#adds(known) });
    this.#bases.set(created!.id, { ...this.#bases.get(created!.id)!, changed });
  }

  #read(from: readonly Replica[]): void {
    const objects = from.flatMap(({ object }) => object ?? []);
    if (objects.length === 0) return;
    const merged = objects.reduce((a, b) => this.#core.merge(a, b));
    const known = from.reduce<Known>((all, { known }) => all.union(known), new Set());
    this.#context = { seen: causalContextOf(merged), known: this.#withoutOutlived(known, merged.siblings) };
  }

  /** Collect the old data of a replica, if it still holds the object on which all have agreed. */
  #collect(replica: Replica): void {
    const { object } = replica;
    const agreed = this.#agreed;
    if (!object || !agreed || !equalBytes(encodeObject(object), encodeObject(agreed))) return;
    replica.object = this.#core.withoutHistory(object);
    if (replica.object === null) replica.known = new Set();
  }
}

function rightNumbers(core: Core) {
  return fc.property(steps, (history) => {
    const world = new World(core);
    const check = () => {
      for (const replica of world.replicas) {
        assertEquals(world.shown(replica), world.expected(replica));
        const { object } = replica;
        if (object !== null) assertEquals(decodeObject(encodeObject(object)), object);
      }
    };
    for (const one of history) {
      world.step(one);
      check();
    }
    world.exchange();
    check();
    for (const { object } of world.replicas) assertEquals(object, world.replicas[0]!.object);
  });
}

/** Whether a planted bug makes the property fail. */
function found(core: Partial<Core>): boolean {
  return fc.check(rightNumbers({ ...CORE, ...core }), { numRuns: 3_000, endOnFailure: true }).failed;
}

/** Change the tally of the version that a write creates. */
function changing(change: (tally: Tally, write: Write) => Tally | null): Core["createVersion"] {
  return (local, write) => {
    const outcome = createVersion(local, write);
    if (!outcome.ok) return outcome;
    const siblings = outcome.object.siblings.map((sibling) => {
      if (sibling.requestId !== write.requestId || sibling.tally === undefined) return sibling;
      const { tally: old, ...rest } = sibling;
      const tally = change(decodeTally(old), write);
      return tally === null ? rest : { ...rest, tally: encodeTally(tally) };
    });
    return { ...outcome, object: { ...outcome.object, siblings } };
  };
}

const PLANTED: Record<string, Partial<Core>> = {
  "a set forgets which increments it has seen": {
    createVersion: changing((tally, { adds, writtenAtMs }) =>
      adds || writtenAtMs !== undefined ? tally : null
    ),
  },
  "a set does not know which increments its client had seen": {
    createVersion: (local, { tally: _, ...write }) => createVersion(local, write),
  },
  "an increment replaces versions that the store does not hold": {
    createVersion: (local, write) => {
      const outcome = createVersion(local, write);
      if (!outcome.ok || !write.adds) return outcome;
      const vector = withDot(outcome.object.vector, { writerId: "c".repeat(32), counter: 5 });
      return { ...outcome, object: { ...outcome.object, vector } };
    },
  },
  "a change of the expiry counts as a new value": {
    createVersion: changing((tally, { writtenAtMs }) =>
      writtenAtMs === undefined ? tally : {
        ...tally,
        entries: tally.entries.map((one) => ({ ...one, seenCounter: one.counter, seenTotal: one.total })),
      }
    ),
  },
  "a store that has lost its data continues with its old writer id": { actorAfterWipe: () => "" },
  "the increments that are added up are not marked as seen": {
    withoutHistory(object) {
      const short = withoutHistory(object);
      const [was, is] = [object.siblings[0]!.tally, short?.siblings[0]?.tally];
      if (!was || !is) return short;
      const { entries } = decodeTally(was);
      const all = decodeTally(is);
      const mixed = all.entries.map((one) =>
        entries.find(({ writerId }) => writerId === one.writerId) ?? one
      );
      const tally = encodeTally({ ...all, entries: mixed });
      return { ...short!, siblings: [{ ...short!.siblings[0]!, tally }] };
    },
  },
  "the sums of all increments are removed in one step": {
    withoutHistory: (object) => {
      const short = withoutHistory(object);
      return short && withoutHistory(short);
    },
  },
};

for (const [bug, core] of Object.entries(PLANTED)) {
  Deno.test(`counter: planted bug: ${bug}; the test detects it`, () => {
    assert(found(core));
  });
}

Deno.test("counter: its value is the newest value that was set, plus all increments that no set or delete has overwritten", () => {
  fc.assert(rightNumbers(CORE), { numRuns: 500 });
});

Deno.test("counter: an increment of an expired counter is not lost if another node removes the expired counter at the same time", () => {
  const world = new World(CORE);
  const steps: Step[] = [
    { kind: "set", at: 0, value: "100", ttlMs: 5 },
    { kind: "agree" },
    { kind: "wait" },
    { kind: "add", at: 0, amount: 1 },
    { kind: "remove expired", at: 1 },
  ];
  for (const step of steps) world.step(step);
  world.exchange();
  assertEquals(world.replicas.map((replica) => world.shown(replica)), ["1", "1", "1", "1"]);
});

Deno.test("counter: an increment is kept if it is made after the counter expired, on a replica that missed the write with the TTL (seed 9405137)", () => {
  for (const isRemoved of [false, true]) {
    const world = new World(CORE);
    const steps: Step[] = [
      { kind: "add", at: 0, amount: 1 },
      { kind: "agree" },
      { kind: "read", from: [0] },
      { kind: "set", at: 0, value: "100", ttlMs: 5 },
      { kind: "wait" },
      { kind: "add", at: 1, amount: 20 },
      ...isRemoved ? [{ kind: "remove expired", at: 0 } as const] : [],
      { kind: "agree" },
      { kind: "remove expired", at: 2 },
      { kind: "add", at: 3, amount: 300 },
    ];
    for (const step of steps) world.step(step);
    world.exchange();
    assertEquals(world.replicas.map((replica) => world.shown(replica)), ["320", "320", "320", "320"]);
  }
});

Deno.test("counter: of two values that were set in the same millisecond, the same one wins in either order", () => {
  const sibling = (text: string, expiresMs?: number) => {
    const value = encodeUtf8(text);
    const dot = { writerId: "aa".repeat(16), counter: 1 };
    const write = {
      context: EMPTY_VECTOR,
      value,
      crc32c: crc32c(value),
      requestId: "bb".repeat(16),
      wallMs: 7,
    };
    const created = createVersion(null, { ...write, dot, expiresMs });
    assert(created.ok);
    return created.object.siblings[0]!;
  };
  for (
    const [a, b] of [[sibling("1"), sibling("2")], [sibling("1", 50), sibling("1", 60)], [
      sibling("1", 50),
      sibling("1"),
    ]]
  ) {
    assertEquals(counted([a!, b!]), counted([b!, a!]));
  }
  assertEquals(counted([sibling("1", 50), sibling("1", 60)]).expiresMs, 60, "the later expiry time wins");
});

Deno.test("counter: an increment expires with its value, even if the node that made it has a fast clock", () => {
  const write = (counter: number, text: string) => {
    const value = encodeUtf8(text);
    const ids = { requestId: `${counter}`.padStart(32, "0"), dot: { writerId: "a".repeat(32), counter } };
    return { ...ids, context: EMPTY_VECTOR, value, crc32c: crc32c(value) };
  };
  const set = createVersion(null, { ...write(1, "100"), wallMs: 1_000, expiresMs: 2_000 });
  assert(set.ok);
  const added = createVersion(set.object, { ...write(2, "5"), adds: true, wallMs: 9_000, nowMs: 1_500 });
  assert(added.ok);
  assertEquals(shownValues("siblings", added.object, () => 2_000).values, []);
});

/** The object of a replica that has got only these writes. Each write replaces the one before it. */
function replicaWith(letter: string, ...writes: (Partial<Write> & { text: string | null })[]): StoredObject {
  let object: StoredObject | null = null;
  for (const [n, { text, ...more }] of writes.entries()) {
    const value = text === null ? null : encodeUtf8(text);
    const ids = {
      requestId: `${n}`.padStart(32, letter),
      dot: { writerId: letter.repeat(32), counter: n + 1 },
    };
    const write = { ...ids, value, crc32c: value === null ? 0 : crc32c(value), wallMs: 0, ...more };
    const created = createVersion(object, { ...write, context: object?.vector ?? EMPTY_VECTOR });
    assert(created.ok);
    object = created.object;
  }
  return object!;
}

/** The values that a reader gets at 9 s from these replicas, and from another whose newer value expired at 2 s. */
function shownAfterExpiry(...replicas: StoredObject[]): string[] {
  const expired = replicaWith("a", { text: "100", wallMs: 1_000, expiresMs: 2_000 });
  const merged = replicas.reduce((a, b) => merge(a, b), expired);
  return shownValues("siblings", merged, () => 9_000).values.map(({ value }) => decodeUtf8(value));
}

const addedAt = (wallMs: number) => replicaWith("b", { text: "5", adds: true, wallMs });

Deno.test("counter: if a replica missed the write that set a counter with a TTL, an increment there counts only if made after the counter expired", () => {
  assertEquals([shownAfterExpiry(addedAt(2_000)), shownAfterExpiry(addedAt(2_001))], [[], ["5"]]);
});

Deno.test("counter: an increment made exactly at the counter's expiry time does not make later increments expire", () => {
  const set = { text: "20", wallMs: 500, expiresMs: 3_000 };
  const older = replicaWith("c", set, { text: "1", adds: true, wallMs: 3_000, nowMs: 2_999 });
  assertEquals(shownAfterExpiry(older, addedAt(7_000)), ["5"]);
});

Deno.test("counter: if a node with a slow clock removes an expired counter, later increments still count", () => {
  const removed = replicaWith(
    "c",
    { text: "20", wallMs: 500, expiresMs: 6_000 },
    { text: "1", adds: true, wallMs: 600 },
    { text: null, writtenAtMs: 500, wallMs: 5_000, expiresMs: 6_000 },
  );
  assertEquals(shownAfterExpiry(removed, addedAt(7_000)), ["5"]);
});
