import { withDefault } from "../../common/flags.ts";
import { integer } from "../../common/kinds.ts";
import type { NodeInternals } from "../../../net/server/node.ts";
import { experiment } from "../lab/experiment.ts";
import { compare } from "../lab/lab.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";

/** The node syncs each write before it acknowledges it, whatever its options say. */
const SYNC_FIRST: NodeInternals = opening(
  "data",
  (name, options) => openEngine(name, { ...options, sync: "always" }),
);

/** A write to three simulated nodes takes less than this on average, unless it waits for a sync. */
const MAX_WRITE_MS = 2;

export const durability = experiment({
  name: "durability",
  section: "Dynamo, section 6.1",
  question: "A write is on three machines. Is it safe when the power fails in the whole building?",
  flags: {
    delay: withDefault(integer(1, 60_000), 30, "Sync delay in ms, on nodes that acknowledge before syncing"),
    keys: withDefault(integer(5, 1_000), 50, "Number of keys that Ann writes"),
  },
  guess: {
    ask: ({ delay, keys }) =>
      `The nodes of a store acknowledge a write at once, and sync their disks ${delay} ms later. Ann ` +
      `writes ${keys} keys, one after the other, and all three nodes acknowledge each of them. Then the ` +
      "power fails on all machines, before their next sync. How many of the keys are there afterwards?",
    choices: ["all", "some", "none"],
    column: 0,
    byDefault: 1,
  },
  idea: "Writing to a disk takes time. So a store can acknowledge a write while it is only in memory, and " +
    "sync it a moment later. The paper describes a compromise: one of the three replicas syncs first. " +
    "denamo syncs on every replica, and many writes share one sync.",
  see: "All three machines had acknowledged the writes, and still the last ones are lost if everybody " +
    "syncs later.",
  files: [
    ["storage/journal/writer.ts", "how several writes share one sync"],
    ["actors/replica_store/commit_groups.ts", "when a write is acknowledged"],
  ],
  exercise:
    "Try --delay 10 with --keys 500. Which of the two settings decides how many writes are lost? Then " +
    "imagine that the machine of node1 is lost, too. Which of the three solutions still has all writes?",
  play: ({ delay, keys }, seed) => {
    const later = { storage: { sync: { intervalMs: delay } } };
    return compare(
      seed,
      [
        { title: `sync ${delay} ms later`, node: later },
        { title: "node1 syncs first", node: later, internals: (index) => index === 0 ? SYNC_FIRST : {} },
        { title: "all sync first" },
      ],
      async (lab) => {
        const ann = await lab.person("Ann", 0);
        await lab.cluster.sleep(2_000);
        const names = Array.from({ length: keys }, (_, n) => `key${n}`);
        await lab.step(
          `Ann writes ${keys} keys. All three nodes acknowledge them. Then the power fails on all machines.`,
          async () => {
            for (const name of names) {
              // A sync could save the last writes by luck. After this pause, they all come before the next sync.
              if (name === names.at(-Math.ceil(delay / MAX_WRITE_MS))) await lab.cluster.sleep(delay + 100);
              await ann.put(name, "value", { w: 3 });
            }
            for (const index of [0, 1, 2]) lab.cutPower(index);
          },
        );
        await lab.step("All machines are back.", async () => {
          await Promise.all([0, 1, 2].map((index) => lab.restart(index)));
        });
        await lab.cluster.sleep(10_000);
        let missing = 0;
        await lab.step("The nodes have repaired what they could. Bob reads all keys.", async () => {
          const bob = await lab.person("Bob", 1);
          for (const name of names) if (String(await bob.get(name)) !== "value") missing++;
        });
        return missing === 0 ? { isKept: true, choice: 0, text: "All writes have survived." } : {
          isKept: false,
          choice: missing < keys ? 1 : 2,
          text: `${missing} of ${keys} writes are gone, though three machines had acknowledged them.`,
        };
      },
    );
  },
});
