/**
 * Clients watch keys while random faults occur. No watcher may go back to an older state, and 10 seconds after the
 * faults have ended, every watcher must show what a quorum read returns. `WATCH_SEEDS=11-20` runs the seeds 11 to 20.
 */

import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { Budget } from "../../../actors/runtime/budget.ts";
import * as getModule from "../../../actors/coordinator/plain/get_operation.ts";
import type { Fault, FaultKind } from "../../../storage/env/simulated/faults.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { drawFaults } from "../../../storage/env/simulated/timetable.ts";
import type { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import type { GetResult } from "../../../net/client/results.ts";
import * as watchModule from "../../../net/client/watch.ts";
import { WatchGroups } from "../../../net/client/watch_groups.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { nodeName, onStage } from "../helpers/stage.ts";

const [FIRST_SEED, LAST_SEED = FIRST_SEED] = (Deno.env.get("WATCH_SEEDS") ?? "1-2").split("-").map(Number);
const NODES = 4;
const FAULTS_MS = 12_000;
/** The faults begin when the clients have connected. */
const CONNECT_MS = 200;
const LIMIT_MS = 10_000;
const KINDS: readonly FaultKind[] = [
  ...["kill", "power-cut", "pause", "actor-crash", "no-space"] as const,
  ...[
    "message-loss",
    "connection-reset",
    "message-delay",
    "message-duplication",
    "message-reordering",
  ] as const,
  ...["one-way-partition", "two-way-partition", "majority-partition", "bridge-partition"] as const,
];

/** For each key: how its write number `n` is made. The numbers in the first two keys only grow. */
const WRITES: Record<string, (client: Client, n: number, random: SimulatedRandom) => Promise<unknown>> = {
  "grows by set": (client, n) => client.set("grows by set", `${n}`),
  "grows by increment": (client) => client.increment("grows by increment"),
  "expires": (client, n, random) => client.set("expires", `${n}`, { ttlMs: 1 + random.integer(3_000) }),
  "has siblings": (client, n, random) =>
    random.next() < 0.3
      ? client.delete("has siblings")
      : client.put("has siblings", `${n}`, random.next() < 0.5 ? { ttlMs: 2_000 } : {}),
};

interface Watched {
  readonly name: string;
  readonly key: string;
  readonly states: GetResult[];
}

function drawTimetable(random: SimulatedRandom): Fault[] {
  const atMs = random.integer(FAULTS_MS);
  const join: Fault = { kind: "join", atMs, lastsMs: 1, nodes: [NODES], amount: 0, draw: 0 };
  const faults = [...drawFaults(random, { nodes: NODES, forMs: FAULTS_MS, kinds: KINDS }), join];
  return faults.map((fault) => ({ ...fault, atMs: fault.atMs + CONNECT_MS }));
}

function versionsIn(state: GetResult): string[] {
  return state.texts().map((text, at) => `${text} at ${state.writtenMs[at]}`).sort();
}

function assertNeverBack({ name, key, states }: Watched): void {
  const gone = new Set<string>();
  const highest = (state: GetResult) => Math.max(0, ...state.texts().map(Number));
  for (const [at, state] of states.slice(1).entries()) {
    const [before, now] = [versionsIn(states[at]!), versionsIn(state)];
    const isLower = key.startsWith("grows") && highest(state) < highest(states[at]!);
    assert(
      !isLower && !now.some((value) => gone.has(value)),
      `${name} goes back from [${before}] to [${now}]`,
    );
    for (const value of before) if (!now.includes(value)) gone.add(value);
  }
}

async function play(seed: number): Promise<void> {
  const random = new SimulatedRandom(`watch ${seed}`);
  const options = { nodes: NODES, machines: NODES + 1, node: { partitions: 8 } };
  await using cluster = await Cluster.inProcess({ ...options, seed, faults: drawTimetable(random) });
  await cluster.run(async () => {
    // One client knows all nodes. Each of the others depends on one node.
    const clients = [await cluster.connect()];
    for (let index = 0; index < NODES; index++) clients.push(await cluster.connect({ to: [index] }));
    const [writer, reader] = [await cluster.connect(), await cluster.connect()];
    const watched = clients.flatMap((client, index) =>
      Object.keys(WRITES).map((key) => {
        const watch: Watched = { name: `the watch of client ${index} on "${key}"`, key, states: [] };
        const loop = (async () => {
          for await (const state of client.watch(key)) watch.states.push(state);
        })();
        return { ...watch, loop };
      })
    );
    let isWriting = true;
    const writers = Object.entries(WRITES).map(async ([key, write]) => {
      const own = random.fork(key);
      for (let n = 1; isWriting; n++) {
        await write(writer, n, own).catch((error) => assert(error instanceof DenamoError, error));
        await cluster.sleep(own.integer(600));
      }
    });
    await cluster.sleep(FAULTS_MS);
    isWriting = false;
    const [healed, limit] = [cluster.heal(), cluster.sleep(LIMIT_MS)];
    await limit;
    const shown = watched.map(({ states }) => states.at(-1));
    await Promise.all([healed, ...writers]);
    watched.forEach(assertNeverBack);
    for (const [at, { name, key }] of watched.entries()) {
      const expected = versionsIn(await reader.get(key));
      assertEquals(shown[at] && versionsIn(shown[at]), expected, `${name} ends on an old state`);
    }
    await Promise.all([...clients, writer, reader].map((client) => client.close()));
    await Promise.all(watched.map(({ loop }) => loop));
  });
}

for (let seed = FIRST_SEED!; seed <= LAST_SEED!; seed++) {
  Deno.test(`watch: under random faults, watchers never go back, and end on the last state (seed ${seed})`, () =>
    play(seed));
}

/** Plays up to three seeds, of which one must fail with this message. */
async function assertCaught(message: string): Promise<void> {
  const playAll = async () => {
    for (const seed of [1, 2, 3]) await play(seed);
  };
  await assertRejects(playAll, Error, message);
}

testWithSubstitutes("planted bug: a watch reads only after a notice", async () => {
  substituteMethod(WatchGroups.prototype, "add", () => () => {});
  await assertCaught("ends on an old state");
});

testWithSubstitutes("planted bug: a watch takes a key without values for unchanged", async () => {
  substituteMethod(
    watchModule.KeyWatch.prototype,
    "poll",
    (original) =>
      async function (this: watchModule.KeyWatch) {
        const outcome = await original.call(this);
        return outcome?.ok && outcome.values.length === 0 ? null : outcome;
      },
  );
  await assertCaught("ends on an old state");
});

/** The watcher's node reads a value that only one owner has. That owner dies, and background work is paused. */
function playLoneValue(): Promise<void> {
  return onStage({ nodes: 3 }, async ({ cluster, sleep, world }) => {
    const key = "grows by set";
    const [client, writer] = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [1] })];
    await writer.set(key, "1", { w: 3 });
    substituteMethod(Budget.prototype, "trySpend", () => () => false);
    substituteMethod(Budget.prototype, "spend", () => () => new Promise(() => {}));
    await cluster.stop(2);
    world.network.cut(nodeName(1), nodeName(0));
    await writer.put(key, "2", { w: 1, sloppy: false });
    cluster.kill(1);
    await sleep(60_000); // until the connection with the undelivered write is closed
    world.network.heal();
    await cluster.start(1);
    const states: GetResult[] = [];
    const loop = (async () => {
      for await (const state of client.watch(key)) states.push(state);
    })();
    await sleep(3_000);
    cluster.kill(1);
    await cluster.start(2);
    await sleep(30_000);
    await Promise.all([client.close(), loop]);
    assertNeverBack({ name: "the watch", key, states });
  });
}

testWithSubstitutes("planted bug: the reads of a watch are not linearizable", async () => {
  await playLoneValue();
  substitute(getModule, (original) => ({
    GetOperation: class extends original.GetOperation {
      constructor(
        ...[messenger, call, consistency, options]: ConstructorParameters<typeof original.GetOperation>
      ) {
        const isWatched = "isWatched" in call && call.isWatched;
        super(messenger, call, isWatched ? { kind: "sloppy", needed: 2 } : consistency, options);
      }
    },
  }));
  await assertRejects(playLoneValue, Error, "goes back");
});
