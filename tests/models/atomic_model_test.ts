/** Plays histories of `atomic_model.ts`. `MODEL_HISTORIES=5000` plays more, and `MODEL_SEED` names the first seed. */

import { assert, assertEquals, fail } from "../../storage/util/testing/assert.ts";
import { removeSubstitutes, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { MODEL_BUGS } from "./atomic_bugs.ts";
import { playHistory } from "./atomic_model.ts";
import { type WeatherName, WEATHERS } from "./atomic_weather.ts";

const NAMES = Object.keys(WEATHERS) as WeatherName[];
const HISTORIES = Number(Deno.env.get("MODEL_HISTORIES") ?? 6 * NAMES.length);
const FIRST_SEED = Number(Deno.env.get("MODEL_SEED") ?? 1);
/** If a change of the product or of the model spoils the seed of a planted bug, so many other seeds are tried. */
const OTHER_SEEDS = 3_000;

/** A model in which one of these never happens proves too little. */
const EVENTS = [
  ...["ok", "failed", "unknown"].map((outcome) => `calls: ${outcome}`),
  ...["crash", "store", "leader", "pause", "cut", "wipe"].map((fault) => `faults: ${fault}`),
  "changes",
  "changes without a read",
  "reads that the own copy demands",
  "rewrites",
  "calls that are taken back",
  "new terms",
  "terms that are used again",
  "compare-and-set: written",
  "compare-and-set: refused",
  "watched steps: written",
  "watched steps: refused",
  "re-sent writes",
  "expired values",
  "collected tombstones",
  "moves",
];

Deno.test("atomic calls are linearizable, and neither a failed write nor a read undoes an acknowledged one", () => {
  const total: Record<string, number> = {};
  for (let n = 0; n < HISTORIES; n++) {
    const [weather, seed] = [NAMES[n % NAMES.length]!, FIRST_SEED + Math.floor(n / NAMES.length)];
    const { violation, calls, counts } = playHistory(weather, seed);
    if (violation !== null) {
      const lines = calls.filter(({ outcome }) => outcome !== "failed").map((call) => JSON.stringify(call));
      fail([`${violation.message} (weather ${weather}, seed ${seed})`, ...lines].join("\n"));
    }
    for (const [event, count] of Object.entries(counts)) total[event] = (total[event] ?? 0) + count;
  }
  // deno-lint-ignore no-console
  if (Deno.env.has("MODEL_HISTORIES")) console.log(total);
  assertEquals(EVENTS.filter((event) => !total[event]), []);
  assert(
    (total["undecided keys"] ?? 0) * 100 < total["linearizable keys"]!,
    "the checker gives up too often",
  );
});

for (const { title, weather, seed, rule = "not linearizable", plant } of MODEL_BUGS) {
  testWithSubstitutes(`planted bug is caught: ${title}`, () => {
    plant();
    const isCaught = (seed: number) => playHistory(weather, seed).violation?.rule === rule;
    const found = [seed, ...Array(OTHER_SEEDS).keys()].find(isCaught);
    assert(found !== undefined, `no history breaks the rule "${rule}"`);
    // deno-lint-ignore no-console
    if (found !== seed) console.log(`the seed of "${title}" should now be ${found}`);
    removeSubstitutes();
    assertEquals(playHistory(weather, found).violation, null);
  });
}
