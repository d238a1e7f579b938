import { experiment } from "../lab/experiment.ts";
import { compare } from "../lab/lab.ts";
import { LATEST_TIME } from "../lab/mechanisms.ts";

export const conflict = experiment({
  name: "conflict",
  section: "Dynamo, section 4.4",
  question: "Ann and Bob change the same cart at the same time. What is in it afterwards?",
  flags: {},
  guess: {
    ask: () =>
      "A cart holds milk. Ann adds bread at one node, and Bob adds tea at another node at the same " +
      "moment. Each of them writes the whole cart. What does Dynamo give to the next reader?",
    choices: ["one of the two carts", "both carts", "one cart with milk, bread and tea", "an error"],
    column: 1,
    byDefault: 1,
  },
  idea: "Many stores keep only the write with the latest time. Then one of the two changes is lost, and " +
    "nobody is told. Dynamo keeps both as siblings, because neither of them has seen the other. The " +
    "next reader gets both, and merges them.",
  see: "If the latest time wins, one of the two changes is lost. With siblings, both are there.",
  files: [
    ["actors/dynamo/object/object.ts", "which versions a write replaces"],
    ["actors/dynamo/object/merge.ts", "which versions are left when two replicas compare their copies"],
  ],
  exercise:
    "The last step merges the siblings by hand. In a program, client.update does it. If Ann had taken " +
    "the milk out, this merge would bring it back. What would the cart have to remember?",
  play: (_settings, seed) =>
    compare(
      seed,
      [{ title: "the latest time wins", ...LATEST_TIME, hasTimes: true }, { title: "siblings" }],
      async (lab) => {
        const [ann, bob] = [await lab.person("Ann", 0), await lab.person("Bob", 1)];
        await lab.step("Ann writes milk. Bob reads the cart.", async () => {
          await ann.put("cart", "milk");
          await bob.get("cart");
        });
        await lab.step("Ann adds bread, and Bob adds tea at the same moment.", async () => {
          await Promise.all([ann.put("cart", "milk+bread"), bob.put("cart", "milk+tea")]);
        });
        let choice = 3;
        await lab.step("Ann reads the cart. She writes everything that she finds as one value.", async () => {
          const values = await ann.get("cart") ?? [];
          if (values.length > 1) choice = 1;
          else if (values.length === 1) choice = values[0]!.split("+").length < 3 ? 0 : 2;
          const things = new Set(values.flatMap((value) => value.split("+")));
          await ann.put("cart", [...things].sort().join("+"));
        });
        const [left = ""] = await lab.valuesAt(0, "cart");
        return left === "bread+milk+tea"
          ? { isKept: true, choice, text: "Nothing is lost: the cart has milk, bread and tea." }
          : {
            isKept: false,
            choice,
            text: `The cart has only ${left.replaceAll("+", " and ")}. One change is lost.`,
          };
      },
    ),
});
