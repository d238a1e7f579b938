import { defaulted } from "../../../cli/common/flags.ts";
import { integer } from "../../../cli/common/kinds.ts";
import { experiment } from "../experiment.ts";
import { compare } from "../lab.ts";

const NODES = 5;

export const handoff = experiment({
  name: "handoff",
  section: "Dynamo, section 4.6",
  question: "Two of the three owners of a key are down. Can a client still write it?",
  idea: "With a strict quorum, only owners count. So Ann is told that her write has failed, although it " +
    "may appear later. With a sloppy quorum, healthy nodes stand in for the owners that are down, and " +
    "count, too. They keep the write as a hint, and hand it over when the owners are back.",
  see: "With a strict quorum the write fails. With a sloppy quorum, two other nodes keep it for the " +
    "owners.",
  flags: { down: defaulted(integer(0, 3), 2, "How many of the three owners are down") },
  files: [
    ["actors/dynamo/ring/preference_list.ts", "which node stands in for an owner"],
    ["actors/dynamo/quorum/write_quorum.ts", "whether stand-ins count"],
    ["actors/repair/handoff.ts", "when hints are delivered, and when they may be deleted"],
  ],
  exercise: "Try --down 3. All three owners are down, and Bob still reads the write. From which nodes?",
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
          await lab.cluster.sleep(10_000); // the others have noticed by then
        });
        let isStored = false;
        let found: string[] | null = null;
        await lab.step("Ann writes milk, and Bob reads the cart.", async () => {
          isStored = await ann.put("cart", "milk");
          found = await bob.get("cart");
        });
        await lab.step("All owners are back. Five seconds pass.", async () => {
          for (const index of away) await lab.restart(index);
          await lab.cluster.sleep(5_000);
        });
        if (!isStored) return { isKept: false, text: "Ann is told that her write has failed." };
        if (String(found) !== "milk") return { isKept: false, text: "Bob does not find the write." };
        const copies = await Promise.all(owners.map((index) => lab.valuesAt(index, "cart")));
        return copies.every((values) => String(values) === "milk")
          ? { isKept: true, text: "The write succeeds, and in the end all three owners have it." }
          : { isKept: false, text: "The write succeeds, but not all owners have it in the end." };
      },
    ),
});
