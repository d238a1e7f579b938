/**
 * The library `cmsgpack` of Redis. It works on Lua's stack, because a table may have keys of any type, and a string
 * need not be UTF-8. The format: https://github.com/msgpack/msgpack/blob/master/spec.md
 */

import { intArgument } from "./numbers.ts";
import { type HostLibrary, type LuaStack, ScriptWriter } from "./stack.ts";

/** As in Redis, a table that is nested this deeply is packed as nil. */
const MAX_LEVELS = 16;
const NIL = 0xc0, FALSE = 0xc2, TRUE = 0xc3, FLOAT32 = 0xca, FLOAT64 = 0xcb, UINT8 = 0xcc, INT8 = 0xd0;
const STRING8 = 0xd9, ARRAY16 = 0xdc, MAP16 = 0xde;
const SHORT_MAP = 0x80, SHORT_ARRAY = 0x90, SHORT_STRING = 0xa0;
const FLOAT = new DataView(new ArrayBuffer(8));

export const CMSGPACK: HostLibrary = {
  pack(lua) {
    if (lua.top === 0) lua.refuse(0, "MessagePack pack needs input.");
    const packer = new Packer(lua);
    for (let index = 1; index <= lua.top; index++) packer.value(index, 0);
    return lua.result(packer.output.result);
  },
  unpack: (lua) => unpack(lua, 0, 0),
  unpack_one: (lua) => unpack(lua, 1, lua.boolean(2) ? intArgument(lua, 2) : 0),
  unpack_limit: (lua) => unpack(lua, intArgument(lua, 2), lua.boolean(3) ? intArgument(lua, 3) : 0),
};

class Packer {
  readonly output: ScriptWriter;

  constructor(readonly lua: LuaStack) {
    this.output = new ScriptWriter(lua.machine);
  }

  value(index: number, level: number): void {
    const { lua, output } = this;
    const type = lua.type(index);
    if (type === "number") this.#number(lua.number(index));
    else if (type === "boolean") output.u8(lua.boolean(index) ? TRUE : FALSE);
    else if (type === "table" && level < MAX_LEVELS) this.#table(index, level);
    else if (type !== "string") output.u8(NIL);
    else {
      const bytes = lua.bytes(index);
      if (bytes.length < 32) output.u8(SHORT_STRING + bytes.length);
      else this.#integer(STRING8, 1, bytes.length);
      output.bytes(bytes);
    }
  }

  #table(table: number, level: number): void {
    const { lua } = this;
    let [count, greatest] = [0, 0];
    lua.forEach(table, (key) => {
      const position = lua.type(key) === "number" ? lua.number(key) : 0;
      greatest = Math.max(greatest, Number.isInteger(position) && position > 0 ? position : Infinity);
      count++;
    });
    const isArray = greatest === count;
    if (count < 16) this.output.u8((isArray ? SHORT_ARRAY : SHORT_MAP) + count);
    else this.#integer(isArray ? ARRAY16 : MAP16, 2, count);
    if (!isArray) return lua.forEach(table, (...pair) => pair.forEach((at) => this.value(at, level + 1)));
    for (let position = 1; position <= count; position++) {
      lua.pushEntry(table, position);
      this.value(lua.top, level + 1);
      lua.pop();
    }
  }

  #number(value: number): void {
    this.lua.machine.burn(60);
    if (Number.isInteger(value) && value >= -(2 ** 63) && value < 2 ** 63) {
      if (value >= -32 && value < 128) this.output.u8(value & 0xff);
      else this.#integer(value < 0 ? INT8 : UINT8, 1, value);
      return;
    }
    const isShort = Math.fround(value) === value;
    FLOAT[isShort ? "setFloat32" : "setFloat64"](0, value);
    this.output.u8(isShort ? FLOAT32 : FLOAT64);
    this.output.bytes(new Uint8Array(FLOAT.buffer, 0, isShort ? 4 : 8));
  }

  /**
   * Writes a type tag and an integer, in the smallest size that fits. `tag` denotes an integer of `size` bytes, and
   * each subsequent tag doubles the size.
   */
  #integer(tag: number, size: number, value: number): void {
    if (value >= 256 ** size || value < -(256 ** size) / 2) return this.#integer(tag + 1, 2 * size, value);
    this.output.u8(tag);
    FLOAT.setBigInt64(0, BigInt(value));
    this.output.bytes(new Uint8Array(FLOAT.buffer, 8 - size));
  }
}

/**
 * Decodes the values in a string, and pushes them. With a limit or an offset, they are preceded by the offset of the
 * next value, or by -1 at the end of the input.
 */
function unpack(lua: LuaStack, limit: number, offset: number): number {
  const bytes = lua.bytes(1);
  if (offset < 0 || limit < 0) {
    lua.fail(`Invalid request to unpack with offset of ${offset} and limit of ${bytes.length}.`);
  }
  if (offset > bytes.length) lua.fail(`Start offset ${offset} greater than input length ${bytes.length}.`);
  const isAll = limit === 0 && offset === 0;
  const unpacker = new Unpacker(lua, bytes, offset);
  let count = 0;
  for (; unpacker.at < bytes.length && (isAll || count < limit); count++) unpacker.pushValue();
  if (isAll) return count;
  lua.push(unpacker.at === bytes.length ? -1 : unpacker.at);
  lua.c.lua_insert(lua.state, -count - 1);
  return count + 1;
}

class Unpacker {
  constructor(readonly lua: LuaStack, readonly bytes: Uint8Array, public at: number) {}

  pushValue(): void {
    const { lua } = this;
    lua.reserve();
    const tag = this.#take(1)[0]!;
    const isIn = (first: number, count: number) => tag >= first && tag < first + count;
    /** Reads the integer after the tag. The tag `first` denotes `size` bytes, and each subsequent tag doubles that. */
    const integer = (first: number, size: number) => BigInt(`0x${this.#take(size << tag - first).toHex()}`);
    if (tag < SHORT_MAP || tag >= 0xe0) lua.push(tag << 24 >> 24);
    else if (isIn(SHORT_MAP, 32)) this.#pushTable(tag < SHORT_ARRAY, tag & 15);
    else if (isIn(SHORT_STRING, 32)) lua.push(this.#take(tag & 31));
    else if (tag === NIL || isIn(FALSE, 2)) lua.push(tag === NIL ? null : tag === TRUE);
    else if (isIn(FLOAT32, 2)) {
      new Uint8Array(FLOAT.buffer).set(this.#take(tag === FLOAT32 ? 4 : 8));
      lua.push(tag === FLOAT32 ? FLOAT.getFloat32(0) : FLOAT.getFloat64(0));
    } else if (isIn(UINT8, 4)) lua.push(Number(BigInt.asIntN(64, integer(UINT8, 1))));
    else if (isIn(INT8, 4)) lua.push(Number(BigInt.asIntN(8 << tag - INT8, integer(INT8, 1))));
    else if (isIn(STRING8, 3)) lua.push(this.#take(Number(integer(STRING8, 1))));
    else if (isIn(ARRAY16, 4)) {
      this.#pushTable(tag >= MAP16, Number(integer(tag < MAP16 ? ARRAY16 : MAP16, 2)));
    } else lua.fail("Bad data format in input.");
  }

  #pushTable(isMap: boolean, count: number): void {
    this.lua.pushTable();
    for (let position = 1; position <= count; position++) {
      if (isMap) this.pushValue();
      else this.lua.push(position);
      this.pushValue();
      this.lua.setField();
    }
  }

  #take(count: number): Uint8Array {
    this.lua.machine.burn(40);
    if (this.at + count > this.bytes.length) this.lua.fail("Missing bytes in input.");
    const taken = this.bytes.subarray(this.at, this.at + count);
    this.at += count;
    return taken;
  }
}
