/**
 * Some clients reconnect silently, and then continue without their WATCH. So a stall or a network partition must not
 * close a connection that has a WATCH or an open MULTI, and a cluster of one node closes none for a stall.
 */

import { encodeCommand, type RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { concatBytes } from "../../../storage/util/bytes.ts";
import { assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { play, RACES, type RedisScene, times } from "../helpers/redis_scene.ts";
import { nodeName } from "../helpers/stage.ts";

const NOT_RUN = /^-(ERR|EXECABORT) .*this command has not run/;

async function stall({ world, sleep }: RedisScene, meanwhile: () => Promise<unknown>): Promise<void> {
  world.pauseNode(nodeName(0));
  await Promise.all([sleep(3_000), meanwhile()]);
  world.resumeNode(nodeName(0));
}

async function cutOff({ world, sleep }: RedisScene, meanwhile: () => Promise<unknown>): Promise<void> {
  world.network.partition([nodeName(0)], [nodeName(1), nodeName(2)]);
  await sleep(12_000);
  await meanwhile();
  world.network.heal();
}

const assertClosed = (client: RedisClient) => assertRejects(() => client.read(), Error, "closed");

for (const [name, interrupt] of Object.entries({ "a stall": stall, "a network partition": cutOff })) {
  Deno.test(`after ${name}, a transaction with a WATCH fails on its own connection, and loses no update`, () =>
    play(async (scene) => {
      const { connect, sleep, world } = scene;
      const { random } = world.environment("test");
      const other = await connect(1);
      const clients = await Promise.all(times(RACES, () => connect(0)));
      await Promise.all(
        clients.map((client, id) => client.pipeline([`WATCH k${id % 10}`, `GET k${id % 10}`])),
      );
      // Some transactions arrive during the interruption, and some after it.
      const replies = Promise.all(clients.map(async (client, id) => {
        await sleep((name === "a stall" ? 100 : 10_000) + 5_000 * random.next());
        return await client.pipeline(["MULTI", `SET k${id % 10} lost`, "EXEC"]);
      }));
      await interrupt(scene, async () => {
        await sleep(2_500);
        for (let id = 0; id < 10; id++) assertEquals(await other.ask(`SET k${id} kept`), "OK");
      });
      for (const [, ...errors] of await replies) {
        for (const error of errors) assertMatch(String(error), NOT_RUN);
      }
      await Promise.all(clients.map(assertClosed));
      assertEquals(await other.pipeline(times(10, (id) => `GET k${id}`)), times(10, () => "kept"));
    }));

  Deno.test(`after ${name}, commands fail until the client ends its WATCH or MULTI, however late that is`, () =>
    play(async (scene) => {
      const endings = [["WATCH k", "UNWATCH"], ["MULTI", "DISCARD"], ["WATCH k", "RESET"]] as const;
      const clients = await Promise.all(endings.map(() => scene.connect(0)));
      for (const [at, [begin]] of endings.entries()) await clients[at]!.ask(begin);
      await interrupt(scene, async () => {});
      await scene.sleep(70_000);
      for (const [at, [, end]] of endings.entries()) {
        const [write, read, ending] = await clients[at]!.pipeline(["SET k late", "GET k", end]);
        for (const error of [write, read]) assertMatch(String(error), NOT_RUN);
        assertMatch(String(ending), /^(OK|RESET)$/);
        await assertClosed(clients[at]!);
      }
      assertEquals(await (await scene.connect(0)).ask("GET k"), null);
    }));
}

Deno.test("a cluster of one keeps its connections through a stall, and their WATCH still protects", () =>
  play(async (scene) => {
    const [idle, unchanged, changed] = await Promise.all(times(3, scene.connect));
    await unchanged!.ask("WATCH a");
    await changed!.ask("WATCH b");
    let written!: Promise<unknown>;
    await stall(scene, async () => {
      written = (await scene.connect(0)).ask("SET b kept");
    });
    assertEquals(await written, "OK");
    assertEquals((await unchanged!.pipeline(["MULTI", "SET a new", "EXEC"])).at(-1), ["OK"]);
    assertEquals((await changed!.pipeline(["MULTI", "SET b lost", "EXEC"])).at(-1), null);
    assertEquals(await idle!.ask("MGET a b"), ["new", "kept"]);
  }, 1));

Deno.test("after a stall, a cluster of one runs the commands of waiting clients, and none of those that have left", () =>
  play(async (scene) => {
    const { connect, sleep, world } = scene;
    const { random } = world.environment("test");
    const accepted = await Promise.all(times(RACES - 50, connect));
    await Promise.all(accepted.map((client) => client.ask("PING")));
    const replies: Promise<unknown>[] = [];
    await stall(scene, () =>
      Promise.all(times(RACES, async (id) => {
        await sleep(2_000 * random.next());
        const client = accepted[id] ?? await connect(0);
        if (id % 2 === 0) {
          replies.push(client.ask("INCR waiting"));
          return;
        }
        // The end of a long pipeline shows only after several reads.
        const count = id % 50 === 1 ? 2_000 : 1;
        await client.write(concatBytes(...times(count, () => encodeCommand(["INCR", "left"]))));
        client.close();
      })));
    await Promise.all(replies);
    await sleep(2_000);
    assertEquals(await (await connect(0)).ask("MGET waiting left"), [String(RACES / 2), null]);
  }, 1));
