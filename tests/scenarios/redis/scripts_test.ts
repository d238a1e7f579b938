/** Tests of scripts that publish, that use undeclared keys, or that call what denamo lacks. */

import { Access } from "../../../actors/admin/access.ts";
import { NO_PASSWORD } from "../../../actors/admin_rules/testing/users.ts";
import { Session } from "../../../net/redis/connections/session.ts";
import type { Answer, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { simulated } from "../../../net/redis/testing/simulated.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { play, RACES, times } from "../helpers/redis_scene.ts";

const SEND_OR_STORE = "local count = redis.call('publish', KEYS[1], 'm') " +
  "if count == 0 then redis.call('rpush', KEYS[1], 'm') end return count";
const DECLARE = /^-ERR the script takes too long .*declare them in KEYS/;

async function run(client: RedisClient, source: string, ...keys: string[]): Promise<Answer> {
  return (await client.pipeline([["EVAL", source, String(keys.length), ...keys]]))[0]!;
}

/** Returns Lua code that needs the value of each job before it names the next, and leaves their sum in `n`. */
function sumOfJobs(count: number): string {
  return `local n = 0 for i = 1, ${count} do n = n + cjson.decode(redis.call('get', 'job:' .. i)).n end`;
}

async function storeJobs(client: RedisClient, count: number): Promise<void> {
  const job = JSON.stringify({ n: 1, text: "x".repeat(200) });
  await client.pipeline([["MSET", ...times(count, (at) => [`job:${at + 1}`, job]).flat()]]);
}

for (const nodes of [1, 3, 5]) {
  Deno.test(`with ${nodes} nodes, PUBLISH counts the same receivers in a script, in MULTI and outside`, () =>
    play(async ({ connect }) => {
      const client = await connect(0);
      assertEquals(await run(client, SEND_OR_STORE, "news"), 0);
      const commands = [
        "PSUBSCRIBE n*",
        "SUBSCRIBE news",
        "PSUBSCRIBE ne?s",
        "PSUBSCRIBE x*",
        "SSUBSCRIBE news",
      ];
      for (const [at, command] of commands.entries()) await (await connect(at)).ask(command);
      assertEquals(await run(client, SEND_OR_STORE, "news"), 3);
      assertEquals(await client.ask("LLEN news"), 1);
      const both = "return {redis.call('publish', 'news', 1), redis.call('spublish', 'news', 1)}";
      assertEquals(await run(client, both), [3, 1]);
      const queued = ["PUBLISH news 1", "SPUBLISH news 1", ["EVAL", both, "0"]];
      assertEquals(await client.pipeline(queued), [3, 1, [3, 1]]);
      assertEquals((await client.pipeline(["MULTI", ...queued, "EXEC"])).at(-1), [3, 1, [3, 1]]);
      const many = "local n = 0 for i = 1, 600 do n = n + redis.call('publish', 'n' .. i, 1) end return n";
      assertEquals(await run(client, many), 600);
    }, nodes));
}

Deno.test("a script counts a subscriber of another node as soon as the subscription is confirmed", () =>
  play(async ({ connect }) => {
    const [client, listener] = [await connect(0), await connect(2)];
    for (let n = 0; n < RACES; n++) {
      const prefix = n % 2 === 0 ? "" : "P";
      const early = run(client, SEND_OR_STORE, `early${n}`);
      await listener.ask(`${prefix}SUBSCRIBE c${n}`);
      assertEquals([await early, await run(client, SEND_OR_STORE, `c${n}`)], [0, 1]);
      assertEquals((await listener.read() as Answer[]).slice(-2), [`c${n}`, "m"]);
      await listener.ask(`${prefix}UNSUBSCRIBE`);
    }
  }));

Deno.test("a script counts the subscribers of the other nodes while one node is cut off", () =>
  simulated(1, async (connect, cluster) => {
    for (const node of [1, 2]) await (await connect(node)).ask("SUBSCRIBE news");
    const client = await connect(0);
    await cluster.cutOff(2);
    assertEquals(await run(client, SEND_OR_STORE, "news"), 1);
  }));

testWithSubstitutes(
  "a script counts a pattern only if its user may read the channel",
  () =>
    simulated(2, async (connect) => {
      const client = await connect(0);
      await client.ask("PING");
      const shop = { name: "shop", role: "read", prefixes: ["shop:"], ...NO_PASSWORD } as const;
      substituteMethod(Access.prototype, "isCurrent", () => () => true);
      substituteMethod(Session.prototype, "isRevoked", () => () => false);
      substituteMethod(Session.prototype, "setUser", (setUser) =>
        function (this: Session) {
          setUser.call(this, shop);
        });
      await (await connect(0)).ask("PSUBSCRIBE *");
      assertEquals(await run(client, SEND_OR_STORE, "bank:news"), 0);
      assertEquals(await run(client, SEND_OR_STORE, "shop:news"), 1);
    }),
);

Deno.test("a read-only script may not publish", () =>
  simulated(3, async (connect) => {
    const [client, listener] = [await connect(0), await connect(1)];
    await listener.ask("SUBSCRIBE c");
    const replies = await client.pipeline([
      ["EVAL_RO", "return redis.call('publish', 'c', 1)", "0"],
      ["EVAL_RO", "return redis.call('spublish', 'c', 2)", "1", "k"],
      ["EVAL", "#!lua flags=no-writes\nreturn redis.call('publish', 'c', 3)", "0"],
    ]);
    for (const reply of replies) {
      assertMatch(String(reply), /^-ERR Write commands are not allowed from read-only/);
    }
    await client.ask("PUBLISH c end");
    assertEquals(await listener.read(), ["message", "c", "end"]);
  }));

Deno.test("a script whose pcall would succeed in Redis has no effect, wherever it runs", () =>
  simulated(4, async (connect) => {
    const client = await connect(0);
    for (
      const call of ["'scan', 0", "'keys', '*'", "'get', ('k'):rep(2000)", "'publish', ('c'):rep(2000), 1"]
    ) {
      const script = `redis.call('incr', 'a') redis.pcall(${call}) return 1`;
      for (const keys of [[], ["a"], ["a", "b"]]) {
        assertMatch(String(await run(client, script, ...keys)), /^-ERR .*; nothing was changed$/);
      }
      const replies = await client.pipeline(["MULTI", "INCR b", ["EVAL", script, "1", "a"], "EXEC"]);
      assertMatch(String(replies.at(-1)), /^-ERR .*; nothing was changed$/);
    }
    assertEquals(await client.ask("EXISTS a b"), 0);
  }));

Deno.test("a script may need the values of 200 undeclared keys, although one of them is busy", () =>
  simulated(5, async (connect) => {
    const [client, writer] = [await connect(0), await connect(1)];
    await storeJobs(client, 200);
    let isDone = false;
    const script = `redis.call('incr', 'busy') ${sumOfJobs(200)} return redis.call('incrby', 'sum', n)`;
    const sum = run(client, script).finally(() => isDone = true);
    let writes = 0;
    for (; !isDone; writes++) await writer.ask("INCR busy");
    assertEquals([await sum, await client.ask("GET busy")], [200, String(writes + 1)]);
  }));

Deno.test("a script whose rounds need too much work is told to declare its keys, and then works", () =>
  simulated(6, async (connect) => {
    const client = await connect(0);
    await storeJobs(client, 40);
    const script = `redis.call('incr', 'runs') local s = ('x'):rep(1e6) redis.sha1hex(s) ` +
      `for i = 1, 4 do redis.sha1hex(s) end ${sumOfJobs(40)} return n`;
    assertMatch(String(await run(client, script)), DECLARE);
    assertEquals(await run(client, script, ...times(40, (at) => `job:${at + 1}`)), 40);
    assertEquals(await client.ask("GET runs"), "1");
  }));

Deno.test("on a slow network, a script is told to declare its keys before its client gives up", () =>
  simulated(7, async (connect, cluster) => {
    const client = await connect(0);
    await storeJobs(client, 100);
    Object.assign(cluster.simulation!.network.faults, { delayMinMs: 25, delayMaxMs: 25 });
    const beganAt = cluster.now();
    assertMatch(String(await run(client, `${sumOfJobs(100)} return n`)), DECLARE);
    assert(cluster.now() - beganAt < 4_000);
  }));

Deno.test("TIME is the same in all rounds, so that it can name a key", () =>
  simulated(8, async (connect, cluster) => {
    const client = await connect(0);
    await storeJobs(client, 5);
    Object.assign(cluster.simulation!.network.faults, { delayMinMs: 2, delayMaxMs: 2 });
    const script = `local name = table.concat(redis.call('time'), '.') redis.call('incr', name) ` +
      `${sumOfJobs(5)} return name`;
    const name = await run(client, script);
    assertEquals(await client.pipeline([["GET", String(name)], "DBSIZE"]), ["1", 6]);
  }));

Deno.test("a script never reads a time that is later than its own TIME", () =>
  play(async ({ connect }) => {
    const [slow, fast] = [await connect(2), await connect(2)];
    await storeJobs(slow, 3);
    const now = "local time = redis.call('time') local now = time[1] * 1000 + time[2] / 1000";
    const stamp = `${now} redis.call('set', 'stamp', now)`;
    const age = `${now} ${sumOfJobs(3)} return now - (redis.call('get', 'stamp') or 0)`;
    for (let n = 0; n < RACES; n++) {
      const [ageMs] = await Promise.all([run(slow, age), fast.ask("GET job:1").then(() => run(fast, stamp))]);
      assert(Number(ageMs) >= 0, `the age is ${ageMs} ms`);
    }
  }));
