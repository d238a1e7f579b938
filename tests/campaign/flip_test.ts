/** A sample of the flip campaign for every kind of file, and stores that do not notice damage. */

import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { Bench, rangesOf } from "./flip_campaign.ts";
import { type FlipTarget, type StoreContents, Truth } from "./flip_target.ts";
import { FLIP_TARGETS } from "./flip_targets.ts";
import type { Files } from "./memory_disk.ts";

const FLIPS = 250;

for (const name of FLIP_TARGETS) {
  Deno.test(`FAULTS 40, 41: each of ${FLIPS} flipped bits is detected, and no read returns wrong data (${name})`, async () => {
    const bench = await Bench.prepare(name);
    const { unnoticed, wrong } = await bench.flip(bench.sample(FLIPS, 1));
    assertEquals(wrong, []);
    assertEquals(rangesOf(unnoticed), "", "positions of undetected flipped bits");
  });
}

/** A store of one file with values of 4 bytes each. `isChecked` tells which values have a checksum. */
function trusting(isChecked: (index: number) => boolean): FlipTarget {
  const bytes = Uint8Array.from({ length: 64 }, (_, i) => i * 37);
  const truth = new Truth();
  for (let i = 0; i < 16; i++) truth.write([[`value ${i}`, bytes.slice(4 * i, 4 * i + 4)]]);
  const inspect = (files: Files): Promise<StoreContents> => {
    const found = files.get("file")!;
    const values = new Map(
      Array.from({ length: 16 }, (_, i) => [`value ${i}`, found.slice(4 * i, 4 * i + 4)]),
    );
    const isBad = found.some((byte, at) => byte !== bytes[at] && isChecked(at >> 2));
    const damage = isBad ? [{ kind: "corrupt" as const, path: "file", offset: 0, detail: "" }] : [];
    return Promise.resolve({ refusal: null, id: "id", damageAtOpen: damage, values, damage, warnings: 0 });
  };
  return { name: "trusting", files: new Map([["file", bytes]]), path: "file", truth, inspect };
}

Deno.test("planted bug is caught: a store shows a damaged value that has no checksum", async () => {
  const bench = await Bench.of(trusting((index) => index !== 7));
  const { flips, notices, unnoticed, wrong } = await bench.flip(Array(bench.bits).keys());
  assertEquals([flips, notices.open, notices.unnoticed], [512, 480, 32]);
  assertEquals(rangesOf(unnoticed), "28 to 31");
  assert(wrong.length > 0 && wrong.every(({ what }) => /shows what was never written/.test(what)));
});

Deno.test("planted bug is caught: a store reports damage, but shows a value that was never written", async () => {
  const bench = await Bench.of(trusting(() => true));
  const { unnoticed, wrong } = await bench.flip([100]);
  assertEquals(unnoticed, []);
  assertEquals(wrong.map(({ bit }) => bit), [100]);
});

Deno.test("planted bug is caught: a store returns an older value and reports no damage", async () => {
  const [old, recent] = [Uint8Array.of(1), Uint8Array.of(2)];
  const truth = new Truth();
  truth.write([["value", old]]);
  truth.write([["value", recent]]);
  const inspect = (files: Files): Promise<StoreContents> => {
    const values = new Map([["value", files.get("file")![0] === 0 ? recent : old]]);
    return Promise.resolve({ refusal: null, id: "id", damageAtOpen: [], values, damage: [], warnings: 0 });
  };
  const files = new Map([["file", new Uint8Array(1)]]);
  const bench = await Bench.of({ name: "forgetful", files, path: "file", truth, inspect });
  const { notices, wrong } = await bench.flip([0]);
  assertEquals(notices.unnoticed, 1);
  assertEquals(wrong.map(({ what }) => what), ["value is not what it was (unnoticed)"]);
});
