/**
 * Tests `kill` and `cutOff` of the test cluster that denamo offers to applications: once their promises resolve, calls
 * to the remaining majority must succeed. `FAULT_RUNS` sets the number of clusters for each kind of fault (default 3,
 * so that each node fails once).
 */

import { Cluster, type ClusterOptions } from "../../../net/api/testing_mod.ts";
import { FaultDetection } from "../../../net/test_cluster/fault_detection.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { DenamoError } from "../../../mod.ts";

const RUNS = Number(Deno.env.get("FAULT_RUNS") ?? 3);
const SANITIZED = { sanitizeOps: true, sanitizeResources: true };
const MAX_WAIT_MS = 30_000;
/** Enough keys that each node leads some of them. */
const KEYS = ["a", "b", "c", "d", "e", "f"];

type Inject = (cluster: Cluster, index: number) => Promise<void>;
const FAULTS = {
  "kill": (cluster, index) => cluster.kill(index),
  "cutOff": (cluster, index) => cluster.cutOff(index),
} satisfies Record<string, Inject>;

async function play(options: ClusterOptions, task: (cluster: Cluster) => Promise<void>): Promise<void> {
  await using cluster = await Cluster.inProcess({ ...options, node: { partitions: 16 } });
  await cluster.run(() => task(cluster));
}

/** Uses a client before and after the fault. All calls after the fault begin at once, and have default timeouts. */
async function callAroundFault(cluster: Cluster, inject: () => Promise<void>, zone?: string): Promise<void> {
  const client = await cluster.connect(zone === undefined ? {} : { zone });
  const callAll = (round: number) =>
    Promise.all(KEYS.flatMap((key) => [
      client.increment(`count ${key}`).then((count) => assertEquals(count, round)),
      client.compareAndSet(`new ${key} ${round}`, 1, { context: null }).then(({ isWritten }) =>
        assert(isWritten)
      ),
      client.lock(`job ${key}`, { timeoutMs: 0 }).then((lock) => lock.release()),
    ]));
  await callAll(1);
  const beganAt = cluster.now();
  await inject();
  assert(cluster.now() - beganAt < MAX_WAIT_MS, "the fault must be noticed before the time limit");
  await callAll(2);
}

for (const [fault, inject] of Object.entries(FAULTS)) {
  for (const mode of ["with a seed", "on the real clock"]) {
    for (let run = 0; run < RUNS; run++) {
      const nodes = run % 6 < 3 ? 3 : 5;
      const index = run % nodes;
      const options = { nodes, ...mode === "with a seed" && { seed: run } };
      Deno.test(
        `${mode}, atomic calls succeed after an awaited ${fault} of node ${index} of ${nodes} (run ${run})`,
        SANITIZED,
        () => play(options, (cluster) => callAroundFault(cluster, () => inject(cluster, index))),
      );
    }
  }
}

for (const nodes of [3, 5]) {
  Deno.test(`atomic calls succeed after an awaited power failure of any of ${nodes} nodes`, async () => {
    for (let index = 0; index < nodes; index++) {
      await play(
        { seed: index, nodes },
        (cluster) => callAroundFault(cluster, () => cluster.kill(index, { power: true })),
      );
    }
  });
}

/** Kills each node in turn, directly after the previous one has started again. */
async function killInTurn(cluster: Cluster): Promise<void> {
  const client = await cluster.connect();
  await client.set("key", "value");
  for (let index = 0; index < 3; index++) {
    await cluster.kill(index);
    assertEquals((await client.get("key")).text(), "value");
    assertEquals(await client.increment("count"), index + 1);
    await cluster.start(index);
  }
}

for (let run = 0; run < RUNS; run++) {
  Deno.test(
    `on the real clock, each node can be killed in turn without heal or sleep (run ${run})`,
    SANITIZED,
    () => play({}, killInTurn),
  );
}

for (const delayMs of [0, 5, 50, 200]) {
  Deno.test(`with a seed and ${delayMs} ms between nodes, each node can be killed in turn without heal or sleep`, async () => {
    for (let seed = 1; seed <= 5; seed++) {
      await play({ seed }, (cluster) => {
        for (const from of [1, 2, 3]) {
          for (const to of [1, 2, 3]) {
            const link = cluster.simulation!.network.link(`node${from}`, `node${to}`);
            Object.assign(link, { delayMinMs: delayMs, delayMaxMs: delayMs + 1 });
          }
        }
        return killInTurn(cluster);
      });
    }
  });
}

Deno.test("atomic calls succeed after an awaited cutOff of another zone", async () => {
  const zones = ["a", "b", "c"];
  for (const zone of ["b", "c"]) {
    await play({ seed: 1, zones }, (cluster) => callAroundFault(cluster, () => cluster.cutOff(zone), "a"));
  }
});

for (const [fault, inject] of Object.entries(FAULTS)) {
  testWithSubstitutes(`planted bug is caught: ${fault} resolves before anybody has noticed it`, async () => {
    substituteMethod(FaultDetection.prototype, "wait", () => () => Promise.resolve());
    const test = () => play({ seed: 1 }, (cluster) => callAroundFault(cluster, () => inject(cluster, 0)));
    await assertRejects(test, DenamoError);
  });
}

for (const [mode, options] of [["with a seed", { seed: 1 }], ["on the real clock", {}]] as const) {
  Deno.test(
    `${mode}, a fault is noticed even if it leaves no quorum`,
    SANITIZED,
    () =>
      play(options, async (cluster) => {
        await cluster.connect();
        const beganAt = cluster.now();
        await cluster.cutOff(0);
        for (const index of [1, 2, 0]) await cluster.kill(index);
        assert(cluster.now() - beganAt < MAX_WAIT_MS);
      }),
  );

  Deno.test(
    `${mode}, heal and disposal end the wait for a fault that nobody notices`,
    SANITIZED,
    async () => {
      let ended = 0;
      await play(options, async (cluster) => {
        // Node 1 keeps trusting all its peers, however often the cluster asks it.
        const ids = cluster.nodes.map(({ id }) => id);
        const askedOften = Promise.withResolvers<void>();
        let questions = 0;
        const get = () => {
          questions++;
          if (questions === 5) askedOften.resolve();
          return ids;
        };
        Object.defineProperty(cluster.node(1), "trustedPeers", { get });
        void cluster.kill(0).then(() => ended++);
        await askedOften.promise;
        assertEquals(ended, 0);
        const healed = cluster.heal();
        await Promise.resolve();
        assertEquals(ended, 1);
        await healed;
        void cluster.cutOff(0).then(() => ended++);
      });
      assertEquals(ended, 2);
    },
  );
}

Deno.test("the wait ends after 30 s if a paused node cannot notice the fault", () =>
  play({ seed: 1 }, async (cluster) => {
    cluster.simulation!.pauseNode("node2");
    const beganAt = cluster.now();
    await cluster.cutOff(0);
    assertEquals(Math.round(cluster.now() - beganAt), MAX_WAIT_MS);
    cluster.simulation!.resumeNode("node2");
  }));

Deno.test("with a seed, a fault takes effect and resolves at once outside run", async () => {
  await using cluster = await Cluster.inProcess({ seed: 1 });
  const beganAt = cluster.now();
  await cluster.kill(0);
  await cluster.cutOff([1]);
  assertEquals(cluster.now(), beganAt);
  await cluster.run(async () => {
    const client = await cluster.connect();
    await assertRejects(() => client.increment("count"), DenamoError);
  });
});
