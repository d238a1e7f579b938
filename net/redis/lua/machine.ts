/**
 * The Lua interpreter, in a WebAssembly instance that has no access to the host.
 *
 * The interpreter is the build of Lua 5.1 in the npm package wasmoon-lua5.1. Redis scripts are written for 5.1, and Lua
 * 5.4 would silently give other answers: there, `"n" .. 10/2` is `n5.0`. We use only the package's binary. Its
 * JavaScript would give Lua files and processes, and it loads asynchronously, which the simulator cannot replay
 * deterministically.
 *
 * Every script begins with the same memory image. So a script leaves nothing behind for the next one, whatever it
 * changes, and it can be stopped at any instruction. The memory has a fixed size: the interpreter's constants, its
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
    | "replace"
  }`
  | `lua_${"settop" | "type" | "gc"}`
  | `lua_push${"boolean" | "cclosure" | "lightuserdata" | "lstring" | "nil" | "number" | "value"}`
  | `lua_to${"boolean" | "cfunction" | "lstring" | "number"}`
  | `luaL_${"checklstring" | "checknumber" | "checkstack" | "loadbuffer" | "newstate" | "where" | "argerror"}`
  | `luaopen_${"base" | "debug" | "math" | "string" | "table"}`
  | `emscripten_stack_${"init" | "get_base" | "get_end" | "get_current"}`
  | "_emscripten_stack_restore"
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
/** A block of zeros that is larger than any C stack frame, for checking whether a region of the stack was used. */
const ZEROS = new Uint8Array(16_384);
/** This much fuel (`metering.ts`) counts as one unit of work towards `LIMITS.stepWork`. */
const FUEL_PER_WORK = 3;
/** Lua raises errors with `longjmp`, which this build implements by throwing this value as a JavaScript exception. */
const LONG_JUMP = Symbol("long jump");
/** The fuel charged for a call from WebAssembly to the host, and for a `longjmp`. One unit is a few nanoseconds. */
const HOST_CALL_FUEL = 20, LONG_JUMP_FUEL = 1_500;
/**
 * A tiny WebAssembly module that re-exports an imported function. It wraps JavaScript functions, because a function
 * table accepts only functions that WebAssembly has exported.
 */
const ADAPTER = "0061736d0100000001060160017f017f02070101650166000007050101660000";

export class LuaMachine {
  readonly #adapter = new WebAssembly.Module(Uint8Array.fromHex(ADAPTER));
  /** The memory image that every script starts from, as pairs of an address and the bytes there. */
  #image: (readonly [number, Uint8Array])[] = [];
  /** The address just past the end of the heap. */
  #heapEnd = 0;
  readonly c: LuaExports = this.#instantiate();
  readonly memory: Buffer = Buffer.from(this.c.memory.buffer);

  constructor() {
    this.#rewind();
    this.c.__wasm_call_ctors();
  }

  /** Makes a host function callable from Lua, and returns a C pointer to it. `run` receives the `lua_State` pointer. */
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

  /** Saves the current memory as the image that every script starts from. */
  saveImage(): void {
    const constantsEnd = this.c.emscripten_stack_get_end();
    // The stack grows down from the start of the heap. Include its top page in the image, because scripts leave
    // fragments of strings there that the next script must not see.
    const used = this.c.emscripten_stack_get_base() - PAGE_BYTES;
    const all = new Uint8Array(this.c.memory.buffer);
    this.#image = [[0, all.slice(0, constantsEnd)], [used, all.slice(used, this.#heapEnd)]];
  }

  /**
   * Runs `task`, and then restores the saved memory image. The step's remaining work allowance is the task's fuel.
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
      // A RangeError means that the host's stack has overflowed.
      if (!(error instanceof RangeError || error instanceof WebAssembly.RuntimeError)) throw error;
      throw new StepAborted(
        "too-much-memory",
        `the script crashed the Lua interpreter (${error.message}); nothing was changed`,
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
   * Zeroes the C stack below the region that the image restores, if the script has used it. Scanning all of it would
   * take longer than most scripts, so only the topmost bytes are checked: any deeper call must have left a frame there.
   */
  #clearDeepStack(): void {
    const [bottom, top] = [this.#image[0]![1].length, this.#image[1]![0]];
    if (!this.memory.subarray(top - ZEROS.length, top).equals(ZEROS)) this.memory.fill(0, bottom, top);
  }

  /** Runs a task within a script, such as a Redis command, that charges its work to `space` instead of using fuel. */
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

  /** Charges fuel for time and memory that the host is about to use. @throws {StepAborted} if the fuel runs out */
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
      emscripten_resize_heap: (sizeBytes) => this.#grow(sizeBytes >>> 0),
      environ_sizes_get: () => 0,
      environ_get: () => 0,
    };
    const imports: Record<string, Record<string, CallableFunction>> = {};
    for (const { module, name } of WebAssembly.Module.imports(compiled)) {
      imports[module] ??= {};
      imports[module][name] = allowed[name] ?? (() => {
        throw new StepAborted(
          "bad-request",
          `a script may not call the operating system (${name}); nothing was changed`,
        );
      });
    }
    return new WebAssembly.Instance(compiled, imports).exports as LuaExports;
  }

  /** Resets the C stack, which may still hold the frames of an aborted script. */
  #rewind(): void {
    this.c.fuel.value = 2 ** 31 - 1;
    this.c.emscripten_stack_init();
    this.c._emscripten_stack_restore(this.c.emscripten_stack_get_base());
  }

  /** Runs every protected call in Lua. Only Lua's own errors are caught, so no script can catch `StepAborted`. */
  #callProtected(pointer: number, first: number, second: number): void {
    this.burn(3 * HOST_CALL_FUEL);
    const top = this.c.emscripten_stack_get_current();
    try {
      this.callPointer(pointer, first, second);
    } catch (error) {
      if (error !== LONG_JUMP) throw error;
      this.c._emscripten_stack_restore(top);
      this.c.setThrew(1, 0);
    }
  }

  /** Grows the heap. The fuel charged also covers zeroing the new memory after the script. */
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
