import { withDefault } from "../../common/flags.ts";
import { integer } from "../../common/kinds.ts";
import { experiment } from "../lab/experiment.ts";
import { compare } from "../lab/lab.ts";
import { NO_REPAIR } from "../lab/mechanisms.ts";

export const quorum = experiment({
  name: "quorum",
  section: "Dynamo, section 4.5",
  question: "Three nodes have a copy of each key. How many of them must answer a request?",
  flags: {
    r: withDefault(integer(1, 3), 2, "Read quorum: replicas that must respond, in the right column"),
    w: withDefault(integer(1, 3), 2, "Write quorum: replicas that must acknowledge, in the right column"),
  },
  guess: {
    ask: ({ r, w }) =>
      `A write waits for W = ${w} of the three replicas, and a read for R = ${r}. The cart holds milk. ` +
      "While node3 is down, Ann writes tea instead, and Eve reads. Then node3 comes back with its old " +
      "copy, and Bob reads there. What happens?",
    choices: ["Ann or Eve gets an error", "Bob reads milk", "Bob reads tea", "Bob reads both"],
    column: 1,
    byDefault: 2,
  },
  idea: "A read waits for the answers of R replicas. With R = 1 it is fast. But the only answer may come " +
    "from exactly the replica that has missed the last write. If a write waits for W replicas, and R + W " +
    "is greater than N = 3, then at least one replica takes part in both. Nothing repairs old copies " +
    "here. (The next experiments show what does.)",
  see: "With R = W = 1, Bob reads an old value. With R = W = 2, he reads the last one.",
  files: [
    ["actors/dynamo/quorum/read_quorum.ts", "when a read has enough answers, and what they mean together"],
    ["actors/dynamo/quorum/write_quorum.ts", "when enough replicas have stored a write"],
  ],
  exercise:
    "R = 3, W = 1 and R = 1, W = 3 overlap, too. What do clients notice in each case while node3 is " +
    "down? Try --r 3 --w 1, and then --r 1 --w 3. In the second case Ann is told that her write has " +
    "failed. Is tea gone?",
  play: ({ r, w }, seed) =>
    compare(
      seed,
      [{ r: 1, w: 1 }, { r, w }].map((quorum) => ({
        title: `R = ${quorum.r}, W = ${quorum.w}`,
        node: { quorum },
        ...NO_REPAIR,
      })),
      async (lab) => {
        const [ann, eve] = [await lab.person("Ann", 0), await lab.person("Eve", 1)];
        await lab.step("Ann writes milk.", async () => void await ann.put("cart", "milk"));
        let isStored = false;
        let isRead = false;
        await lab.step("node3 is down. Ann writes tea instead, and Eve reads at node2.", async () => {
          lab.kill(2);
          isStored = await ann.put("cart", "tea");
          isRead = await eve.get("cart") !== null;
        });
        await lab.step("node3 is back. It does not know yet what it has missed.", () => lab.restart(2));
        let values: string[] | null = null;
        await lab.step("Bob reads at node3.", async () => {
          values = await (await lab.person("Bob", 2)).get("cart");
        });
        if (!isStored) {
          const text =
            "No write was acknowledged while one node was down. But a failed write is not undone: " +
            "two replicas have stored tea, so a read may find it.";
          return { isKept: false, choice: 0, text };
        }
        if (!isRead) return { isKept: false, choice: 0, text: "Nobody could read while one node was down." };
        const choice = ["null", "milk", "tea", "milk,tea"].indexOf(String(values));
        return String(values) === "tea"
          ? { isKept: true, choice, text: "Bob reads the last acknowledged write." }
          : { isKept: false, choice, text: "Bob reads an old value, though the new one was acknowledged." };
      },
    ),
});
