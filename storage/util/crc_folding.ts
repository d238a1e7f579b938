/**
 * Shortens a long message to 224 bytes that have the same CRC-32C.
 *
 * The problem: every command checks the whole value of its key several times, on the disk and on the wire.
 * Tables need one look-up for each byte, and neither JavaScript nor WebAssembly can reach the processor's instructions
 * for CRCs.
 *
 * The idea (Russell, "Chorba: A novel CRC32 implementation", 2024): a CRC is a remainder, so adding a multiple of the
 * CRC's polynomial to the message does not change it. One multiple has only six terms:
 *
 *     x^209 + x^144 + x^54 + x^39 + x^14 + 1
 *
 * Squaring a polynomial over GF(2) doubles each exponent, so the same holds for bytes in place of bits. A byte can thus
 * be removed from the front of the message, if it is added to five later bytes. That takes only XOR, which WebAssembly
 * does for a block of 16 bytes at a time. The blocks with the last 209 bytes remain.
 */

const BLOCK_BYTES = 16;
/**
 * A byte that is removed from the front is XORed into the bytes at these distances after it: 209 minus each of the
 * polynomial's other exponents.
 */
const DISTANCES = [65, 155, 170, 195, 209];
/** The size of a folded message. */
const FOLDED_BYTES = 14 * BLOCK_BYTES;
const FOLDED_WORDS = FOLDED_BYTES / 4;
/** The message is copied to the WebAssembly memory in chunks of this size, which fit into the processor's L1 cache. */
const CHUNK_BYTES = 16 * 1024;
/** The position of the folded message in the module's memory. */
const FOLDED_AT = CHUNK_BYTES + 2 * FOLDED_BYTES;

/**
 * The folding step, in WebAssembly. For each 16-byte block between the memory offsets `from` and `to`, it reads the
 * five blocks that begin {@link DISTANCES} bytes earlier, and XORs them into the block. If `shift` is not 0, they are
 * XORed into the block that lies `shift` bytes further on instead.
 */
type AddEarlier = (from: number, to: number, shift: number) => void;

interface Machine {
  /** The WebAssembly memory. It holds the last blocks of the previous chunk, followed by the current chunk. */
  readonly memory: Uint8Array;
  /** Views of all the memory, and of the folded message in it. */
  readonly words: Int32Array;
  readonly folded: Uint8Array;
  readonly addEarlier: AddEarlier;
}

/** Undefined until the first long message. Null if the runtime lacks WebAssembly SIMD. */
let machine: Machine | null | undefined;

/**
 * Shortens the bytes from `start` to `end` to 224 bytes with the same CRC. The length must be a multiple of 16, and
 * more than 224.
 *
 * @param register the state of the CRC register before these bytes
 * @returns bytes that, starting from a register of 0, give the same final CRC state; valid until the next call. Null
 *   without WebAssembly SIMD.
 */
export function foldMessage(
  bytes: Uint8Array,
  register: number,
  start: number,
  end: number,
): Uint8Array | null {
  if (machine === undefined) machine = instantiate();
  if (machine === null) return null;
  const { memory, words, folded, addEarlier } = machine;
  const lastAt = end - FOLDED_BYTES;
  // For so few bytes, loops are faster than `fill` and `copyWithin`.
  for (let i = 0; i < FOLDED_WORDS; i++) words[i] = 0;
  let chunkEnd = 0;
  for (let at = start; at < lastAt; at += CHUNK_BYTES) {
    if (at > start) memory.copyWithin(0, CHUNK_BYTES, chunkEnd);
    chunkEnd = FOLDED_BYTES + Math.min(CHUNK_BYTES, lastAt - at);
    memory.set(bytes.subarray(at, at + chunkEnd), FOLDED_BYTES); // also copies the blocks after the chunk
    if (at === start) { for (let i = 0; i < 4; i++) memory[FOLDED_BYTES + i]! ^= register >>> 8 * i; }
    addEarlier(FOLDED_BYTES, chunkEnd, 0);
  }
  // The last blocks form the result and are not folded away, so they must not be XORed into each other. Move them out,
  // and leave zeros in their place.
  for (let i = 0, from = chunkEnd >> 2; i < FOLDED_WORDS; i++, from++) {
    words[(FOLDED_AT >> 2) + i] = words[from]!;
    words[from] = 0;
  }
  addEarlier(chunkEnd, chunkEnd + FOLDED_BYTES, FOLDED_AT - chunkEnd);
  return folded;
}

function instantiate(): Machine | null {
  const binary = assemble();
  if (typeof WebAssembly === "undefined" || !WebAssembly.validate(binary)) return null;
  const { m, f } = new WebAssembly.Instance(new WebAssembly.Module(binary)).exports;
  const { buffer } = m as WebAssembly.Memory;
  const folded = new Uint8Array(buffer, FOLDED_AT, FOLDED_BYTES);
  return {
    memory: new Uint8Array(buffer),
    words: new Int32Array(buffer),
    folded,
    addEarlier: f as AddEarlier,
  };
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
    DISTANCES.map((distance) => [get(earliest), load(FOLDED_BYTES - distance), xor]),
    store,
    [get(from), constant(BLOCK_BYTES), add, set(from)],
    [get(from), get(to), isLess, branchIf, 0],
    [end, end],
  ].flat(4);
  const sized = (content: readonly number[]) => [...twoBytes(content.length), ...content];
  return Uint8Array.from([
    [0x00, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
    [1, sized([1, 0x60, 3, i32, i32, i32, 0])], // type section
    [3, sized([1, 0])], // function section
    [5, sized([1, 1, 1, 1])], // memory section
    [7, sized([2, 1, 0x6d, 2, 0, 1, 0x66, 0, 0])], // export section
    [10, sized([1, ...sized(body)])], // code section
  ].flat(2));
}
