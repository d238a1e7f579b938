/**
 * Rewrites a WebAssembly binary so that it stops after a given amount of work.
 *
 * The problem: a node serves nobody else while a script runs, so every script must end soon.
 *
 * The naive attempt: Lua's debug hook, which is called after every N Lua instructions. But one instruction can call C
 * code that runs for years, such as `string.find` with a bad pattern. And `pcall` catches the error that the hook
 * raises.
 *
 * The idea: count one level lower. WebAssembly can repeat code only by a loop or a call. So each loop and each function
 * of the interpreter first takes one unit from the global `fuel`, and traps if none is left. Lua cannot catch a trap.
 * An instruction that copies or fills memory takes one unit per 16 bytes. The count does not depend on the machine, so
 * a simulated run repeats exactly.
 *
 * The format of the binary: https://webassembly.github.io/spec/core/binary/
 */

import { ByteWriter } from "../../../storage/util/byte_writer.ts";
import { concatBytes, encodeUtf8 } from "../../../storage/util/bytes.ts";

const HEADER_BYTES = 8;
const SECTION = { memory: 5, global: 6, export: 7, code: 10 };
const LOOP = 0x03, BRANCH_TABLE = 0x0e, MEMORY_SIZE = 0x3f, INT32 = 0x41, FLOAT32 = 0x43, FLOAT64 = 0x44;
/** After this prefix, an integer selects a conversion of numbers (0 to 7), or an instruction for bulk memory. */
const EXTENDED = 0xfc, LAST_CONVERSION = 7, MEMORY_COPY = 10, MEMORY_FILL = 11;
/** A mutable 32-bit integer that begins at 0. */
const NEW_GLOBAL = [0x7f, 1, 0x41, 0, 0x0b];

/**
 * Returns a binary that exports the global `fuel`, and whose memory has `pages` pages of 64 KiB. The given binary
 * must import no globals, and use only instructions that `prepareBody` knows.
 *
 * In the new binary, `memory.size` always returns 0. So its allocator asks the host whenever the heap grows.
 */
export function addMetering(binary: Uint8Array, pages: number): Uint8Array<ArrayBuffer> {
  const input = new Cursor(binary, HEADER_BYTES);
  const parts = [binary.subarray(0, HEADER_BYTES)];
  let fuel = 0;
  while (!input.isAtEnd) {
    const id = input.take(1)[0]!;
    let content = input.take(input.integer());
    if (id === SECTION.memory) content = Uint8Array.of(1, 0, ...leb128(pages));
    else if (id === SECTION.global) {
      fuel = new Cursor(content).integer();
      content = withEntry(withEntry(content, NEW_GLOBAL), NEW_GLOBAL); // the fuel, and the size of a copy
    } else if (id === SECTION.export) content = withEntry(content, [4, ...encodeUtf8("fuel"), 3, fuel]);
    else if (id === SECTION.code) content = meterFunctions(content, fuel);
    parts.push(Uint8Array.of(id), leb128(content.length), content);
  }
  return concatBytes(...parts);
}

function withEntry(section: Uint8Array, entry: readonly number[]): Uint8Array {
  const input = new Cursor(section);
  return concatBytes(leb128(input.integer() + 1), section.subarray(input.at), Uint8Array.from(entry));
}

type Toll = "step" | "bytes";

function meterFunctions(section: Uint8Array, fuel: number): Uint8Array {
  const size = fuel + 1;
  const check = [0x23, fuel, 0x41, 0, 0x48, 0x04, 0x40, 0x00, 0x0b]; // if (fuel < 0) trap
  const pay = (...amount: number[]) => [0x23, fuel, ...amount, 0x6b, 0x24, fuel, ...check]; // fuel -= amount
  const tolls: Record<Toll, Uint8Array> = {
    step: Uint8Array.from(pay(0x41, 1)),
    // Pop the size, pay size >>> 4, and push the size again.
    bytes: Uint8Array.of(0x24, size, ...pay(0x23, size, 0x41, 4, 0x76), 0x23, size),
  };
  const input = new Cursor(section);
  const output = new ByteWriter();
  output.bytes(leb128(input.integer()));
  while (!input.isAtEnd) {
    const body = new Uint8Array(input.take(input.integer()));
    const places = prepareBody(body);
    output.bytes(leb128(places.reduce((sum, [, toll]) => sum + tolls[toll].length, body.length)));
    let copied = 0;
    for (const [place, toll] of places) {
      output.bytes(body.subarray(copied, place));
      output.bytes(tolls[toll]);
      copied = place;
    }
    output.bytes(body.subarray(copied));
  }
  return output.result;
}

/**
 * Rewrites `memory.size` to the constant 0 in a function body. Returns the offsets at which to insert fuel checks: the
 * first instruction of the function, that of each loop, and each instruction that copies or fills memory.
 */
function prepareBody(body: Uint8Array): [at: number, toll: Toll][] {
  const input = new Cursor(body);
  input.skipIntegers(2 * input.integer()); // the local variables
  const places: [number, Toll][] = [[input.at, "step"]];
  while (!input.isAtEnd) {
    const at = input.at++;
    const opcode = body[at]!;
    if (opcode === MEMORY_SIZE) body[at] = INT32;
    if (opcode === BRANCH_TABLE) input.skipIntegers(input.integer() + 1);
    else if (opcode === FLOAT32 || opcode === FLOAT64) input.at += opcode === FLOAT32 ? 4 : 8;
    else if (opcode === EXTENDED) {
      const kind = input.integer();
      if (kind <= LAST_CONVERSION) continue;
      if (kind !== MEMORY_COPY && kind !== MEMORY_FILL) throw unknownOpcode(`${opcode} ${kind}`);
      input.skipIntegers(kind === MEMORY_COPY ? 2 : 1);
      places.push([at, "bytes"]);
    } else input.skipIntegers(operandCountOf(opcode));
    if (opcode === LOOP) places.push([input.at, "step"]);
  }
  return places;
}

function unknownOpcode(opcode: number | string): Error {
  return new Error(`the binary has the unknown opcode ${opcode}`);
}

/** Returns how many integers follow an opcode. */
function operandCountOf(opcode: number): number {
  const isIn = (first: number, last: number) => opcode >= first && opcode <= last;
  if (opcode === 0x11 || isIn(0x28, 0x3e)) return 2; // indirect calls, loads and stores
  if (isIn(0x02, 0x04) || isIn(0x0c, 0x0d) || opcode === 0x10) return 1; // blocks, branches and calls
  if (isIn(0x20, 0x24) || isIn(0x3f, 0x42)) return 1; // variables, the size of the memory, and constants
  if (isIn(0x45, 0xc4) || [0x00, 0x01, 0x05, 0x0b, 0x0f, 0x1a, 0x1b].includes(opcode)) return 0;
  throw unknownOpcode(opcode);
}

function leb128(value: number): Uint8Array {
  return value < 128 ? Uint8Array.of(value) : Uint8Array.of(value & 127 | 128, ...leb128(value >>> 7));
}

class Cursor {
  constructor(readonly bytes: Uint8Array, public at = 0) {}

  get isAtEnd(): boolean {
    return this.at >= this.bytes.length;
  }

  take(count: number): Uint8Array {
    const taken = this.bytes.subarray(this.at, this.at + count);
    this.at += count;
    return taken;
  }

  integer(): number {
    const byte = this.bytes[this.at++]!;
    return byte < 128 ? byte : byte - 128 + 128 * this.integer();
  }

  skipIntegers(count: number): void {
    while (count-- > 0) this.integer();
  }
}
