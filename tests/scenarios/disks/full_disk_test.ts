/**
 * A node with a full disk must still be able to start, serve reads, accept deletes, compact its store and vote on ring
 * changes (item 36 of `tests/FAULTS.md`). Control tests without reserved disk space show that the reserve is necessary.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { compactDirectory } from "../../../actors/node/offline/inspect.ts";
import { type EngineName, ENGINES } from "../../../storage/engine/engines.ts";
import { failureOf, nodeName, onStage, type Stage } from "../helpers/stage.ts";

const KIB = 1024;
const RESERVE_BYTES = 64 * KIB;
const VICTIM = 2;

async function statusOf({ cluster }: Stage, index = VICTIM) {
  await using client = await cluster.connect({ to: [index] });
  return await client.admin("status", {});
}

/** Limit the disk of a node to its present contents and `leftBytes` more. */
function fill({ world }: Stage, index: number, leftBytes = 0): void {
  const disk = world.disk(nodeName(index));
  disk.faults.capacityBytes = disk.usedBytes + leftBytes;
}

function reserveOf({ world }: Stage, index: number): number {
  return world.disk(nodeName(index)).snapshot().get("data/reserve.denamo")?.length ?? 0;
}

function stage(
  engine: EngineName,
  reserveBytes: number,
  play: (stage: Stage) => Promise<void>,
): Promise<void> {
  return onStage({ nodes: 3, node: { storage: { engine, reserveBytes } } }, async (stage) => {
    await stage.sleep(500); // until the space is reserved
    for (const index of [0, 1, 2]) assertEquals(reserveOf(stage, index), reserveBytes);
    await play(stage);
  });
}

/** Write keys until the disk of the victim is full. */
async function untilFull(stage: Stage): Promise<void> {
  const client = await stage.cluster.connect({ to: [0] });
  for (let n = 0; n < 10; n++) await client.put(`k${n}`, `v${n}`, { w: 3 });
  fill(stage, VICTIM, 2 * KIB);
  for (let n = 0; n < 30; n++) await client.put(`more${n}`, "x".repeat(200));
  assertMatch((await statusOf(stage)).state, /^full: /);
  await client.close();
}

for (const engine of ENGINES) {
  for (const power of [false, true]) {
    const end = power ? "its power was cut" : "it was killed";
    Deno.test(`FAULTS 36: a node with a full disk starts after ${end}, and reads succeed (${engine})`, () =>
      stage(engine, RESERVE_BYTES, async (stage) => {
        const { cluster, world, until } = stage;
        await untilFull(stage);
        for (let run = 0; run < 5; run++) {
          cluster.kill(VICTIM, { power });
          await cluster.start(VICTIM);
          await until(async () => (await statusOf(stage)).connections.peers === 2);
          const through = await cluster.connect({ to: [VICTIM] });
          for (let n = 0; n < 10; n++) assertEquals((await through.get(`k${n}`)).texts(), [`v${n}`]);
          // The reserve is given out in blocks of 4 KiB, so a smaller value may fit into the rest of a block.
          const error = await failureOf(
            through.put(`new${run}`, "y".repeat(5 * KIB), { w: 3, timeoutMs: 500 }),
          );
          assert(["quorum-unmet", "timeout"].includes(error.code), error.code);
          assertMatch((await statusOf(stage)).state, /^full: /);
          await through.put("others", `${run}`);
        }
        assert(reserveOf(stage, VICTIM) > RESERVE_BYTES / 4, `${reserveOf(stage, VICTIM)}`);
        world.disk(nodeName(VICTIM)).faults.capacityBytes = Infinity;
        await until(async () => (await statusOf(stage)).state === "serving");
        const client = await cluster.connect({ to: [VICTIM] });
        await client.put("again", "z", { w: 3 });
        assertEquals((await client.get("again", { r: 3 })).texts(), ["z"]);
        await until(() => reserveOf(stage, VICTIM) === RESERVE_BYTES);
      }));
  }

  Deno.test(`planted bug: without reserved space, a node with a full disk cannot start (${engine})`, () =>
    stage(engine, 0, async (stage) => {
      const { cluster, world } = stage;
      await untilFull(stage);
      fill(stage, VICTIM);
      cluster.kill(VICTIM);
      await assertRejects(() => cluster.start(VICTIM), Error, "no space left");
      world.killNode(nodeName(VICTIM));
    }));

  for (const reserveBytes of [RESERVE_BYTES, 0]) {
    const name = reserveBytes > 0
      ? "a full disk can be compacted with the reserved space"
      : "planted bug: without reserved space, a full disk cannot be compacted";
    Deno.test(`${name} (${engine})`, () =>
      stage(engine, reserveBytes, async (stage) => {
        const { cluster, world } = stage;
        const client = await cluster.connect({ to: [0] });
        for (let n = 0; n < 40; n++) {
          await client.put("fat", new Uint8Array(2_000), {
            w: 3,
            context: (await client.get("fat")).context,
          });
        }
        await cluster.stop(VICTIM);
        fill(stage, VICTIM);
        const disk = world.disk(nodeName(VICTIM));
        const tools = world.environment(nodeName(VICTIM));
        const compacted = compactDirectory(tools, "data", () => {});
        if (reserveBytes === 0) return void await assertRejects(() => compacted);
        const { before, after } = (await compacted).stores[0]!;
        assert(after.diskBytes < before.diskBytes / 4);
        world.killNode(nodeName(VICTIM));
        disk.faults.capacityBytes = Infinity;
        await cluster.start(VICTIM);
        await stage.until(() => client.get("fat", { r: 3 }).then(() => true, () => false));
      }));
  }
}

for (const reserveBytes of [RESERVE_BYTES, 0]) {
  const name = reserveBytes > 0
    ? "members with full disks can vote on a new ring"
    : "planted bug: without reserved space, members with full disks cannot vote on a new ring";
  Deno.test(
    name,
    () =>
      onStage({ nodes: 3, machines: 4, node: { storage: { reserveBytes } } }, async (stage) => {
        const { cluster, sleep, until } = stage;
        await sleep(500);
        for (const index of [0, 1, 2]) fill(stage, index);
        await cluster.start(3);
        const candidate = await cluster.connect({ to: [3] });
        const joined = await candidate.admin(
          "join",
          { known: cluster.node(0).address },
          { timeoutMs: 30_000 },
        )
          .catch((error: Error) => ({ ok: false, message: error.message }));
        assertEquals(joined.ok, reserveBytes > 0, JSON.stringify(joined));
        if (!joined.ok) return;
        for (const index of [0, 1, 2, 3]) {
          await until(async () => (await statusOf(stage, index)).members === 4);
        }
      }),
  );
}

// With some of these sizes, a flush finds room for its table, but not for the edit of the manifest.
const SIZED_ENGINES = ENGINES.flatMap((engine) =>
  (engine === "lsm" ? [8, 9, 10, 11, 12, 13, 14] : [10]).map((valueKib) => ({ engine, valueKib }))
);

for (const { engine, valueKib } of SIZED_ENGINES) {
  Deno.test(`a full disk takes deletes although its live values are too large for a compaction (${engine}, ${valueKib} KiB)`, () =>
    onStage({ nodes: 1, node: { storage: { engine, reserveBytes: RESERVE_BYTES } } }, async (stage) => {
      await using client = await stage.cluster.connect();
      for (let n = 0; n < 12; n++) await client.set(`k${n}`, new Uint8Array(valueKib * KIB));
      await stage.sleep(500);
      fill(stage, 0);
      for (let n = 0; n < 10; n++) {
        await client.delete(`k${n}`);
        await stage.sleep(2_000); // the node tries to free the space
      }
      // The LSM engine needs a larger reserve to free the space: see
      // `tests/scenarios/deletes_and_expiry/space_reclamation_test.ts`.
      if (engine === "lsm") return;
      await stage.until(() => client.set("new", new Uint8Array(10 * KIB)).then(() => true, () => false));
    }));
}
