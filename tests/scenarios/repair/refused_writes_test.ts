/**
 * A write that has met its quorum is not sent again to an owner that refuses it. Its key must be listed as missed, and
 * delivered as soon as that owner has room. Anti-entropy is stopped in these tests, so that only the list can do so.
 */

import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import type { Client } from "../../../net/client/client.ts";
import type { NodeInternals } from "../../../net/server/node.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { WriteThrottle } from "../../../storage/engine/throttle.ts";
import { openEngine } from "../../../storage/open.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { nodeName, onStage, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";

const WRITES: Record<string, (client: Client, key: string) => Promise<unknown>> = {
  set: (client, key) => client.set(key, "v".repeat(20_000)),
  put: (client, key) => client.put(key, "v".repeat(20_000)),
  compareAndSet: (client, key) => client.compareAndSet(key, "v".repeat(20_000)),
};
/** The tag gives all keys the same owners. */
const KEYS = Object.keys(WRITES).flatMap((name) => [1, 2, 3].map((n) => ({ name, key: `{t}${name}${n}` })));

/** The compaction backlog that a store's throttle sees. */
interface Backlog {
  pressure: number;
  roomBytes: number;
}

interface RefusingStage extends Stage {
  /** A client of the first owner. */
  readonly client: Client;
  /** The index of the last owner, and the backlog of its store. */
  readonly refuser: number;
  readonly backlog: Backlog;
}

function throttledBy(backlog: Backlog): NodeInternals {
  return {
    async openEngine(name, options, store) {
      const engine = await openEngine(name, options);
      const throttle = new WriteThrottle(options.clock, {
        recentBytes: 1, // gives every write the full weight of a bulk load
        pressure: () => backlog.pressure,
        roomBytes: () => backlog.roomBytes,
      });
      const write: Engine["write"] = (changes) => {
        throttle.admit(changes);
        return engine.write(changes);
      };
      return store === "data" ? withChanges(engine, { write }) : engine;
    },
  };
}

/** @param delayMs delays the last owner's messages, so that its refusals arrive after the quorum is met */
function onRefusingStage(
  { nodes, seed, delayMs }: { nodes: number; seed: number; delayMs: number },
  play: (stage: RefusingStage) => Promise<void>,
): Promise<void> {
  stopAntiEntropy({ sendsMissedKeys: true });
  const backlogs = others(nodes).map(() => ({ pressure: 0, roomBytes: Infinity }));
  return onStage({ nodes, seed, internals: (index) => throttledBy(backlogs[index]!) }, async (stage) => {
    const owners = await replicasOf(await stage.cluster.connect(), "t");
    const refuser = owners[2]!;
    const client = await stage.cluster.connect({ to: [owners[0]!] });
    await client.increment("{t}term");
    await stage.sleep(1_000);
    for (const index of delayMs === 0 ? [] : others(nodes, refuser)) {
      const link = stage.world.network.link(nodeName(refuser), nodeName(index));
      Object.assign(link, { delayMinMs: delayMs, delayMaxMs: delayMs });
    }
    await play({ ...stage, client, refuser, backlog: backlogs[refuser]! });
  });
}

/** Counts the hints and the missed keys of all nodes. */
async function countWaiting(stage: Stage): Promise<number> {
  let count = 0;
  for (const index of others(stage.cluster.nodes.length)) {
    const { hints, repair } = await statusOf(stage, index);
    count += repair.missedKeys.reduce((sum, { count }) => sum + count, hints.count);
  }
  return count;
}

async function assertDelivered(stage: RefusingStage, keys: readonly string[]): Promise<void> {
  await stage.until(async () => await countWaiting(stage) === 0);
  for (const key of keys) {
    const { replicas } = await stage.client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
    const copies = new Set(replicas.map(({ siblings }) => JSON.stringify(siblings)));
    assertEquals(copies.size, 1, `the copies of ${key} differ`);
  }
}

/** Each function makes the last owner refuse writes, and returns a function that gives it room again. */
const REFUSALS: Record<string, (stage: RefusingStage) => () => void> = {
  "is at its hard limit": ({ backlog }) => {
    backlog.roomBytes = 0;
    return () => backlog.roomBytes = Infinity;
  },
  "has a full disk": ({ world, refuser }) => {
    const { faults } = world.disk(nodeName(refuser));
    const { capacityBytes } = faults;
    faults.capacityBytes = 0;
    return () => faults.capacityBytes = capacityBytes;
  },
};

for (const [seed, nodes, delayMs] of [[1, 3, 0], [2, 3, 40], [3, 5, 0], [4, 5, 40]] as const) {
  const setting = `${nodes} nodes, answers delayed by ${delayMs} ms`;

  for (const [state, refuse] of Object.entries(REFUSALS)) {
    testWithSubstitutes(
      `${setting}: an owner that ${state} gets the writes that it refused once it has room`,
      () =>
        onRefusingStage({ nodes, seed, delayMs }, async (stage) => {
          const makeRoom = refuse(stage);
          for (const { name, key } of KEYS) await WRITES[name]!(stage.client, key);
          await stage.sleep(5_000);
          const waiting = await countWaiting(stage);
          assert(waiting >= KEYS.length, `only ${waiting} of ${KEYS.length} writes wait for the owner`);
          makeRoom();
          await assertDelivered(stage, KEYS.map(({ key }) => key));
        }),
    );
  }

  testWithSubstitutes(
    `${setting}: an owner that stays throttled gets the last of many overwrites`,
    () =>
      onRefusingStage({ nodes, seed, delayMs }, async (stage) => {
        stage.backlog.pressure = 0.9;
        // Most of these overwrites are refused while an older object of the key is being delivered.
        for (let round = 0; round < 12; round++) {
          await stage.client.set("{t}set", round);
          await stage.client.increment("{t}counter");
          await stage.sleep(200);
        }
        await assertDelivered(stage, ["{t}set", "{t}counter"]);
      }),
  );
}
