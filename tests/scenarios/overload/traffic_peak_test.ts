/**
 * Admission control (`actors/kv/admission.ts`) must keep a node serving during a traffic peak: the HTTP port answers
 * excess requests with status 503, and the Redis port slows its clients down. The more expensive cases are in
 * `night/traffic_peak_test.ts`.
 */

import { Admission } from "../../../actors/kv/admission.ts";
import { ConcurrencyLimit } from "../../../actors/calls/concurrency_limit.ts";
import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { encodeCommand } from "../../../net/redis/testing/redis_client.ts";
import { simulated } from "../../../net/redis/testing/simulated.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import {
  assertSurvivesPeak,
  letMessagesTakeTime,
  measureCapacity,
  type PeakCall,
  testPeakOf,
  times,
} from "../helpers/traffic_peak.ts";

Deno.test.afterEach(removeSubstitutes);

testPeakOf("set");

Deno.test("in a peak the HTTP port serves at its full rate, and answers the rest with 503 and Retry-After", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16 } }, async (send, { simulation }) => {
    const call: PeakCall = async (number) => {
      const { status, headers, text } = await send(number % 3, "PUT", `/v1/keys/k${number}`, { body: "v" });
      if (status === 204) return "ok";
      const { code, definite } = JSON.parse(text).error;
      return status === 503 && headers["retry-after"] && definite ? code : text;
    };
    await letMessagesTakeTime(simulation!);
    // Requests wait for up to 3 s, and this queue is still draining.
    await assertSurvivesPeak(simulation!, call, await measureCapacity(simulation!, call), 3_000);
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
