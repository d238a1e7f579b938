/**
 * The sandbox and the limits. `tests/real_processes/redis/lua_scripts_test.ts` compares the replies of scripts with
 * Redis.
 */

import { assert, assertEquals, assertMatch, assertThrows } from "../../../storage/util/testing/assert.ts";
import {
  removeSubstitutes,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { KeySpace } from "../datatypes/key_space.ts";
import { ReplyError } from "../datatypes/reply.ts";
import { LuaMachine } from "./machine.ts";
import { LuaStack } from "./stack.ts";
import { HEAVY_SCRIPTS } from "./testing/heavy_scripts.ts";
import { evaluate } from "./testing/run.ts";

const TOO_LONG = "aborted: the script has done too much work; nothing was changed";
/** A fiftieth of the work that a step may do. */
const LITTLE = { workLeft: 200_000 };
const bulkOf = (text: string) => `$${text.length}\r\n${text}\r\n`;

Deno.test("numbers in scripts behave as in the Lua 5.1 of a 64-bit Redis", () => {
  const printed = "return table.concat({10/2, ('%d %x'):format(1.7e12, 2^40), cjson.encode({2^53})}, ' ')";
  assertEquals(evaluate(printed), bulkOf("5 1700000000000 10000000000 [9.007199254741e+15]"));
  assertEquals(evaluate("return redis.call('echo', 0.1)"), bulkOf("0.10000000000000001"));
  assertEquals(evaluate("return redis.call('time')"), `*2\r\n${bulkOf("1700000000")}${bulkOf("123000")}`);
});

Deno.test("math.random depends only on the seed of the step, and two scripts of a step draw different numbers", () => {
  const draw = "return math.random(1e9)";
  assertEquals(evaluate(draw, { seed: 5 }), evaluate(draw, { seed: 5 }));
  assert(evaluate(draw, { seed: 5 }) !== evaluate(draw, { seed: 6 }));
  assertEquals(new Set(evaluate([draw, draw]).trim().split("\r\n")).size, 2);
});

Deno.test("a script has exactly the globals of Redis", () => {
  const names = "local all = {} for name in pairs(getfenv(load)) do all[#all + 1] = name end table.sort(all)";
  assertEquals(
    evaluate(`${names} return table.concat(all, ' ')`).split("\r\n")[1],
    "ARGV KEYS _G _VERSION assert bit cjson cmsgpack collectgarbage coroutine error gcinfo getfenv getmetatable " +
      "ipairs load loadstring math next pairs pcall rawequal rawget rawset redis select setfenv setmetatable " +
      "string struct table tonumber tostring type unpack xpcall",
  );
});

function checkBytecodeIsRefused(): void {
  const dumped = "local code = string.dump(function() return 1 end)";
  assertEquals(evaluate(`${dumped} return type(loadstring(code))`), bulkOf("nil"));
  const reader = "function() local piece = code code = nil return piece end";
  assertEquals(evaluate(`${dumped} return type(load(${reader}))`), bulkOf("nil"));
  assertMatch(evaluate("\x1bLuaQ"), /unexpected symbol/);
}

function checkNothingLeaks(): void {
  const probe = "return {rawget(_G, 'x') or 0, ('a'):upper(), redis.sha1hex(''), cjson.y or 0, tostring({})}";
  const before = evaluate(probe);
  const change = `rawset(_G, 'x', 1) rawset(cjson, 'y', 1) redis.sha1hex = type
    getmetatable('').__index = {upper = function() return 'changed' end}`;
  for (
    const end of ["", "error('x')", "while true do end", "local s = 'x' for i = 1, 20 do s = s .. s end"]
  ) {
    evaluate(`${change} ${end}`, LITTLE);
    assertEquals(evaluate(probe), before);
  }
}

/** Each script would end by itself, so that a planted bug cannot make the test hang. */
function checkHostWorkIsCounted(): void {
  for (const work of ["cjson.decode(text)", "redis.sha1hex(text)", "redis.call('echo', text)"]) {
    assertEquals(
      evaluate(`local text = '1' .. (' '):rep(5e4) for i = 1, 100 do ${work} end`, LITTLE),
      TOO_LONG,
    );
  }
}

function checkAbortsCannotBeCaught(): void {
  const touch = "function() redis.pcall('get', 'other') end";
  for (
    const catcher of [
      `pcall(${touch})`,
      `xpcall(${touch}, type)`,
      `coroutine.resume(coroutine.create(${touch}))`,
    ]
  ) {
    assertMatch(evaluate(`${catcher} return 1`), /^aborted: a script that uses other keys/);
  }
}

Deno.test("a script cannot load bytecode", checkBytecodeIsRefused);
Deno.test("a script leaves nothing behind for the next one, however it ends", checkNothingLeaks);
Deno.test("the work of the host counts as work of the script", checkHostWorkIsCounted);
Deno.test("a script cannot catch the error for a second key", checkAbortsCannotBeCaught);

Deno.test("copying memory costs work in proportion to its size", () => {
  const enough = { workLeft: 450_000 }; // for the growth of the heap, but not for the large copies
  const copies = (bytes: number) =>
    evaluate(`local s = ('x'):rep(${bytes}) for i = 1, 300 do local t = s .. i end return 1`, enough);
  assertEquals([copies(100), copies(30_000)], [":1\r\n", TOO_LONG]);
});

Deno.test("the limit on work ends loops around pcall, loops in C code, and huge results", () => {
  const doubled = "local t = {} for i = 1, 60 do t = {t, t} end";
  const endless = [
    "while true do end",
    "while true do pcall(function() while true do end end) end",
    "while true do xpcall(error, function() while true do end end) end",
    "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
    "local function f() return f() end f()",
    "while true do redis.pcall('incr', 'k') end",
    "string.find(('a'):rep(40), ('a*'):rep(40) .. 'b')",
    "string.gsub(('a'):rep(2e4), '.-b', '')",
    "string.rep('', 2^31 - 1)",
    "table.sort({3, 2, 1}, function() while true do end end)",
    `${doubled} return t`,
    `${doubled} return cjson.encode(t)`,
  ];
  for (const script of endless) assertEquals([script, evaluate(script, LITTLE)], [script, TOO_LONG]);
});

Deno.test("too much memory or too deep a recursion ends the script, and the next script runs", () => {
  const cases = [
    ["pcall(function() local s = 'x' while true do s = s .. s end end)", /^aborted: .* bytes of memory/],
    ["local t = {} t[1] = t return t", /^aborted: .* more than 200 levels/],
    ["pcall(string.find, ('a'):rep(3e5), ('a?'):rep(3e5))", /^aborted: .*call stack/],
    ["local function f() return ('x'):gsub('x', f) end f()", /^-ERR C stack overflow/],
    ["local function f() return 1 + f() end f()", /^-ERR .*stack overflow/],
    [
      "local s = ('x'):rep(1e6) redis.pcall('set', 'k', s..s..s..s..s..s..s..s..s)",
      /^aborted: an argument/,
    ],
  ] as const;
  for (const [script, expected] of cases) {
    assertMatch(evaluate(script), expected);
    assertEquals(evaluate("return 1"), ":1\r\n");
  }
});

Deno.test("no byte of a script stays in Lua's memory, however deeply its calls were nested", () => {
  let memory!: LuaMachine["memory"];
  substituteMethod(LuaMachine.prototype, "run", (original) =>
    function (this: LuaMachine, space, task) {
      memory = this.memory;
      return original.call(this, space, task) as never;
    });
  evaluate("");
  removeSubstitutes();
  const before = new Uint8Array(memory);
  const nested = (depth: number, innermost: string) =>
    `local function f(n) if n == 0 then ${innermost} end ` +
    `return (('private x'):gsub('x', function() return f(n - 1) end)) end return f(${depth})`;
  const scripts = [
    ...["return ''", "error('private')", "while true do end"].map((innermost) => nested(150, innermost)),
    nested(1, "return ''"),
    `return ${"function() return ".repeat(90)} 'private' ${" end".repeat(90)}`,
    "string.find(('a'):rep(3e4), ('a?'):rep(3e4))",
  ];
  for (const script of scripts) {
    evaluate(script, LITTLE);
    assert(memory.equals(before), script);
  }
});

Deno.test("the scripts of one step share its limit", () => {
  const script = "for i = 1, 2e5 do end";
  assertEquals(evaluate(script, LITTLE), "$-1\r\n");
  assertEquals(evaluate(Array(10).fill(script), LITTLE), TOO_LONG);
  assertMatch(evaluate(Array(1_000).fill(""), LITTLE), /^aborted/);
});

Deno.test("a command of a script gets only the work that the script has left", () => {
  const [loop, command] = ["for i = 1, 2e5 do end", "redis.call('setrange', 'k', 5e6, 'a')"];
  for (const part of [loop, command]) assertEquals(evaluate(part, LITTLE), "$-1\r\n");
  assertMatch(evaluate(`${loop} ${command}`, LITTLE), /^aborted: the commands need too much work/);
});

Deno.test("a script can write the largest value, and can read it", () => {
  const write = "local s = ('x'):rep(2^20) return redis.call('set', 'k', s..s..s..s..s..s..s..s)";
  assertEquals(evaluate(write), "+OK\r\n");
  assertMatch(
    evaluate("redis.call('setrange', 'k', 2^23 - 1, 'a') return redis.call('get', 'k')"),
    /^\$8388608/,
  );
});

Deno.test("a script that asks the host for much is stopped before the host has taken much memory", () => {
  const usedBytes = () => Deno.memoryUsage().heapUsed + Deno.memoryUsage().external;
  evaluate("");
  for (const [title, script] of HEAVY_SCRIPTS) {
    const before = usedBytes();
    assertMatch(evaluate(script), /^aborted/, title);
    assert(usedBytes() - before < 128 * 2 ** 20, title); // this includes garbage
  }
});

/** Expects `check` to fail while `plant` has replaced a method. */
function testPlanted(title: string, check: () => void, plant: () => void): void {
  Deno.test(`planted bug is caught: ${title}`, () => {
    evaluate("");
    plant();
    try {
      assertEquals((assertThrows(check) as Error).name, "AssertionError");
    } finally {
      removeSubstitutes();
    }
  });
}

testPlanted("the host's work is free", checkHostWorkIsCounted, () => {
  substituteMethod(LuaMachine.prototype, "burn", () => () => {});
});

testPlanted("a script begins with the memory of the one before", checkNothingLeaks, () => {
  substituteMethod(LuaMachine.prototype, "run", () =>
    function (this: LuaMachine, space, task) {
      this.c.fuel.value = space.workLeft;
      return task();
    });
});

testPlanted("the source of a script goes to Lua unchecked", checkBytecodeIsRefused, () => {
  substituteMethod(LuaStack.prototype, "compile", (original) =>
    function (this: LuaStack, source, name) {
      const unchecked = Object.assign(new String(source), { startsWith: () => false });
      return original.call(this, unchecked as unknown as string, name);
    });
});

testPlanted("a second key is an ordinary error", checkAbortsCannotBeCaught, () => {
  substituteMethod(KeySpace.prototype, "key", () => () => {
    throw new ReplyError("ERR a script that uses other keys");
  });
});

// This test needs a process in which no script has run.
testWithSubstitutes(
  "if Lua cannot be loaded, the script gets an error, and the next script tries again",
  () => {
    substituteMethod(Deno, "readFileSync", () => () => {
      throw new Error("no such file");
    });
    assertMatch(evaluate("return 1"), /^aborted: this node cannot load Lua.*no such file/);
    removeSubstitutes();
    assertEquals(evaluate("return 1"), ":1\r\n");
  },
);
