/**
 * Backs up a cluster of real processes, destroys it, and restores it. The restored cluster must contain every write
 * that was acknowledged before the backup, and must be able to change its membership.
 */

import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { ClusterBackup } from "../../../cli/commands/backup.ts";
import { Client } from "../../../mod.ts";
import { IS_DAY } from "../../day.ts";
import { Fleet } from "../helpers/fleet.ts";
import { type CommandResult, denamo, Scratch, until } from "../helpers/harness.ts";

const WRITERS = 4;
const KEYS = 200;

/** The last acknowledged number of each key. */
type Acknowledged = ReadonlyMap<string, number>;

/**
 * Run `task` while clients write greater and greater numbers to the same keys. `task` begins when every key has been
 * written. It gets the writes that were acknowledged until then.
 */
async function underLoad<T>(
  addresses: string[],
  task: (acknowledged: Acknowledged) => Promise<T>,
): Promise<T> {
  await using client = await Client.connect(addresses);
  const acknowledged = new Map<string, number>();
  let isOver = false;
  const writers = Array.from({ length: WRITERS }, async (_, writer) => {
    for (let n = 0; !isOver; n++) {
      const key = `${writer} ${n % (KEYS / WRITERS)}`;
      await client.set(key, `${n}`).then(() => acknowledged.set(key, n), () => {});
    }
  });
  try {
    await until("each key to be written", () => acknowledged.size === KEYS);
    return await task(new Map(acknowledged));
  } finally {
    isOver = true;
    await Promise.all(writers);
  }
}

/** The keys whose value is older than the last acknowledged one. */
async function lostOf(acknowledged: Acknowledged, addresses: string[]): Promise<string[]> {
  await using client = await Client.connect(addresses);
  const reads = [...acknowledged].map(async ([key, min]) => {
    const texts = await until(`a read of ${key}`, async () => (await client.get(key)).texts());
    return texts.some((text) => Number(text) >= min) ? [] : [`${key}: ${texts} instead of ${min}`];
  });
  return (await Promise.all(reads)).flat();
}

/** Back the cluster up through its first node while clients write. */
async function backUp(
  fleet: Fleet,
  directory: string,
): Promise<CommandResult & { acknowledged: Acknowledged }> {
  return await underLoad(fleet.addresses(), async (acknowledged) => {
    const ended = await denamo(["backup", "--all", directory, "-p", `${fleet.ports[0]}`]);
    return { ...ended, acknowledged };
  });
}

/** Kill every node and remove its data. */
async function destroy(fleet: Fleet): Promise<void> {
  await Promise.all(fleet.servers.map((server) => server.kill()));
  for (const index of [0, 1, 2]) Deno.removeSync(fleet.directory(index), { recursive: true });
}

/** Restores the members to a named target, as root must, and links their old directories to the new ones. */
async function restoreAll(backup: string): Promise<CommandResult> {
  const result = await denamo(["restore", "--all", backup, `${backup} restored`]);
  assertEquals(result.code, 0, result.err);
  for (const { path, directory } of JSON.parse(result.out).members) Deno.symlinkSync(path, directory);
  return result;
}

async function statusOf(address: string) {
  await using client = await Client.connect(address, { discover: false });
  return await client.admin("status", {});
}

Deno.test("a restored cluster has all writes acknowledged before the backup, and its members can vote", async () => {
  using scratch = new Scratch();
  await using fleet = await Fleet.start();
  const backup = `${scratch.path}/backup`;
  const inDatabase = { database: 15, timeoutMs: 30_000 };
  {
    await using client = await Client.connect(fleet.addresses());
    await client.set("key", "of Redis clients", inDatabase);
  }
  const made = await backUp(fleet, backup);
  assertEquals([made.code, made.err], [0, ""]);
  const { complete, missing, members } = JSON.parse(made.out) as ClusterBackup;
  assertEquals([complete, missing, members.map(({ ok }) => ok)], [true, 0, [true, true, true]]);

  await destroy(fleet);
  // As the guide says, each machine gets only the directory of its own member.
  for (const { name } of [...Deno.readDirSync(backup)]) {
    const own = `${scratch.path}/machine of ${name}`;
    Deno.mkdirSync(own);
    Deno.renameSync(`${backup}/${name}`, `${own}/${name}`);
    const restored = await restoreAll(own);
    assertMatch(restored.out, /until they create a new client/);
    assertEquals([restored.code, restored.err], [0, ""]);
  }
  await Promise.all([0, 1, 2].map((index) => fleet.boot(index)));
  await fleet.whole();
  assertEquals(await lostOf(made.acknowledged, fleet.addresses()), []);
  for (const address of fleet.addresses()) {
    await until(`${address} to serve`, async () => (await statusOf(address)).state === "serving");
    assertEquals((await statusOf(address)).votes, true);
  }
  await using client = await Client.connect(fleet.addresses());
  assertEquals((await client.get("key", inDatabase)).text(), "of Redis clients");
});

if (!IS_DAY) {
  Deno.test("a cluster restored without one member serves requests, and an empty node can replace that member", async () => {
    using scratch = new Scratch();
    await using fleet = await Fleet.start();
    const backup = `${scratch.path}/backup`;
    await fleet.kill(2);
    const made = await backUp(fleet, backup);
    assertEquals([made.code, made.err], [1, ""]);
    const { complete, missing, unsure, members } = JSON.parse(made.out) as ClusterBackup;
    assertEquals([complete, missing, unsure], [false, 0, 0]);
    assertEquals(members.filter(({ ok }) => !ok).map(({ address }) => address), [fleet.address(2)]);

    await destroy(fleet);
    const restored = await restoreAll(backup);
    assertEquals([restored.code, JSON.parse(restored.out).notHere], [0, [fleet.address(2)]]);
    await Promise.all([0, 1].map((index) => fleet.boot(index)));
    assertEquals(await lostOf(made.acknowledged, fleet.addresses(2)), []);

    await fleet.boot(2);
    const words = [
      "replace",
      fleet.address(2),
      "-p",
      `${fleet.ports[2]}`,
      "--known-cluster-node",
      fleet.address(0),
    ];
    await until("an empty node to take the place", async () => {
      const { code, err } = await denamo([...words, "--wait"]);
      if (code !== 0) throw new Error(err);
      return true;
    });
    await fleet.whole();
    assertEquals(await lostOf(made.acknowledged, [fleet.address(2)]), []);
    const again = await denamo(["restore", "--all", backup, `${backup} restored`]);
    assertEquals(again.code, 2);
    assertMatch(again.err, /is not empty/);
  });
}
