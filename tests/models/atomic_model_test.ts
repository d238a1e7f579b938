/**
 * Checks random histories of `atomic_model.ts`, and that the model detects each bug in `atomic_bugs.ts`. Set
 * `MODEL_HISTORIES=5000` to run more histories, and `MODEL_SEED` to choose the first seed.
 */

import { isFinal } from "../../actors/dynamo/atomic/reading.ts";
import { change } from "../../actors/dynamo/atomic/testing/versions.ts";
import { chooseWinner } from "../../actors/dynamo/object/winner.ts";
import { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import { assert, assertEquals, fail } from "../../storage/util/testing/assert.ts";
import { removeSubstitutes, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { MODEL_BUGS } from "./atomic_bugs.ts";
import { playHistory } from "./atomic_model.ts";
import { AtomicCluster } from "./atomic_cluster.ts";
import { type ModelRing, type ModelStore, TERM_KEY } from "./atomic_store.ts";
import { TimedWorld } from "./atomic_world.ts";
import { drawFaultMix, FAULT_MIXES, type FaultMixName } from "./atomic_fault_mix.ts";

const NAMES = Object.keys(FAULT_MIXES) as FaultMixName[];
const HISTORIES = Number(Deno.env.get("MODEL_HISTORIES") ?? 6 * NAMES.length);
const FIRST_SEED = Number(Deno.env.get("MODEL_SEED") ?? 1);
/**
 * How many other seeds are tried if a planted bug's recorded seed no longer exposes it, which can happen after an edit
 * to the product or the model. If none of them exposes the bug, the test fails.
 */
const OTHER_SEEDS = 3_000;

/** Each of these events must occur in at least one history. Otherwise the test fails, because it covers too little. */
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
  "linearizable keys with overwrites",
  "expired values",
  "collected tombstones",
  ...[1, 2, 3].map((count) => `moves: ${count} new owners`),
  "moves to fewer owners",
  "moves to more owners",
  "moves that go back to copying",
  "final reads during a move",
  "final reads beside a late copy",
];

Deno.test("atomic calls are linearizable, and neither a failed write nor a read undoes an acknowledged one", () => {
  const total: Record<string, number> = {};
  for (let n = 0; n < HISTORIES; n++) {
    const [faultMix, seed] = [NAMES[n % NAMES.length]!, FIRST_SEED + Math.floor(n / NAMES.length)];
    const { violation, calls, counts } = playHistory(faultMix, seed);
    if (violation !== null) {
      const lines = calls.filter(({ outcome }) => outcome !== "failed").map((call) => JSON.stringify(call));
      fail([`${violation.message} (fault mix ${faultMix}, seed ${seed})`, ...lines].join("\n"));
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

for (const { title, faultMix, seed, rule = "not linearizable", plant } of MODEL_BUGS) {
  testWithSubstitutes(`planted bug is caught: ${title}`, () => {
    plant();
    const isCaught = (seed: number) => playHistory(faultMix, seed).violation?.rule === rule;
    const found = [seed, ...Array(OTHER_SEEDS).keys()].find(isCaught);
    assert(found !== undefined, `no history breaks the rule "${rule}"`);
    // deno-lint-ignore no-console
    if (found !== seed) console.log(`the seed of "${title}" should now be ${found}`);
    removeSubstitutes();
    assertEquals(playHistory(faultMix, found).violation, null);
  });
}

Deno.test("after a move from five owners to three, two timely copies do not make a change final", () => {
  const random = new SimulatedRandom("1");
  const { nodes } = new AtomicCluster(new TimedWorld(random, drawFaultMix("resizes", random)));
  const [a, b, c, d, e] = nodes.map(({ store }) => store);
  const enter = (ring: ModelRing) => nodes.forEach((node) => node.ring = ring);
  const takeTerm = (leader: ModelStore, ...followers: ModelStore[]) => {
    const claimed = leader.claim(c!.term);
    assert(claimed.ok);
    for (const follower of followers) follower.merge(TERM_KEY, claimed.object);
    return claimed.term;
  };
  enter({ epoch: 1, owners: [0, 1, 2, 3, 4], others: [], phase: "rest" });
  const doomed = change(null, "doomed", { term: takeTerm(a!, b!, c!) });
  for (const store of [a, b]) store!.merge(0, doomed);
  enter({ epoch: 2, owners: [0, 1, 2, 3, 4], others: [0, 1, 2], phase: "copying" });
  // The next leader, node E, reads from C, D and E, and so misses the change "doomed". It creates its own change after
  // the move has copied the data, and that change reaches only C.
  const term = takeTerm(e!, b!, c!, d!);
  for (const store of [a, b, c]) {
    for (const source of [a, b, c, d, e]) store!.copyFrom(source!.memory);
  }
  c!.merge(0, change(null, "wins", { term }));
  enter({ epoch: 4, owners: [0, 1, 2], others: [], phase: "rest" });
  const answers = nodes.slice(0, 2).map(({ id, store }) => (
    { from: id, object: store.memory[0]!, gcRound: 0, term: store.term, isLate: store.isLate(0) }
  ));
  assertEquals(chooseWinner(c!.memory[0]!.siblings)?.ballot?.term, term);
  assert(!isFinal(nodes[0]!.summarize(answers, nodes[0]!.ring)), "a change that will lose is shown");
});
