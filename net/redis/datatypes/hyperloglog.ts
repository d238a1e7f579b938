/**
 * The Redis commands that estimate the number of different elements (HyperLogLog: Flajolet et al., 2007).
 *
 * The hash of an element chooses one of 16,384 registers. The register records the largest number of trailing
 * zeros seen in the remaining bits of such hashes, plus one. The estimator is from Ertl (2017, algorithm 6).
 * The hash function and the encoding match Redis, so a value copied from Redis can still be updated.
 * `storage/FORMAT.md`, "Collections", has the layout.
 */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import type { Arguments } from "./arguments.ts";
import { ALL_KEYS, type DataCommands, writes } from "./command.ts";
import type { KeySpace, KeyState } from "./key_space.ts";
import { bulk, ReplyError } from "./reply.ts";

const INDEX_BITS = 14, REGISTERS = 1 << INDEX_BITS;
/** The maximum value of a register, reached when all hash bits other than the register index are zero. */
const GREATEST = 64 - INDEX_BITS + 1;
const MAGIC = "HYLL", HEADER_BYTES = 16, DENSE = 0, SPARSE = 1;
const DENSE_BYTES = HEADER_BYTES + REGISTERS * 6 / 8;
const LARGEST_SPARSE_BYTES = 3_000;
/** The work units charged for one pass over all registers. */
const PASS_UNITS = 4_000;

/** MurmurHash64A (Appleby), with the seed of Redis. */
function hash(bytes: Uint8Array): bigint {
  const times = (number: bigint) => BigInt.asUintN(64, number * 0xc6a4a7935bd1e995n);
  const mixed = (number: bigint) => number ^ number >> 47n;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const tailAt = bytes.length & ~7;
  let state = 0xadc83b19n ^ times(BigInt(bytes.length));
  for (let at = 0; at < tailAt; at += 8) {
    state = times(state ^ times(mixed(times(view.getBigUint64(at, true)))));
  }
  for (let at = tailAt; at < bytes.length; at++) state ^= BigInt(bytes[at]!) << BigInt(8 * (at - tailAt));
  return mixed(times(mixed(tailAt < bytes.length ? times(state) : state)));
}

/** Merges the key's HyperLogLog into `registers`, keeping the maximum of each register. */
function mergeInto(registers: Uint8Array, key: KeyState): Uint8Array {
  const bytes = key.string();
  if (bytes === null) return registers;
  key.space.spend(PASS_UNITS);
  const hasSize = bytes[4] === DENSE ? bytes.length === DENSE_BYTES : bytes.length >= HEADER_BYTES;
  if (!hasSize || bytes[4]! > SPARSE || decodeLatin1(bytes.subarray(0, 4)) !== MAGIC) {
    throw new ReplyError("WRONGTYPE Key is not a valid HyperLogLog string value.");
  }
  let index = 0, at = HEADER_BYTES;
  const raise = (value: number) => {
    if (value > registers[index]!) registers[index] = value;
    index++;
  };
  if (bytes[4] === DENSE) {
    for (; at < DENSE_BYTES; at += 3) {
      const four = bytes[at]! | bytes[at + 1]! << 8 | bytes[at + 2]! << 16;
      for (let shift = 0; shift < 24; shift += 6) raise(four >> shift & 63);
    }
  }
  while (at < bytes.length && index < REGISTERS) {
    const code = bytes[at++]!;
    if (code < 128) index += 1 + (code < 64 ? code : (code & 63) << 8 | bytes[at++]!);
    else for (let left = code & 3; left >= 0; left--) raise((code >> 2 & 31) + 1);
  }
  if (index !== REGISTERS || at !== bytes.length) {
    throw new ReplyError("INVALIDOBJ Corrupted HLL object detected");
  }
  return registers;
}

/** Encodes the registers in the sparse form. Returns null if they need the dense form. */
function encodeSparse(registers: Uint8Array): number[] | null {
  const codes: number[] = [];
  for (let index = 0; index < REGISTERS;) {
    const value = registers[index++]!;
    let more = 0;
    while (index < REGISTERS && registers[index] === value && (value === 0 || more < 3)) {
      index++;
      more++;
    }
    if (value > 0) codes.push(128 | value - 1 << 2 | more);
    else if (more < 64) codes.push(more);
    else codes.push(64 | more >> 8, more & 255);
    if (value > 32 || HEADER_BYTES + codes.length > LARGEST_SPARSE_BYTES) return null;
  }
  return codes;
}

function store(key: KeyState, registers: Uint8Array): void {
  key.space.spend(PASS_UNITS);
  const sparse = encodeSparse(registers);
  const bytes = new Uint8Array(sparse === null ? DENSE_BYTES : HEADER_BYTES + sparse.length);
  bytes.set(bulk(MAGIC));
  bytes[4] = sparse === null ? DENSE : SPARSE;
  bytes[HEADER_BYTES - 1] = 128; // marks the header's cached estimate as invalid
  if (sparse !== null) bytes.set(sparse, HEADER_BYTES);
  for (let index = 0, at = HEADER_BYTES; sparse === null && index < REGISTERS;) {
    let four = 0;
    for (let shift = 0; shift < 24; shift += 6) four |= registers[index++]! << shift;
    for (let shift = 0; shift < 24; shift += 8) bytes[at++] = four >> shift;
  }
  key.setString(bytes);
}

/** Ertl's correction for the share of the registers that are 0. */
function sigma(share: number): number {
  let sum = share;
  for (let weight = 1, before = NaN; sum !== before && sum < Infinity; weight *= 2) {
    [before, share] = [sum, share * share];
    sum += share * weight;
  }
  return sum;
}

/**
 * Estimates the number of distinct elements. Omits Ertl's correction for saturated registers, which matters only near
 * 2^64 elements.
 */
function estimate(registers: Uint8Array): number {
  const counts = new Uint32Array(64);
  for (let index = 0; index < REGISTERS; index++) counts[registers[index]!]!++;
  let sum = 0;
  for (let value = GREATEST; value >= 1; value--) sum = (sum + counts[value]!) / 2;
  sum += REGISTERS * sigma(counts[0]! / REGISTERS);
  return Math.min(Math.round(REGISTERS * REGISTERS / (2 * Math.LN2) / sum), Number.MAX_SAFE_INTEGER);
}

function add(key: KeyState, elements: Arguments): number {
  const registers = mergeInto(new Uint8Array(REGISTERS), key);
  let isChanged = !key.exists;
  for (const element of elements) {
    key.space.spend(16 + element.length);
    const hashed = hash(element);
    const index = Number(BigInt.asUintN(INDEX_BITS, hashed));
    let value = 1;
    for (let rest = hashed >> BigInt(INDEX_BITS); value < GREATEST && (rest & 1n) === 0n; rest >>= 1n) {
      value++;
    }
    if (value > registers[index]!) [registers[index], isChanged] = [value, true];
  }
  if (isChanged) store(key, registers);
  return Number(isChanged);
}

function union(space: KeySpace, names: Arguments): Uint8Array {
  space.spend(PASS_UNITS);
  return names.map((name) => space.key(name)).reduce(mergeInto, new Uint8Array(REGISTERS));
}

export const HYPERLOGLOG_COMMANDS: DataCommands = {
  pfadd: writes(-2, "Adds elements to a HyperLogLog. Returns whether it has changed.", add),
  pfcount: {
    arity: -2,
    keys: ALL_KEYS,
    summary: "Estimates how many different elements were added to the keys.",
    run: (space, names) => estimate(union(space, names)),
  },
  pfmerge: {
    arity: -2,
    keys: ALL_KEYS,
    isWrite: true,
    destination: 0,
    summary: "Adds the elements of the other keys to the first key.",
    run(space, names) {
      store(space.key(names[0]!), union(space, names));
      return "OK";
    },
  },
};
