/**
 * Planted bugs that leave atomic calls linearizable, but break one of denamo's further guarantees: for example, that a
 * failed write never undoes a later write, or that an expired value never comes back.
 *
 * @module
 */

import * as draftModule from "../../../actors/dynamo/atomic/draft.ts";
import * as readingModule from "../../../actors/dynamo/atomic/reading.ts";
import * as winnerModule from "../../../actors/dynamo/object/winner.ts";
import { substitute } from "../../../storage/util/testing/substitute.ts";
import { portsAgree } from "../checkers/atomic_checkers.ts";
import type { PortViews, Violation } from "../checkers/evidence.ts";
import { readAtPorts } from "../ending.ts";
import type { KeyType } from "../plans/key_types.ts";
import { RedisStrings } from "../redis_strings.ts";
import { simulate } from "../simulate.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { playRace, type Race } from "./race.ts";
import { completePlan, fault, INFORMED, onEveryKey, type TimedCall, type WrittenPlan } from "./script.ts";

/** A deliberate bug, and the scenario in which one particular checker must detect it. */
export interface PromiseBug {
  /** What the cluster does wrong. */
  readonly name: string;
  /** The name of the violation that the bug must cause. The checkers must report no other kind of violation. */
  readonly finding: string;
  /** Runs the scenario, and returns the violations that the checkers found. */
  play(): Promise<readonly Violation[]>;
  /** Plants the bug by replacing a function of the nodes. */
  plant(): void;
}

/** Node A's SET fails after only A has stored it. Then node B runs `verb` on the key, with B and C as its majority. */
async function afterFailedSet(race: Race, verb: "SET" | "SETNX" | "DEL"): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.begin("A", "SET");
  race.limit("B", "BC");
  await race.call("B", verb);
}

/**
 * A PERSIST removes a value's time to live, but only on node A. A read at node B then finds the value expired, before
 * the PERSIST reaches the other owners.
 */
async function expiredBesidePersist(race: Race): Promise<void> {
  await race.call("A", "SET", 700);
  race.limit("A", { changes: "A" });
  await race.call("A", "PERSIST");
  for (const role of ["B", "C"] as const) race.limit(role, "BC");
  await race.stage.sleep(500);
  await race.call("B", "GET");
}

async function playAtPorts(): Promise<Violation[]> {
  let ports: PortViews[] = [];
  const violations = await playRace(async (race) => {
    await afterFailedSet(race, "SET");
    await race.settle();
    const { world, cluster } = race.stage;
    const strings = new RedisStrings(
      world.environment("ports"),
      () => [cluster.node(0).address.split(":")[0]!],
      0,
    );
    ports = await readAtPorts([race.history.operations[0]!.key], race.client, strings, 3);
    strings.close();
  });
  // If the key shows two values, the race's own last GET fails as well.
  const disagreements = portsAgree({ ending: { ports } });
  return disagreements.length > 0 ? disagreements : violations;
}

async function playUnmended(type: KeyType, plan: WrittenPlan): Promise<readonly Violation[]> {
  stopAntiEntropy();
  const typed = { ...plan, types: Array(12).fill(type) };
  return (await simulate(completePlan(typed, 1), { judgesTrees: false })).violations;
}

const LINEARIZABLE = { verb: "get" } as const;

/**
 * A single writer creates keys while node 2 is down, and later makes the calls in `writer`. Before its next write, a
 * linearizable read finds that node 2 lacks the values, so the leader writes them again as new versions (rewrites).
 */
function besideRewrites(...writer: readonly TimedCall[]): WrittenPlan {
  return {
    clients: onEveryKey([["compareAndSet", 1_000], ...writer], [["atomic", 6_000, LINEARIZABLE]]),
    faults: [fault("kill", 2, 0, 3_000), fault("kill", 1, 5_000, 4_000)],
  };
}

function neverSettle(): void {
  substitute(readingModule, () => ({ isSettled: () => true }));
}

function forgetInChanges(field: "rewriteOf" | "isOverwrite"): void {
  substitute(draftModule, ({ createChange }) => ({
    createChange(...given) {
      const created = createChange(...given);
      if (!created.ok) return created;
      const siblings = created.object.siblings.map(({ [field]: _, ...sibling }) => sibling);
      return { ...created, object: { ...created.object, siblings } };
    },
  }));
}

/**
 * A `set` fails after only node 0 has stored it, because the other disks are full. Then node 0 goes down, and a client
 * increments the old values on the other nodes.
 */
const SET_FAILS: WrittenPlan = {
  replaces: true,
  clients: onEveryKey([["put"], ["put", 1_500]], [["add", 6_000]]),
  faults: [
    fault("no-space", 1, 1_000, 2_000),
    fault("no-space", 2, 1_000, 2_000),
    fault("kill", 0, 2_900, 6_000),
  ],
};

/** Bugs that a linearizability checker would accept, but that would surprise a user. */
export const PROMISE_BUGS: readonly PromiseBug[] = [
  {
    name: "a DEL that finds no value writes nothing",
    finding: "a failed write undoes a later write",
    play: () => playRace((race) => afterFailedSet(race, "DEL")),
    plant: neverSettle,
  },
  {
    name: "a refused SET NX leaves no ballot",
    finding: "a failed write undoes a later write",
    play: () =>
      playRace(async (race) => {
        await race.call("A", "SET");
        await afterFailedSet(race, "SETNX");
        await race.call("B", "GET");
      }),
    plant: neverSettle,
  },
  {
    name: "a set hides all changes of an older value, also later ones",
    finding: "an acknowledged write is lost",
    play: () => playUnmended("counter", SET_FAILS),
    plant: () =>
      substitute(winnerModule, ({ chooseWinner }) => ({
        isHidden: (sibling, siblings) => sibling.ballot !== undefined && sibling !== chooseWinner(siblings),
      })),
  },
  {
    name: "reads show a set that has failed beside a later one",
    finding: "a set that has lost is shown",
    play: () =>
      playUnmended("plain", { ...SET_FAILS, clients: onEveryKey([["put", 1_500]], [["put", 6_000]]) }),
    plant: () => substitute(winnerModule, () => ({ hasLostTo: () => false })),
  },
  {
    name: "the tombstone of an expired set does not hide an older set that arrives late",
    finding: "a set that has lost is shown",
    play: () =>
      playUnmended("plain", {
        ...SET_FAILS,
        clients: onEveryKey([["put", 1_500]], [["put", 6_000, { ttlMs: 100 }]]),
      }),
    plant: () => forgetInChanges("isOverwrite"),
  },
  {
    name: "a read that finds a value expired leaves no tombstone",
    finding: "an expired value is back",
    play: () => playRace(expiredBesidePersist),
    plant: () => substitute(readingModule, () => ({ needsTombstone: () => false })),
  },
  {
    name: "a compare-and-set takes a rewrite for a new value",
    finding: "a call is refused although nobody wrote",
    play: () => playUnmended("register", besideRewrites(["compareAndSet", 8_000])),
    plant: () => forgetInChanges("rewriteOf"),
  },
  {
    name: "a plain delete does not remove the rewrite of its value",
    finding: "a deleted value is back",
    play: () => playUnmended("shared", besideRewrites(["get", 1_000], ["del", 8_000, INFORMED])),
    plant: () => forgetInChanges("rewriteOf"),
  },
  {
    name: "plain reads show a change that has failed and was overwritten",
    finding: "the ports disagree",
    play: playAtPorts,
    plant: () => substitute(winnerModule, () => ({ isHidden: () => false })),
  },
];
