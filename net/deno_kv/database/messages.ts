/** The messages of KV Connect's data path. `datapath.proto` in denoland/denokv defines the numbers of their fields. */

import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import type { StampedValue } from "./layout.ts";

/** The keys from `start` up to, but not including, `end`. */
export interface KvRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  readonly limit: number;
  readonly reverse: boolean;
}

export interface KvEntry extends StampedValue {
  readonly key: Uint8Array;
}

export interface KvMutation extends Omit<KvEntry, "stamp"> {
  readonly type: number;
  /** In Unix milliseconds, by this machine's clock; 0 for never. */
  readonly expiresAtMs: number;
}

export interface KvCommit {
  /** An empty stamp demands that the key is absent. */
  readonly checks: readonly Pick<KvEntry, "key" | "stamp">[];
  readonly mutations: readonly KvMutation[];
}

export const MUTATION = { set: 1, delete: 2, sum: 3, max: 4, min: 5, setWithStampInKey: 9 } as const;
export const NO_BYTES: Uint8Array = new Uint8Array(0);
const SUCCESS = 1;
const CHECK_FAILURE = 2;

/** The fields of a received message, by their numbers. A missing field is empty or zero. */
class Fields {
  readonly #blobs: Uint8Array[][] = [];
  readonly #numbers: number[] = [];

  constructor(message: Uint8Array) {
    const reader = new BinaryReader(message);
    while (reader.pos < reader.len) {
      const [field, type] = reader.tag();
      if (type === WireType.LengthDelimited) (this.#blobs[field] ??= []).push(reader.bytes());
      else if (type === WireType.Varint) this.#numbers[field] = Number(reader.int64());
      else reader.skip(type, field);
    }
  }

  messages(field: number): Fields[] {
    return this.#blobs[field]?.map((bytes) => new Fields(bytes)) ?? [];
  }

  bytes(field: number): Uint8Array {
    return this.#blobs[field]?.at(-1) ?? NO_BYTES;
  }

  number(field: number): number {
    return this.#numbers[field] ?? 0;
  }
}

export function decodeSnapshotRead(message: Uint8Array): KvRange[] {
  return new Fields(message).messages(1).map((range) => ({
    start: range.bytes(1),
    end: range.bytes(2),
    limit: range.number(3),
    reverse: range.number(4) !== 0,
  }));
}

export function decodeAtomicWrite(message: Uint8Array): KvCommit {
  const write = new Fields(message);
  if (write.messages(3).length > 0) throw new Error("denamo has no queues");
  const checks = write.messages(1).map((check) => ({ key: check.bytes(1), stamp: check.bytes(2) }));
  const mutations = write.messages(2).map((mutation) => {
    const value = new Fields(mutation.bytes(2));
    return {
      key: mutation.bytes(1),
      data: value.bytes(1),
      encoding: value.number(2),
      type: mutation.number(3),
      expiresAtMs: mutation.number(4),
    };
  });
  return { checks, mutations };
}

export function decodeWatchedKeys(message: Uint8Array): Uint8Array[] {
  return new Fields(message).messages(1).map((watched) => watched.bytes(1));
}

export function encodeSnapshot(ranges: readonly (readonly KvEntry[])[]): Uint8Array<ArrayBuffer> {
  const writer = new BinaryWriter();
  for (const entries of ranges) {
    writer.tag(1, WireType.LengthDelimited).fork();
    for (const entry of entries) writeEntry(writer, 1, entry);
    writer.join();
  }
  writer.tag(4, WireType.Varint).bool(true); // Deno rejects a response that does not claim strong consistency
  return writer.tag(8, WireType.Varint).uint32(SUCCESS).finish();
}

/** `stamp` is null if a check has failed. */
export function encodeCommitOutput(stamp: Uint8Array | null): Uint8Array<ArrayBuffer> {
  const writer = new BinaryWriter().tag(1, WireType.Varint).uint32(stamp === null ? CHECK_FAILURE : SUCCESS);
  return writer.tag(2, WireType.LengthDelimited).bytes(stamp ?? NO_BYTES).finish();
}

/** Marks every key as changed, because Deno shows an unchanged key without its value. Null is an absent key. */
export function encodeWatchFrame(entries: readonly (KvEntry | null)[]): Uint8Array<ArrayBuffer> {
  const writer = new BinaryWriter().tag(1, WireType.Varint).uint32(SUCCESS);
  for (const entry of entries) {
    writer.tag(2, WireType.LengthDelimited).fork().tag(1, WireType.Varint).bool(true);
    if (entry !== null) writeEntry(writer, 2, entry);
    writer.join();
  }
  const message = writer.finish();
  return new BinaryWriter().fixed32(message.length).raw(message).finish();
}

function writeEntry(writer: BinaryWriter, field: number, { key, data, encoding, stamp }: KvEntry): void {
  writer.tag(field, WireType.LengthDelimited).fork();
  writer.tag(1, WireType.LengthDelimited).bytes(key);
  writer.tag(2, WireType.LengthDelimited).bytes(data);
  writer.tag(3, WireType.Varint).uint32(encoding);
  writer.tag(4, WireType.LengthDelimited).bytes(stamp);
  writer.join();
}
