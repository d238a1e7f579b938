import { withDefault } from "../../common/flags.ts";
import { integer } from "../../common/kinds.ts";
import { experiment } from "../lab/experiment.ts";
import { compare } from "../lab/lab.ts";
import { LATEST_TIME, NO_REPAIR } from "../lab/mechanisms.ts";

export const clocks = experiment({
  name: "clocks",
  section: "Dynamo, section 4.4",
  question: "Two replicas hold different versions. Which one is newer?",
  flags: { slow: withDefault(integer(0, 86_400), 600, "Clock skew: seconds that node2 lags behind") },
  guess: {
    ask: ({ slow }) =>
      "A store keeps the write with the latest time. Ann writes Oslo at node1. One second later, Bob " +
      `reads that at node2, and writes Rome there. The clock of node2 is ${slow} s behind. Then Ann ` +
      "asks all three replicas. What does she read?",
    choices: ["Oslo", "Rome", "both"],
    column: 0,
    byDefault: 0,
  },
  idea: "The naive answer is the time at which they were written. But no two machines have the same time. " +
    "Dynamo counts instead. The version [n1:1 n2:1] says: node2 created this version, and its writer " +
    "had already read the first version of node1. A version that has seen the other one replaces it, " +
    "whatever the clocks say. Ann and Bob use set: a put that first asks the replicas for their " +
    "versions. Only if two sets have not seen each other does denamo, too, let the time decide.",
  see: "The clock of node2 is slow, and the naive store drops the new address.",
  files: [
    ["actors/dynamo/object/version_vector.ts", "version vectors: who has seen what"],
    ["actors/dynamo/object/merge.ts", "which versions a merge keeps"],
  ],
  exercise:
    "Try --slow 1 and --slow 2. Bob writes one second after Ann. How exact must the clocks be for a " +
    "naive store?",
  play: ({ slow }, seed) =>
    compare(
      seed,
      [
        { title: "the latest time wins", ...LATEST_TIME, hasTimes: true },
        { title: "version vectors", ...NO_REPAIR },
      ],
      async (lab) => {
        lab.world.clock("node2").skewMs = -1_000 * slow;
        const [ann, bob] = [await lab.person("Ann", 0), await lab.person("Bob", 1)];
        await lab.step(
          "Ann lives in Oslo. She writes that at node1.",
          async () => void await ann.set("city", "Oslo"),
        );
        await lab.cluster.sleep(1_000);
        await lab.step(
          "One second later, Bob reads it at node2. He writes there that Ann has moved to Rome.",
          async () => {
            await bob.get("city");
            await bob.set("city", "Rome");
          },
        );
        let values: string[] | null = null;
        await lab.step("Ann reads, and asks all three replicas.", async () => {
          values = await ann.get("city", { r: 3 });
        });
        const choice = ["Oslo", "Rome", "Oslo,Rome"].indexOf(String(values));
        return String(values) === "Rome"
          ? { isKept: true, choice, text: "Ann reads the last write." }
          : { isKept: false, choice, text: "The last write is gone, because the clock of node2 is slow." };
      },
    ),
});
