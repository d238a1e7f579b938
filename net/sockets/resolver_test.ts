import { FakeClock } from "../../actors/runtime/testing/fake.ts";
import { NetworkError } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { RealNetwork } from "./network.ts";
import { NodeNetwork } from "./node_network.ts";
import { Resolver } from "./resolver.ts";
import { TIMEOUT_MS } from "./testing/connections.ts";

Deno.test("only the first slow look-up of a name is awaited, and a fast one gives the new address at once", async () => {
  const clock = new FakeClock();
  let [lookUps, delayMs] = [0, 5_000];
  const resolver = new Resolver(clock, () => sleep(clock, delayMs).then(() => [`10.0.0.${++lookUps}`]));
  const resolveTwice = async () => {
    const beganAt = clock.now();
    const found = Promise.all([resolver.resolve("db"), resolver.resolve("db")])
      .then((addresses) => `${addresses} after ${clock.now() - beganAt}`);
    await clock.advance(6_000);
    return await found;
  };
  assertEquals(await resolveTwice(), "10.0.0.1,10.0.0.1 after 5000");
  assertEquals(await resolveTwice(), "10.0.0.1,10.0.0.1 after 200");
  assertEquals(await resolveTwice(), "10.0.0.2,10.0.0.2 after 200");
  delayMs = 10;
  assertEquals(await resolveTwice(), "10.0.0.4,10.0.0.4 after 10");
});

Deno.test("a failed look-up gives the cached address, however fast it fails, until the name is removed", async () => {
  for (const delayMs of [5, 400]) {
    const clock = new FakeClock();
    let code: string | null = null;
    const resolver = new Resolver(clock, async () => {
      await sleep(clock, delayMs);
      if (code !== null) throw Object.assign(new Error("failed"), { code });
      return ["10.0.0.1"];
    });
    const resolveWith = async (failure: string | null) => {
      code = failure;
      const found = resolver.resolve("db").then(String, (error) => error.code);
      await clock.advance(1_000);
      return await found;
    };
    assertEquals(await resolveWith("EAI_AGAIN"), "EAI_AGAIN");
    assertEquals([await resolveWith(null), await resolveWith("EAI_AGAIN")], ["10.0.0.1", "10.0.0.1"]);
    await resolveWith("ENOTFOUND");
    assertEquals(
      [await resolveWith("ENOTFOUND"), await resolveWith("EAI_AGAIN")],
      ["ENOTFOUND", "EAI_AGAIN"],
    );
  }
});

Deno.test("a look-up that never ends fails with a timeout", async () => {
  const clock = new FakeClock();
  const resolver = new Resolver(clock, () => new Promise(() => {}));
  const failed = assertRejects(() => resolver.resolve("db"), NetworkError, "no name server");
  await clock.advance(LIMITS.lookUpMs);
  await failed;
});

for (const Network of [RealNetwork, NodeNetwork]) {
  Deno.test(`${Network.name}: the time for dialling begins after the look-up, and all addresses are tried`, async () => {
    const listener = await new RealNetwork().listen({ host: "127.0.0.1", port: 0 });
    const lookUp = Promise.withResolvers<string[]>();
    const network = new Network(undefined, { resolve: () => lookUp.promise });
    const endpoint = { host: "db.example", port: listener.endpoint.port };
    const [clock, { setTimeout }] = [new FakeClock(), globalThis];
    Object.assign(globalThis, {
      setTimeout: (task: () => void, delayMs: number) => clock.after(delayMs, task),
    });
    const dialled = network.connect(endpoint, TIMEOUT_MS);
    Object.assign(globalThis, { setTimeout });
    await clock.advance(2 * TIMEOUT_MS);
    lookUp.resolve(["::1", "127.0.0.2", "127.0.0.1", "127.0.0.3"]);
    const [client, server] = [await dialled, await listener.accept()];
    await client.write(Uint8Array.of(1));
    assertEquals(await server.read(new Uint8Array(1)), 1);
    for (const resource of [client, server, listener]) resource.close();
    await assertRejects(() => network.connect(endpoint, TIMEOUT_MS), NetworkError);
  });
}
