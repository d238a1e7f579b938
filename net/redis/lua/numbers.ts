/**
 * Makes Lua treat integers as it does in a 64-bit Redis. In WebAssembly, C's `long` has only 32 bits, so that
 * `string.format("%d", milliseconds)` would print a wrong number. The functions here correct the arguments of Lua's own
 * functions. The library `bit` and `math.random` are here, too.
 */

import type { HostFunction, HostLibrary, LuaStack } from "./stack.ts";

const INT32_MAX = 2 ** 31 - 1;

/** Converts as C does on x86-64: a number that does not fit becomes the least integer. */
export function toInt64(value: number): bigint {
  return Math.abs(value) < 2 ** 63 ? BigInt(Math.trunc(value)) : -(2n ** 63n);
}

export function toUint64(value: number): bigint {
  return value >= 2 ** 63 && value < 2 ** 64 ? BigInt(value) : BigInt.asUintN(64, toInt64(value));
}

/** Changes the arguments of one of Lua's functions before it runs. Returns true if it has pushed the result itself. */
export type Correction = (lua: LuaStack) => boolean | void;

/**
 * Clamps the string positions among the arguments to plus or minus 2^30. No string is that long, so the result is the
 * same.
 */
function positions(...indexes: number[]): Correction {
  return (lua) => {
    for (const index of indexes) {
      if (!lua.c.lua_isnumber(lua.state, index) || Math.abs(lua.number(index)) <= 2 ** 30) continue;
      lua.replace(index, toInt64(lua.number(index)) < 0n ? -(2 ** 30) : 2 ** 30);
    }
  };
}

/** The sign that `printf` puts before a signed integer. */
function signOf(value: bigint, flags: string): string {
  if (value < 0n) return "-";
  if (flags.includes("+")) return "+";
  return flags.includes(" ") ? " " : "";
}

/** The base prefix (`0` or `0x`) that `printf` puts before an unsigned integer if the `#` flag is given. */
function baseMarkOf(kind: string, flags: string): string {
  if (!flags.includes("#") || kind === "u") return "";
  return kind === "o" ? "0" : "0x";
}

/** Fixes `string.format`: formats integers that do not fit into 31 bits here, and passes them to Lua as strings. */
const correctFormat: Correction = (lua) => {
  let index = 1;
  const pattern = /%%|%([-+ #0]{0,5})(\d{0,2})(?:\.(\d{0,2}))?([^])/g;
  const given = lua.text(1);
  // Charge for all matches in advance, because `replace` collects them all before it calls the callback.
  for (let at = given.indexOf("%"); at >= 0; at = given.indexOf("%", at + 1)) lua.machine.burn(200);
  const format = given.replace(pattern, (all, flags: string, width, precision, kind: string) => {
    if (all === "%%") return all;
    index++;
    if (!"diouxX".includes(kind) || index > lua.top || !lua.c.lua_isnumber(lua.state, index)) return all;
    const number = lua.number(index);
    if (number >= 0 && number <= INT32_MAX) return all;
    const isSigned = kind === "d" || kind === "i";
    const value = isSigned ? toInt64(number) : toUint64(number);
    lua.machine.burn(300);
    if (value === 0n) {
      lua.replace(index, 0);
      return all;
    }
    const base = kind === "o" ? 8 : /x/i.test(kind) ? 16 : 10;
    const digits = (value < 0n ? -value : value).toString(base);
    const prefix = isSigned ? signOf(value, flags) : baseMarkOf(kind, flags);
    const isZeroPadded = flags.includes("0") && !flags.includes("-") && precision === undefined;
    const text = prefix + digits.padStart(isZeroPadded ? width - prefix.length : Number(precision ?? 0), "0");
    lua.replace(index, kind === "X" ? text.toUpperCase() : text);
    return `%${flags.includes("-") ? "-" : ""}${width}s`;
  });
  lua.replace(1, format);
};

/** Reads an integer with a base other than 10, as `strtoul` does with 64 bits. */
const correctToNumber: Correction = (lua) => {
  const base = lua.c.lua_isnumber(lua.state, 2) ? Math.trunc(lua.number(2)) : 10;
  if (base === 10 || !(base >= 2 && base <= 36)) return false;
  const [, sign, word] = /^[\t-\r ]*([+-]?)([\da-z]+)[\t-\r ]*$/i.exec(lua.text(1)) ?? [];
  if (word === undefined) return false;
  let value = 0n;
  for (const digit of base === 16 ? word.replace(/^0x(?=.)/i, "") : word) {
    lua.machine.burn(40);
    if (parseInt(digit, 36) >= base) return false;
    if (value < 2n ** 64n) value = value * BigInt(base) + BigInt(parseInt(digit, 36));
  }
  lua.push(value >= 2n ** 64n ? 2 ** 64 : Number(BigInt.asUintN(64, sign === "-" ? -value : value)));
  return true;
};

/** Refuses huge ranges in `unpack`: Lua 5.1's result count can overflow, and Lua then writes outside its stack. */
const correctUnpack: Correction = (lua) => {
  const [first, last] = [2, 3].map((index) => lua.c.lua_tonumber(lua.state, index));
  if (!(last! - first! < 2 ** 30)) lua.fail("too many results to unpack");
};

/** The argument corrections, keyed by the name of the Lua function that each applies to. */
export const CORRECTIONS: Readonly<Record<string, Correction>> = {
  "string.format": correctFormat,
  "string.sub": positions(2, 3),
  "string.byte": positions(2, 3),
  "string.find": positions(3),
  "string.match": positions(3),
  tonumber: correctToNumber,
  unpack: correctUnpack,
};

const DOUBLE = new Float64Array(1);
const HALVES = new Int32Array(DOUBLE.buffer);

/** Rounds an argument to 32 bits. Adding 2^52 + 2^51 moves the integer to the low bits of the double. */
function bitsOf(lua: LuaStack, index: number): number {
  DOUBLE[0] = lua.number(index) + 2 ** 52 + 2 ** 51;
  return HALVES[0]!;
}

function folding(combine: (a: number, b: number) => number): HostFunction {
  return (lua) => {
    let result = bitsOf(lua, 1);
    for (let index = 2; index <= lua.top; index++) result = combine(result, bitsOf(lua, index));
    return lua.result(result);
  };
}

function shifting(shift: (bits: number, count: number) => number): HostFunction {
  return (lua) => lua.result(shift(bitsOf(lua, 1), bitsOf(lua, 2) & 31) | 0);
}

/** The library `bit` (https://bitop.luajit.org/api.html). */
export const BIT: HostLibrary = {
  tobit: (lua) => lua.result(bitsOf(lua, 1)),
  bnot: (lua) => lua.result(~bitsOf(lua, 1)),
  band: folding((a, b) => a & b),
  bor: folding((a, b) => a | b),
  bxor: folding((a, b) => a ^ b),
  lshift: shifting((bits, count) => bits << count),
  rshift: shifting((bits, count) => bits >>> count),
  arshift: shifting((bits, count) => bits >> count),
  rol: shifting((bits, count) => bits << count | bits >>> 32 - count),
  ror: shifting((bits, count) => bits >>> count | bits << 32 - count),
  bswap(lua) {
    const bits = bitsOf(lua, 1);
    return lua.result(bits << 24 | (bits & 0xff00) << 8 | bits >>> 8 & 0xff00 | bits >>> 24);
  },
  tohex(lua) {
    const digits = (bitsOf(lua, 1) >>> 0).toString(16).padStart(8, "0");
    const count = lua.top < 2 ? 8 : bitsOf(lua, 2);
    return lua.result((count < 0 ? digits.toUpperCase() : digits).slice(Math.max(0, 8 - Math.abs(count))));
  },
};

/** `math.random`, with the generator `lrand48` of POSIX, so that a seed gives the same numbers as in Redis. */
export class ScriptRandom {
  #state: bigint | null = null;

  /** @param drawSeed returns the seed to use if the script does not set one */
  constructor(readonly drawSeed: () => number) {}

  seed(seed: number): void {
    this.#state = BigInt(seed >>> 0) << 16n | 0x330en;
  }

  draw(lua: LuaStack): number {
    lua.machine.burn(200);
    if (this.#state === null) this.seed(this.drawSeed());
    this.#state = BigInt.asUintN(48, this.#state! * 0x5_deec_e66dn + 11n);
    const fraction = Number(this.#state >> 17n) % INT32_MAX / INT32_MAX;
    const count = lua.top;
    if (count === 0) return fraction;
    if (count > 2) lua.fail("wrong number of arguments");
    const [min, max] = [count === 1 ? 1 : intArgument(lua, 1), intArgument(lua, count)];
    if (min > max) lua.refuse(count, "interval is empty");
    return Math.floor(fraction * (max - min + 1)) + min;
  }
}

/** Returns an argument as C's `int`. */
export function intArgument(lua: LuaStack, index: number): number {
  return Number(BigInt.asIntN(32, toInt64(lua.number(index))));
}
