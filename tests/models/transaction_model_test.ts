/**
 * Checks random histories of `transaction_model.ts`, and that the model detects each bug in `transaction_bugs.ts`. Set
 * `MODEL_HISTORIES=5000` to run more histories, and `MODEL_SEED` to choose the first seed.
 */

import { assert, assertEquals, fail } from "../../storage/util/testing/assert.ts";
import { removeSubstitutes, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { TRANSACTION_BUGS } from "./transaction_bugs.ts";
import { playTransactions, TRANSACTION_MIXES, type TransactionMixName } from "./transaction_model.ts";

const NAMES = Object.keys(TRANSACTION_MIXES) as TransactionMixName[];
const HISTORIES = Number(Deno.env.get("MODEL_HISTORIES") ?? 10 * NAMES.length);
const FIRST_SEED = Number(Deno.env.get("MODEL_SEED") ?? 1);
/** How many other seeds are tried if a planted bug's recorded seed no longer exposes it. */
const OTHER_SEEDS = Number(Deno.env.get("OTHER_SEEDS") ?? 3_000);

/** Each of these events must occur in at least one history. Otherwise the test fails, because it covers too little. */
const EVENTS = [
  ...["ok", "failed", "unknown"].map((outcome) => `swap: ${outcome}`),
  ...["crash", "store", "leader", "pause", "cut", "wipe", "move"].map((fault) => `faults: ${fault}`),
  "guarded: committed",
  "guarded: refused",
  "watching: committed",
  "watching: refused",
  "computed: ok",
  "computed: unknown",
  "keys that a computation adds",
  "reads that their witnesses confirm",
  "coordinators that crash",
  "intents that a waiter applies",
  "intents that a waiter drops",
  "intents that a blind SET has missed",
  "finishes without a read",
  "commits that lose to a plain write",
  "expired values",
  "collected tombstones",
];

Deno.test("transactions are strictly serializable, and lose no plain write that races with them", () => {
  const total: Record<string, number> = {};
  for (let n = 0; n < HISTORIES; n++) {
    const [mix, seed] = [NAMES[n % NAMES.length]!, FIRST_SEED + Math.floor(n / NAMES.length)];
    const { violation, calls, counts } = playTransactions(mix, seed);
    if (violation !== null) {
      const lines = calls.filter(({ outcome }) => outcome !== "failed").map((call) => JSON.stringify(call));
      fail([`${violation.message} (mix ${mix}, seed ${seed})`, ...lines].join("\n"));
    }
    for (const [event, count] of Object.entries(counts)) total[event] = (total[event] ?? 0) + count;
  }
  // deno-lint-ignore no-console
  if (Deno.env.has("MODEL_HISTORIES")) console.log(total);
  assertEquals(EVENTS.filter((event) => !total[event]), []);
  const undecided = total["undecided histories"] ?? 0;
  assert(undecided * 100 < total["serializable histories"]!, "the checker gives up too often");
});

for (const { title, mix, seed, plant } of TRANSACTION_BUGS) {
  testWithSubstitutes(`planted bug is caught: ${title}`, () => {
    plant();
    const isCaught = (seed: number) => playTransactions(mix, seed).violation !== null;
    const found = [seed, ...Array(OTHER_SEEDS).keys()].find(isCaught);
    assert(found !== undefined, "no history breaks a rule");
    // deno-lint-ignore no-console
    if (found !== seed) console.log(`the seed of "${title}" should now be ${found}`);
    removeSubstitutes();
    assertEquals(playTransactions(mix, found).violation, null);
  });
}
