import { withDefault } from "../../common/flags.ts";
import { integer } from "../../common/kinds.ts";
import { experiment } from "../lab/experiment.ts";
import { compare } from "../lab/lab.ts";

const NODES = 5;
const OWNERS_DOWN = ["no owner is", "one owner is", "two owners are", "all three owners are"];

export const handoff = experiment({
  name: "handoff",
  section: "Dynamo, section 4.6",
  question: "The owners of a key are down. What happens to a write?",
  flags: { down: withDefault(integer(0, 3), 3, "How many of the three owners are down") },
  guess: {
    ask: ({ down }) =>
      "Three of five nodes own the cart. A write needs two acknowledgements, and a read needs two " +
      `answers. Ann writes milk while ${OWNERS_DOWN[down]} down. Then Bob reads the cart. What does ` +
      "Dynamo do?",
    choices: [
      "it refuses the write",
      "it takes the write, but Bob does not find it yet",
      "it takes the write, and Bob reads it",
    ],
    column: 1,
    byDefault: 2,
  },
  idea: "With a strict quorum, only owners count. If all of them are down, the write is refused, and no " +
    "node stores it. With a sloppy quorum, healthy nodes are fallbacks for the owners that are down. They " +
    "keep the write as a hint, answer reads with it, and hand it over when the owners are back.",
  see: "With a strict quorum the write fails, and leaves nothing. With a sloppy quorum, two other nodes " +
    "keep it for the owners, and Bob reads it there.",
  files: [
    ["actors/dynamo/ring/preference_list.ts", "which node is the fallback for an owner"],
    ["actors/dynamo/quorum/write_quorum.ts", "whether fallbacks count"],
    ["actors/repair/handoff.ts", "when hints are delivered, and when they may be deleted"],
  ],
  exercise: "Try --down 2. The strict write fails again, but one owner has stored it by then. denamo sends " +
    "hints for such a write, too; it only does not count them. What do the owners hold in the end? " +
    "What may Ann conclude from an error?",
  play: ({ down }, seed) =>
    compare(
      seed,
      [false, true].map((sloppy) => ({
        title: sloppy ? "sloppy quorum" : "strict quorum",
        nodes: NODES,
        node: { quorum: { sloppy } },
      })),
      async (lab) => {
        const owners = await lab.ownersOf("cart");
        const names = (some: readonly number[]) =>
          some.map((index) => `node${index + 1}`).join(", ") || "none";
        const others = Array.from({ length: NODES }, (_, index) => index).filter((index) =>
          !owners.includes(index)
        );
        const away = owners.slice(3 - down);
        const ann = await lab.person("Ann", others[0]!);
        const bob = await lab.person("Bob", others[1]!);
        await lab.step(`The owners of the cart are ${names(owners)}. Down: ${names(away)}.`, async () => {
          for (const index of away) lab.kill(index);
          await lab.cluster.sleep(10_000); // long enough for the other nodes to detect the failures
        });
        let isStored = false;
        let found: string[] | null = null;
        await lab.step("Ann writes milk.", async () => {
          isStored = await ann.put("cart", "milk");
        });
        await lab.step("Bob reads the cart.", async () => {
          found = await bob.get("cart");
        });
        await lab.step("All owners are back. Five seconds pass.", async () => {
          for (const index of away) await lab.restart(index);
          await lab.cluster.sleep(5_000);
        });
        if (!isStored) return { isKept: false, choice: 0, text: "Ann is told that her write has failed." };
        if (String(found) !== "milk") {
          return { isKept: false, choice: 1, text: "Bob does not find the write." };
        }
        const copies = await Promise.all(owners.map((index) => lab.valuesAt(index, "cart")));
        return copies.every((values) => String(values) === "milk")
          ? { isKept: true, choice: 2, text: "The write succeeds, and in the end all three owners have it." }
          : { isKept: false, choice: 2, text: "The write succeeds, but not all owners have it in the end." };
      },
    ),
});
