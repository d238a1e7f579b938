/**
 * A write waits in the admission queue while its node stalls or is isolated by a network partition, and meanwhile its
 * client writes a newer value through another node. The queued write must not run afterwards and overwrite that value.
 */

import { Messenger } from "../../../actors/coordinator/common/messenger.ts";
import { Admission } from "../../../actors/kv/admission.ts";
import { Kv } from "../../../actors/kv/kv.ts";
import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { encodeCommand, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { ConcurrencyLimit } from "../../../actors/calls/concurrency_limit.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { nodeName } from "../helpers/stage.ts";

Deno.test.afterEach(removeSubstitutes);

const OPTIONS = {
  seed: 1,
  zones: ["a", "b", "c"],
  roundTripMs: 2,
  node: { partitions: 16, resp: { port: PORT } },
};

/** Makes the next call wait for its permit, until the returned function is called. All other calls pass. */
function holdNextCall(): () => void {
  let calls = 0, maxInFlight = 0;
  substituteMethod(Admission.prototype, "tryEnter", () => () => calls++ > 0);
  substituteMethod(ConcurrencyLimit.prototype, "maxInFlight", () => () => maxInFlight);
  return () => void (maxInFlight = Infinity);
}

/** Removes both checks: that of the connection in Kv, and that of the time of arrival in the coordinator. */
function forgetClients(): void {
  substituteMethod(Messenger.prototype, "mayBeAbandoned", () => () => false);
  substituteMethod(Kv.prototype, "submit", (submit) =>
    function (this: Kv, user, request, reply) {
      submit.call(this, user, request, { ...reply, from: {} } as Parameters<Kv["submit"]>[2]);
    });
}

/** Returns the value that the key has in the end. */
function play(port: "Redis" | "HTTP", fault: "stall" | "cut" | "hang-up"): Promise<string> {
  return simulatedHttp(OPTIONS, async (send, cluster) => {
    const world = cluster.simulation!;
    await cluster.sleep(6_000);
    const redis = await RedisClient.connect(world.environment("redis").network, {
      host: nodeName(0),
      port: PORT,
    });
    const release = holdNextCall();
    // A simulated HTTP port has no connections, so the scenario says when its client has hung up.
    let isStale = false;
    const sent = port === "Redis"
      ? redis.write(encodeCommand(["SET", "k", "old"]))
      : send(0, "PUT", "/v1/keys/k?timeout=20000", { body: "old", isStale: () => isStale });
    await cluster.sleep(100);
    if (fault === "stall") world.pauseNode(nodeName(0));
    if (fault === "cut") cluster.cutOff("a");
    await cluster.sleep(3_000);
    isStale = fault === "hang-up";
    if (fault === "stall") world.resumeNode(nodeName(0));
    if (fault === "cut") cluster.reconnect("a");
    assertEquals((await send(1, "PUT", "/v1/keys/k", { body: "new" })).status, 204);
    await cluster.sleep(1_500);
    release();
    await Promise.all([sent, cluster.sleep(6_000)]);
    return (await send(1, "GET", "/v1/keys/k")).text;
  });
}

for (
  const [port, fault] of [
    ["Redis", "stall"],
    ["Redis", "cut"],
    ["HTTP", "stall"],
    ["HTTP", "cut"],
    ["HTTP", "hang-up"],
  ] as const
) {
  Deno.test(`${port}: a write that has waited for its permit through a ${fault} does not run`, async () => {
    assertEquals(await play(port, fault), "new");
  });

  Deno.test(`${port}: planted bug: an admitted write ignores the ${fault}, and undoes a newer write`, async () => {
    forgetClients();
    assertEquals(await play(port, fault), "old");
  });
}
