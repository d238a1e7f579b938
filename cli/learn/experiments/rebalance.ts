import { withDefault } from "../../common/flags.ts";
import { integer } from "../../common/kinds.ts";
import { experiment } from "../lab/experiment.ts";
import { compare } from "../lab/lab.ts";
import { Backfill } from "../../../actors/repair/backfill.ts";
import { storeOf } from "../../../actors/messages/directory.ts";
import { replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";

/**
 * The naive solution: a new owner reports its partitions as complete without copying them, and relies on anti-entropy
 * to deliver the keys later.
 */
function skipCopying(): void {
  replaceMethod(Backfill.prototype, "run", () =>
    function (this: Backfill, { losses }) {
      for (const loss of losses) storeOf(this.context, null).tell("backfilled", loss);
      return Promise.resolve();
    });
}

export const rebalance = experiment({
  name: "rebalance",
  section: "Dynamo, section 6.2",
  question: "A node joins and takes over some keys. Who answers for them while they are copied?",
  flags: { keys: withDefault(integer(10, 1_000), 100, "Number of keys") },
  guess: {
    ask: ({ keys }) =>
      `A store has two copies of each of ${keys} keys, and a read asks one of them. A fourth node ` +
      "joins. It answers for its keys at once, and gets their copies in the background. Ann reads all " +
      "keys again and again. What does she see?",
    choices: [
      "she always finds every key",
      "some keys are missing for a moment",
      "some keys are gone for good",
    ],
    column: 0,
    byDefault: 1,
  },
  idea: "If the new owner answers at once, it does not find the keys that it has not copied yet. So in " +
    "denamo the old owner goes on answering until the copy is complete and verified. Writes go to both " +
    "of them meanwhile. A read asks only one of two replicas here (N = 2, R = 1), so that a mistake " +
    "shows at once.",
  see: "If the new owner answers at once, some keys seem to be gone for a moment.",
  files: [
    ["actors/dynamo/ring/moves.ts", "when a partition gets its new owner"],
    ["actors/repair/backfill.ts", "how the copy is made and verified"],
  ],
  exercise:
    "Try --keys 500. How many keys has the new node in the end? Compare that with the first experiment.",
  play: ({ keys }, seed) =>
    compare(
      seed,
      [
        { title: "answer first, copy later", substitute: skipCopying },
        { title: "copy first" },
      ].map((variant) => ({ ...variant, node: { quorum: { n: 2, r: 1, w: 2 } }, machines: 4 })),
      async (lab) => {
        const ann = await lab.person("Ann", 0);
        const names = Array.from({ length: keys }, (_, n) => `key${n}`);
        const readAll = async () => {
          let missing = 0;
          for (const name of names) if (String(await ann.get(name)) !== "value") missing++;
          return missing;
        };
        await lab.step(`Ann writes ${keys} keys.`, async () => {
          for (const name of names) await ann.put(name, "value");
        });
        let missing = 0;
        await lab.step(
          "node4 joins. Ann reads all keys at once, and again and again for a second.",
          async () => {
            await lab.join(3);
            for (let round = 0; round < 10; round++) {
              missing = Math.max(missing, await readAll());
              await lab.cluster.sleep(100);
            }
          },
        );
        let lost = 0;
        await lab.step("Thirty seconds later, Ann reads all keys again.", async () => {
          await lab.cluster.sleep(30_000);
          lost = await readAll();
        });
        if (lost > 0) return { isKept: false, choice: 2, text: `${lost} of ${keys} keys are gone.` };
        return missing === 0
          ? { isKept: true, choice: 0, text: "Every key is found at any time." }
          : { isKept: false, choice: 1, text: `For a moment, ${missing} of ${keys} keys seemed to be gone.` };
      },
    ),
});
