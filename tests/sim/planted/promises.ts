/**
 * Planted bugs that break a promise beyond linearizability. The atomic calls stay linearizable with each of them.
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

/** A known mistake, and the story in which one checker must find it. */
export interface PromiseBug {
  /** What the cluster does wrong. */
  readonly name: string;
  /** The name of the only finding. */
  readonly finding: string;
  /** Plays the story, and returns the findings. */
  play(): Promise<readonly Violation[]>;
  /** Plants the bug. */
  plant(): void;
}

/** A's SET fails, and only A has it. Then B writes the key without A. */
async function afterFailedSet(race: Race, verb: "SET" | "SETNX" | "DEL"): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.begin("A", "SET");
  race.limit("B", "BC");
  await race.call("B", verb);
}

/** Only A knows that a time to live was removed. B reads the value as expired before A's change arrives. */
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
  return [...violations, ...portsAgree({ ending: { ports } })];
}

async function playUnmended(type: KeyType, plan: WrittenPlan): Promise<readonly Violation[]> {
  stopAntiEntropy();
  const typed = { ...plan, types: Array(12).fill(type) };
  return (await simulate(completePlan(typed, 1), { judgesTrees: false })).violations;
}

const LINEARIZABLE = { verb: "get" } as const;

/** The only writer creates keys while node 2 is down. Before its next write, a reader makes the leader rewrite them. */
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

/** A `set` fails, because only node 0 has room for it. While node 0 is down, the old values are incremented. */
const SET_FAILS: WrittenPlan = {
  replaces: true,
  clients: onEveryKey([["put"], ["put", 1_500]], [["add", 6_000]]),
  faults: [
    fault("no-space", 1, 1_000, 2_000),
    fault("no-space", 2, 1_000, 2_000),
    fault("kill", 0, 2_900, 6_000),
  ],
};

/** Bugs that a checker of linearizability accepts, and a user does not. */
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
