import { Kv } from "../../../actors/kv/kv.ts";
import type { KvOutcome, KvRequest, Requester } from "../../../actors/kv/kv_request.ts";
import type { Failure } from "../../../actors/dynamo/quorum/failure.ts";
import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { simulated } from "../testing/simulated.ts";

const FAILURES = new Map<string, Failure>([
  ["down", definiteFailure("quorum-unmet", "why")],
  ["busy", definiteFailure("overloaded", "why")],
]);

/** Makes every call for a key in `FAILURES` fail at once. */
function failKeys(): Disposable {
  substituteMethod(
    Kv.prototype,
    "submit",
    (original) =>
      function (this: Kv, user, request: KvRequest, reply: Requester<KvOutcome>) {
        const failure = "key" in request ? FAILURES.get(decodeUtf8(request.key)) : undefined;
        if (failure === undefined) original.call(this, user, request, reply);
        else reply.answer(failure);
      },
  );
  return { [Symbol.dispose]: removeSubstitutes };
}

for (
  const [order, resp] of Object.entries({
    default: {},
    strict: { ordered: true },
    "by-key": { ordered: false },
  })
) {
  Deno.test(`in the ${order} order, an error does not invite a retry if a later write of the pipeline may run`, async () => {
    using _ = failKeys();
    await simulated(1, async (connect, cluster) => {
      const client = await connect(0);
      const ask = (commands: string) => client.pipeline(commands.split("|"));
      assertEquals(await ask("INCR down|INCR b"), ["-ERR why", 1]);
      assertEquals(await ask("INCR busy|GET b|INCR b"), ["-ERR why", "1", 2]);
      assertEquals(await ask("GET down|PING|INCR b"), ["-ERR why", "PONG", 3]);
      assertEquals(await ask("GET down|MULTI|INCR b|EXEC"), ["-ERR why", "OK", "QUEUED", [4]]);
      assertEquals(await ask("GET down|PUBLISH c m"), ["-ERR why", 0]);
      assertEquals((await ask(`GET down|${"GET b|".repeat(300)}INCR b`))[0], "-ERR why");

      await client.write(encodeUtf8("INCR down\r\nINC"));
      assertEquals(await client.read(), "-ERR why");
      await client.write(encodeUtf8("R b\r\n"));
      assertEquals(await client.read(), 6);

      // The network may deliver the second command later than the first.
      const random = new SimulatedRandom("jitter");
      for (let run = 0; run < 300; run++) {
        await client.write(encodeUtf8("INCR down\r\n"));
        await cluster.sleep(random.integer(6));
        await client.write(encodeUtf8("PUBLISH c m\r\n"));
        assertEquals([await client.read(), await client.read()], ["-ERR why", 0]);
      }

      assertEquals(await ask("INCR down"), ["-CLUSTERDOWN why"]);
      assertEquals(await ask(`APPEND busy ${"x".repeat(200_000)}`), ["-TRYAGAIN why"]);
      assertEquals(await ask("INCR b|INCR busy"), [7, "-TRYAGAIN why"]);
      // In the strict order, the next command is not examined until the failed one has its reply.
      if (order !== "strict") assertEquals(await ask("INCR down|GET b"), ["-CLUSTERDOWN why", "7"]);
    }, resp);
  });
}

Deno.test("in Cluster mode, where clients resend only the failed commands, errors keep their codes", async () => {
  using _ = failKeys();
  await simulated(1, async (connect) => {
    const client = await connect(0);
    assertEquals(await client.pipeline(["INCR down", "INCR busy", "INCR b"]), [
      "-CLUSTERDOWN why",
      "-TRYAGAIN why",
      1,
    ]);
  }, { cluster: true });
});
