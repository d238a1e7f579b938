import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { TransactionAttempt } from "../object/intent.ts";
import type { StoredObject } from "../object/object.ts";
import { storedKeyOf } from "../object/stored_key.ts";
import {
  areEnough,
  asUnnoted,
  earlierMark,
  hasBallot,
  hasNotedIntent,
  isInScope,
  NoteLog,
  type NoteScope,
} from "./notes.ts";

const CHUNK_BYTES = 16 * 1024;
const FIRST_MARK = 1_000;
const anyKey = (): boolean => true;

function logOf(...keys: string[]): NoteLog {
  const log = new NoteLog(FIRST_MARK, 2 * CHUNK_BYTES);
  for (const key of keys) log.add(encodeUtf8(key));
  return log;
}

function read(
  log: NoteLog,
  since: number,
  limit = Infinity,
  isWanted: (key: Uint8Array) => boolean = anyKey,
) {
  const { keys, mark } = log.read(since, isWanted, limit);
  return [keys && keys.map((key) => decodeUtf8(key)), mark - FIRST_MARK];
}

Deno.test("the notes since a mark are the keys that were added after it", () => {
  const log = logOf("a", "b", "a");
  assertEquals(read(log, FIRST_MARK), [["a", "b", "a"], 3]);
  assertEquals(read(log, FIRST_MARK + 2), [["a"], 3]);
  assertEquals(read(log, FIRST_MARK + 3), [[], 3]);
  assertEquals(read(logOf(), FIRST_MARK), [[], 0]);
});

Deno.test("a mark before the first note or after the last one is a gap", () => {
  assertEquals(read(logOf("a"), FIRST_MARK - 1), [null, 1]);
  assertEquals(read(logOf("a"), FIRST_MARK + 2), [null, 1]);
  assertEquals(read(logOf(), FIRST_MARK + 1), [null, 0]);
});

Deno.test("a read stops at its limit, counts only wanted keys, and continues at its mark", () => {
  const log = logOf("a", "xx", "b", "c");
  const isShort = ({ length }: Uint8Array): boolean => length === 1;
  assertEquals(read(log, FIRST_MARK, 2, isShort), [["a", "b"], 3]);
  assertEquals(read(log, FIRST_MARK + 3, 2, isShort), [["c"], 4]);
  assertEquals(read(log, FIRST_MARK, 3, isShort), [["a", "b", "c"], 4]);
});

Deno.test("notes that just fit are kept, and one more drops the oldest chunk", () => {
  const keys = [..."abcd"].map((letter) => letter.repeat(CHUNK_BYTES / 2 - 2));
  const log = logOf(...keys);
  const { keys: before } = log.read(FIRST_MARK, anyKey, Infinity);
  log.add(encodeUtf8("e"));
  assertEquals(before!.map((key) => decodeUtf8(key)), keys);
  assertEquals(read(log, FIRST_MARK + 1), [null, 5]);
  assertEquals(read(log, FIRST_MARK + 2), [[...keys.slice(2), "e"], 5]);
});

Deno.test("the earlier of two marks counts, unless one is a gap or they are of different starts", () => {
  assertEquals([earlierMark(5, 7), earlierMark(7, 5), earlierMark(5, 5)], [5, 5, 5]);
  assertEquals([earlierMark(null, 5), earlierMark(5, null)], [null, null]);
  assertEquals(
    [earlierMark(0, 2 ** 24 - 1), earlierMark(0, 2 ** 24), earlierMark(2 ** 24, 0)],
    [0, null, null],
  );
});

Deno.test("witnesses are enough if they are a majority of every list of owners", () => {
  const check = (witnesses: string, ...lists: string[]): boolean =>
    areEnough(new Set(witnesses), lists.map((list) => [...list]));
  assertEquals([check("ab", "abc"), check("ax", "abc")], [true, false]);
  assertEquals([check("abc", "abcd"), check("ab", "abcd")], [true, false]);
  assertEquals([check("bc", "abc", "bcd"), check("ab", "abc", "bcd")], [true, false]);
});

Deno.test("a scope includes both of its bounds, and only its prefixes and its database", () => {
  const scope: NoteScope = { prefixes: [encodeUtf8("a"), encodeUtf8("c")] };
  const included = (scope: NoteScope, keys: string, database = 0): string[] =>
    keys.split(" ").filter((key) => isInScope(scope, storedKeyOf(encodeUtf8(key), database)));
  const bounded = { ...scope, low: encodeUtf8("a2"), high: encodeUtf8("c2") };
  assertEquals(included(bounded, "a1 a2 b c2 c20"), ["a2", "c2"]);
  assertEquals(included(scope, "a b", 1), ["a"]);
  assertEquals(included({ ...scope, database: 0 }, "a", 1), []);
  assertEquals(included({ ...scope, database: 1 }, "a", 1), ["a"]);
  assertEquals(included({ ...scope, database: 0 }, "a"), ["a"]);
});

Deno.test("an intent is noted unless its attempt is marked, and any sibling's ballot counts", () => {
  const objectOf = (...siblings: object[]) => ({ siblings }) as unknown as StoredObject;
  const attempt = { beganUs: 2_000 } as TransactionAttempt;
  assertEquals(hasNotedIntent(objectOf({}, { intent: { attempt } })), true);
  assertEquals(hasNotedIntent(objectOf({}, { intent: { attempt: asUnnoted(attempt) } })), false);
  assertEquals([hasBallot(objectOf({}, { ballot: {} })), hasBallot(objectOf({}))], [true, false]);
});
