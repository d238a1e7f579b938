import { experiment } from "../lab/experiment.ts";
import { compare } from "../lab/lab.ts";
import { IndexSweep } from "../../../actors/repair/index_sweep.ts";
import { Collector } from "../../../actors/repair/tombstone_collector.ts";
import { replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";

/**
 * Both clusters look for old tombstones often, so that the experiment is short. They list no missed keys, as if
 * the list were full, because the returning owner would otherwise be sent the tombstone.
 */
const SOON = { tuning: { gcEveryMs: 500, gcWaitMs: 2_000, missedKeysBytes: 0 } };

/** The naive solution: remove tombstones after a fixed time, even if an owner has not seen them. */
function collectByAge(): void {
  replaceMethod(Collector.prototype, "requireAll", () => () => {});
  // Disable the numbered collection rounds, so that a node that was down cannot notice that it missed one.
  replaceMethod(Collector.prototype, "announce", () => () => Promise.resolve({ ok: true }));
  replaceMethod(Collector.prototype, "seal", () => () => Promise.resolve({ ok: true }));
  replaceMethod(Collector.prototype, "collect", (original) =>
    function (this: Collector, request) {
      return original.call(this, { ...request, round: 0 });
    });
  replaceMethod(IndexSweep.prototype, "askOwners", (original) =>
    async function (this: IndexSweep, ...asked) {
      return (await original.apply(this, asked)).filter(({ ok }) => ok);
    });
}

export const deletes = experiment({
  name: "deletes",
  section: "Beyond the paper",
  question: "A key was deleted. When may the store forget that it ever existed?",
  flags: {},
  guess: {
    ask: () =>
      "A store notes each delete with a mark, a tombstone. It removes the mark after some seconds, to " +
      "free the space. A cart holds milk. Ann deletes it while one of its three owners is down for a " +
      "minute, and no node remembers what that owner has missed. What does she read when it is back?",
    choices: ["nothing", "milk", "an error"],
    column: 0,
    byDefault: 1,
  },
  idea: "A delete is a write like any other. It leaves a tombstone, because otherwise a replica with the " +
    "old value would bring it back. Tombstones cost space, so they have to go some day. Several stores " +
    "remove them after a fixed time. denamo removes them when every owner has them.",
  see: "The store that forgets too early gets the deleted cart back.",
  files: [
    ["actors/dynamo/recovery/gc_rules.ts", "when a tombstone may be removed"],
    ["actors/repair/tombstone_collector.ts", "how the members agree on it"],
  ],
  exercise:
    "The paper does not say how Dynamo removes tombstones. Cassandra removes them after ten days by " +
    "default. What must be true of every machine during these ten days?",
  play: (_settings, seed) =>
    compare(
      seed,
      [
        { title: "after some time", internals: SOON, substitute: collectByAge },
        { title: "when all owners have them", internals: SOON },
      ],
      async (lab) => {
        // The other nodes must be able to collect the tombstone while one owner is down. So the owner to kill is
        // neither the collection leader nor the first owner, which lists the key for collection.
        const [first, ...others] = await lab.ownersOf("cart") as [number, ...number[]];
        const leader = lab.cluster.nodes.map(({ id }) => id).sort()[0];
        const away = others.find((index) => lab.cluster.node(index).id !== leader)!;
        const name = `node${away + 1}`;
        const ann = await lab.person("Ann", first);
        await lab.step("Ann writes milk.", async () => void await ann.put("cart", "milk"));
        await lab.step(`${name} is down. Ann deletes the cart.`, async () => {
          lab.kill(away);
          await ann.delete("cart");
        });
        await lab.step("A minute passes.", () => lab.cluster.sleep(60_000));
        let choice = 2;
        await lab.step(`${name} is back. Ten seconds later, Ann reads the cart.`, async () => {
          await lab.restart(away);
          await lab.cluster.sleep(10_000);
          choice = ["", "milk", "null"].indexOf(String(await ann.get("cart", { r: 3 })));
        });
        const values = await lab.valuesAt(first, "cart");
        return values.length === 0 ? { isKept: true, choice, text: "The cart stays deleted." } : {
          isKept: false,
          choice,
          text: `The deleted cart is back: ${name} has told the others about it.`,
        };
      },
    ),
});
