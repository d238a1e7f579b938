/**
 * Overloads a simulated cluster with a peak of traffic; messages and syncs take simulated time, so that the cluster's
 * capacity is limited. Checks that the cluster keeps serving calls, refuses the excess, and recovers afterwards.
 */

import { Kv } from "../../../actors/kv/kv.ts";
import { ConcurrencyLimit } from "../../../actors/calls/concurrency_limit.ts";
import { Scheduler } from "../../../actors/runtime/scheduler.ts";
import type { Client } from "../../../net/client/client.ts";
import type { DenamoError } from "../../../net/client/errors.ts";
import type { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { nodeName, onStage, type Stage, statusOf } from "./stage.ts";

/** Makes a call on a key of its own. Resolves to `ok`, `in doubt`, or the code of a definite failure. */
export type PeakCall = (number: number) => Promise<string>;

export const times = <T>(length: number, make: (at: number) => T) =>
  Promise.all(Array.from({ length }, (_, at) => make(at)));
export const endOf = (call: Promise<unknown>) =>
  call.then(() => "ok", ({ code, definite }: DenamoError) => definite ? code : "in doubt");

/** Taking a call in costs as much as this many messages. That is a tenth of a `set`. */
const INTAKE_MESSAGES = 1.2;

/** After a calm time, three nodes serve only a few hundred calls in a second. A refusal takes time, too. */
export async function letMessagesTakeTime(world: Simulation, messageMs = 0.6): Promise<void> {
  await new Promise<void>((resolve) => world.environment("harness").clock.after(5_000, resolve));
  substituteMethod(Scheduler.prototype, "onHandled", (onHandled) =>
    function (this: Scheduler) {
      world.work(messageMs);
      return onHandled.call(this);
    });
  substituteMethod(Kv.prototype, "submit", (submit) =>
    function (this: Kv, ...given: unknown[]) {
      world.work(INTAKE_MESSAGES * messageMs);
      Reflect.apply(submit, this, given);
    });
}

export function slowAllDisks(world: Simulation, syncMs: number): void {
  for (const index of [0, 1, 2]) {
    Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: syncMs, syncMaxMs: syncMs });
  }
}

export function removeLimits(): void {
  substituteMethod(ConcurrencyLimit.prototype, "maxInFlight", () => () => Infinity);
}

/** The calls that succeed in a second, while a moderate number is in flight. */
export async function measureCapacity(world: Simulation, call: PeakCall): Promise<number> {
  const from = world.now() + 1_000;
  let [number, count] = [1e6, 0];
  await times(48, async () => {
    while (world.now() < from + 2_000) if (await call(number++) === "ok" && world.now() > from) count++;
  });
  return (count - 48) / 2;
}

/** Offers calls at one rate for each second, whatever becomes of them. Times count from the first call. */
export async function offer(world: Simulation, call: PeakCall, rates: readonly number[]) {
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

export const forSeconds = (seconds: number, rate: number) => new Array<number>(seconds).fill(rate);

/**
 * Offers three times the capacity for 9 s, and then half of it. 3 s later, calls must succeed within `wellMs`. Returns
 * the refused calls.
 */
export async function assertSurvivesPeak(
  world: Simulation,
  call: PeakCall,
  capacity: number,
  wellMs = 1_000,
) {
  const calls = await offer(world, call, [...forSeconds(9, 3 * capacity), ...forSeconds(4, capacity / 2)]);
  const goodRate = calls.filter(({ end, toMs }) => end === "ok" && toMs >= 6_000 && toMs < 9_000).length / 3;
  assert(goodRate >= 0.8 * capacity, `collapsed to ${goodRate} of ${capacity} calls a second`);
  assertEquals(new Set(calls.map(({ end }) => end)), new Set(["ok", "overloaded"]));
  const unwell = calls.filter(({ end, fromMs, toMs }) =>
    fromMs >= 12_000 && (end !== "ok" || toMs - fromMs > wellMs)
  );
  assertEquals(unwell.slice(0, 1), []);
  return calls.filter(({ end }) => end !== "ok");
}

const CALLS = {
  set: (client: Client, key: string) => client.set(key, "v"),
  get: (client: Client, key: string) => client.get(key),
  increment: (client: Client, key: string) => client.increment(key),
};

export async function eightClients({ cluster }: Stage, kind: keyof typeof CALLS): Promise<PeakCall> {
  const clients = await times(8, () => cluster.connect());
  return (number) => endOf(CALLS[kind](clients[number % 8]!, `k${number}`));
}

/** Declares the test of a peak of native calls of one kind. */
export function testPeakOf(kind: keyof typeof CALLS): void {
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
      const problems = statuses.flatMap(({ health }) => health.problems.map(({ code }) => code));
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

/** Declares the test of a peak of about 2.5 times the capacity on slow disks. */
export function testPeakWithSyncsOf(syncMs: number, seed: number = 1): void {
  const name = `with syncs of ${syncMs} ms, a peak is served, and under 0.1 % of its sets end in doubt`;
  Deno.test(seed === 1 ? name : `${name} (seed ${seed})`, () =>
    onStage({ seed }, async (stage) => {
      const call = await eightClients(stage, "set");
      slowAllDisks(stage.world, syncMs);
      await letMessagesTakeTime(stage.world);
      const calls = await offer(stage.world, call, [150, ...forSeconds(6, 1_000)]);
      const count = (wanted: string) => calls.filter(({ end }) => end === wanted).length;
      assert(count("in doubt") < calls.length / 1_000, `${count("in doubt")} are in doubt`);
      assert(count("ok") > calls.length / 5, `${count("ok")} have succeeded`);
      removeSubstitutes();
    }));
}
