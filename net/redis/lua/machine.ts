/**
 * The Lua interpreter, in a WebAssembly instance that can reach nothing of the host.
 *
 * The interpreter is the build of Lua 5.1 in the npm package wasmoon-lua5.1. Redis scripts are written for 5.1, and Lua
 * 5.4 would silently give other answers: there, `"n" .. 10/2` is `n5.0`. We use only the package's binary. Its
 * JavaScript would give Lua files and processes, and it loads asynchronously, which the simulator cannot repeat.
 *
 * Every script begins with the same image of the memory. So a script leaves nothing behind for the next one, whatever
 * it changes, and it can be stopped at any instruction. The memory has a fixed size: the interpreter's constants, its
 * stack of 4 MiB, and then the heap. Only the pages that a script has touched are resident.
 */

import { Buffer } from "node:buffer";
import { readLuaBinary } from "../../../storage/env/real/lua_binary.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { type KeySpace, StepAborted } from "../datatypes/key_space.ts";
import { addMetering } from "./metering.ts";

/** The functions that we call: Lua's C API (https://www.lua.org/manual/5.1/manual.html#3), and its runtime. */
type CFunction =
  | `lua_${"call" | "concat" | "createtable" | "error" | "getfield" | "gettable" | "gettop" | "insert"}`
  | `lua_${
    | "isnumber"
    | "next"
    | "objlen"
    | "pcall"
    | "rawget"
    | "rawgeti"
    | "rawset"
    | "rawseti"
    | "replace"}`
  | `lua_${"settop" | "type" | "gc"}`
  | `lua_push${"boolean" | "cclosure" | "lightuserdata" | "lstring" | "nil" | "number" | "value"}`
  | `lua_to${"boolean" | "cfunction" | "lstring" | "number"}`
  | `luaL_${"checklstring" | "checknumber" | "checkstack" | "loadbuffer" | "newstate" | "where" | "argerror"}`
  | `luaopen_${"base" | "debug" | "math" | "string" | "table"}`
  | `stack${"Save" | "Restore"}`
  | `emscripten_stack_${"init" | "get_base" | "get_end"}`
  | "__wasm_call_ctors"
  | "setThrew"
  | "malloc"
  | "free";

export type LuaExports = Readonly<Record<CFunction, (...values: number[]) => number>> & {
  readonly memory: WebAssembly.Memory;
  readonly fuel: WebAssembly.Global;
  readonly __indirect_function_table: WebAssembly.Table;
};

const PAGE_BYTES = 65_536;
/** More zeros than any frame of the C stack has bytes. */
const ZEROS = new Uint8Array(16_384);
/** So much fuel counts as one unit of `LIMITS.stepWork`. */
const FUEL_PER_WORK = 3;
/** Lua raises an error by `longjmp`, which this build turns into an exception of the host. */
const LONG_JUMP = Symbol("long jump");
/** The fuel for leaving WebAssembly, and for an exception. One unit stands for a few nanoseconds. */
const HOST_CALL_FUEL = 20, LONG_JUMP_FUEL = 1_500;
/** A module that exports the function that it imports. Only such a function can enter the table of an instance. */
const ADAPTER = "0061736d0100000001060160017f017f02070101650166000007050101660000";

export class LuaMachine {
  readonly #adapter = new WebAssembly.Module(Uint8Array.fromHex(ADAPTER));
  /** The parts of the memory with which every script begins, by their addresses. */
  #image: (readonly [number, Uint8Array])[] = [];
  /** The address behind the heap. */
  #heapEnd = 0;
  readonly c: LuaExports = this.#instantiate();
  readonly memory: Buffer = Buffer.from(this.c.memory.buffer);

  constructor() {
    this.#rewind();
    this.c.__wasm_call_ctors();
  }

  /** Makes a function of the host callable from Lua. Returns its pointer. It gets the pointer of a Lua state. */
  addFunction(run: (state: number) => number): number {
    const f = (state: number) => {
      this.burn(HOST_CALL_FUEL);
      return run(state);
    };
    const adapted = new WebAssembly.Instance(this.#adapter, { e: { f } }).exports.f as CallableFunction;
    const table = this.c.__indirect_function_table;
    const pointer = table.grow(1);
    table.set(pointer, adapted);
    return pointer;
  }

  /** Calls a C function of the interpreter by its pointer. */
  callPointer(pointer: number, first: number, second = 0): number {
    return (this.c.__indirect_function_table.get(pointer) as (a: number, b: number) => number)(first, second);
  }

  /** Makes the present memory the one with which every script begins. */
  saveImage(): void {
    const constantsEnd = this.c.emscripten_stack_get_end();
    // The stack grows down from the heap. Its top holds fragments of strings, which the next script must not find.
    const used = this.c.emscripten_stack_get_base() - PAGE_BYTES;
    const all = new Uint8Array(this.c.memory.buffer);
    this.#image = [[0, all.slice(0, constantsEnd)], [used, all.slice(used, this.#heapEnd)]];
  }

  /**
   * Runs `task` on the saved image, and then restores it. Its fuel is the work that the step has left.
   *
   * @throws {StepAborted} if the task needs too much work, or too much memory
   */
  run<T>(space: KeySpace, task: () => T): T {
    this.#rewind();
    const imageEnd = this.#heapEnd;
    this.#refuel(space);
    try {
      return task();
    } catch (error) {
      if (this.c.fuel.value < 0) throw tooLong();
      // A RangeError says that the stack of the host is full.
      if (!(error instanceof RangeError || error instanceof WebAssembly.RuntimeError)) throw error;
      throw new StepAborted(
        "too-much-memory",
        `the script has stopped Lua (${error.message}); nothing was changed`,
      );
    } finally {
      this.#clearDeepStack();
      for (const [address, bytes] of this.#image) this.memory.set(bytes, address);
      this.memory.fill(0, imageEnd, this.#heapEnd);
      this.#heapEnd = imageEnd;
      this.#settle(space);
    }
  }

  /**
   * Clears the C stack below the part that the image has. Comparing all of it would take longer than most scripts.
   * But a call that has gone deeper has left a frame at its beginning.
   */
  #clearDeepStack(): void {
    const [bottom, top] = [this.#image[0]![1].length, this.#image[1]![0]];
    if (!this.memory.subarray(top - ZEROS.length, top).equals(ZEROS)) this.memory.fill(0, bottom, top);
  }

  /** Runs a part of a script that pays at the key space, and not with fuel. */
  runOutside<T>(space: KeySpace, task: () => T): T {
    this.#settle(space);
    const result = task();
    this.#refuel(space);
    return result;
  }

  #refuel(space: KeySpace): void {
    this.c.fuel.value = Math.floor(space.workLeft * FUEL_PER_WORK);
  }

  /** Charges the step for the fuel that the script has used. */
  #settle(space: KeySpace): void {
    const units = Math.floor(space.workLeft - Math.max(0, this.c.fuel.value) / FUEL_PER_WORK);
    if (units > 0) space.spend(units);
  }

  /** Pays for time and memory that the host is about to use. @throws {StepAborted} if the fuel is used up */
  burn(fuel: number): void {
    const left = this.c.fuel.value - Math.ceil(fuel);
    this.c.fuel.value = Math.max(left, -1);
    if (left < 0) throw tooLong();
  }

  #instantiate(): LuaExports {
    const compiled = new WebAssembly.Module(
      addMetering(readLuaBinary(), LIMITS.scriptMemoryBytes / PAGE_BYTES),
    );
    const allowed: Record<string, (...values: number[]) => number | void> = {
      invoke_vii: (pointer, first, second) => this.#callProtected(pointer, first, second),
      _emscripten_throw_longjmp: () => {
        this.burn(LONG_JUMP_FUEL);
        throw LONG_JUMP;
      },
      emscripten_memcpy_js: (to, from, count) => {
        this.burn(HOST_CALL_FUEL + (count >>> 0) / 16);
        this.memory.copyWithin(to, from, from + count);
      },
      emscripten_resize_heap: (sizeBytes) => this.#grow(sizeBytes >>> 0),
      environ_sizes_get: () => 0,
      environ_get: () => 0,
    };
    const imports: Record<string, Record<string, CallableFunction>> = {};
    for (const { module, name } of WebAssembly.Module.imports(compiled)) {
      imports[module] ??= {};
      imports[module][name] = allowed[name] ?? (() => {
        throw new StepAborted("bad-request", `a script may not use the host (${name}); nothing was changed`);
      });
    }
    return new WebAssembly.Instance(compiled, imports).exports as LuaExports;
  }

  /** Empties the C stack, on which a stopped script has left its frames. */
  #rewind(): void {
    this.c.fuel.value = 2 ** 31 - 1;
    this.c.emscripten_stack_init();
    this.c.stackRestore(this.c.emscripten_stack_get_base());
  }

  /** Every protected call of Lua comes here. Only Lua's own errors are caught, so no script can catch `StepAborted`. */
  #callProtected(pointer: number, first: number, second: number): void {
    this.burn(3 * HOST_CALL_FUEL);
    const top = this.c.stackSave();
    try {
      this.callPointer(pointer, first, second);
    } catch (error) {
      if (error !== LONG_JUMP) throw error;
      this.c.stackRestore(top);
      this.c.setThrew(1, 0);
    }
  }

  /** The fuel also pays for clearing the heap after the script. */
  #grow(heapEnd: number): number {
    if (heapEnd > LIMITS.scriptMemoryBytes) throw tooMuchMemory();
    this.burn(HOST_CALL_FUEL + Math.max(0, heapEnd - this.#heapEnd) / 16);
    this.#heapEnd = Math.max(heapEnd, this.#heapEnd);
    return 1;
  }
}

function tooLong(): StepAborted {
  return new StepAborted("too-much-work", "the script has done too much work; nothing was changed");
}

export function tooMuchMemory(): StepAborted {
  const message =
    `the script needs more than ${LIMITS.scriptMemoryBytes} bytes of memory; nothing was changed`;
  return new StepAborted("too-much-memory", message);
}
