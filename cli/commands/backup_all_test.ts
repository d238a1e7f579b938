/** Tests of `denamo backup --all` and of verifying its result, on simulated machines. */

import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { SNAPSHOT_LEASE_MS } from "../../actors/admin/backups.ts";
import { HEALTH_CHECK_MS } from "../../actors/admin/health.ts";
import { readManifest, writeManifest } from "../../actors/node/backup_manifest.ts";
import { HINT_WAIT_MS } from "../../actors/node/backup_risks.ts";
import { filesBelow, removeTree } from "../../actors/node/directories.ts";
import type { Client } from "../../net/client/client.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  indexOf,
  nodeName,
  onStage,
  others,
  replicasOf,
  type Stage,
} from "../../tests/scenarios/helpers/stage.ts";
import { refusal } from "../common/node_client.ts";
import { run } from "../run.ts";
import { CliWorld } from "../testing/world.ts";
import type { ClusterBackup } from "./backup.ts";
// The commands load these modules when they run, and a simulation cannot wait for that.
import "node:path";
import "../../actors/node/offline/cluster_backup.ts";
import "../../actors/node/offline/download.ts";
import "../../actors/node/offline/inspect.ts";
import "../../actors/node/offline/restore.ts";

const HERE = "operator";
const NODES = [0, 1, 2];

/** Runs before each request for a chunk. If it returns bytes, they replace the node's answer. */
type OnRead = (read: { node: number; path: string; world: CliWorld }) => Uint8Array | void;

async function denamo(stage: Stage, line: string, onRead: OnRead = () => {}) {
  const world = new CliWorld({ environment: stage.world.environment(HERE) });
  world.connect = async (address) => {
    const node = indexOf(address as string);
    const client = await stage.cluster.connect({ to: [node] });
    const admin = client.admin.bind(client);
    client.admin = (async (kind, body, options) => {
      const bytes = kind === "readBackup" && onRead({ node, path: (body as { path: string }).path, world });
      return bytes ? { ok: true, bytes } : await admin(kind, body, options);
    }) as Client["admin"];
    return client;
  };
  const code = await run(line.split(" "), world);
  return { code, stderr: world.stderr, said: JSON.parse(world.stdout || "null") };
}

/** Makes a backup. Returns the exit code, and `ok` or the error code of each member. */
async function backUp(stage: Stage, directory: string, onRead?: OnRead): Promise<(number | string)[]> {
  const { code, said } = await denamo(stage, `backup --all ${directory}`, onRead);
  const members = (said as ClusterBackup).members.toSorted((a, b) => indexOf(a.address) - indexOf(b.address));
  return [code, ...members.map((member) => member.ok ? "ok" : member.code)];
}

function diskOf({ world }: Stage, name: string) {
  return world.environment(name).disk;
}

/** The nodes that have a snapshot. */
function snapshots(stage: Stage): number[] {
  return NODES.filter((node) => diskOf(stage, nodeName(node)).exists("data/snapshot.denamo"));
}

function partOf({ cluster }: Stage, directory: string, node: number): string {
  return `${directory}/${cluster.node(node).address.replace(":", "_")}`;
}

function test(name: string, play: (stage: Stage, client: Client) => Promise<void>): void {
  Deno.test(`backup --all: ${name}`, () =>
    onStage({ nodes: 3, node: { storage: { engine: "lsm", reserveBytes: 0 } } }, async (stage) => {
      const client = await stage.cluster.connect({ to: [0] });
      await client.set("key", new Uint8Array(50_000).fill(7), { w: 3 });
      await play(stage, client);
    }));
}

test("files of several chunks arrive whole, and nothing stays on the members", async (stage, client) => {
  await client.set("large", stage.world.environment(HERE).random.bytes(1.2 * LIMITS.backupChunkBytes), {
    w: 3,
  });
  assertEquals(await backUp(stage, "/b"), [0, "ok", "ok", "ok"]);
  assertEquals(snapshots(stage), []);
  assertEquals(NODES.filter((node) => diskOf(stage, nodeName(node)).exists("/b")), []);
  assert(
    filesBelow(diskOf(stage, HERE), "/b").some(({ sizeBytes }) => sizeBytes > LIMITS.backupChunkBytes),
  );
  const { code, said } = await denamo(stage, "storage verify /b");
  assertEquals([code, said.backups.length, said.missing], [0, 3, []]);
  const again = await denamo(stage, "backup --all /b");
  assertEquals([again.code, again.stderr], [2, "denamo backup: /b is not empty\n"]);
});

test("restore without --all says what the directory contains, and writes nothing", async (stage) => {
  await backUp(stage, "/b");
  const { code, stderr } = await denamo(stage, "restore /b /new");
  assert(stderr.includes("/b contains backups of members: restore them with --all, or name one"), stderr);
  assertEquals([code, diskOf(stage, HERE).exists("/new")], [2, false]);
});

test("verify finds a flipped bit, a missing member, and a backup of another ring", async (stage, client) => {
  const disk = diskOf(stage, HERE);
  const verify = async () => {
    const { code, said } = await denamo(stage, "storage verify /b");
    return [code, said.missing.map(indexOf), said.isOneCluster];
  };
  await backUp(stage, "/b");
  const part = partOf(stage, "/b", 1);
  {
    const { path } = filesBelow(disk, part).sort((a, b) => b.sizeBytes - a.sizeBytes)[0]!;
    using file = disk.open(`${part}/${path}`, { write: true });
    file.write(Uint8Array.of(6), 25_000);
  }
  assertEquals(await verify(), [1, [1], true]);
  await removeTree(disk, part);
  assertEquals(await verify(), [1, [1], true]);

  await stage.cluster.start(3);
  const candidate = await stage.cluster.connect({ to: [3] });
  assert((await candidate.admin("join", { known: stage.cluster.node(0).address }, { timeoutMs: 30_000 })).ok);
  await stage.until(async () => (await client.admin("status", {})).moves === null);
  await backUp(stage, "/later");
  for (const node of [1, 3]) {
    const from = partOf(stage, "/later", node);
    for (const { path } of filesBelow(disk, from)) {
      const to = `${partOf(stage, "/b", node)}/${path}`;
      disk.makeDirectory(to.slice(0, to.lastIndexOf("/")));
      disk.link(`${from}/${path}`, to);
    }
  }
  assertEquals(await verify(), [8, [], true]);
  const mixed = await denamo(stage, "restore --all /b /mixed");
  const areRestored = mixed.said.members.map(({ restored }: { restored: boolean }) => restored);
  assertEquals([mixed.code, areRestored], [8, [true, false, true, false]]);

  // Backups of older releases name no instant, and are all restored.
  for (const part of [0, 1, 2, 3].map((node) => partOf(stage, "/b", node))) {
    const { instant: _, ...older } = readManifest(disk, part);
    await writeManifest(disk, part, older);
  }
  assertEquals(await verify(), [8, [], true]);
  const { code, said } = await denamo(stage, "restore --all /b /new");
  assertEquals([code, said.risks], [0, (await denamo(stage, "storage verify /b")).said.risks]);

  // Without the rings of these manifests, a restore cannot choose the newest one.
  for (const part of [1, 3].map((node) => partOf(stage, "/b", node))) {
    await writeManifest(disk, part, { ...readManifest(disk, part), ring: null });
  }
  assertEquals(await verify(), [1, [], false]);
});

Deno.test("backup --all: verify and the restore of each part repeat its warning about undelivered hints", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const owners = await replicasOf(await stage.cluster.connect(), "key");
    const fallbacks = others(5, ...owners);
    const client = await stage.cluster.connect({ to: [fallbacks[0]!] });
    stage.world.network.partition(owners.map(nodeName), fallbacks.map(nodeName));
    await stage.until(async () => (await client.admin("status", {})).alive === 2);
    await client.put("key", "acknowledged");
    assertEquals(await backUp(stage, "/b"), [1, "ok", "ok", "ok", "ok", "ok"]);
    for (const node of others(5)) {
      const { said } = await denamo(stage, `restore --all ${partOf(stage, "/b", node)} /new${node}`);
      assertMatch(said.risks.join(), /may lack the latest writes/);
    }
    assertEquals((await denamo(stage, "storage verify /b")).code, 8);
  }));

Deno.test("backup --all: it waits for the hints of members that were briefly slow", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const client = await stage.cluster.connect({ to: [0] });
    stage.world.network.partition([3, 4].map(nodeName), NODES.map(nodeName));
    const writes = Promise.allSettled(Array.from({ length: 40 }, (_, n) => client.put(`k${n}`, "v")));
    await stage.sleep(2_500);
    const outcome = backUp(stage, "/b");
    await stage.sleep(200);
    stage.world.heal();
    assertEquals(await outcome, [0, "ok", "ok", "ok", "ok", "ok"]);
    await writes;
  }));

Deno.test("backup --all: it does not wait for the hints of a member that is down", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const client = await stage.cluster.connect({ to: [0] });
    stage.cluster.kill(4);
    await stage.sleep(20_000);
    await Promise.all(Array.from({ length: 40 }, (_, n) => client.put(`k${n}`, "v")));
    const outcome = await Promise.race([backUp(stage, "/b"), stage.sleep(HINT_WAIT_MS)]);
    assertEquals(outcome, [1, "ok", "ok", "ok", "ok", "connect"]);
  }));

test("a member that dies during its download leaves no files, and the others arrive", async (stage) => {
  const gone = partOf(stage, "/b", 2);
  let isKilled = false;
  const [code, ...members] = await backUp(stage, "/b", ({ node, path }) => {
    if (node !== 2 || !path.startsWith("node/") || isKilled) return;
    isKilled = true;
    stage.cluster.kill(2);
  });
  assertEquals([code, members.map((outcome) => outcome === "ok")], [1, [true, true, false]]);
  assertEquals(diskOf(stage, HERE).exists(gone), false);
  assertEquals((await denamo(stage, "storage verify /b")).said.missing.map(indexOf), [2]);
  await stage.cluster.start(2);
  assertEquals(snapshots(stage), []);
});

test("the files of a command that was killed do not pass for a backup", async (stage) => {
  const disk = stage.world.disk(HERE);
  const moments: ReturnType<typeof disk.snapshot>[] = [];
  await backUp(stage, "/b", ({ node }) => void (node === 0 && moments.push(disk.snapshot())));
  assert(moments.length >= 3);
  for (const moment of moments) {
    stage.world.killNode(HERE);
    disk.restore(moment);
    const part = partOf(stage, "/b", 0);
    for (const line of ["storage verify /b", `storage verify ${part}`, `restore --all ${part} /restored`]) {
      assert((await denamo(stage, line)).code > 0, line);
    }
  }
});

test("Ctrl-C, and a full disk on either side, leave no unfinished files anywhere", async (stage) => {
  const disk = diskOf(stage, HERE);
  let presses = 0;
  const codes = await backUp(stage, "/b", ({ world }) => void (presses++ === 0 && world.signal()));
  assertEquals(codes, [1, "interrupted", "interrupted", "interrupted"]);
  assertEquals([disk.list("/b"), snapshots(stage)], [[], []]);

  stage.world.disk(HERE).faults.capacityBytes = 30_000;
  assertEquals(await backUp(stage, "/b"), [1, "local-disk", "local-disk", "local-disk"]);
  assertEquals([disk.list("/b"), snapshots(stage)], [[], []]);

  stage.world.disk(HERE).faults.capacityBytes = Infinity;
  stage.world.disk(nodeName(1)).faults.capacityBytes = 0;
  assertEquals(await backUp(stage, "/b"), [1, "ok", "disk", "ok"]);
  assertEquals([disk.list("/b").length, snapshots(stage)], [2, []]);
});

test("a member cannot make the command write outside its directory, or keep a short file", async (stage) => {
  const manifest = {
    format: 1,
    denamo: "",
    takenAt: "",
    directory: "data",
    flags: [],
    node: "0".repeat(32),
    address: "",
    cluster: "",
    engine: "lsm",
    keys: 0,
    risks: [],
    position: { epoch: 1, announcedRound: 0, sealedRound: 0 },
    ring: null,
    files: [{ path: "node/../../../evil", sizeBytes: 1 }],
  };
  const codes = await backUp(stage, "/b", ({ node, path }) => {
    if (node === 0) return path === "backup.json" ? encodeUtf8(JSON.stringify(manifest)) : Uint8Array.of(1);
    return node === 1 && path.startsWith("lsm/") ? Uint8Array.of(1) : undefined;
  });
  assertEquals(codes, [1, "damaged", "damaged", "ok"]);
});

test(
  "a client reads only the files of its snapshot, which lasts while the client asks",
  async (stage, client) => {
    const begun = await client.admin("backup", { directory: null });
    assert(begun.ok);
    const read = async (path: string, number = begun.number) => {
      const chunk = await client.admin("readBackup", { number, path, offset: 0 });
      return chunk.ok ? "ok" : chunk.code;
    };
    await stage.until(async () => await read("backup.json") === "ok");
    const [own] = filesBelow(diskOf(stage, nodeName(0)), "data/node");
    for (const path of [`../node/${own!.path}`, `/data/node/${own!.path}`, "node", "./backup.json"]) {
      assertEquals(await read(path), "not-found", path);
    }
    assertEquals(await read("backup.json", begun.number + 1), "unknown");
    assertEquals(await backUp(stage, "/b"), [1, "busy", "ok", "ok"]);
    for (const _ of [1, 2]) {
      await stage.sleep(0.6 * SNAPSHOT_LEASE_MS);
      assertEquals(await read("backup.json"), "ok");
    }
    await stage.sleep(SNAPSHOT_LEASE_MS + 2 * HEALTH_CHECK_MS);
    assertEquals(snapshots(stage), []);
    assertEquals(await read("backup.json"), "unknown");
  },
);

test("members behind mapped ports are found at their outer addresses", async (stage) => {
  const backUpMapped = async (words: string) => {
    const world = new CliWorld({ environment: stage.world.environment(HERE) });
    world.connect = async (address) => {
      const node = NODES.find((node) => address === `127.0.0.1:400${node}`);
      if (node === undefined) throw refusal("connect", `${address} cannot be reached`);
      return await stage.cluster.connect({ to: [node] });
    };
    const code = await run(`backup --all -p 4000 ${words}`.split(" "), world);
    return [code, (JSON.parse(world.stdout) as ClusterBackup).members.filter(({ ok }) => ok).length];
  };
  assertEquals(await backUpMapped("/one"), [1, 1]);
  assertEquals(await backUpMapped("/all --addresses 127.0.0.1:4002,127.0.0.1:4009,127.0.0.1:4001"), [0, 3]);
  assertEquals((await denamo(stage, "storage verify /all")).code, 0);
});
