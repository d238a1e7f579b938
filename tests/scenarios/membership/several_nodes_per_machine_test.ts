/**
 * Each machine runs several nodes and is their zone, as `cli/docs/operate/several-nodes.md` describes. The replicas of
 * a partition must end up on different machines, so that the loss of a whole machine loses no acknowledged write.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { failureOf, nodeName, others, replicasOf, type Stage } from "../helpers/stage.ts";
import { Machines } from "../helpers/multi_node_machines.ts";
import { down, isAtRest, KEYS, underLoad } from "../helpers/membership_under_load.ts";

const LONG_TIMEOUT = { timeoutMs: 60_000 };

async function assertSpread(client: Client): Promise<void> {
  const { members, owners } = await client.admin("ring", {});
  const machines = owners.map((list) => new Set(list.map((owner) => members[owner]!.zone)).size);
  assertEquals(new Set(machines), new Set([3]), "each partition is on three machines");
}

/** Sets keys, increments counters and takes names, and remembers what was acknowledged. */
class Ledger {
  readonly #values = new Map<string, number>();
  readonly #counts = new Map<string, number>();
  readonly #names: string[] = [];
  readonly #repeated: string[] = [];
  #round = 0;
  isOver = false;
  failures = 0;

  async write(client: Client, { sleep }: Stage): Promise<void> {
    while (!this.isOver) {
      const round = ++this.#round;
      const key = KEYS[round % KEYS.length]!;
      const calls = await Promise.allSettled([
        client.set(key, `${round}`).then(() => this.#values.set(key, round)),
        client.increment(`count ${key}`).then((count) => this.#count(key, count)),
        client.compareAndSet(`name ${round}`, "taken").then(() => this.#names.push(`name ${round}`)),
      ]);
      this.failures += calls.filter(({ status }) => status === "rejected").length;
      await sleep(100);
    }
  }

  #count(key: string, count: number): void {
    if (count <= (this.#counts.get(key) ?? 0)) this.#repeated.push(`${count} of ${key}`);
    this.#counts.set(key, count);
  }

  async check(client: Client): Promise<void> {
    assertEquals([this.#values.size, this.#counts.size], [KEYS.length, KEYS.length]);
    for (const [key, round] of this.#values) {
      assert((await client.get(key)).texts().some((text) => Number(text) >= round), `${key} is lost`);
      this.#count(key, await client.increment(`count ${key}`));
    }
    assertEquals(this.#repeated, [], "no counter repeats a number");
    for (const name of this.#names) assert(!(await client.compareAndSet(name, "again")).isWritten, name);
  }
}

for (const layout of ["aabbcc", "aaabbccd", "aabbccdde"]) {
  Deno.test(`machines ${layout}: if one is lost while a client writes, all acknowledged writes and changes stay`, () =>
    Machines.play({ layout }, async (stage, machines) => {
      const client = await stage.cluster.connect();
      await assertSpread(client);
      const ledger = new Ledger();
      const writing = ledger.write(client, stage);
      await stage.sleep(8_000);
      await machines.lose(...machines.on("a"));
      await stage.sleep(10_000);
      ledger.failures = 0;
      await stage.sleep(3_000);
      ledger.isOver = true;
      await writing;
      assertEquals(ledger.failures, 0, "requests succeed again");
      await ledger.check(client);
    }));
}

Deno.test("machines: nodes that join one by one, a whole machine first, end with one copy on each machine", () =>
  Machines.play({ layout: "aaabbcc", founders: 3 }, async (stage, machines) => {
    const { lost, failures } = await underLoad(stage, async (client) => {
      for (const index of machines.notOn("a")) {
        await machines.start(index);
        await machines.untilAtRest(index + 1);
        if (machines.layout[index] === "c") await assertSpread(client);
      }
      return client;
    });
    assertEquals([lost, failures], [[], []]);
  }));

Deno.test("machines: the nodes of a lost machine are replaced one after the other, while a client writes", () =>
  Machines.play({ layout: "aabbcc" }, async (stage, machines) => {
    const { cluster } = stage;
    const { lost, failures } = await underLoad(stage, async (client) => {
      const old = machines.on("c").map((index) => [index, cluster.node(index).id] as const);
      await machines.lose(...machines.on("c"));
      for (const [index] of old) await machines.start(index);
      for (const [index, id] of old) {
        await using empty = await cluster.connect({ to: [index] });
        const outcome = await empty.admin(
          "replace",
          { known: cluster.node(0).address, old: id },
          LONG_TIMEOUT,
        );
        assert(outcome.ok, JSON.stringify(outcome));
        await stage.until(() => isAtRest(client, 6));
        await assertSpread(client);
      }
      return client;
    });
    assertEquals([lost, failures], [[], []]);
  }));

Deno.test("machines: the nodes of a lost machine are removed one by one, while a client writes", () =>
  Machines.play({ layout: "aabbccddd" }, async (stage, machines) => {
    const { lost, failures } = await underLoad(stage, async (client) => {
      const old = machines.on("d").map((index) => stage.cluster.node(index).id);
      await machines.lose(...machines.on("d"));
      // A removal may give partitions to another lost node, and waits until the command has named that node, too.
      for (let round = 0; round < 10 && !await isAtRest(client, 6); round++) {
        for (const id of old) {
          const outcome = await client.admin("forceRemove", { ids: [id], confirmed: true }, LONG_TIMEOUT);
          assert(outcome.ok || outcome.code === "change-under-way", JSON.stringify(outcome));
        }
        await stage.sleep(2_000);
      }
      assert(await isAtRest(client, 6));
      await assertSpread(client);
      return client;
    });
    assertEquals([lost, failures], [[], []]);
  }));

Deno.test("machines: if one with half of the members is lost, requests succeed, but no member can be removed", () =>
  Machines.play({ layout: "aabc" }, async ({ cluster }, machines) => {
    const client = await cluster.connect({ to: machines.notOn("a") });
    const { id } = cluster.node(0);
    await client.increment("count");
    await machines.lose(...machines.on("a"));
    assertEquals(await client.increment("count"), 2);
    const outcome = await client.admin(
      "forceRemove",
      { ids: [id], alive: false, confirmed: true },
      LONG_TIMEOUT,
    );
    assertEquals(outcome.ok || outcome.code, "unreachable");
  }));

Deno.test("machines: one that is cut off acknowledges no write, although its own nodes could be fallbacks", () =>
  Machines.play({ layout: "aaabbbccc" }, async ({ cluster, world, until }, machines) => {
    const client = await cluster.connect({ to: machines.on("a") });
    world.network.partition(machines.on("a").map(nodeName), machines.notOn("a").map(nodeName));
    await failureOf(client.put("at once", "v"));
    await until(async () => await down(client) === 6);
    for (const key of KEYS.slice(0, 4)) {
      await failureOf(client.put(key, "v"));
      await failureOf(client.set(key, "v"));
      await failureOf(client.increment(key));
    }
  }));

Deno.test("machines: if all three owners of a key are down, fallbacks take a sloppy write, and a read finds it", () =>
  Machines.play({ layout: "aaabbbcccddd" }, async (stage, machines) => {
    const { cluster, sleep } = stage;
    const operator = await cluster.connect();
    for (const key of KEYS.slice(0, 6)) {
      const owners = await replicasOf(operator, key);
      await using client = await cluster.connect({ to: others(12, ...owners).slice(0, 1) });
      for (const index of owners) cluster.kill(index);
      assert((await client.put(key, "v")).sloppy);
      assertEquals((await client.get(key)).texts(), ["v"]);
      for (const index of owners) await machines.start(index);
      await sleep(2_000);
    }
  }));
