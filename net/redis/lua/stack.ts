/**
 * The stack through which Lua and the host exchange values. Index 1 is the first argument of a function, and -1 is the
 * top. A Lua string is a sequence of bytes. As a text, it has one character for each byte (Latin-1).
 */

import { ByteWriter } from "../../../storage/util/byte_writer.ts";
import { type LuaExports, type LuaMachine, tooMuchMemory } from "./machine.ts";

const TYPES = "none nil boolean userdata number string table function userdata thread".split(" ");
export type LuaType =
  | ("none" | "nil" | "boolean" | "number" | "string")
  | ("table" | "function" | "userdata" | "thread");

/** A function that Lua can call. It pushes its results, and returns their number. */
export type HostFunction = (lua: LuaStack) => number;
export type HostLibrary = Readonly<Record<string, HostFunction>>;

/** The index of the table that only the host can see. */
export const REGISTRY = -10_000;
/** The fuel for passing a value to or from Lua, and for a new array of bytes. */
const STRING_FUEL = 40, ARRAY_FUEL = 200;
/**
 * The fuel for each byte of a string. A string that leaves Lua pays for the host's memory, because many tables may
 * share it. A text also pays for one pass of a regular expression.
 */
const BYTE_FUEL = { pushed: 1 / 8, bytes: 1.5, text: 3 };
/** The address at which Lua tells the length of a string. The interpreter leaves the first KiB of its memory unused. */
const LENGTH_ADDRESS = 16;
/** Short strings pass through the rest of that KiB. */
const SCRATCH_ADDRESS = 32, SCRATCH_BYTES = 960;

export class LuaStack {
  readonly c: LuaExports;

  /** @param state the pointer to the `lua_State` */
  constructor(readonly machine: LuaMachine, readonly state: number) {
    this.c = machine.c;
  }

  /** The number of values on the stack. */
  get top(): number {
    return this.c.lua_gettop(this.state);
  }

  pop(count = 1): void {
    this.c.lua_settop(this.state, -count - 1);
  }

  /** Makes room for the values that one level of a nested table needs. */
  reserve(): void {
    this.machine.burn(STRING_FUEL);
    this.c.luaL_checkstack(this.state, 8, 0);
  }

  type(index: number): LuaType {
    return TYPES[this.c.lua_type(this.state, index) + 1] as LuaType;
  }

  boolean(index: number): boolean {
    return this.c.lua_toboolean(this.state, index) !== 0;
  }

  /** Returns a number, or the number in a string. Raises Lua's error for a wrong argument otherwise. */
  number(index: number): number {
    return this.c.luaL_checknumber(this.state, index);
  }

  /** Returns a copy of a string. A number first turns into a string, also on the stack. Raises an error otherwise. */
  bytes(index: number): Uint8Array {
    const [from, to] = this.#locate(index, BYTE_FUEL.bytes);
    this.machine.burn(ARRAY_FUEL);
    return new Uint8Array(this.machine.memory.subarray(from, to));
  }

  /** Like {@link bytes}, as a text. */
  text(index: number): string {
    const [from, to] = this.#locate(index, BYTE_FUEL.text);
    return this.machine.memory.toString("latin1", from, to);
  }

  push(value: null | boolean | number | string | Uint8Array): void {
    const { c, state } = this;
    if (value === null) c.lua_pushnil(state);
    else if (typeof value === "boolean") c.lua_pushboolean(state, Number(value));
    else if (typeof value === "number") c.lua_pushnumber(state, value);
    else this.#lend(value, (address) => c.lua_pushlstring(state, address, value.length));
  }

  /** Pushes a value, and returns 1: the end of a {@link HostFunction} with one result. */
  result(value: null | boolean | number | string | Uint8Array): number {
    this.push(value);
    return 1;
  }

  pushCopy(index: number): void {
    this.c.lua_pushvalue(this.state, index);
  }

  pushTable(length = 0): void {
    this.reserve();
    this.c.lua_createtable(this.state, length, 0);
  }

  pushList<T>(items: readonly T[], pushItem: (item: T) => void): void {
    this.pushTable();
    items.forEach((item, index) => {
      pushItem(item);
      this.setItem(index + 1);
    });
  }

  /** Pushes a table with one field, whose value `pushValue` pushes. */
  pushRecord(name: string, pushValue: () => void): void {
    this.pushTable();
    this.push(name);
    pushValue();
    this.setField();
  }

  /** Pops a value and its key, and stores them in the table below. */
  setField(): void {
    this.c.lua_rawset(this.state, -3);
  }

  /** Pops a value, and stores it in the table below. */
  setItem(position: number): void {
    this.machine.burn(STRING_FUEL);
    this.c.lua_rawseti(this.state, -2, position);
  }

  /** Pushes an entry of a table, without regard to its metatable. `table` must not count from the top. */
  pushEntry(table: number, key: string | number): LuaType {
    this.machine.burn(STRING_FUEL);
    this.push(key);
    this.c.lua_rawget(this.state, table);
    return this.type(-1);
  }

  /** Calls `visit` with the indexes of each key and value of a table. It must not turn the key into a string. */
  forEach(table: number, visit: (key: number, value: number) => void): void {
    this.reserve();
    const key = this.top + 1;
    for (this.push(null); this.c.lua_next(this.state, table) !== 0; this.c.lua_settop(this.state, key)) {
      this.machine.burn(STRING_FUEL);
      visit(key, key + 1);
    }
  }

  /** Overwrites a value on the stack. */
  replace(index: number, value: number | string): void {
    this.push(value);
    this.c.lua_replace(this.state, index);
  }

  /** Compiles source text. Pushes the function and returns true, or pushes the error message and returns false. */
  compile(source: string, name: string): boolean {
    // Lua takes a source that begins with an escape for bytecode, and does not check bytecode.
    const text = source.startsWith("\x1b") ? ` ${source}` : source;
    const load = (at: number) => this.c.luaL_loadbuffer(this.state, at, text.length, at + text.length);
    return this.#lend(`${text}${name}\0`, load, true) === 0;
  }

  /** Raises the value on top as an error. */
  raise(): never {
    return this.c.lua_error(this.state) as never;
  }

  /** Raises an error whose message begins with the line of the caller. */
  fail(message: string): never {
    this.c.luaL_where(this.state, 1);
    this.push(message);
    this.c.lua_concat(this.state, 2);
    return this.raise();
  }

  /** Raises Lua's error for a wrong argument. */
  refuse(index: number, reason: string): never {
    return this.#lend(`${reason}\0`, (at) => this.c.luaL_argerror(this.state, index, at), true) as never;
  }

  #locate(index: number, fuelPerByte: number): readonly [from: number, to: number] {
    const from = this.c.luaL_checklstring(this.state, index, LENGTH_ADDRESS);
    const length = this.machine.memory.readUInt32LE(LENGTH_ADDRESS);
    this.machine.burn(STRING_FUEL + length * fuelPerByte);
    return [from, from + length];
  }

  /** Copies a string into Lua's memory for the time of one call. */
  #lend(value: string | Uint8Array, use: (address: number) => number, needsHeap = false): number {
    this.machine.burn(STRING_FUEL + value.length * BYTE_FUEL.pushed);
    const isShort = !needsHeap && value.length <= SCRATCH_BYTES;
    const address = isShort ? SCRATCH_ADDRESS : this.c.malloc(value.length);
    if (address === 0) throw tooMuchMemory();
    const { memory } = this.machine;
    if (typeof value !== "string") memory.set(value, address);
    // Deno's `Buffer.write` would first build an array with a number for each character.
    else for (let at = 0; at < value.length; at++) memory[address + at] = value.charCodeAt(at);
    const result = use(address);
    if (!isShort) this.c.free(address);
    return result;
  }
}

/** Builds a string for a script, and pays for its memory. */
export class ScriptWriter extends ByteWriter {
  constructor(readonly machine: LuaMachine) {
    machine.burn(ARRAY_FUEL);
    super();
  }

  protected override grow(sizeBytes: number): void {
    this.machine.burn(ARRAY_FUEL + this.length + sizeBytes);
    super.grow(sizeBytes);
  }
}
