import * as fc from "fast-check";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { decodeSeen } from "../object/context.ts";
import { merge } from "../object/merge.ts";
import type { StoredObject } from "../object/object.ts";
import { type BatchKey, ChangeBatch, type ChangeSuccess } from "./batch.ts";
import type { AtomicChange } from "./change.ts";
import { createChange } from "./draft.ts";
import { commands, redisTypes } from "./testing/commands.ts";
import {
  change,
  expire,
  newDot,
  put,
  rewrite,
  set,
  termNumber,
  textsOf,
  winnerOf,
} from "./testing/versions.ts";

const OF: BatchKey = { key: encodeUtf8("k"), clusterId: "c", types: redisTypes() };
const READ = { kind: "read" } as const;
const ADD = { kind: "increment", amount: "1", isWhole: true } as const;
const NOW_MS = 100;

function swap(text: string | null, context: Uint8Array = new Uint8Array(0)): AtomicChange {
  return { kind: "compareAndSet", value: text === null ? null : encodeUtf8(text), context };
}

/** Applies the changes as one batch, and creates its version. */
function run(read: StoredObject | null, ...changes: AtomicChange[]) {
  const batch = new ChangeBatch(OF, read, NOW_MS, changes);
  const made = batch.write &&
    createChange(read, { ...batch.write, read, nowMs: NOW_MS, term: termNumber(9) }, newDot(), 0);
  const created = made?.ok ? made : null;
  assertEquals(created, made);
  const outcomes = changes.map((_, index) => batch.outcome(index, created));
  return {
    object: created?.object ?? read,
    outcomes,
    successes: outcomes as ChangeSuccess[],
    wrote: outcomes.map((outcome) => outcome.ok && outcome.isWritten),
  };
}

const contextOf = (read: StoredObject | null) => run(read, READ).successes[0]!.context;
const matches = (read: StoredObject | null, context: Uint8Array) => run(read, swap("new", context)).wrote[0];

Deno.test("batch: its replies and its one version are those of the same changes made one by one", async () => {
  const lines = fc.constantFrom(
    ...["SET k 1", "SET k x NX", "SET k 2 XX KEEPTTL", "APPEND k 1", "APPEND k ", "GET k", "DEL k"],
    ...[`PEXPIREAT k ${NOW_MS}`, `PEXPIREAT k ${NOW_MS + 1}`, "PERSIST k", "PTTL k", "GET other"],
    ...["HSET k f 1", "HDEL k f", "HGETALL k", "RPUSH k a b", "LPOP k", "ZINCRBY k 1 m"],
  );
  const changes = fc.array(
    fc.oneof(
      fc.constantFrom<AtomicChange>(READ, ADD, { ...ADD, ttlMs: 5 }, swap("2"), swap(null)),
      fc.array(lines, { minLength: 1, maxLength: 3 }).map((step) => commands(...step)),
    ),
    { maxLength: 8 },
  );
  const starts = [
    null,
    put(null, "7"),
    merge(put(null, "a"), put(null, "7")),
    merge(put(null, "a"), put(null, null)),
    merge(set(null, "a"), set(null, "7")),
    merge(set(null, "a"), set(null, null)),
  ];
  const visible = (outcome: ReturnType<typeof run>["outcomes"][number]) => {
    if (!outcome.ok) return outcome.code;
    const { isWritten, answer, values, isDeleted = false, winner = 0 } = outcome;
    assert(values.every((sibling) => sibling.crc32c === crc32c(sibling.value)));
    const won = isDeleted ? undefined : values[winner];
    return [isWritten, answer, textsOf(values), won?.value, won?.expiresMs, won?.contentType];
  };
  await fc.assert(
    fc.property(fc.constantFrom(...starts), changes, (start, changes) => {
      const together = run(start, ...changes);
      let object = start;
      for (const [index, change] of changes.entries()) {
        const alone = run(object, change);
        object = alone.object;
        assertEquals(visible(together.outcomes[index]!), visible(alone.outcomes[0]!));
      }
      assertEquals(visible(run(together.object, READ).outcomes[0]!), visible(run(object, READ).outcomes[0]!));
    }),
    { numRuns: 400 },
  );
});

Deno.test("batch: increments get unique numbers, and an impossible change fails alone", () => {
  const { outcomes, object } = run(
    put(null, "5"),
    ADD,
    { ...ADD, amount: "x" },
    swap("v", Uint8Array.of(1)),
    ADD,
  );
  const replies = outcomes.map((outcome) =>
    outcome.ok ? decodeUtf8(outcome.answer!) : [outcome.code, outcome.definite]
  );
  assertEquals(replies, ["6", ["not-a-number", true], ["bad-context", true], "7"]);
  assertEquals(textsOf(object!.siblings), ["7"]);
});

Deno.test("batch: of two compare-and-sets with one context the first wins, and the second gets its value", () => {
  for (const read of [null, put(null, "old"), put(null, null)]) {
    const { wrote, successes, object } = run(read, swap("a", contextOf(read)), swap("b", contextOf(read)));
    assertEquals([wrote, textsOf(successes[1]!.values)], [[true, false], ["a"]]);
    assertEquals(successes.map(({ context }) => matches(object, context)), [true, true]);
    assert(!matches(object, contextOf(read)));
  }
});

Deno.test("batch: a compare-and-set fails if the key has more than its context covers, or the same value again", () => {
  const [first, second] = [put(null, "v"), put(null, "other")];
  const both = merge(first, second);
  assertEquals([matches(both, contextOf(first)), matches(put(first, "v"), contextOf(first))], [false, false]);
  assertEquals(textsOf(run(both, swap("new", contextOf(both))).object!.siblings), ["new"]);
});

Deno.test("batch: a context stays valid after a rewrite, and beside a losing ballot that its client never saw", () => {
  const value = put(null, "v");
  const [lost, won] = [change(value, "lost"), change(value, "won")];
  assertEquals([rewrite(won, 2), merge(lost, won)].map((read) => matches(read, contextOf(won))), [
    true,
    true,
  ]);
});

Deno.test("batch: an expired, deleted or collected key matches every context that saw no value, and no other", () => {
  const expired = put(null, "v", { expiresMs: NOW_MS });
  const sawValue = new ChangeBatch(OF, expired, NOW_MS - 1, [READ]).outcome(0, null) as ChangeSuccess;
  const gone = [null, expired, expire(expired), put(expired, null)];
  for (const read of gone) {
    assertEquals(gone.map((seen) => matches(read, contextOf(seen))), [true, true, true, true]);
    assert(!matches(read, sawValue.context));
  }
  assert(
    !matches(merge(put(null, "older"), put(null, null)), contextOf(null)),
    "a sibling is beside the delete",
  );
});

Deno.test("batch: a caller's context covers neither later changes of the batch nor siblings that it never got", () => {
  const overwrite = (object: StoredObject | null, { context }: ChangeSuccess) => {
    const { vector, own } = decodeSeen(context, OF.key, OF.clusterId)!;
    return textsOf(put(object, "put", { context: vector, own }).siblings);
  };
  const single = run(put(null, "5"), READ, ADD, ADD);
  assertEquals(single.successes.map((success) => overwrite(single.object, success)), [
    ["7", "put"],
    ["7", "put"],
    ["put"],
  ]);
  assertEquals(single.successes.map(({ context }) => matches(single.object, context)), [false, false, true]);
  const { object, successes } = run(merge(put(null, "other"), put(null, null)), ADD, READ);
  assertEquals(successes.map((success) => overwrite(object, success)), [["other", "put"], ["put"]]);
});

Deno.test("batch: an increment of a key with two values fails, and changes nothing", () => {
  const both = merge(put(null, "4"), put(null, "5"));
  const { object, outcomes: [outcome] } = run(both, ADD);
  assertEquals([object, !outcome!.ok && outcome!.code], [both, "too-many-siblings"]);
});

Deno.test("batch: it leaves further changes to the next batch before the copies of a large value fill the memory", () => {
  const appends = new Array<AtomicChange>(256).fill(commands("APPEND k 1"));
  const large = put(null, "", { value: new Uint8Array(LIMITS.valueBytes - 256) });
  assertEquals([large, null].map((read) => new ChangeBatch(OF, read, NOW_MS, appends).size), [2, 256]);
});

Deno.test("batch: an assertion stops a leader that answers a change without having created its version", () => {
  assertThrows(() => new ChangeBatch(OF, null, NOW_MS, [ADD, ADD]).outcome(0, null), Error, "does not exist");
});

Deno.test("batch: after much work it takes no further change, also if the costly steps were stopped", () => {
  const sizeAt = (units: number) => {
    const of: BatchKey = { ...OF, types: redisTypes((_, space) => (space.spend(units), null)) };
    return new ChangeBatch(of, null, NOW_MS, Array(10).fill(commands("EVAL x 1 k"))).size;
  };
  assertEquals([1, LIMITS.sliceWork / 2, LIMITS.stepWork + 1].map(sizeAt), [10, 2, 1]);
});

Deno.test("batch: its version loses to a racing set, unless a blind change has overwritten the key", () => {
  const read = set(null, "7", { wallMs: 1 });
  const racing = set(read, "racing", { wallMs: 2 });
  const winnerAfter = (...changes: AtomicChange[]) => {
    const batch = new ChangeBatch(OF, read, NOW_MS, changes);
    const draft = { ...batch.write!, read, nowMs: NOW_MS, term: termNumber(9) };
    const created = createChange(read, draft, newDot(), NOW_MS);
    assert(created.ok);
    return winnerOf(merge(created.object, racing));
  };
  const conditional = [
    ...[ADD, swap("1", contextOf(read)), swap(null, contextOf(read))],
    ...["SET k 1 XX", "SET k 1 GET", "SET k 1 KEEPTTL", "SET k 1 IFEQ 7", "GETSET k 1"].map((line) =>
      commands(line)
    ),
    ...["DEL k", "GETDEL k", "DELEX k IFEQ 7"].map((line) => commands(line)),
    commands("GET k", "SET k 1"),
    { ...commands("SET k 1"), watched: { context: contextOf(read), exists: true } },
  ];
  const [blind, invalid] = [commands("SET k 1"), commands("SET k 1 EX 0")];
  for (const change of conditional) {
    assertEquals([winnerAfter(change), winnerAfter(invalid, change)], ["racing", "racing"]);
    assertEquals(winnerAfter(change, blind), "1");
  }
  assertEquals([winnerAfter(blind, ADD), winnerAfter(blind, commands("GETSET k 3"))], ["2", "3"]);
});
