import { experiment } from "../lab/experiment.ts";
import { compare } from "../lab/lab.ts";
import { NO_REPAIR, WITHOUT, without } from "../lab/mechanisms.ts";

export const repair = experiment({
  name: "repair",
  section: "Dynamo, sections 4.7 and 5",
  question: "A replica was away, and has missed some writes. What does it hold afterwards?",
  flags: { without: WITHOUT },
  guess: {
    ask: ({ without }) =>
      "Ann changes two keys, cart and name, while node3 is down. No node keeps a hint, or remembers which keys " +
      "node3 has missed. node3 comes back, and Bob reads the cart. Nobody reads the name. " +
      "Which changes does node3 have ten seconds later, in " +
      `denamo${without ? ` without ${without}` : ""}?`,
    choices: ["neither", "one of them", "both"],
    column: 1,
    byDefault: 2,
  },
  idea: "There are two ways. A read that finds an old copy sends that replica the newer one (read repair). " +
    "And all owners of a partition compare their copies now and then, even if nobody reads " +
    "(anti-entropy). They compare hash trees, so that they exchange only what differs. " +
    "denamo also lists the keys that an absent owner misses, but that shortcut is switched off here.",
  see: "Without repair, node3 keeps its old values. With repair it gets both new values: one because Bob " +
    "reads it, the other although nobody does.",
  files: [
    ["actors/dynamo/quorum/read_quorum.ts", "which replicas a read has to repair"],
    ["actors/repair/anti_entropy.ts", "when two owners compare their copies"],
    ["actors/dynamo/merkle/hash_tree.ts", "how they find the difference"],
    ["actors/dynamo/recovery/missed_keys.ts", "the shortcut, which usually saves that search"],
  ],
  exercise:
    "Bob reads only the cart. Try --without anti-entropy: which key stays old until somebody reads it? " +
    "Then try --without read-repair: in which step does node3 get each key now?",
  play: (settings, seed) =>
    compare(
      seed,
      [
        { title: "no repair", ...NO_REPAIR },
        {
          title: settings.without ? `denamo without ${settings.without}` : "denamo",
          ...without(settings.without),
          internals: { tuning: { missedKeysBytes: 0 } },
        },
      ],
      async (lab) => {
        lab.namesKeys = true;
        const ann = await lab.person("Ann", 0);
        const bob = await lab.person("Bob", 1);
        await lab.step("Ann writes two keys: cart and name.", async () => {
          await ann.put("cart", "milk");
          await ann.put("name", "Ann");
        });
        await lab.step("node3 is down. Ann changes both keys.", async () => {
          lab.kill(2);
          await ann.put("cart", "tea");
          await ann.put("name", "Anna");
        });
        await lab.step("node3 is back. Bob reads the cart, and asks all three replicas.", async () => {
          await lab.restart(2);
          await bob.get("cart", { r: 3 });
        });
        await lab.step("Nobody reads for ten seconds.", () => lab.cluster.sleep(10_000));
        const copies = [await lab.valuesAt(2, "cart"), await lab.valuesAt(2, "name")].map(String);
        const old = copies.filter((copy) => copy === "milk" || copy === "Ann");
        return old.length === 0
          ? { isKept: true, choice: 2, text: "node3 has both writes." }
          : { isKept: false, choice: 2 - old.length, text: `node3 still has old values: ${old.join(", ")}.` };
      },
    ),
});
