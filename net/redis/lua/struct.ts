/** The library `struct` (https://www.inf.puc-rio.br/~roberto/struct/), with the sizes of C's types on x86-64. */

import { intArgument, toUint64 } from "./numbers.ts";
import { type HostLibrary, type LuaStack, ScriptWriter } from "./stack.ts";

/** The size in bytes of each format option. A number after `i`, `I` or `c` overrides the size. */
const SIZES: Readonly<Record<string, number>> = {
  ...{ b: 1, B: 1, h: 2, H: 2, i: 4, I: 4, l: 8, L: 8, T: 8 },
  ...{ f: 4, d: 8, x: 1, c: 1, s: 0 },
};
const MAX_INTEGER_BYTES = 32;

/** One field of a format string. `padding` is the number of bytes needed to align it. */
interface Field {
  readonly option: string;
  readonly size: number;
  readonly padding: number;
  readonly isLittleEndian: boolean;
}

/** Yields the fields of the format in the first argument. `offset` returns where the next field would begin. */
function* fieldsOf(lua: LuaStack, offset: () => number): Generator<Field> {
  let [isLittleEndian, alignment] = [true, 1];
  for (const [text] of lua.text(1).matchAll(/[iIc!]\d*|[^]/g)) {
    lua.machine.burn(300);
    const [option, given] = [text[0]!, text.length > 1 ? Number(text.slice(1)) : undefined];
    if (given !== undefined && given >= 2 ** 31) lua.fail("integral size overflow");
    if (option === "<" || option === ">") isLittleEndian = option === "<";
    else if (option === "!") {
      alignment = given ?? 8;
      if (!Number.isInteger(Math.log2(alignment))) lua.fail(`alignment ${alignment} is not a power of 2`);
    } else if (option in SIZES) {
      const size = given ?? SIZES[option]!;
      if (option !== "c" && size > MAX_INTEGER_BYTES) {
        lua.fail(`integral size ${size} is larger than limit of ${MAX_INTEGER_BYTES}`);
      }
      const unit = option === "c" || size === 0 ? 1 : Math.min(size, alignment);
      yield { option, size, isLittleEndian, padding: unit - (offset() & unit - 1) & unit - 1 };
    } else if (option !== " ") lua.refuse(1, `invalid format option '${option}'`);
  }
}

function encodeNumber({ option, size, isLittleEndian }: Field, value: number): Uint8Array {
  const bytes = new Uint8Array(Math.max(8, size));
  const view = new DataView(bytes.buffer);
  if (option === "f") view.setFloat32(0, value, true);
  else if (option === "d") view.setFloat64(0, value, true);
  else view.setBigUint64(0, toUint64(value), true);
  return isLittleEndian ? bytes.subarray(0, size) : bytes.subarray(0, size).reverse();
}

function decodeNumber({ option, size, isLittleEndian }: Field, given: Uint8Array): number {
  const bytes = new Uint8Array(Math.max(8, size));
  bytes.set(isLittleEndian ? given : given.toReversed());
  const view = new DataView(bytes.buffer);
  if (option === "f" || option === "d") return view[option === "f" ? "getFloat32" : "getFloat64"](0, true);
  const bits = view.getBigUint64(0, true);
  return Number(option === option.toLowerCase() ? BigInt.asIntN(8 * size, bits) : bits);
}

export const STRUCT: HostLibrary = {
  pack(lua) {
    const output = new ScriptWriter(lua.machine);
    let index = 2;
    for (const field of fieldsOf(lua, () => output.length)) {
      const { option, size, padding } = field;
      output.bytes(new Uint8Array(padding + Number(option === "x")));
      if (option === "c" || option === "s") {
        const bytes = lua.bytes(index++);
        if (bytes.length < size) lua.refuse(index, "string too short");
        output.bytes(size === 0 ? bytes : bytes.subarray(0, size));
        if (option === "s") output.u8(0);
      } else if (option !== "x") output.bytes(encodeNumber(field, lua.number(index++)));
    }
    return lua.result(output.result);
  },
  unpack(lua) {
    const bytes = lua.bytes(2);
    let at = lua.boolean(3) ? intArgument(lua, 3) - 1 : 0;
    if (at < 0) lua.refuse(3, "offset must be 1 or greater");
    const base = lua.top;
    const take = (count: number) => {
      const fits = count >= 0 && at + count <= bytes.length;
      if (!fits) lua.refuse(2, "data string too short");
      const taken = bytes.subarray(at, at + count);
      at += count;
      return taken;
    };
    for (const field of fieldsOf(lua, () => at)) {
      lua.reserve();
      at += field.padding;
      const taken = take(field.size);
      if (field.option === "s") {
        const end = bytes.indexOf(0, at);
        if (end < 0) lua.fail("unfinished string in data");
        lua.push(take(end + 1 - at).subarray(0, -1));
      } else if (field.option === "c" && field.size === 0) {
        // For `c0`, the previously unpacked value gives the length.
        if (lua.top === base || !lua.c.lua_isnumber(lua.state, -1)) {
          lua.fail("format 'c0' needs a previous size");
        }
        const size = Math.trunc(lua.number(-1));
        lua.pop();
        lua.push(take(size));
      } else if (field.option !== "x") lua.push(field.option === "c" ? taken : decodeNumber(field, taken));
    }
    lua.push(at + 1);
    return lua.top - base;
  },
  size(lua) {
    let total = 0;
    for (const { option, size, padding } of fieldsOf(lua, () => total)) {
      if (option === "s" || (option === "c" && size === 0)) {
        lua.refuse(1, `option '${option === "s" ? "s" : "c0"}' has no fixed size`);
      }
      total += padding + size;
    }
    return lua.result(total);
  },
};
