import v8 from "node:v8";
import vm from "node:vm";
import * as fc from "fast-check";
import { compareBytes, toHex } from "../util/bytes.ts";
import { assert, assertEquals } from "../util/testing/assert.ts";
import { REMOVED } from "../journal/log_records.ts";
import { changeBytes, type Placed } from "./change_codec.ts";
import { Keydir } from "./keydir.ts";

/** The simple model: a Map whose keys are the partition and the key in hex. */
type Model = Map<string, Placed & { readonly segment: number }>;

const step = fc.record({
  partition: fc.nat(3),
  key: fc.nat(30).map((n) => new Uint8Array(1 + n % 5).fill(n).with(0, 19 * n)),
  what: fc.constantFrom("put", "put", "put", "remove", "drop", "nothing"),
  recordBytes: fc.nat(100),
});

function like(model: Model, keydir: Keydir, segments: number): void {
  const all = [...model.values()];
  const sum = (of: typeof all, size: (keyBytes: number, recordBytes: number) => number) =>
    of.reduce((total, { key, recordBytes }) => total + size(key.length, recordBytes), 0);
  const { index } = keydir;
  assertEquals(index.keys, all.length);
  assertEquals(keydir.liveBytes, sum(all, (keyBytes, recordBytes) => keyBytes + recordBytes));
  assertEquals(keydir.liveOnDiskBytes, sum(all, changeBytes));
  assertEquals(index.partitions(), [...new Set(all.map(({ partition }) => partition))].sort());
  for (let segment = 0; segment <= segments; segment++) {
    assertEquals(keydir.keysIn(segment), all.filter((placed) => placed.segment === segment).length);
  }
  for (const partition of index.partitions()) {
    const expected = all.filter((placed) => placed.partition === partition)
      .sort((a, b) => compareBytes(a.key, b.key));
    assertEquals(index.count(partition), expected.length);
    const { sorted, from, to } = index.ordered(partition, undefined);
    assertEquals([...sorted.subarray(from, to)].map((entry) => toHex(index.arena.key(entry))), [
      ...expected.map(({ key }) => toHex(key)),
    ]);
  }
  for (const { partition, key, segment, offset, recordBytes, sequence } of all) {
    const entry = keydir.find(partition, key);
    assertEquals([index.arena.segment(entry), keydir.offset[entry]], [segment, offset]);
    assertEquals([keydir.recordBytes[entry], keydir.sequence[entry]], [recordBytes, sequence]);
    assertEquals(
      [keydir.isLive(partition, key, sequence), keydir.isLive(partition, key, sequence - 1)],
      [true, false],
    );
  }
}

Deno.test("keydir: after any changes it has the same keys, record positions and record sizes as a Map", async () => {
  const property = fc.property(fc.array(step, { maxLength: 120 }), (steps) => {
    const keydir = new Keydir();
    const model: Model = new Map();
    steps.forEach(({ partition, key, what, recordBytes }, i) => {
      const segment = i >> 4;
      const placed = { partition, key, offset: 40 * i, sequence: 2 ** 32 + i, recordBytes };
      const keyless = { ...placed, key: new Uint8Array(0) };
      const name = `${partition}/${toHex(key)}`;
      if (what === "put") {
        keydir.apply(placed, segment);
        model.set(name, { ...placed, segment });
      } else if (what === "remove") {
        keydir.apply({ ...placed, recordBytes: REMOVED }, segment);
        model.delete(name);
      } else if (what === "drop") {
        keydir.apply({ ...keyless, recordBytes: REMOVED }, segment);
        for (const [other, placed] of model) if (placed.partition === partition) model.delete(other);
      } else keydir.apply({ ...keyless, recordBytes: 0 }, segment);
    });
    like(model, keydir, steps.length >> 4);
  });
  await fc.assert(property);
});

Deno.test("keydir: newestDirty returns the newest segment that contains replaced records or removals", () => {
  const keydir = new Keydir();
  const put = (n: number, segment: number, recordBytes = 10) =>
    keydir.apply({ partition: 1, key: Uint8Array.of(n), offset: 0, recordBytes, sequence: n }, segment);
  put(1, 1);
  put(2, 2);
  assertEquals(keydir.newestDirty(), 0);
  put(1, 3);
  assertEquals(keydir.newestDirty(), 1);
  put(2, 3, REMOVED);
  assertEquals(keydir.newestDirty(), 3); // a removal counts as dead
  keydir.forgetBefore(4);
  assertEquals(keydir.newestDirty(), 0);
});

v8.setFlagsFromString("--expose-gc");
const collectGarbage: () => void = vm.runInNewContext("gc");

/** Memory in use after garbage collection. */
function usedBytes(): number {
  collectGarbage();
  const { heapUsed, external } = Deno.memoryUsage();
  return heapUsed + external;
}

Deno.test("keydir: a key takes less than 100 bytes of memory besides its own bytes", () => {
  const KEY_BYTES = 16;
  const before = usedBytes();
  const keydir = new Keydir();
  let largest = 0;
  for (let n = 1; n <= 150_000; n++) {
    const key = new Uint8Array(KEY_BYTES);
    new DataView(key.buffer).setUint32(n % 12, n);
    keydir.apply({ partition: n % 64, key, offset: 99 * n, recordBytes: 100, sequence: n }, n >> 10);
    if (n < 60_000 || n % 10_000 !== 0) continue;
    largest = Math.max(largest, (usedBytes() - before) / n - KEY_BYTES);
  }
  // deno-lint-ignore no-console -- the figure is for people who run the test
  console.log(`${largest.toFixed(0)} bytes a key at most, beside the key`);
  assert(largest < 100, `${largest} bytes a key, beside the key`);
  assertEquals(keydir.index.keys, 150_000);
});
