/** Watches without faults. `tests/scenarios/client/watch_test.ts` has those with random faults. */

import { getEventListeners } from "node:events";
import { WatchTable } from "../../actors/kv/watch_table.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../storage/util/testing/substitute.ts";
import { Cluster, type ClusterOptions } from "../test_cluster/cluster.ts";
import { Client } from "./client.ts";
import { DenamoError } from "./errors.ts";
import type { GetResult } from "./results.ts";

/** Far less than the pause between the reads of a watch, so only a notice can be so fast. */
const SOON_MS = 100;

type Task = (cluster: Cluster, client: Client, tables: Set<WatchTable<unknown>>) => Promise<void>;

/** Runs a task, which gets the tables of all ports and stores that have had a watcher. */
async function simulated(task: Task, options: ClusterOptions = {}): Promise<void> {
  const tables = new Set<WatchTable<unknown>>();
  substituteMethod(WatchTable.prototype, "add", (original) =>
    function (this: WatchTable<unknown>, ...entry) {
      tables.add(this);
      original.apply(this, entry);
    });
  try {
    await using cluster = await Cluster.inProcess({ seed: 1, node: { partitions: 4 }, ...options });
    await cluster.run(async () => await task(cluster, await cluster.connect(), tables));
  } finally {
    removeSubstitutes();
  }
}

/** Collects the texts of each state. `loop` resolves to `ended`, or to the code of the error. */
function follow(states: AsyncIterable<GetResult>) {
  const seen: string[] = [];
  const loop = (async () => {
    for await (const state of states) seen.push(state.texts().sort().join());
  })().then(() => "ended", (error: DenamoError) => error.code);
  return { seen, loop };
}

async function countReads(cluster: Cluster): Promise<number> {
  let reads = 0;
  for (const index of cluster.nodes.keys()) {
    await using client = await cluster.connect({ to: [index] });
    reads += (await client.admin("status", {})).coordinator.gets;
  }
  return reads;
}

Deno.test("watch: each kind of write, a delete and an expiry arrive at once at all nodes, and only once", () =>
  simulated(async (cluster, client) => {
    const watchers = [];
    for (const index of cluster.nodes.keys()) {
      watchers.push(follow((await cluster.connect({ to: [index] })).watch("k")));
    }
    const steps: [() => Promise<unknown>, string][] = [
      [() => Promise.resolve(), ""],
      [() => client.set("k", "1"), "1"],
      [() => client.set("k", "1"), "1"],
      [() => client.increment("k"), "2"],
      [() => client.put("k", "3"), "2,3"],
      [() => client.delete("k"), ""],
      [() => client.compareAndSet("k", "stays"), "stays"],
      [() => client.put("k", "goes", { ttlMs: 1_000 }), "goes,stays"],
      [() => cluster.sleep(1_000 - SOON_MS), "stays"],
    ];
    for (const [step, expected] of steps) {
      await step();
      await cluster.sleep(SOON_MS);
      for (const { seen } of watchers) assertEquals(seen.splice(0), [expected], `${step}`);
    }
    await cluster.sleep(3 * LIMITS.watchReadMs);
    await client.set("k", "late");
    await cluster.sleep(SOON_MS);
    for (const { seen } of watchers) assertEquals(seen, ["late"]);
  }, { nodes: 4 }));

Deno.test("watch: a state equals the result of get, for JSON, text, bytes, siblings and a missing key", () =>
  simulated(async (_cluster, client) => {
    const states = client.watch<unknown>("k");
    const steps: [() => Promise<unknown>, unknown][] = [
      [() => Promise.resolve(), undefined],
      [() => client.set("k", { name: "Ann" }, { ttlMs: 60_000 }), { name: "Ann" }],
      [() => client.set("k", "7"), "7"],
      [() => client.increment("k"), "8"],
      [() => client.set("k", Uint8Array.of(255)), Uint8Array.of(255)],
      [() => client.set("k", [1]), [1]],
      [() => client.put("k", [2]), [[2], [1]]],
      [() => client.delete("k"), undefined],
    ];
    for (const [step, expected] of steps) {
      await step();
      const state: GetResult = (await states.next()).value;
      const got = await client.get("k");
      assertEquals({ ...state }, { ...got }, `${step}`);
      assertEquals([state.json((all) => all), got.json((all) => all)], [expected, expected], `${step}`);
    }
    await states.return!();
  }));

Deno.test("watch: changes still arrive at once after any one node has died", async () => {
  for (const victim of [0, 1, 2]) {
    await simulated(async (cluster, client) => {
      const { seen } = follow(client.watch("k"));
      await cluster.sleep(SOON_MS);
      cluster.kill(victim);
      await client.set("k", "v");
      await cluster.sleep(1_000);
      assertEquals(seen, ["", "v"]);
    });
  }
});

Deno.test("watch: a change arrives within 10 seconds while any one node hangs without a word", async () => {
  for (const victim of [0, 1, 2]) {
    const hang = {
      kind: "pause",
      atMs: 1_000,
      lastsMs: 60_000,
      nodes: [victim],
      amount: 0,
      draw: 0,
    } as const;
    await simulated(async (cluster, client) => {
      const { seen } = follow(client.watch("k"));
      await cluster.sleep(hang.atMs + SOON_MS);
      await (await cluster.connect({ to: [(victim + 1) % 3] })).set("k", "v");
      await cluster.sleep(10_000);
      assertEquals(seen, ["", "v"]);
    }, { faults: [hang] });
  }
});

Deno.test("watch: a slow loop causes no reads, and then gets the newest state", () =>
  simulated(async (cluster, client) => {
    const states = client.watch("k");
    await states.next();
    const before = await countReads(cluster);
    for (let n = 1; n <= 20; n++) await client.set("k", `${n}`);
    await cluster.sleep(2 * LIMITS.watchLeaseMs);
    assertEquals(await countReads(cluster), before);
    assertEquals((await states.next()).value.text(), "20");
  }));

Deno.test("watch: break, return, abort and close end the loop at once, and the nodes forget the watch", () =>
  simulated(async (cluster, client, tables) => {
    const [lasting, aborter] = [new AbortController(), new AbortController()];
    const { signal } = lasting;
    const other = await cluster.connect();
    for await (const _ of client.watch("broken", { signal })) break;
    const returned = client.watch("returned", { signal });
    const loops = [
      returned,
      client.watch("aborted", { signal: aborter.signal }),
      other.watch("closed", { signal }),
    ]
      .map((states) => follow(states).loop);
    await cluster.sleep(SOON_MS);
    assertEquals(getEventListeners(signal, "abort").length, 1);
    const [before, stoppedAt] = [await countReads(cluster), cluster.simulation!.now()];
    aborter.abort();
    await Promise.all([returned.return!(), other.close()]);
    assertEquals(await Promise.all(loops), ["ended", "aborted", "ended"]);
    assertEquals([cluster.simulation!.now(), getEventListeners(signal, "abort")], [stoppedAt, []]);
    assertEquals(await follow(client.watch("k", { signal: aborter.signal })).loop, "aborted");
    assertEquals(await follow(other.watch("k")).loop, "closed");
    assertEquals(await follow(client.watch("")).loop, "bad-request");
    assert(tables.values().some(({ size }) => size > 0));
    await cluster.sleep(2 * LIMITS.watchLeaseMs + SOON_MS);
    assert(tables.values().every(({ size }) => size === 0));
    assertEquals(await countReads(cluster), before);
  }));

Deno.test("watch: a client has 10,000 watches and no more, and each gets the changes of its key", () =>
  simulated(async (cluster, client) => {
    const keyAt = (at: number) => `k${at % 2_000}`;
    const all = Array.from({ length: LIMITS.watches }, (_, at) => client.watch(keyAt(at)));
    await Promise.all(all.map((states) => states.next()));
    assertEquals(await follow(client.watch("k")).loop, "overloaded");
    await all.pop()!.return!();
    assertEquals((await client.watch("k").next()).done, false);
    const watchers = all.map(follow);
    await client.set("k7", "v");
    await cluster.sleep(SOON_MS);
    assertEquals(watchers.flatMap(({ seen }, at) => seen.map(() => keyAt(at))), Array(5).fill("k7"));
    await client.close();
  }, { nodes: 1 }));

Deno.test("watch: a full table takes no new watcher, but renews a lease", () => {
  const table = new WatchTable<number>();
  const key = Uint8Array.of(1);
  for (let watcher = 0; watcher <= LIMITS.watchEntries; watcher++) table.add(key, watcher, 0);
  assertEquals(table.size, LIMITS.watchEntries);
  table.add(key, 7, 1);
  table.sweep(LIMITS.watchLeaseMs);
  assertEquals([[...table.take(key)], [...table.take(key)], table.size], [[7], [], 0]);
});

Deno.test("watch: a user can watch only keys that the user may read, and loses the watch with the right", async () => {
  const secrets = ["q7Lw0ZkX3vR9mT2bYc8HdN5uJf1GsA6eKp4WoVi-xBE="];
  await using cluster = await Cluster.inProcess({
    nodes: 1,
    node: { secrets, partitions: 4 },
    client: { secrets },
  });
  await using root = await cluster.connect();
  const [password, longTimeout] = [secrets[0]!.slice(0, 32), { timeoutMs: 30_000 }];
  await root.admin(
    "changeUser",
    { name: "ann", rights: { role: "read", prefixes: ["own:"] }, password },
    longTimeout,
  );
  const authority = (await root.admin("users", {}, longTimeout)).authority!;
  await using ann = await Client.connect(cluster.addresses, { user: "ann", password, authority });
  assertEquals((await assertRejects(() => ann.watch("other").next(), DenamoError)).code, "forbidden");
  const states = ann.watch("own:k");
  await states.next();
  await root.admin("changeUser", { name: "ann", rights: null, password: null }, longTimeout);
  assertEquals((await assertRejects(() => states.next(), DenamoError)).code, "unauthenticated");
});
