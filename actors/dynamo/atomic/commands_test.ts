/** Tests the kind `commands` in a batch: WATCH, siblings, rights, time, and steps that are aborted. */

import { redisExecutor } from "../../../net/redis/executor.ts";
import { needsNoSpace } from "../../calls/executor.ts";
import * as fc from "fast-check";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { encodeEntries } from "../../../storage/collections/entries.ts";
import { shownValues, winningValue } from "../object/conflicts.ts";
import { merge } from "../object/merge.ts";
import type { StoredObject } from "../object/object.ts";
import { type BatchKey, ChangeBatch, type ChangeSuccess } from "./batch.ts";
import { type AtomicChange, CONFLICT } from "./change.ts";
import { createChange } from "./draft.ts";
import { commands, redisTypes, repliesOf } from "./testing/commands.ts";
import { change, newDot, put, rewrite, termNumber, textsOf } from "./testing/versions.ts";

const OF: BatchKey = { key: encodeUtf8("k"), clusterId: "c", types: redisTypes() };
const NOW_MS = 100;

/** Applies the changes as one batch. A text is a step of one command. A failure's reply is its code. */
function run(
  read: StoredObject | null,
  steps: readonly (AtomicChange | string)[],
  nowMs: number | null = NOW_MS,
) {
  const changes = steps.map((step) => typeof step === "string" ? commands(step) : step);
  const batch = new ChangeBatch(OF, read, nowMs, changes);
  const made = batch.write &&
    createChange(read, { ...batch.write, read, nowMs: nowMs ?? -Infinity, term: termNumber(9) }, newDot(), 0);
  const created = made?.ok ? made : null;
  assertEquals(created, made);
  const replies = changes.map((_, index) => {
    const outcome = batch.outcome(index, created);
    assert(outcome.ok || outcome.definite);
    return outcome.ok ? outcome.answer && repliesOf(outcome.answer) : outcome.code;
  });
  return { object: created?.object ?? read, isWritten: made !== null, replies };
}

const after = (read: StoredObject | null, ...steps: string[]) => run(read, steps).object!;

/** A step that depends on a WATCH that has seen `read`. */
function watching(read: StoredObject | null, nowMs = NOW_MS): AtomicChange {
  const seen = new ChangeBatch(OF, read, nowMs, [{ kind: "read" }]).outcome(0, null) as ChangeSuccess;
  return {
    ...commands("SET k mine"),
    watched: { context: seen.context, exists: winningValue(seen) !== null },
  };
}

/** Whether a watched step runs on `read`. If it does not run, it must not write. */
function runs(read: StoredObject | null, step: AtomicChange): boolean {
  const { replies, isWritten } = run(read, [step]);
  assertEquals(replies, [isWritten ? "+OK" : null]);
  return isWritten;
}

Deno.test("FAULTS 84: a watched step runs only if nobody has written the key, not even with the same value", () => {
  for (const seen of [put(null, "v"), after(null, "SET k v")]) {
    const later = [
      put(seen, "v"),
      after(seen, "SET k v"),
      after(seen, "EXPIRE k 9"),
      after(seen, "DEL k"),
      null,
    ];
    assertEquals(later.map((read) => runs(read, watching(seen))), later.map(() => false));
    assert(runs(after(seen, "GET k", "SET k other NX", "HSET k f v", "PERSIST k"), watching(seen)));
  }
});

Deno.test("watched: a rewrite is no write, and neither is a losing ballot that arrives late", () => {
  const value = put(null, "v");
  const [lost, won] = [change(value, "lost"), change(value, "won")];
  assert(runs(rewrite(won, 2), watching(won)));
  assert(runs(merge(lost, won), watching(won)));
  assert(!runs(merge(lost, won), watching(lost)), "the value that was watched has lost");
});

Deno.test("watched: a sibling of put stops the step, unless WATCH has seen it", () => {
  const [older, younger] = [put(null, "older"), put(null, "younger")];
  const both = merge(older, younger);
  assertEquals([older, younger, both].map((seen) => runs(both, watching(seen))), [false, false, true]);
});

Deno.test("watched: an earlier write of the same batch stops the step, and a read or an aborted step does not", () => {
  for (const read of [null, put(null, "v")]) {
    const step = watching(read);
    assertEquals(run(read, [step, step]).replies, ["+OK", null]);
    assertEquals(run(read, [commands("SET k v", "DEL k"), step]).replies[1], null);
    assertEquals(run(read, ["GET k", commands("SET k x", "GET other"), step]).replies[2], "+OK");
  }
});

Deno.test("watched: a key that has expired since WATCH has changed, and one that had expired before has not", () => {
  const expired = put(null, "v", { expiresMs: NOW_MS });
  assertEquals([NOW_MS - 1, NOW_MS].map((nowMs) => runs(expired, watching(expired, nowMs))), [false, true]);
});

Deno.test("watched: an absent key that was set and deleted again has changed", () => {
  for (const absent of [null, put(put(null, "v"), null)]) {
    assert(runs(absent, watching(absent)));
    assert(!runs(after(after(absent, "SET k v"), "DEL k"), watching(absent)));
    assert(!runs(put(put(absent, "v"), null), watching(absent)));
  }
});

Deno.test("watched: a damaged context is refused", () => {
  const step = { ...commands("SET k v"), watched: { context: Uint8Array.of(1), exists: false } };
  assertEquals(run(null, [step]), { object: null, isWritten: false, replies: ["bad-context"] });
});

Deno.test("on a key with two values, a command that needs the value fails, and an overwrite replaces both", () => {
  const beside = (line: string) => {
    const { value, contentType } = after(null, line).siblings[0]!;
    return merge(put(null, "older"), put(null, "", { value, ...(contentType && { contentType }) }));
  };
  const needingValue = {
    "SET k 1": [
      ...[
        "GET k",
        "MGET k",
        "STRLEN k",
        "APPEND k 1",
        "SETRANGE k 0 2",
        "INCR k",
        "SETBIT k 0 1",
        "GETDEL k",
      ],
      ...["GETSET k 2", "SET k 2 GET", "SET k 2 KEEPTTL", "SET k 2 IFEQ 1", "GETEX k EX 9", "PFADD k a"],
      ...["TTL k", "EXPIRE k 9", "EXPIRE k 0", "PERSIST k"],
    ],
    "HSET k f 1": ["HGET k f", "HSET k g 1", "HDEL k f", "HLEN k"],
    "SADD k m": ["SPOP k", "SUNIONSTORE k k", "SORT k ALPHA"],
    "ZADD k 1 m": ["ZREM k m", "ZUNION 1 k"],
    "RPUSH k a": ["LTRIM k 1 0", "LRANGE k 0 -1"],
  };
  for (const [first, lines] of Object.entries(needingValue)) {
    for (const line of lines) {
      const { isWritten, replies } = run(beside(first), [line]);
      assertEquals([isWritten, replies[0]], [false, `-ERR ${CONFLICT}`], line);
    }
  }
  const both = beside("SET k 1");
  assertEquals(run(both, ["EXISTS k", "TYPE k", "SETNX k 2"]).replies, [":1", "+string", ":0"]);
  const left = (...lines: string[]) =>
    textsOf(shownValues(run(both, [commands(...lines)]).object!, () => NOW_MS).values);
  assertEquals([left("SET k 2"), left("SET k 2 XX"), left("DEL k")], [["2"], ["2"], []]);
  assertEquals([left("SET k 2", "INCR k"), left("DEL k", "APPEND k a")], [["3"], ["a"]]);
});

Deno.test("a command that starts a new value keeps a put that a delete has not seen", () => {
  const { object } = run(merge(put(null, "older"), put(null, null)), ["APPEND k new"]);
  assertEquals(textsOf(shownValues(object!, () => NOW_MS).values), ["new", "older"]);
});

Deno.test("a collection that becomes empty is deleted, with its type and its time to live", () => {
  const hash = after(null, "HSET k f v", "EXPIRE k 9");
  assertEquals(textsOf(after(hash, "HDEL k f").siblings), ["-"]);
  assertEquals(run(hash, ["HDEL k f", "EXISTS k", "RPUSH k a", "TTL k"]).replies, [":1", ":0", ":1", ":-1"]);
  assertEquals(run(hash, [commands("HDEL k f", "HSET k f v", "TTL k")]).replies, [":1, :1, :-1"]);
  assertEquals(run(null, ["HDEL k f", "LPOP k", "HGETALL k"]).isWritten, false);
});

Deno.test("without `mayWrite`, a step reads, and each command that writes is refused", () => {
  const step = { ...commands("SET k x", "DEL k", "EXPIRE k 0", "GETEX k EX 9", "GET k"), mayWrite: false };
  const { isWritten, replies } = run(put(null, "v"), [step]);
  assertEquals([isWritten, replies[0]!.replaceAll(/-NOPERM[^,]*/g, "no")], [false, "no, no, no, no, $1 v"]);
});

Deno.test("without the cluster's time, only a step that needs the time fails, and it fails as a whole", () => {
  const steps = ["HSET k f 1", commands("HSET k g 1", "EXPIRE k 9"), "SET k v PXAT 500", "TTL k", "HLEN k"];
  assertEquals(run(null, steps, null).replies, [":1", "unavailable", "unavailable", ":-1", ":1"]);
});

Deno.test("FAULTS 85: an aborted step leaves no trace, and the other changes of its batch take effect", () => {
  const tooLarge = `RPUSH k ${"x".repeat(LIMITS.valueBytes)}`;
  const steps = [
    "RPUSH k a",
    commands("LSET k 0 x", "GET other"),
    commands("LPUSH k x", tooLarge),
    "RPUSH k b",
  ];
  const { object, replies } = run(null, steps);
  assertEquals(replies, [":1", "bad-request", "too-large", ":2"]);
  assertEquals(run(object, ["LRANGE k 0 -1"]).replies, ["*2 $1 a $1 b"]);

  // The aborted steps change a string in place, and delete it.
  const held = put(null, "abc");
  const aborted = ["SETRANGE k 0 x", "DEL k"].map((line) => commands(line, "GET other"));
  assertEquals(textsOf(run(held, ["APPEND k d", ...aborted, "APPEND k e"]).object!.siblings), ["abcde"]);
  assertEquals(textsOf(held.siblings), ["abc"]);
});

Deno.test("an error of one command does not undo the other commands of its step", () => {
  const { replies } = run(null, [commands("SET k 1", "HSET k f v", "INCR k"), "GET k"]);
  assertEquals([replies[0]!.replace(/-WRONGTYPE[^,]*/, "no"), replies[1]], ["+OK, no, :2", "$1 2"]);
});

Deno.test("damaged `calls` from a peer fail alone, and never crash the leader", async () => {
  const step = commands("HSET k f v", "GET k");
  const repliesTo = (calls: Uint8Array) => {
    needsNoSpace({ ...step, calls }, redisExecutor());
    return run(put(null, "v"), [{ ...step, calls }, "PTTL k"]).replies;
  };
  for (const calls of [step.calls.subarray(0, -1), encodeEntries([Uint8Array.of(9, 9, 9)])]) {
    assertEquals(repliesTo(calls), ["bad-request", ":-1"]);
  }
  assertEquals(repliesTo(encodeEntries([encodeEntries([])]))[0], "-ERR unknown command ''");
  assert(repliesTo(commands("GET").calls)[0]!.startsWith("-ERR wrong number"));
  const flipped = fc.tuple(fc.nat(step.calls.length - 1), fc.nat(255)).map(([at, byte]) =>
    step.calls.with(at, byte)
  );
  await fc.assert(fc.property(fc.oneof(flipped, fc.uint8Array()), (calls) => repliesTo(calls).length === 2), {
    numRuns: 500,
  });
});

Deno.test("a step needs no disk space if each of its commands reads or may delete", () => {
  const free = [["GET k"], ["DEL k"], ["GETDEL k"], ["EXPIRE k 0"], ["HLEN k", "HDEL k f"], ["LPOP k"]];
  const writing = [["SET k v"], ["HSET k f v"], ["INCR k"], ["DEL k", "RPUSH k a"]];
  assertEquals(free.filter((lines) => !needsNoSpace(commands(...lines), redisExecutor())), []);
  assertEquals(writing.filter((lines) => needsNoSpace(commands(...lines), redisExecutor())), []);
});

Deno.test("a step has different codes for too much data, too much work and too large a reply", () => {
  const { object } = run(null, [`SADD k ${"x".repeat(LIMITS.valueBytes / 2)}`]);
  const tooLarge = `SADD k ${"y".repeat(LIMITS.valueBytes / 2)}`;
  assertEquals(run(object, [tooLarge, "SRANDMEMBER k -9"]).replies, ["too-large", "too-much-memory"]);
  assertEquals(run(null, ["SADD k a", `SRANDMEMBER k -${LIMITS.stepWork}`]).replies, [":1", "too-much-work"]);
});
