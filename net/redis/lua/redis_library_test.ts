import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch, assertThrows } from "../../../storage/util/testing/assert.ts";
import { KeySpace, StepAborted } from "../datatypes/key_space.ts";
import { runStep } from "../datatypes/step.ts";
import { runScript } from "./engine.ts";
import { evaluate } from "./testing/run.ts";

const MEGABYTE = 1_000_000;

/** Returns a key space as in a transaction, in which the key `big` holds a megabyte. */
function transactionSpace(): KeySpace {
  const keys = [[encodeUtf8("big"), { value: new Uint8Array(MEGABYTE) }] as const];
  const guard = { checkKey() {}, publish: () => 0 };
  return new KeySpace({ keys, guard, nowMs: 0, seed: 1, mayWrite: true, runScript });
}

function run(space: KeySpace, script: string): void {
  runStep(space, [["eval", script, "0"].map(encodeUtf8)], 2);
}

Deno.test("pcall aborts a script if its command would succeed in Redis", () => {
  const calls = [
    "'SCAN', 0",
    "'keys', '*'",
    "'dbsize'",
    "'select', 1",
    "'xadd', 'k', '*', 'a', 1",
    "'hexpire', 'k', 9, 'fields', 1, 'a'",
    "'json.get', 'k'",
    "'object', 'encoding', 'k'",
    "'memory', 'stats'",
    "'sort', 'k', 'by', 'weight:*'",
    "'set', 'k', 1, 'ifne', 2",
    "'setrange', 'k', 9e6, 'x'",
  ];
  for (const call of calls) {
    assertMatch(evaluate(`redis.pcall(${call}) return 1`), /^aborted: .*; nothing was changed$/, call);
  }
});

Deno.test("pcall returns the errors that Redis returns too", () => {
  for (const call of [
    "'nothing'",
    "'multi'",
    "'client', 'id'",
    "'get'",
    "'incrby', 'k', 'x'",
    "'setrange', 'k', 1e9, 'x'",
  ]) {
    assertEquals(evaluate(`return type(redis.pcall(${call}).err)`), "$6\r\nstring\r\n", call);
  }
});

Deno.test("a script is stopped as soon as it has built more than a transaction can write", () => {
  const calls = [
    "'copy', 'big', 'k' .. i",
    "'bitop', 'not', 'k' .. i, 'big'",
    "'setrange', 'k' .. i, 1e6 - 1, 'x'",
    "'setbit', 'k' .. i, 8e6 - 1, 1",
  ];
  for (const call of calls) {
    const space = transactionSpace();
    assertThrows(() => run(space, `for i = 1, 900 do redis.call(${call}) end`), StepAborted);
    const builtBytes = space.keys.slice(1).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    assert(builtBytes <= LIMITS.transactionBytes + MEGABYTE, `${call} has built ${builtBytes} bytes`);
  }
});

Deno.test("the values that a script has replaced or deleted do not count towards its size", () => {
  const space = transactionSpace();
  const copy =
    "redis.call('copy', 'big', 'last', 'replace') redis.call('copy', 'big', i) redis.call('del', i)";
  run(space, `for i = 1, 40 do ${copy} end`);
  assertEquals(space.keys.filter(({ exists }) => exists).length, 2);
});
