/**
 * Tests of `denamo export --format redis`. `tests/real_processes/backup_and_recovery/export_to_redis_test.ts` loads its
 * output into a real Redis.
 */

import type { Client } from "../../net/client/client.ts";
import { GetResult } from "../../net/client/results.ts";
import { Cluster } from "../../net/test_cluster/cluster.ts";
import { COLLECTION_CONTENT_TYPES } from "../../storage/collections/key_value.ts";
import { readCollection } from "../../storage/collections/readable.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertThrows } from "../../storage/util/testing/assert.ts";
import { run } from "../run.ts";
import { CliWorld } from "../testing/world.ts";
import { PIECE_MEMBERS, RedisExport } from "./redis_export.ts";

const WORDS = ["export", "--format", "redis"];
const NAME = { key: encodeUtf8("k") };
const KEYS = Array.from({ length: 200 }, (_, n) => `k${n}`);

/** Returns each command as its words with spaces between them. */
function commandsIn(bytes: Uint8Array): string[] {
  const commands = decodeUtf8(bytes).split(/\*\d+\r\n/).slice(1);
  return commands.map((command) => command.replaceAll(/\$\d+\r\n(.*)\r\n/g, " $1").slice(1));
}

function resultWith(stored: { value: Uint8Array; contentType?: string; expiresMs?: number }): GetResult {
  return new GetResult({ values: [{ ...stored, crc32c: 0, writtenMs: 0 }], context: new Uint8Array(0) });
}

async function simulate(play: (cluster: Cluster, client: Client) => Promise<void>): Promise<void> {
  await using cluster = await Cluster.inProcess({ seed: 1, nodes: 3, node: { partitions: 16 } });
  await cluster.run(async () => play(cluster, await cluster.connect()));
}

/** Runs the command with this client. `onKey` is called after the output of each key. */
async function exportFrom(cluster: Cluster, client: Client, onKey?: (world: CliWorld) => void) {
  const world = new CliWorld({ environment: cluster.simulation!.environment("cli") });
  const commands: string[] = [];
  world.connect = () => Promise.resolve(client);
  world.outBytes = (bytes) => {
    commands.push(...commandsIn(bytes));
    onKey?.(world);
  };
  const code = await run(WORDS, world);
  return { code, commands, stderr: world.stderr };
}

Deno.test("a large collection is split into pieces, and its expiry follows the last one", () => {
  for (
    const sizes of [[PIECE_MEMBERS - 1], [PIECE_MEMBERS], [PIECE_MEMBERS, 1], [PIECE_MEMBERS, PIECE_MEMBERS]]
  ) {
    const pieces = sizes.map((length, piece) => Array.from({ length }, (_, n) => `${piece}.${n}`));
    const found = resultWith({ ...readCollection("list", pieces.flat()), expiresMs: 5 });
    const { content } = new RedisExport().format(NAME, found)!;
    const pushes = pieces.map((piece) => `RPUSH k ${piece.join(" ")}`);
    assertEquals(commandsIn(content as Uint8Array), ["SELECT 0", "DEL k", ...pushes, "PEXPIREAT k 5"]);
  }
});

Deno.test("a database is selected at the start, and whenever it changes", () => {
  const redis = new RedisExport();
  const found = resultWith({ value: encodeUtf8("v") });
  const contents = [0, 0, 2, 1, 1, 2].map((database) => redis.format({ ...NAME, database }, found)!.content);
  const firsts = contents.map((content) => commandsIn(content as Uint8Array)[0]);
  assertEquals(firsts, ["SELECT 0", "SET k v", "SELECT 2", "SELECT 1", "SET k v", "SELECT 2"]);
});

Deno.test("a collection that is not valid fails the export, and the error names its key", () => {
  const found = resultWith({ value: encodeUtf8("v"), contentType: COLLECTION_CONTENT_TYPES.hash });
  assertThrows(() => new RedisExport().format(NAME, found), Error, '{"database":0,"key":"k"} is not valid');
});

Deno.test("a sibling that has lost is left out with exit code 8, also if the winner is deleted or has expired", () =>
  simulate(async (cluster, client) => {
    const { context } = await client.put("deleted", "seen");
    for (const key of ["deleted", "expired", "live"]) await client.put(key, "loser", { ttlMs: 60_000 });
    await cluster.sleep(100);
    await client.delete("deleted", { context });
    await client.put("expired", "winner", { ttlMs: 1_000 });
    await client.put("live", "winner");
    await cluster.sleep(2_000);
    const { code, commands, stderr } = await exportFrom(cluster, client);
    assertEquals([code, commands], [8, ["SELECT 0", "SET live winner"]]);
    assertMatch(stderr, /^left out 3 siblings and 0 locks\nunsafe: .* keys with siblings are missing .*\n$/);
  }));

Deno.test("a key that expires between its listing and its read is not exported", () =>
  simulate(async (cluster, client) => {
    await client.set("k", "v", { ttlMs: 10_000 });
    const get = client.get.bind(client);
    let reads = 0;
    client.get = async (key, options) => {
      reads++;
      await cluster.sleep(11_000);
      return await get(key, options);
    };
    const { code, commands } = await exportFrom(cluster, client);
    assertEquals([code, commands, reads], [0, [], 1]);
  }));

Deno.test("with R = 1, an export finds the keys that its node has missed", async () => {
  await using cluster = await Cluster.inProcess({ seed: 1, node: { partitions: 16, quorum: { r: 1 } } });
  await cluster.run(async () => {
    const disk = cluster.simulation!.disk("node1");
    disk.faults.capacityBytes = 0;
    const writer = await cluster.connect({ to: [1] });
    for (const key of KEYS) await writer.set(key, "v");
    const { commands } = await exportFrom(cluster, await cluster.connect({ to: [0] }));
    assertEquals(commands.length, 1 + KEYS.length);
  });
});

Deno.test("an export that loses its quorum after the first key fails, and reports no counts", () =>
  simulate(async (cluster, client) => {
    await Promise.all(KEYS.map((key) => client.set(key, "v")));
    const split = () => {
      cluster.simulation!.network.partition(["node1"], ["node2", "node3"]);
      cluster.simulation!.network.partition(["node2"], ["node3"]);
    };
    const { code, commands, stderr } = await exportFrom(cluster, client, split);
    assertEquals(code, 5, stderr);
    assert(commands.length > 0);
    assert(!stderr.includes("left out"));
  }));

Deno.test("an export stops when its reader has closed the pipe", () =>
  simulate(async (cluster, client) => {
    await Promise.all(KEYS.map((key) => client.set(key, "v")));
    const { commands, stderr } = await exportFrom(cluster, client, (world) => {
      world.abandoned = true;
    });
    assertEquals([commands.length, stderr], [2, ""]);
  }));

Deno.test("export refuses an unknown format, and does not write Redis commands to a terminal", async () => {
  for (const [format, message] of [["rdb", /--format.*redis/], ["redis", /binary data/]] as const) {
    const world = new CliWorld({ interactive: true });
    assertEquals(await run(["export", "--format", format], world), 2);
    assertMatch(world.stderr, message);
  }
});
