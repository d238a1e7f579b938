/**
 * Shortens a long message to 3,344 bytes that have the same CRC-32C.
 *
 * The problem: every command on a large collection checks the whole value several times, on the disk and on the wire.
 * Tables need one look-up for each byte, and neither JavaScript nor WebAssembly can reach the processor's instructions
 * for CRCs.
 *
 * The idea (Russell, "Chorba: A novel CRC32 implementation", 2024): a CRC is a remainder, so adding a multiple of the
 * CRC's polynomial to the message does not change it. One multiple has only six terms:
 *
 *     x^209 + x^144 + x^54 + x^39 + x^14 + 1
 *
 * Squaring a polynomial over GF(2) doubles each exponent, so the same holds for blocks of 128 bits in place of bits. A
 * block can thus be removed from the front of the message, if it is added to five later blocks. That takes only XOR,
 * which WebAssembly does for 16 bytes at a time. The last 209 blocks remain.
 */

const BLOCK_BYTES = 16;
/** How many blocks later a removed block is added: 209 minus each of the other exponents. */
const DISTANCES = [65, 155, 170, 195, 209];
/** The size of a folded message. */
const FOLDED_BYTES = 209 * BLOCK_BYTES;
/** The message is copied to the module's memory in chunks that fit into the processor's first cache. */
const CHUNK_BYTES = 16 * 1024;

/** Adds to each block from `from + shift` to `to + shift` the five blocks at {@link DISTANCES} before its position. */
type AddEarlier = (from: number, to: number, shift: number) => void;

interface Machine {
  /** Holds the last 209 removed blocks, and then the next chunk. */
  readonly memory: Uint8Array;
  readonly addEarlier: AddEarlier;
}

/** Undefined until the first long message. Null if the runtime lacks WebAssembly SIMD. */
let machine: Machine | null | undefined;

/**
 * Folds the bytes from `start` to `end`. Their number must be a multiple of 16, and at least 4,096.
 *
 * @param register the CRC's register before these bytes
 * @returns bytes that take a register of 0 to the same value, valid until the next call; null without WebAssembly SIMD
 */
export function foldMessage(
  bytes: Uint8Array,
  register: number,
  start: number,
  end: number,
): Uint8Array | null {
  if (machine === undefined) machine = instantiate();
  if (machine === null) return null;
  const { memory, addEarlier } = machine;
  const lastAt = end - FOLDED_BYTES;
  memory.fill(0, 0, FOLDED_BYTES);
  for (let at = start; at < lastAt; at += CHUNK_BYTES) {
    const sizeBytes = Math.min(CHUNK_BYTES, lastAt - at);
    memory.set(bytes.subarray(at, at + sizeBytes), FOLDED_BYTES);
    if (at === start) { for (let i = 0; i < 4; i++) memory[FOLDED_BYTES + i]! ^= register >>> 8 * i; }
    addEarlier(FOLDED_BYTES, FOLDED_BYTES + sizeBytes, 0);
    memory.copyWithin(0, sizeBytes, sizeBytes + FOLDED_BYTES);
  }
  // The last blocks are not removed, so they must not be added to each other. Zeros stand in their place.
  memory.fill(0, FOLDED_BYTES, 2 * FOLDED_BYTES);
  memory.set(bytes.subarray(lastAt, end), 2 * FOLDED_BYTES);
  addEarlier(FOLDED_BYTES, 2 * FOLDED_BYTES, FOLDED_BYTES);
  return memory.subarray(2 * FOLDED_BYTES, 3 * FOLDED_BYTES);
}

function instantiate(): Machine | null {
  const binary = assemble();
  if (typeof WebAssembly === "undefined" || !WebAssembly.validate(binary)) return null;
  const { m, f } = new WebAssembly.Instance(new WebAssembly.Module(binary)).exports;
  return { memory: new Uint8Array((m as WebAssembly.Memory).buffer), addEarlier: f as AddEarlier };
}

/** Returns a module that exports a page of memory as `m`, and {@link AddEarlier} as `f` (WebAssembly 2.0, part 5). */
function assemble(): Uint8Array<ArrayBuffer> {
  const [from, to, shift, earliest] = [0, 1, 2, 3]; // three parameters and a local variable
  const [i32, loop, end, branchIf, isLess, add, subtract] = [
    0x7f,
    [0x03, 0x40],
    0x0b,
    0x0d,
    0x49,
    0x6a,
    0x6b,
  ];
  const twoBytes = (number: number) => [number & 127 | 128, number >> 7]; // LEB128, for numbers below 8,192
  const get = (local: number) => [0x20, local];
  const set = (local: number) => [0x21, local];
  const constant = (number: number) => [0x41, twoBytes(number)];
  const load = (offset: number) => [0xfd, 0x00, 4, twoBytes(offset)];
  const [store, xor] = [[0xfd, 0x0b, 4, 0], [0xfd, 0x51]];
  const target = [get(from), get(shift), add];
  const body = [
    [1, 1, i32],
    loop,
    [get(from), constant(FOLDED_BYTES), subtract, set(earliest)],
    [target, target, load(0)],
    DISTANCES.map((blocks) => [get(earliest), load(FOLDED_BYTES - blocks * BLOCK_BYTES), xor]),
    store,
    [get(from), constant(BLOCK_BYTES), add, set(from)],
    [get(from), get(to), isLess, branchIf, 0],
    [end, end],
  ].flat(4);
  const sized = (content: readonly number[]) => [...twoBytes(content.length), ...content];
  return Uint8Array.from([
    [0x00, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
    [1, sized([1, 0x60, 3, i32, i32, i32, 0])], // the types
    [3, sized([1, 0])], // the functions
    [5, sized([1, 1, 1, 1])], // the memories
    [7, sized([2, 1, 0x6d, 2, 0, 1, 0x66, 0, 0])], // the exports
    [10, sized([1, ...sized(body)])], // the code
  ].flat(2));
}
