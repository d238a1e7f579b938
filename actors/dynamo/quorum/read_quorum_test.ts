import * as fc from "fast-check";
import {
  assert,
  assertEquals,
  assertStrictEquals,
  assertThrows,
} from "../../../storage/util/testing/assert.ts";
import { encodeUtf8, toHex } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { fails } from "../../../storage/util/testing/properties.ts";
import { EMPTY_VECTOR, type VersionVector } from "../object/version_vector.ts";
import { createVersion, type StoredObject } from "../object/object.ts";
import { merge } from "../object/merge.ts";
import { decodeObject, encodeObject } from "../object/codec.ts";
import {
  CORE,
  type HistoryStep,
  type Replica,
  ReplicaWorld,
  steps,
  stepsWithRetries,
} from "../../replica_store/testing/history.ts";
import type { ReadAnswer } from "./answers.ts";
import { type QuorumOptions, ReadQuorum } from "./read_quorum.ts";

const REPLICAS = ["n0", "n1", "n2", "n3"];

/** How a replica answers a read. `damaged`: it reports success, but its object cannot be decoded. */
type Behaviour =
  | "ok"
  | "incomplete"
  | "damaged"
  | "unreadable"
  | "wrong-epoch"
  | "overloaded"
  | "unavailable";
const behaviour: fc.Arbitrary<Behaviour> = fc.oneof(
  { weight: 4, arbitrary: fc.constant("ok" as const) },
  {
    weight: 2,
    arbitrary: fc.constantFrom<Behaviour>(
      "incomplete",
      "damaged",
      "unreadable",
      "wrong-epoch",
      "overloaded",
      "unavailable",
    ),
  },
);

function answerOf(object: StoredObject | null, behaviour: Behaviour): ReadAnswer {
  const bytes = object === null ? null : encodeObject(object);
  if (behaviour === "ok") return { ok: true, object: bytes };
  if (behaviour === "incomplete") return { ok: false, code: behaviour, object: bytes };
  if (behaviour === "damaged") return { ok: true, object: Uint8Array.of(9, 9) };
  return behaviour === "wrong-epoch"
    ? { ok: false, code: behaviour, epoch: 7 }
    : { ok: false, code: behaviour };
}

/** Answers in the order of their arrival: the number of the node, and how it answers. Node 4 was not asked. */
const answers = fc.array(fc.tuple(fc.nat({ max: 4 }), behaviour), { maxLength: 8 });

interface Case {
  readonly world: ReplicaWorld;
  readonly needed: number;
  readonly answers: readonly (readonly [number, Behaviour])[];
}

const caseOf = (steps: fc.Arbitrary<HistoryStep[]>): fc.Arbitrary<Case> =>
  fc.tuple(steps, fc.integer({ min: 1, max: 4 }), answers).map(([history, needed, answers]) => {
    const world = new ReplicaWorld(CORE);
    for (const step of history) world.step(step);
    return { world, needed, answers };
  });

type Quorum = Pick<
  ReadQuorum,
  "add" | "enough" | "impossible" | "settled" | "response" | "repairs" | "answered"
>;
type Make = (options: QuorumOptions) => Quorum;
const real: Make = (options) => new ReadQuorum(options);

/** After every answer, the quorum must agree with a simple model: a list of the first answer of each replica. */
function countsLikeTheModel(make: Make) {
  return fc.property(caseOf(fc.oneof(steps, stepsWithRetries)), ({ world, needed, answers }) => {
    const quorum = make({ needed, replicas: REPLICAS });
    const first = new Map<number, Behaviour>();
    for (const [index, behaviour] of answers) {
      const held = world.replicas[index]?.object ?? null;
      quorum.add(`n${index}`, answerOf(held, behaviour));
      if (index < REPLICAS.length && !first.has(index)) first.set(index, behaviour);
      const good = [...first.values()].filter((behaviour) => behaviour === "ok").length;
      assertEquals(quorum.answered, good);
      assertEquals(quorum.enough(), good >= needed);
      assertEquals(quorum.impossible(), good + (REPLICAS.length - first.size) < needed);
      assertEquals(quorum.settled(), first.size === REPLICAS.length);
      let known: Replica["known"] = new Set();
      for (const [index, behaviour] of first) {
        if (behaviour === "ok" || behaviour === "incomplete") {
          known = known.union(world.replicas[index]!.known);
        }
      }
      const response = quorum.response()?.siblings.map((sibling) => sibling.requestId).sort() ?? [];
      assertEquals(response, world.current(known));
    }
  });
}

/**
 * After the repairs, every replica that answered holds the response, and no replica is sent an object that it already
 * holds.
 */
function repairsWhatIsStale(make: Make) {
  return fc.property(caseOf(fc.oneof(steps, stepsWithRetries)), ({ world, needed, answers }) => {
    const quorum = make({ needed, replicas: REPLICAS });
    const first = new Map<number, Behaviour>();
    for (const [index, behaviour] of answers) {
      quorum.add(`n${index}`, answerOf(world.replicas[index]?.object ?? null, behaviour));
      if (index < REPLICAS.length && !first.has(index)) first.set(index, behaviour);
    }
    const response = quorum.response();
    const repairs = new Map(quorum.repairs().map(({ replica, object }) => [replica, decodeObject(object)]));
    assertEquals(repairs.size, quorum.repairs().length);
    for (const [index, behaviour] of first) {
      const repair = repairs.get(`n${index}`);
      const held = behaviour === "ok" || behaviour === "incomplete" ? world.replicas[index]!.object : null;
      const answered = behaviour === "ok" || behaviour === "incomplete" || behaviour === "damaged" ||
        behaviour === "unreadable";
      if (repair !== undefined) {
        assert(answered);
        const repaired = held === null ? repair : merge(held, repair);
        assertEquals(repaired, response);
        assert(
          held === null || toHex(encodeObject(held)) !== toHex(encodeObject(repaired)),
          "the replica had the object already",
        );
      } else if (answered && response !== null) assertEquals(held, response);
      repairs.delete(`n${index}`);
    }
    assertEquals(repairs.size, 0, "a replica that did not answer gets a repair");
  });
}

Deno.test("read quorum: it counts and merges answers exactly as a simple model does", async () => {
  await fc.assert(countsLikeTheModel(real), { numRuns: 3000 });
});

Deno.test("read quorum: it repairs every stale replica that answered, and no other", async () => {
  await fc.assert(repairsWhatIsStale(real), { numRuns: 3000 });
});

// --- planted bugs -----------------------------------------------------------------------------------------

/** The rule of RLDB: a read succeeds only when R replicas have sent identical answers. */
class CountsIdenticalReplies extends ReadQuorum {
  readonly #replies = new Map<string, number>();
  readonly #needed: number;

  constructor(options: QuorumOptions) {
    super(options);
    this.#needed = options.needed;
  }

  override add(replica: string, answer: ReadAnswer): void {
    super.add(replica, answer);
    if (!answer.ok) return;
    const reply = answer.object === null ? "" : toHex(answer.object);
    this.#replies.set(reply, (this.#replies.get(reply) ?? 0) + 1);
  }

  override enough(): boolean {
    return Math.max(0, ...this.#replies.values()) >= this.#needed;
  }
}

class CountsIncomplete extends ReadQuorum {
  override add(replica: string, answer: ReadAnswer): void {
    const counted = !answer.ok && answer.code === "incomplete"
      ? { ok: true as const, object: answer.object }
      : answer;
    super.add(replica, counted);
  }
}

class IgnoresIncomplete extends ReadQuorum {
  override add(replica: string, answer: ReadAnswer): void {
    const silent = !answer.ok && answer.code === "incomplete"
      ? { ok: false, code: "unavailable" } as const
      : answer;
    super.add(replica, silent);
  }
}

class CountsTheDamaged extends ReadQuorum {
  override add(replica: string, answer: ReadAnswer): void {
    super.add(replica, answer.ok && answer.object?.length === 2 ? { ok: true, object: null } : answer);
  }
}

class CountsOneTwice extends ReadQuorum {
  #again = 0;
  #seen = new Set<string>();

  override add(replica: string, answer: ReadAnswer): void {
    super.add(replica, answer);
    if (this.#seen.has(replica) && answer.ok) this.#again++;
    this.#seen.add(replica);
  }

  override get answered(): number {
    return super.answered + this.#again;
  }
}

for (
  const [bug, make] of Object.entries<Make>({
    "it counts only identical answers": (options) => new CountsIdenticalReplies(options),
    "it counts a replica that may have lost data": (options) => new CountsIncomplete(options),
    "it ignores the object of a replica that may have lost data": (options) => new IgnoresIncomplete(options),
    "it treats a damaged object as a missing one": (options) => new CountsTheDamaged(options),
    "it counts one replica twice": (options) => new CountsOneTwice(options),
  })
) {
  Deno.test(`read quorum: planted bug is detected: ${bug}`, async () =>
    assert(await fails(countsLikeTheModel(make))));
}

Deno.test("read quorum: planted bugs are detected: read repair skips replicas that lost data, or writes to every replica", async () => {
  const onlyCounted: Make = (options) => new IgnoresIncomplete(options);
  assert(await fails(repairsWhatIsStale(onlyCounted)));
  class SendsToAll extends ReadQuorum {
    override repairs() {
      const merged = this.response();
      if (merged === null) return [];
      return REPLICAS.map((replica) => ({ replica, object: encodeObject(merged) }));
    }
  }
  assert(await fails(repairsWhatIsStale((options) => new SendsToAll(options))));
});

// --- examples ---------------------------------------------------------------------------------------------

function created(
  local: StoredObject | null,
  text: string,
  counter: number,
  context: VersionVector = EMPTY_VECTOR,
) {
  const value = encodeUtf8(text);
  const requestId = counter.toString(16).padStart(32, "0");
  const dot = { writerId: "a".repeat(32), counter };
  const outcome = createVersion(local, { context, value, crc32c: crc32c(value), requestId, wallMs: 0, dot });
  assert(outcome.ok);
  return outcome.object;
}

const v1 = created(null, "v1", 1);
const v2 = created(v1, "v2", 2, v1.vector);
const ok = (object: StoredObject | null): ReadAnswer => answerOf(object, "ok");

Deno.test("read quorum: with R = 2, if the replicas return v2, v1 and nothing, the read returns v2, although no two answers agree", () => {
  for (const order of [[v2, v1, null], [v1, null, v2], [null, v1, v2]]) {
    const quorum = new ReadQuorum({ needed: 2, replicas: ["a", "b", "c"] });
    const rldb = new CountsIdenticalReplies({ needed: 2, replicas: ["a", "b", "c"] });
    order.forEach((object, index) => {
      quorum.add("abc"[index]!, ok(object));
      rldb.add("abc"[index]!, ok(object));
      assertEquals(quorum.enough(), index >= 1);
    });
    assert(!rldb.enough());
    assertEquals(quorum.response(), v2);
    assertEquals(quorum.repairs().length, 2);
  }
});

Deno.test("FAULTS 37: a replica that cannot read its copy does not count, and is repaired", () => {
  const quorum = new ReadQuorum({ needed: 2, replicas: ["a", "b", "c"] });
  quorum.add("a", { ok: false, code: "unreadable" });
  quorum.add("b", ok(v2));
  assert(!quorum.enough() && !quorum.impossible());
  quorum.add("c", ok(v2));
  assert(quorum.enough());
  assertEquals(quorum.repairs(), [{ replica: "a", object: encodeObject(v2) }]);
});

Deno.test("read quorum: an object whose value does not match its CRC-32C does not count, and is repaired", () => {
  const rotten = encodeObject(v2).slice();
  rotten[rotten.length - 1]! ^= 1;
  const quorum = new ReadQuorum({ needed: 1, replicas: ["a", "b"] });
  quorum.add("a", { ok: true, object: rotten });
  assert(!quorum.enough());
  assertStrictEquals(quorum.response(), null);
  quorum.add("b", ok(v2));
  assertEquals(quorum.response(), v2);
  assertEquals(quorum.repairs().map((repair) => repair.replica), ["a"]);
});

Deno.test("read quorum: if one answer contains all writes, read repair reuses its encoded bytes", () => {
  const quorum = new ReadQuorum({ needed: 2, replicas: ["a", "b", "c"] });
  const bytes = encodeObject(v2);
  quorum.add("a", { ok: true, object: encodeObject(v1), gcRound: 7 });
  quorum.add("b", { ok: true, object: bytes, gcRound: 5 });
  assertStrictEquals(quorum.repairs()[0]!.object, bytes);
  assertEquals(quorum.gcRound, 5, "the lowest gcRound");
});

Deno.test("read quorum: with two concurrent writes, only the replica that missed one is repaired", () => {
  const both = created(v1, "w", 2);
  const quorum = new ReadQuorum({ needed: 2, replicas: ["a", "b", "c"] });
  for (const replica of ["a", "b"]) quorum.add(replica, ok(both));
  quorum.add("c", ok(v1));
  assertEquals(quorum.repairs().map(({ replica }) => replica), ["c"]);
});

Deno.test("read quorum: R = 0 throws an error, and an R above the number of replicas can never be reached", () => {
  assertThrows(() => new ReadQuorum({ needed: 0, replicas: ["a"] }), RangeError);
  assert(new ReadQuorum({ needed: 2, replicas: ["a"] }).impossible());
});

Deno.test("fallbacks: a fallback that has no hint for the key does not count in a read", () => {
  const quorum = new ReadQuorum({ needed: 2, replicas: ["a", "b", "c"] });
  quorum.widen(["x", "y"]);
  quorum.add("a", { ok: true, object: null });
  quorum.add("x", { ok: true, object: null });
  for (const replica of ["b", "c"]) quorum.add(replica, { ok: false, code: "unavailable" });
  assert(!quorum.enough() && !quorum.impossible());
  assertEquals(quorum.silentFallbacks(), ["y"]);
  quorum.add("y", { ok: true, object: null });
  assert(quorum.impossible());
});

Deno.test("fallbacks: a read uses a hint only if the remaining replicas cannot give R answers", () => {
  const hint = { ok: true, object: stored() } as const;
  const quorum = new ReadQuorum({ needed: 2, replicas: ["a", "b", "c"] });
  quorum.widen(["x"]);
  quorum.add("a", { ok: true, object: null });
  quorum.add("x", hint);
  assert(!quorum.enough());
  quorum.doubt("b");
  assert(!quorum.enough());
  quorum.doubt("c");
  assert(quorum.enough());
  assertEquals(quorum.response(), decodeObject(hint.object));
  assertEquals(quorum.repairs().map(({ replica }) => replica), ["a"]);
});

/** One version of a key, encoded. */
function stored(): Uint8Array {
  const value = encodeUtf8("v");
  const dot = { writerId: "12".repeat(16), counter: 1 };
  const created = createVersion(null, {
    context: EMPTY_VECTOR,
    value,
    crc32c: crc32c(value),
    requestId: "34".repeat(16),
    wallMs: 1,
    dot,
  });
  assert(created.ok);
  return encodeObject(created.object);
}
