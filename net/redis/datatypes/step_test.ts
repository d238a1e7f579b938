import { decodeCalls, encodeCalls } from "../../../actors/calls/executor.ts";
import { decodeLatin1, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { encodeEntries } from "../../../storage/collections/entries.ts";
import { KeySpace, StepAborted } from "./key_space.ts";
import { COLLECTION_CONTENT_TYPES } from "../../../storage/collections/key_value.ts";
import { Double } from "./reply.ts";
import { runStep } from "./step.ts";
import { adding, call, lastReply, repeatedCommands, spaceOf, valueAfter } from "./testing/heavy_steps.ts";

Deno.test("a step that repeats a command on a large value is stopped", () => {
  for (const [title, value, calls] of repeatedCommands(5_000)) {
    const space = spaceOf(value);
    // Only so much work is left that the test is quick. The commands alone would not use it up.
    space.spend(LIMITS.stepWork - 100_000);
    const repeat = () => {
      for (let round = 0; round < 500; round++) runStep(space, calls, 2);
    };
    assertThrows(repeat, StepAborted, "for one atomic operation", title);
  }
});

Deno.test("a step that may end early ends with the command that completes a slice of work", () => {
  const run = (count: number, mayEndEarly: boolean) => {
    const space = new KeySpace({ ...spaceOf(null).setting, mayEndEarly });
    const replies = runStep(space, Array(count).fill(call("INCR k")), 2);
    assertEquals(decodeLatin1(space.key(encodeUtf8("k")).string()!), String(replies.length));
    return { count: replies.length, work: LIMITS.stepWork - space.workLeft };
  };
  const { count, work } = run(10_000, true);
  assert(work >= LIMITS.sliceWork);
  assert(run(count - 1, true).work < LIMITS.sliceWork);
  assertEquals(run(count + 1, false).count, count + 1);
});

Deno.test("a step is stopped when its replies or its collection become too large", () => {
  const value = new Uint8Array(LIMITS.valueBytes);
  assertThrows(() => lastReply({ value }, Array(6).fill(call("GET k"))), StepAborted, "the reply has more");
  const set = valueAfter(adding("SADD", [value.subarray(9)]));
  assertEquals(set.value.length, LIMITS.valueBytes);
  assertThrows(() => lastReply(set, [call("SRANDMEMBER k -1000")]), StepAborted, "the reply has more");
  assertThrows(() => lastReply(set, [call("SRANDMEMBER k -9223372036854775807")]), StepAborted);
  assertThrows(() => lastReply(set, [call("SADD k ")]), StepAborted, "many keys with one {tag}");
  for (const text of ["APPEND k a", "SETBIT k 67108864 1", "BITFIELD k SET u8 67108857 1"]) {
    assert(lastReply({ value }, [call(text)]).includes("exceeds maximum allowed size"), text);
  }
});

Deno.test("no command changes the bytes that were read, or a reply that is already written", () => {
  const value = encodeUtf8("abc");
  const texts = [
    "GET k",
    "SETBIT k 6 1",
    "GET k",
    "SETRANGE k 1 x",
    "APPEND k d",
    "BITFIELD k SET u8 0 65",
    "GET k",
  ];
  const replies = runStep(spaceOf({ value }), texts.map(call), 2).map(decodeLatin1);
  assertEquals([replies[0], replies[2], replies[6]], ["$3\r\nabc\r\n", "$3\r\ncbc\r\n", "$4\r\nAxcd\r\n"]);
  assertEquals(decodeLatin1(value), "abc");
});

Deno.test("SPOP removes the members that it returns, and each member has its chance", () => {
  const value = valueAfter(call("SADD k a b c d e"));
  const seen = new Set<string>();
  for (let seed = 0; seed < 100; seed++) {
    const space = spaceOf(value, seed);
    const [popped, left] = ["SPOP k 2", "SMEMBERS k"].map((text) => {
      return [...decodeLatin1(runStep(space, [call(text)], 2)[0]!).match(/[a-e]/g)!];
    });
    assertEquals([...popped!, ...left!].sort().join(""), "abcde");
    seen.add(popped!.sort().join(""));
  }
  assertEquals(seen.size, 10);
});

Deno.test("MEMORY USAGE counts the key and its value, also after a change in the same step", () => {
  assertEquals(lastReply({ value: encodeUtf8("abc") }, [call("MEMORY USAGE k")]), ":4");
  assertEquals(lastReply(null, [call("SADD k abc"), call("MEMORY USAGE k")]), ":13");
});

Deno.test("a value that only has the content type of a collection gets an error, and can be deleted", () => {
  for (const value of [encodeUtf8("text"), encodeEntries([]), encodeEntries([new Uint8Array(7)])]) {
    const held = { value, contentType: COLLECTION_CONTENT_TYPES.zset };
    assert(lastReply(held, [call("ZADD k 1 a")]).includes("is not a valid zset"));
    assertEquals(lastReply(held, [call("DEL k")]), ":1");
  }
});

Deno.test("the commands of a step survive their encoding, and a part of it is refused", () => {
  const calls = [call("SET k "), call("GET k")];
  const bytes = encodeCalls(calls);
  assertEquals(decodeCalls(bytes), calls);
  for (let end = 0; end < bytes.length; end++) assertEquals(decodeCalls(bytes.subarray(0, end)), null);
});

Deno.test("doubles have the form of Redis 7.2", () => {
  // Each text is the reply of Redis 7.2.11 to ZSCORE.
  const texts =
    `1e+20 1e-7 0.00001 1.5e-6 123456789012345696 4000000000000000000 5e+18 12345678901234567000 0.1
    1.2345678e+22 1.2345678901234e-4 0.001234567 1234.56789012 1.2345671234567e+6 -1.2345123456789e+4`.split(
      /\s+/,
    );
  assertEquals(texts.map((text) => String(new Double(Number(text)))), texts);
});
