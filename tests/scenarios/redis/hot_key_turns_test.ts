/** Transactions that write one hot key take turns. None may commit after its client has timed out. */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { play, RACES, times } from "../helpers/redis_scene.ts";
import { slowAllDisks } from "../helpers/traffic_peak.ts";

/** The default timeout of redis-py and go-redis, after which they send a transaction again. */
const CLIENT_TIMEOUT_MS = 5_000;

const transaction = (id: number): string[] => ["MULTI", "INCR hot", `INCR own${id}`, "EXEC"];

for (const nodes of [1, 3]) {
  Deno.test(`on ${nodes} slow node(s), a transaction behind other connections commits or fails before a timeout`, () =>
    play(async ({ connect, world, sleep }) => {
      for (const name of times(nodes, (index) => `node${index + 1}`)) {
        Object.assign(world.disk(name).faults, { syncMinMs: 30, syncMaxMs: 90 });
      }
      const { random } = world.environment("test");
      const replies = await Promise.all(times(RACES, async (id) => {
        const client = await connect(id);
        await sleep(2_000 * random.next());
        const sentAt = world.now();
        const reply = (await client.pipeline(transaction(id))).at(-1);
        assert(world.now() - sentAt < CLIENT_TIMEOUT_MS, `${reply} came after ${world.now() - sentAt} ms`);
        return reply;
      }));
      const errors = replies.filter((reply) => !Array.isArray(reply));
      assert(errors.length > 0 && errors.length < RACES, `${errors.length} errors`);
      for (const error of errors) assertMatch(String(error), /^-TRYAGAIN /);
      assertEquals(await (await connect(0)).ask("GET hot"), String(RACES - errors.length));
    }, nodes));
}

for (const ordered of [undefined, false]) {
  Deno.test(`with resp.ordered ${ordered}, a transaction waits for its own connection without a limit`, () =>
    play(
      async ({ connect, world }) => {
        slowAllDisks(world, 60);
        const client = await connect(0);
        const startedAt = world.now();
        await client.pipeline(times(40, transaction).flat());
        assert(world.now() - startedAt > CLIENT_TIMEOUT_MS);
        assertEquals(await client.ask("GET hot"), "40");
      },
      3,
      ordered === undefined ? {} : { ordered },
    ));
}
