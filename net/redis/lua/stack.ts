/**
 * The stack through which Lua and the host exchange values. Index 1 is the first argument of a function, and -1 is the
 * top. A Lua string is a sequence of bytes. It converts to a JavaScript string with one character per byte (Latin-1).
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

/** The pseudo-index of Lua's registry, a table that only the host can access. */
export const REGISTRY = -10_000;
/** The fuel (`metering.ts`) charged for passing a string or accessing a table, and for allocating a byte array. */
const STRING_FUEL = 40, ARRAY_FUEL = 200;
/**
 * The fuel charged per byte of a string: when it is pushed, read as bytes, or read as text. Reading also covers the
 * host's memory for the copy, because many tables may share one string. Text also covers one pass of a regular
 * expression.
 */
const BYTE_FUEL = { pushed: 1 / 8, bytes: 1.5, text: 3 };
/** The address to which Lua writes the length of a string. The interpreter leaves its first KiB of memory unused. */
const LENGTH_ADDRESS = 16;
/** A scratch buffer for passing short strings to Lua, in the unused first KiB of the interpreter's memory. */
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

  /** Returns the value at `index` as a number, converting a numeric string. Otherwise raises Lua's argument error. */
  number(index: number): number {
    return this.c.luaL_checknumber(this.state, index);
  }

  /**
   * Returns a copy of the string at `index`. A number is first converted to a string in place; other types raise an
   * error.
   */
  bytes(index: number): Uint8Array {
    const [from, to] = this.#locate(index, BYTE_FUEL.bytes);
    this.machine.burn(ARRAY_FUEL);
    return new Uint8Array(this.machine.memory.subarray(from, to));
  }

  /** Like {@link bytes}, but returns a Latin-1 string. */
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

  /** Pushes a value and returns 1, for use as the return statement of a {@link HostFunction} with one result. */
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

  /**
   * Pushes `table[key]`, ignoring the metatable, and returns its type. `table` must not be an index relative to the
   * top.
   */
  pushEntry(table: number, key: string | number): LuaType {
    this.machine.burn(STRING_FUEL);
    this.push(key);
    this.c.lua_rawget(this.state, table);
    return this.type(-1);
  }

  /**
   * Calls `visit` with the stack indexes of each key and value in a table. `visit` must not convert the key to a
   * string.
   */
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
    // Lua treats source that starts with an ESC byte as bytecode, which it does not verify. Prevent that with a space.
    const text = source.startsWith("\x1b") ? ` ${source}` : source;
    const load = (at: number) => this.c.luaL_loadbuffer(this.state, at, text.length, at + text.length);
    return this.#lend(`${text}${name}\0`, load, true) === 0;
  }

  /** Raises the value on top of the stack as an error. */
  raise(): never {
    return this.c.lua_error(this.state) as never;
  }

  /** Raises an error whose message is prefixed with the caller's source position. */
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

  /** Copies a string into Lua's memory for the duration of the call to `use`. */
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

/** Builds a string for a script, and charges fuel for its memory. */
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
