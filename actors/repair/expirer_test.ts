/**
 * Tests the expirer alone. The test plays the store, which reports expired keys, and the coordinator, which answers
 * the reads and records the deletes.
 *
 * @module
 */

import { encodeContext } from "../dynamo/object/context.ts";
import type { VersionVector } from "../dynamo/object/version_vector.ts";
import type { ExpiryStep } from "../messages/store_protocol.ts";
import {
  type CoordinatorProtocol,
  type GetOutcome,
  MAJORITY,
  type OriginProtocol,
} from "../messages/coordinator_protocol.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import type { ActorSpec } from "../runtime/actor.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { oneForOne, stage } from "../runtime/testing/stage.ts";
import { expirer } from "./expirer.ts";

const NODE = "ab".repeat(16);
const CLUSTER = "ef".repeat(16);
const CLOCK = [{ writerId: NODE, counter: 3 }];
const LOOK_MS = 1_000;

type Get = CoordinatorProtocol["get"][0];
type Put = CoordinatorProtocol["put"][0];
type Store = { expired: [{ nowMs: number }, ExpiryStep | null] };

const stepOf = (...keys: string[]): ExpiryStep => ({
  due: keys.map((key) => ({ key: encodeUtf8(key), vector: CLOCK })),
  readBytes: 10 * (1 + keys.length),
});

/** The answer to a read that finds these versions, and no value that is still alive. */
const expired = (key: Uint8Array, vector: VersionVector = CLOCK) =>
  ({ ok: true, values: [], context: encodeContext({ vector }, key, CLUSTER) }) as const;

interface World {
  wallMs: number | null;
  isPaid: boolean;
  /** The coordinator's answer to a read; null if it gives none. */
  read: (key: Uint8Array) => GetOutcome | null;
}

/** Starts an expirer. Its store answers with `steps`, one after the other, and then that nothing has expired. */
async function begin(
  steps: ExpiryStep[],
  given: Partial<World> = {},
) {
  const world: World = { wallMs: 7, isPaid: true, read: expired, ...given };
  const done: string[] = [];
  const gets: Get[] = [];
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
  const coordinator: ActorSpec<{ get: [Get, void]; put: [Put, void] }> = {
    name: "coordinator",
    start: (context) => ({
      get(get) {
        gets.push(get);
        const outcome = world.read(get.key);
        if (outcome !== null) {
          context.ref<OriginProtocol>("expirer").tell("answer", { ticket: get.ticket, outcome });
        }
      },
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
  });
  const { system, clock, lines } = await stage(oneForOne(store, coordinator, actor), NODE);
  return {
    world,
    gets,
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
  assertEquals([a.value, a.w, a.forwarded], [null, MAJORITY, false]);
  assertEquals(a.context, encodeContext({ vector: CLOCK }, encodeUtf8("a"), CLUSTER));
  assertEquals([a.isExpiry, a.sloppy, a.ticket === b.ticket], [true, false, false]);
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

Deno.test("expirer: before it deletes a key, it reads a majority of the owners, and no stand-ins", async () => {
  const { look, gets, system } = await begin([stepOf("a")]);
  await look();
  assertEquals(gets.map((get) => [decodeUtf8(get.key), get.r, get.sloppy]), [["a", MAJORITY, false]]);
  await system.stop();
});

const OTHER = { writerId: "cd".repeat(16), counter: 1 };
const UNCONFIRMED: Record<string, World["read"]> = {
  "has a version that this node lacks": (key) => expired(key, [...CLOCK, OTHER]),
  "lacks a version that this node has": (key) => expired(key, [{ writerId: NODE, counter: 2 }]),
  "still shows the value": (key) => ({ ...expired(key), values: [{ value: key, crc32c: 0, writtenMs: 5 }] }),
  "fails": () => ({ ok: false, code: "quorum-unmet", message: "", definite: true }),
  "gets no answer": () => null,
};

for (const [what, read] of Object.entries(UNCONFIRMED)) {
  Deno.test(`expirer: if the read of a key ${what}, it keeps that key and goes on with the others`, async () => {
    const { look, puts, system } = await begin([stepOf("a", "b"), stepOf("c")], {
      read: (key) => decodeUtf8(key) === "a" ? read(key) : expired(key),
    });
    for (let second = 0; second < 20; second++) await look();
    assertEquals(puts.map(({ key }) => decodeUtf8(key)), ["b", "c"]);
    await system.stop();
  });
}
