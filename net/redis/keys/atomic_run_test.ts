/** Commands on several keys, as one connection sees them. `tests/scenarios/redis/` has the races. */

import { NO_PASSWORD } from "../../../actors/admin_rules/testing/users.ts";
import { Kv } from "../../../actors/kv/kv.ts";
import type { KvOutcome, KvRequest, Requester } from "../../../actors/kv/kv_request.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { Session } from "../connections/session.ts";
import type { Answer, RedisClient } from "../testing/redis_client.ts";
import { simulated } from "../testing/simulated.ts";

const last = async (client: RedisClient, commands: string) =>
  (await client.pipeline(commands.split("|"))).at(-1);

async function run(client: RedisClient, source: string, ...keys: string[]): Promise<Answer> {
  return (await client.pipeline([["EVAL", source, String(keys.length), ...keys]]))[0]!;
}

Deno.test("MSETNX, LMOVE, RPOPLPUSH, LMPOP and ZMPOP take several keys", () =>
  simulated(1, async (connect) => {
    const client = await connect(0);
    const dialogue: [string, Answer][] = [
      ["MSETNX a 1 b 2", 1],
      ["MSETNX c 3 b 4", 0],
      ["MGET a b c", ["1", "2", null]],
      ["RPUSH from 1 2 3", 3],
      ["LMOVE from to LEFT LEFT", "1"],
      ["RPOPLPUSH from to", "3"],
      ["RPOPLPUSH from a", "-WRONGTYPE Operation against a key holding the wrong kind of value"],
      ["LMPOP 3 none to from LEFT COUNT 5", ["to", ["3", "1"]]],
      ["LRANGE from 0 -1", ["2"]],
      ["ZADD z 1 m", 1],
      ["ZMPOP 2 none z MIN", ["z", [["m", "1"]]]],
      ["ZMPOP 2 none z MIN", null],
    ];
    for (const [command, reply] of dialogue) assertEquals(await client.ask(command), reply, command);
  }));

Deno.test("a MULTI mixes databases, functions of several keys and commands on one key", () =>
  simulated(2, async (connect) => {
    const client = await connect(0);
    const commands =
      "SET a x EX 100|APPEND a y|COPY a b|SETRANGE a 0 z|MOVE b 1|SELECT 1|GET b|TTL b|INCR b|SELECT 0";
    assertEquals(await last(client, `MULTI|${commands}|MGET a b|EXEC`), [
      ...["OK", 2, 1, 2, 1, "OK", "xy", 100, "-ERR value is not an integer or out of range", "OK", [
        "zy",
        null,
      ]],
    ]);
    assertEquals(await last(client, "SELECT 1|MGET a b"), [null, "xy"]);
  }));

testWithSubstitutes("commands on one key stay one call, and commands on several are one transaction", () => {
  const kinds: string[] = [];
  substituteMethod(
    Kv.prototype,
    "submit",
    (submit) =>
      function (this: Kv, user, request: KvRequest, reply: Requester<KvOutcome>) {
        kinds.push(request.kind === "transaction" && request.compute ? "computed" : request.kind);
        submit.call(this, user, request, reply);
      },
  );
  return simulated(3, async (connect) => {
    const client = await connect(0);
    const cases: [string, string][] = [
      ["MSET a 1 a 2", "change"],
      ["MULTI|INCR a|GET a|PUBLISH c m|EXEC", "change"],
      ["EVAL return(redis.call('incr',KEYS[1])) 1 a", "change"],
      ["EVAL return(1) 0", ""],
      ["MGET a a", "linearizable-get"],
      ["MSET a 1 b 2", "transaction"],
      ["MULTI|INCR a|GET b|EXEC", "transaction"],
      ["SUNION s t", "transaction"],
      ["RENAME a b", "computed"],
      ["EVAL return(redis.call('incr','b')) 1 a", "change computed"],
    ];
    for (const [commands, expected] of cases) {
      await last(client, commands);
      assertEquals(kinds.splice(0).join(" "), expected, commands);
    }
  });
});

Deno.test("a script may use keys that it has not declared, as many as a transaction may have", () =>
  simulated(4, async (connect, cluster) => {
    const client = await connect(0);
    const follow = "local k = 'n0' while true do local next = redis.call('get', k) " +
      "if not next then return k end redis.call('incr', 'steps') k = next end";
    const link = (count: number) => Array.from({ length: count }, (_, n) => `n${n} n${n + 1}`).join(" ");
    await client.ask(`MSET ${link(40)}`);
    assertEquals(await run(client, follow), "n40");
    assertEquals(await client.ask("GET steps"), "40");

    const fill = (count: number) => `for i = 1, ${count} do redis.call('incr', 'k' .. i) end return 1`;
    assertMatch(String(await run(client, fill(LIMITS.transactionKeys + 1))), /^-ERR .*at most 1000 keys/);
    assertEquals(await run(client, fill(LIMITS.transactionKeys)), 1);
    assertEquals(await client.ask("MGET k1 k1000 k1001"), ["1", "1", null]);
    // The step that finds out that a script needs more keys is no failure.
    assertEquals(await run(client, "return redis.call('incr', 'k1')", "declared"), 2);
    const { coordinator } = await (await cluster.connect()).admin("status", {});
    assertEquals(coordinator.failures, {});
  }));

Deno.test("a script may declare the empty key, but not use it", () =>
  simulated(5, async (connect) => {
    const client = await connect(0);
    assertEquals(await run(client, "return redis.call('incr', KEYS[2])", "", "a"), 1);
    assertEquals(await run(client, "return #KEYS", ""), 1);
    assertMatch(
      String(await run(client, "return redis.call('incr', KEYS[1])", "", "a")),
      /^-ERR the key is empty/,
    );
  }));

Deno.test("a script's messages are sent once, in order, and only after its commit", () =>
  simulated(6, async (connect) => {
    const [client, listener, reader] = [await connect(0), await connect(1), await connect(2)];
    await listener.ask("SUBSCRIBE c");
    const publishing = "redis.call('publish', 'c', redis.call('incr', KEYS[1])) redis.call('incr', 'other')";
    assertMatch(String(await run(client, `${publishing} while true do end`, "a")), /too much work/);
    const script = ["EVAL", publishing, "1", "a"];
    const executed = client.pipeline(["MULTI", "PUBLISH c first", script, "PUBLISH c last", "EXEC"]);
    assertEquals(await listener.read(), ["message", "c", "first"]);
    assertEquals(await reader.ask("MGET a other"), ["1", "1"]);
    await executed;
    assertEquals(
      [await listener.read(), await listener.read()],
      [["message", "c", "1"], ["message", "c", "last"]],
    );
    await last(client, "WATCH a|INCR a|MULTI|PUBLISH c never|INCR b|EXEC");
    assertEquals(await run(client, "return redis.call('publish', 'c', 'end')"), 1);
    assertEquals(await listener.read(), ["message", "c", "end"]);
  }));

testWithSubstitutes(
  "a user's prefixes apply to each key and channel that a script uses",
  () =>
    simulated(8, async (connect) => {
      const owner = await connect(0);
      await owner.ask("SET bank:a 1");
      const shop = { name: "shop", role: "write", prefixes: ["shop:"], ...NO_PASSWORD } as const;
      substituteMethod(Session.prototype, "isRevoked", () => () => false);
      substituteMethod(Session.prototype, "setUser", (setUser) =>
        function (this: Session) {
          setUser.call(this, shop);
        });
      const client = await connect(0);
      for (const call of ["'get', 'bank:a'", "'rename', KEYS[1], 'bank:a'", "'publish', 'bank:c', 1"]) {
        assertMatch(String(await run(client, `return redis.call(${call})`, "shop:a")), /^-NOPERM /);
      }
      assertEquals(await run(client, "return redis.call('incr', 'shop:a')"), 1);
      const replies = await client.pipeline([
        "INCR shop:a",
        "INCR bank:a",
        "INCR shop:b",
        "INCR shop:c",
        "INCR shop:d",
      ]);
      assertEquals(replies, [2, "-NOPERM user shop may not write this key", 1, 1, 1]);
      assertEquals(await owner.ask("GET bank:a"), "1");
    }),
);

Deno.test("large replies and long steps work in a transaction, and one beyond the limits has no effect", () =>
  simulated(7, async (connect) => {
    const client = await connect(0);
    const value = "x".repeat(3_000_000);
    await client.pipeline([["SET", "a", value], ["SET", "b", value]]);
    const loop = (count: string) => `EVAL for\ti=1,${count}\tdo\tend\treturn(redis.call('incr',KEYS[1])) 1 n`;
    assertEquals(await last(client, `MULTI|GETSET a 1|GET b|${loop("1e6")}|EXEC`), [value, value, 1]);
    assertMatch(String(await last(client, `MULTI|DEL a|${loop("1e9")}|EXEC`)), /^-EXECABORT .*too much work/);
    assertEquals(await last(client, "RENAME b c|MGET a c n"), ["1", value, "1"]);
  }));
