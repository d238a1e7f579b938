/**
 * Tests the expirer alone. The test plays the store, which reports expired keys, and the coordinator.
 *
 * @module
 */

import type { ExpiryChunk } from "../messages/store_protocol.ts";
import type { CoordinatorProtocol } from "../messages/coordinator_protocol.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import type { ActorSpec } from "../runtime/actor.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { oneForOne, stage } from "../runtime/testing/stage.ts";
import { expirer } from "./expirer.ts";

const NODE = "ab".repeat(16);
const TICK_MS = 1_000;

type Store = { expired: [{ nowMs: number }, ExpiryChunk | null] };

const chunkOf = (...keys: string[]): ExpiryChunk => ({
  due: keys.map((key) => encodeUtf8(key)),
  readBytes: 10 * (1 + keys.length),
});

interface World {
  wallMs: number | null;
  isPaid: boolean;
  /** The coordinator's answer. */
  read: () => boolean | Promise<boolean>;
}

/** Starts an expirer. Its store answers with `chunks`, one after the other, and then that nothing has expired. */
async function begin(
  chunks: ExpiryChunk[],
  given: Partial<World> = {},
) {
  const world: World = { wallMs: 7, isPaid: true, read: () => false, ...given };
  const done: string[] = [];
  const store: ActorSpec<Store> = {
    name: "replica_store",
    start: () => ({
      expired({ nowMs }) {
        done.push(`scan at ${nowMs}`);
        return chunks.shift() ?? null;
      },
    }),
  };
  const coordinator: ActorSpec<Pick<CoordinatorProtocol, "expire">> = {
    name: "coordinator",
    reentrant: true,
    start: () => ({
      expire({ key, deadline }) {
        if (deadline > clock.now()) done.push(`read ${decodeUtf8(key)}`);
        return world.read();
      },
    }),
  };
  const budget = {
    async spend(sizeBytes: number) {
      done.push(`pay ${sizeBytes}`);
      if (!world.isPaid) await new Promise(() => {});
    },
  };
  const actor = expirer({ wallMs: () => world.wallMs, budget });
  const { system, clock } = await stage(oneForOne(store, coordinator, actor), NODE);
  return {
    world,
    system,
    /** Lets time pass, by default the longest pause. Returns everything that happened in it. */
    async tick(durationMs = 1.25 * TICK_MS) {
      await clock.advance(durationMs);
      return done.splice(0);
    },
  };
}

Deno.test("expirer: about every second it lets the leader read all expired keys, if the budget for background work allows it", async () => {
  const { tick, system } = await begin([chunkOf("a", "b"), chunkOf(), chunkOf("c")]);
  assertEquals(await tick(), [
    ...Array(4).fill("scan at 7"),
    ...["pay 60", "read a", "read b", "read c"],
  ]);
  assertEquals(await tick(), ["scan at 7"]);
  await system.stop();
});

Deno.test("expirer: its pauses vary, so that replicas do not all expire their keys at the same moment", async () => {
  const { tick, system } = await begin([]);
  const stepsWithScan: number[] = [];
  for (let step = 0; step < 200; step++) {
    if ((await tick(TICK_MS / 10)).length > 0) stepsWithScan.push(step);
  }
  const pauses = stepsWithScan.slice(1).map((step, at) => step - stepsWithScan[at]!);
  assert(new Set(pauses).size > 2);
  assert(pauses.every((steps) => steps >= 7 && steps <= 13));
  await system.stop();
});

Deno.test("expirer: nothing expires while the time of the cluster is unknown", async () => {
  const { tick, world, system } = await begin([chunkOf("a")], { wallMs: null });
  assertEquals(await tick(), []);
  world.wallMs = 8;
  assertEquals(await tick(), ["scan at 8", "scan at 8", "pay 20", "read a"]);
  await system.stop();
});

Deno.test("expirer: it asks no leader before the budget for background work allows it", async () => {
  const { tick, system } = await begin([chunkOf("a")], { isPaid: false });
  assertEquals([await tick(), await tick()], [["scan at 7", "scan at 7", "pay 20"], []]);
  await system.stop();
});

Deno.test("expirer: if the leader gives no answer, it goes on with the other keys", async () => {
  const silence = Promise.withResolvers<boolean>();
  const silent = Array(64).fill("a");
  const { tick, system } = await begin([chunkOf(...silent), chunkOf("b")], { read: () => silence.promise });
  const done: string[] = [];
  for (let second = 0; second < 20; second++) done.push(...await tick());
  assertEquals(done.filter((event) => event.startsWith("read")), [...silent.map(() => "read a"), "read b"]);
  silence.resolve(false);
  await system.stop();
});

Deno.test("expirer: it has at most 64 keys in flight, so that clients do not wait behind all of them", async () => {
  const silence = Promise.withResolvers<boolean>();
  const keys = Array.from({ length: 200 }, (_, at) => `${at}`);
  const { tick, system } = await begin([chunkOf(...keys)], { read: () => silence.promise });
  const countReads = async () => (await tick()).filter((event) => event.startsWith("read")).length;
  assertEquals(await countReads(), 64);
  silence.resolve(false);
  assertEquals(await countReads(), 136);
  await system.stop();
});
