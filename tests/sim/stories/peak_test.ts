/** A peak of traffic, in a cluster whose work takes time (`actors/kv/admission.ts`). */

import { Admission } from "../../../actors/kv/admission.ts";
import { ConcurrencyLimit } from "../../../actors/messages/concurrency_limit.ts";
import { Scheduler } from "../../../actors/runtime/scheduler.ts";
import type { Client } from "../../../net/client/client.ts";
import type { DenamoError } from "../../../net/client/errors.ts";
import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { encodeCommand } from "../../../net/redis/testing/redis_client.ts";
import { simulated } from "../../../net/redis/testing/simulated.ts";
import type { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { machine, onStage, type Stage, statusOf } from "../stage.ts";

Deno.test.afterEach(removeSubstitutes);

/** Makes a call on a key of its own. Resolves to `ok`, `in doubt`, or the code of a definite failure. */
type PeakCall = (number: number) => Promise<string>;

const times = <T>(length: number, make: (at: number) => T) =>
  Promise.all(Array.from({ length }, (_, at) => make(at)));
const endOf = (call: Promise<unknown>) =>
  call.then(() => "ok", ({ code, definite }: DenamoError) => definite ? code : "in doubt");

/** After a calm time, three nodes serve only a few hundred calls in a second. */
async function letMessagesTakeTime(world: Simulation, messageMs = 0.6): Promise<void> {
  await new Promise<void>((resolve) => world.environment("harness").clock.after(5_000, resolve));
  substituteMethod(Scheduler.prototype, "onHandled", (onHandled) =>
    function (this: Scheduler) {
      world.work(messageMs);
      return onHandled.call(this);
    });
}

function removeLimits(): void {
  substituteMethod(ConcurrencyLimit.prototype, "maxInFlight", () => () => Infinity);
}

/** The calls that succeed in a second, while a moderate number is in flight. */
async function measureCapacity(world: Simulation, call: PeakCall): Promise<number> {
  const from = world.now() + 1_000;
  let [number, count] = [1e6, 0];
  await times(48, async () => {
    while (world.now() < from + 2_000) if (await call(number++) === "ok" && world.now() > from) count++;
  });
  return (count - 48) / 2;
}

/** Offers calls at one rate for each second, whatever becomes of them. Times count from the first call. */
async function offer(world: Simulation, call: PeakCall, rates: readonly number[]) {
  const { clock } = world.environment("harness");
  const beganAt = world.now(), calls = [];
  const timed = async (number: number, fromMs: number) => ({
    number,
    fromMs,
    end: await call(number),
    toMs: world.now() - beganAt,
  });
  for (let atMs = 0, due = 0; atMs < 1_000 * rates.length; atMs += 20) {
    for (due += rates[Math.floor(atMs / 1_000)]! / 50; calls.length < due;) {
      calls.push(timed(calls.length, atMs));
    }
    await new Promise<void>((resolve) => clock.after(beganAt + atMs + 20 - world.now(), resolve));
  }
  return await Promise.all(calls);
}

const forSeconds = (seconds: number, rate: number) => new Array<number>(seconds).fill(rate);

/** Offers three times the capacity for 9 s, and then half of it. Returns the refused calls. */
async function assertSurvivesPeak(world: Simulation, call: PeakCall, capacity: number) {
  const calls = await offer(world, call, [...forSeconds(9, 3 * capacity), ...forSeconds(4, capacity / 2)]);
  const goodRate = calls.filter(({ end, toMs }) => end === "ok" && toMs >= 6_000 && toMs < 9_000).length / 3;
  assert(goodRate >= 0.8 * capacity, `collapsed to ${goodRate} of ${capacity} calls a second`);
  assertEquals(new Set(calls.map(({ end }) => end)), new Set(["ok", "overloaded"]));
  const unwell = calls.filter(({ end, fromMs, toMs }) =>
    fromMs >= 12_000 && (end !== "ok" || toMs - fromMs > 1_000)
  );
  assertEquals(unwell.slice(0, 1), []);
  return calls.filter(({ end }) => end !== "ok");
}

const CALLS = {
  set: (client: Client, key: string) => client.set(key, "v"),
  get: (client: Client, key: string) => client.get(key),
  increment: (client: Client, key: string) => client.increment(key),
};

async function eightClients({ cluster }: Stage, kind: keyof typeof CALLS): Promise<PeakCall> {
  const clients = await times(8, () => cluster.connect());
  return (number) => endOf(CALLS[kind](clients[number % 8]!, `k${number}`));
}

for (const kind of ["set", "get", "increment"] as const) {
  Deno.test(`at three times its capacity the cluster serves ${kind} at its full rate, and refuses the rest`, () =>
    onStage({}, async (stage) => {
      const { cluster, world, sleep } = stage;
      const [call, light] = [await eightClients(stage, kind), await cluster.connect()];
      await letMessagesTakeTime(world);
      const capacity = await measureCapacity(world, call);
      const [refused, beside, statuses] = await Promise.all([
        assertSurvivesPeak(world, call, capacity),
        offer(world, (number) => endOf(light.set(`light${number}`, "v")), forSeconds(9, 5)),
        sleep(7_000).then(() => times(3, (index) => statusOf(stage, index))),
      ]);
      assertEquals(beside.filter(({ end, fromMs, toMs }) => end !== "ok" || toMs - fromMs > 1_500), []);
      const problems = statuses.flatMap(({ verdict }) => verdict.problems.map(({ code }) => code));
      assertEquals(new Set(problems), new Set(["overloaded"]));
      const atOnce = refused.filter(({ fromMs, toMs }) => toMs - fromMs < 20);
      assert(
        atOnce.length > 0.8 * refused.length,
        `${atOnce.length} of ${refused.length} were refused at once`,
      );
      removeSubstitutes();
      for (const { number } of refused.filter(({ fromMs, toMs }) => toMs - fromMs >= 20)) {
        assertEquals((await light.get(`k${number}`)).texts(), []);
      }
    }));
}

Deno.test("planted bug: without the limits, the same peak stops the cluster", () =>
  onStage({}, async (stage) => {
    const call = await eightClients(stage, "set");
    await letMessagesTakeTime(stage.world);
    const capacity = await measureCapacity(stage.world, call);
    removeLimits();
    await assertRejects(() => assertSurvivesPeak(stage.world, call, capacity), Error, "collapsed");
    removeSubstitutes();
  }));

Deno.test("in a peak the HTTP port serves at its full rate, and answers the rest with 503 and Retry-After", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16 } }, async (send, { simulation }) => {
    const call: PeakCall = async (number) => {
      const { status, headers, text } = await send(number % 3, "PUT", `/v1/keys/k${number}`, { body: "v" });
      if (status === 204) return "ok";
      const { code, definite } = JSON.parse(text).error;
      return status === 503 && headers["retry-after"] && definite ? code : text;
    };
    await letMessagesTakeTime(simulation!);
    await assertSurvivesPeak(simulation!, call, await measureCapacity(simulation!, call));
    removeSubstitutes();
  }));

Deno.test("the Redis port slows its clients, and fails no command, although they have sent many seconds of work", () =>
  simulated(1, async (connect, { simulation }) => {
    const clients = await times(90, (at) => connect(at % 3));
    await letMessagesTakeTime(simulation!);
    const beganAt = simulation!.now();
    const replies = await times(
      90,
      async (at) => clients[at]!.pipeline(await times(32, (key) => `SET k${at}-${key} v`)),
    );
    assertEquals(new Set(replies.flat()), new Set(["OK"]));
    assert(simulation!.now() - beganAt > 7_000);
    removeSubstitutes();
  }));

Deno.test("a Redis connection that is not served at all until the deadline ends, and its commands never run", () =>
  simulated(1, async (connect) => {
    const [starved, other] = [await connect(0), await connect(1)];
    substituteMethod(ConcurrencyLimit.prototype, "maxInFlight", () => () => 0);
    substituteMethod(Admission.prototype, "tryEnter", () => () => false);
    for (const key of ["a", "b", "a"]) await starved.write(encodeCommand(["SET", key, "late"]));
    await assertRejects(() => starved.read());
    removeSubstitutes();
    assertEquals(await (await connect(0)).ask("EXISTS a b"), 0);
    assertEquals(await other.ask("EXISTS a b"), 0);
  }));

Deno.test("a burst waits and succeeds, although it lasts for seconds and each of its tasks makes two calls", () =>
  onStage({}, async ({ cluster, world }) => {
    const client = await cluster.connect();
    await letMessagesTakeTime(world, 0.06);
    const beganAt = world.now();
    await times(10_000, (at) => client.get(`k${at}`).then(() => client.set(`k${at}`, "v")));
    assert(world.now() - beganAt > 3_000, `${world.now() - beganAt} ms`);
    removeSubstitutes();
  }));

const FAR_ZONES = { zones: ["a", "b", "c"], roundTripMs: { a: { b: 150, c: 150 }, b: { c: 150 } } };

for (
  const [name, options, syncMs] of [["zones 150 ms apart", FAR_ZONES, 1], [
    "syncs of 150 ms",
    {},
    150,
  ]] as const
) {
  for (const kind of ["set", "increment"] as const) {
    Deno.test(`with ${name}, no ${kind} is refused at half the capacity`, () =>
      onStage({ ...options, node: { storage: { reserveBytes: 0 } } }, async (stage) => {
        const { world, sleep } = stage;
        const call = await eightClients(stage, kind);
        for (const index of [0, 1, 2]) {
          Object.assign(world.disk(machine(index)).faults, { syncMinMs: syncMs, syncMaxMs: syncMs });
        }
        await letMessagesTakeTime(world, 0.1); // about 2,000 calls in a second
        const [calls, { verdict }] = await Promise.all([
          offer(world, call, forSeconds(6, 1_000)),
          sleep(5_500).then(() => statusOf(stage, 0)),
        ]);
        assertEquals(new Set(calls.map(({ end }) => end)), new Set(["ok"]));
        assertEquals(verdict.problems, []);
        removeSubstitutes();
      }));
  }
}
