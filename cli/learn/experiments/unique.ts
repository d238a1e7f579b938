import { LeaderRead, LeaderWrite } from "../../../actors/coordinator/atomic/leader_operations.ts";
import { Messenger } from "../../../actors/coordinator/common/messenger.ts";
import type { OperationReply } from "../../../actors/coordinator/common/operation.ts";
import { isTermKey } from "../../../actors/dynamo/object/stored_key.ts";
import type { Term } from "../../../actors/dynamo/object/winner.ts";
import { replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { nodeName } from "../../../net/test_cluster/instruments/indexes.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { experiment } from "../lab/experiment.ts";
import { compare, type Lab } from "../lab/lab.ts";

const NAME = "name:sam";

/** The naive solution: a leader does not announce its term, and accepts replies whatever their term. */
function ignoreTerms(): void {
  stopAntiEntropy();
  replaceMethod(LeaderWrite.prototype, "start", (original) =>
    function (this: LeaderWrite, correlationId) {
      return isTermKey(this.call.key) ? { ok: true } : original.call(this, correlationId);
    });
  replaceMethod(LeaderRead.prototype, "onReply", (original) =>
    function (this: LeaderRead, replica, reply) {
      return original.call(this, replica, withTerm(reply, this.term));
    });
  replaceMethod(
    LeaderWrite.prototype,
    "onReply",
    (original) =>
      function (this: LeaderWrite, replica, reply) {
        return original.call(this, replica, withTerm(reply, this.term));
      },
  );
}

function withTerm<R extends OperationReply>(reply: R, term: Term): R {
  return reply.answer.ok ? { ...reply, answer: { ...reply.answer, term } } : reply;
}

/** Pauses a leader after it creates its next version, but before it sends it. Resolves when the node is paused. */
function pauseBeforeWrite(lab: Lab, leader: number): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  let isDue = true;
  replaceMethod(Messenger.prototype, "write", (original) =>
    function (this: Messenger, to, body) {
      if (!isDue || !body.isAtomic || isTermKey(body.key)) return original.call(this, to, body);
      lab.world.pauseNode(nodeName(leader));
      this.context.environment.clock.after(0, () => original.call(this, to, body));
      resolve();
      return true;
    });
  return promise.then(() => {
    isDue = false;
  });
}

export const unique = experiment({
  name: "unique",
  section: "Beyond the paper",
  question: "Ann and Bob want the same user name. Who gets it?",
  flags: {},
  guess: {
    ask: () =>
      "In a store, one owner of the name, the leader, checks that it is free and then writes to a " +
      "majority. The leader finds the name free for Ann, and hangs. Another owner takes over, and serves " +
      "Bob. Then the first leader wakes up. Who is told that the name is theirs?",
    choices: ["only Ann", "only Bob", "both", "neither"],
    column: 0,
    byDefault: 2,
  },
  idea:
    "Siblings do not help here, because both clients are told that they have the name. So one owner, the " +
    "leader, checks and writes. But if the leader seems dead, another owner takes over, and the first one may " +
    "wake up again. So each leader first writes a higher term to a majority. Replicas name their term in " +
    "each answer, and a leader with an older term does not count them.",
  see: "Without terms, both are told that they have the name. With terms, only Bob is. Ann gets a " +
    "timeout, and no reader sees her version, because its ballot is lower.",
  files: [
    ["actors/dynamo/atomic/leader.ts", "the phases of a leader, and why they are safe"],
    ["actors/dynamo/atomic/reading.ts", "which answers count"],
    ["actors/dynamo/object/winner.ts", "which of two changes wins"],
  ],
  exercise:
    "With terms, the old leader must not simply write Ann's change again after it has created a version. " +
    "Imagine that the change is an increment, and that the new leader has already built on it. What would go wrong?",
  play: (_settings, seed) =>
    compare(
      seed,
      [
        { title: "a leader without terms", substitute: ignoreTerms },
        { title: "a leader with terms", showsTerms: true },
      ],
      async (lab) => {
        const [leader, next] = await lab.ownersOf(NAME) as [number, number];
        const [ann, bob] = [await lab.person("Ann", leader), await lab.person("Bob", next)];
        const winners: string[] = [];
        let annAsks = Promise.resolve();
        await lab.step(
          `Ann asks for the name. The leader, ${nodeName(leader)}, finds it free, and then hangs.`,
          () => {
            const paused = pauseBeforeWrite(lab, leader);
            annAsks = ann.create(NAME, "Ann").then((hasWon) => {
              if (hasWon) winners.push("Ann");
            });
            return paused;
          },
        );
        await lab.step(
          `Bob asks for the same name. ${nodeName(next)} takes over as the leader.`,
          async () => {
            if (await bob.create(NAME, "Bob")) winners.push("Bob");
          },
        );
        await lab.step(`${nodeName(leader)} wakes up, and goes on with Ann's change.`, () => {
          lab.world.resumeNode(nodeName(leader));
          return annAsks;
        });
        await lab.step("Bob reads who has the name.", async () => {
          await bob.get(NAME, { linearizable: true });
        });
        const choice = ["Ann", "Bob", "Ann,Bob", ""].indexOf(String(winners.sort()));
        return winners.length === 1
          ? { isKept: true, choice, text: `Only ${winners[0]} is told that the name is theirs.` }
          : { isKept: false, choice, text: `${winners.length} clients are told that the name is theirs.` };
      },
    ),
});
