/**
 * Tests the expirer alone. The test plays the store, which reports expired keys, and the coordinator, which records
 * the deletes.
 *
 * @module
 */

import { encodeContext } from "../objects/context.ts";
import type { ExpiryStep } from "../replica_store/expiry.ts";
import type { CoordinatorProtocol } from "../coordinator/coordinator_protocol.ts";
import type { Ring } from "../ring_manager/ring.ts";
import { decodeUtf8, encodeUtf8 } from "../runtime/bytes.ts";
import type { ActorSpec } from "../runtime/mod.ts";
import { assertEquals } from "../runtime/testing/assert.ts";
import { oneForOne, stage } from "../runtime/testing/stage.ts";
import { expirer, EXPIRER_CORE } from "./expirer.ts";

const NODE = "ab".repeat(16);
const CLUSTER = "ef".repeat(16);
const CLOCK = [{ actor: NODE, counter: 3 }];
const LOOK_MS = 1_000;

type Put = CoordinatorProtocol["put"][0];
type Store = { expired: [{ nowMs: number }, ExpiryStep | null] };

const stepOf = (...keys: string[]): ExpiryStep => ({
  due: keys.map((key) => ({ key: encodeUtf8(key), clock: CLOCK, ageMs: 5, expiresMs: 6 })),
  readBytes: 10 * (1 + keys.length),
});

/** Starts an expirer. Its store answers with `steps`, one after the other, and then that nothing has expired. */
async function begin(
  steps: ExpiryStep[],
  given: { wallMs?: number | null; isPaid?: boolean } = {},
) {
  const world = { wallMs: 7 as number | null, isPaid: true, ...given };
  const done: string[] = [];
  const puts: Put[] = [];
  const store: ActorSpec<Store> = {
    name: "replica_store",
    start: () => ({
      expired({ nowMs }) {
        done.push(`look at ${nowMs}`);
        return steps.shift() ?? null;
      },
    }),
  };
  const coordinator: ActorSpec<{ put: [Put, void] }> = {
    name: "coordinator",
    start: () => ({
      put(put) {
        puts.push(put);
        done.push(`delete ${decodeUtf8(put.key)}`);
      },
    }),
  };
  const budget = {
    async spend(sizeBytes: number) {
      done.push(`pay ${sizeBytes}`);
      if (!world.isPaid) await new Promise(() => {});
    },
  };
  const actor = expirer({
    ring: () => ({ clusterId: CLUSTER }) as Ring,
    wallMs: () => world.wallMs,
    budget,
    core: EXPIRER_CORE,
  });
  const { system, clock, lines } = await stage(oneForOne(store, coordinator, actor), NODE);
  return {
    world,
    puts,
    system,
    lines,
    now: () => clock.now(),
    /** Lets a second pass. Returns everything that happened in it. */
    async look() {
      await clock.advance(LOOK_MS);
      return done.splice(0);
    },
  };
}

Deno.test("expirer: every second it finds and deletes all expired keys, if the budget for background work allows it", async () => {
  const { look, system } = await begin([stepOf("a", "b"), stepOf(), stepOf("c")]);
  assertEquals(await look(), [
    ...["look at 7", "pay 30", "delete a", "delete b"],
    ...["look at 7", "pay 10"],
    ...["look at 7", "pay 20", "delete c"],
    "look at 7",
  ]);
  assertEquals(await look(), ["look at 7"]);
  assertEquals(await look(), ["look at 7"]);
  await system.stop();
});

Deno.test("expirer: it deletes only the versions that have expired, and no newer ones", async () => {
  const { look, puts, now, system } = await begin([stepOf("a", "b")]);
  await look();
  const [a, b] = puts as [Put, Put];
  assertEquals([a.value, a.w, a.forwarded], [null, 0, false]);
  assertEquals(a.context, encodeContext({ clock: CLOCK }, encodeUtf8("a"), CLUSTER));
  assertEquals([a.ticket, b.ticket], [0, 1]);
  assertEquals([a.requestId.length, a.requestId === b.requestId, a.deadline > now()], [32, false, true]);
  await system.stop();
});

Deno.test("expirer: nothing expires while the time of the cluster is unknown", async () => {
  const { look, world, system } = await begin([stepOf("a")], { wallMs: null });
  assertEquals(await look(), []);
  world.wallMs = 8;
  assertEquals(await look(), ["look at 8", "pay 20", "delete a", "look at 8"]);
  await system.stop();
});

Deno.test("expirer: it deletes nothing before the budget for background work allows it", async () => {
  const { look, system } = await begin([stepOf("a")], { isPaid: false });
  assertEquals([await look(), await look()], [["look at 7", "pay 20"], []]);
  await system.stop();
});
