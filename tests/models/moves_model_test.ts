/**
 * Runs `moves_model.ts` with many seeds, to check that membership changes lose no acknowledged write. Two planted bugs
 * show that the model detects violations.
 */

import * as moves from "../../actors/dynamo/ring/moves.ts";
import { assertQuorumsOverlap } from "../../actors/dynamo/ring/testing/rings.ts";
import { assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { MovesModel } from "./moves_model.ts";

const RUNS = Number(Deno.env.get("MODEL_RUNS") ?? 300);

/** Runs the model with every seed. Returns the kinds of change that added or removed several members at once. */
function play(): string[] {
  const seen = new Set<string>();
  for (let seed = 0; seed < RUNS; seed++) {
    const model = new MovesModel(seed, assertQuorumsOverlap);
    try {
      model.run();
    } catch (cause) {
      throw new Error(`seed ${seed}: ${cause}`, { cause });
    }
    for (const kind of model.seen) seen.add(kind);
  }
  return [...seen].sort();
}

Deno.test("model of moves: changes of several members lose no write, also if they are cancelled or give up members", () => {
  assertEquals(play(), ["force-remove", "leave", "rebalance", "replace"]);
});

const BUGS: readonly (readonly [string, string, (original: typeof moves) => Partial<typeof moves>])[] = [
  ["a change ends when its first leaving member is empty", "has left with hints", ({ isEmptied }) => ({
    isEmptied: ({ change, ...ring }, reports) =>
      isEmptied({ ...ring, change: { ...change!, leaving: change!.leaving.slice(0, 1) } }, reports),
  })],
  ["a partition switches when its first new owner has copied it", "can miss", ({ receiversOf }) => ({
    receiversOf: (ring, move) => receiversOf(ring, move).slice(0, 1),
  })],
];

for (const [name, message, replace] of BUGS) {
  testWithSubstitutes(`model of moves: a planted bug is caught: ${name}`, () => {
    substitute(moves, replace);
    assertThrows(play, Error, message);
  });
}
