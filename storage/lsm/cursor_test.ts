import * as fc from "fast-check";
import { assertEquals, assertRejects } from "../util/testing/assert.ts";
import { type Cursor, MergingCursor } from "./cursor.ts";

/** A cursor over keys of one byte. The record is the sequence number of the source. */
class ArrayCursor implements Cursor {
  readonly recordAt = 0;
  readonly recordBytes = 1;
  readonly keyBytes = 1;
  readonly bytes: Uint8Array;
  #at = 0;

  constructor(readonly sequence: number, readonly keys: readonly number[]) {
    this.bytes = Uint8Array.of(sequence);
  }

  get valid(): boolean {
    return this.#at < this.keys.length;
  }

  get key(): Uint8Array {
    return Uint8Array.of(this.keys[this.#at]!, 99);
  }

  next(): void {
    this.#at++;
  }
}

const sources = fc.array(
  fc.uniqueArray(fc.nat(40), { maxLength: 30, size: "max" }).map((keys) => keys.sort((a, b) => a - b)),
  { maxLength: 9, size: "max" },
);

async function matchesModel(isYoungestFirst: boolean): Promise<void> {
  await fc.assert(fc.property(sources, (sources) => {
    const model = new Map<number, number>();
    sources.forEach((keys, sequence) => keys.forEach((key) => model.set(key, sequence)));
    const cursors = sources.map((keys, sequence) => new ArrayCursor(sequence, keys));
    const merge = new MergingCursor(isYoungestFirst ? cursors.toReversed() : cursors);
    const merged: [number, number][] = [];
    for (let at = merge.current; at !== null; at = merge.current) {
      merged.push([at.key[0]!, at.bytes[0]!]);
      merge.next();
    }
    assertEquals(merged, [...model].sort(([a], [b]) => a - b));
  }));
}

Deno.test("merging memtables and SSTables yields each key once, in order, with the record of the newest source", () =>
  matchesModel(true));

Deno.test("planted bug is caught: a merge returns the record of the oldest source instead of the newest", async () => {
  await assertRejects(() => matchesModel(false));
});
