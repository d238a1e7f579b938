import { sha1Hex } from "../lua/redis_library.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { ScriptCache } from "../client/script_cache.ts";
import type { RedisClient } from "../testing/redis_client.ts";
import { simulated } from "../testing/simulated.ts";

const NOSCRIPT = "-NOSCRIPT No matching script. Please use EVAL.";
/** Not atomic unless the whole script is. */
const INCREMENT = "local n = (redis.call('get', KEYS[1]) or 0) + 1 redis.call('set', KEYS[1], n) return n";

const shaOf = (script: string) => sha1Hex(encodeUtf8(script));
const send = async (client: RedisClient, ...words: string[]) => (await client.pipeline([words]))[0]!;

Deno.test("scripts from six connections at three nodes each see the result of the one before", () =>
  simulated(1, async (connect) => {
    const clients = await Promise.all([0, 1, 2, 0, 1, 2].map(connect));
    const call = ["EVAL", INCREMENT, "1", "n"];
    const counts = await Promise.all(clients.map((client) => client.pipeline([call, call, call])));
    assertEquals(
      (counts.flat() as number[]).sort((a, b) => a - b),
      Array.from({ length: 18 }, (_, index) => index + 1),
    );
  }));

Deno.test("a script that one node has seen runs at every node, until SCRIPT FLUSH", () =>
  simulated(2, async (connect) => {
    const [a, b, c] = [await connect(0), await connect(1), await connect(2)];
    const sha = shaOf(INCREMENT);
    assertEquals(await b.ask(`EVALSHA ${sha} 1 n`), NOSCRIPT);
    assertEquals(await send(a, "SCRIPT", "LOAD", INCREMENT), sha);
    assertEquals(await c.ask(`SCRIPT EXISTS ${sha} ${shaOf("other")} x`), [1, 0, 0]);
    assertEquals(await b.ask(`EVALSHA ${sha.toUpperCase()} 1 n`), 1);
    assertEquals(await c.pipeline(["SCRIPT FLUSH", `EVALSHA ${sha} 1 n`]), ["OK", NOSCRIPT]);
    assertEquals(await a.ask(`EVALSHA ${sha} 1 n`), NOSCRIPT);
    // EVAL keeps the script only at its own node, and the others ask for it.
    assertEquals(await send(a, "EVAL", INCREMENT, "1", "n"), 2);
    assertEquals(await b.ask(`EVALSHA ${sha} 1 n`), 3);
    assertEquals(await c.pipeline(["MULTI", `EVALSHA ${sha} 1 n`, "GET n", "EXEC"]), [
      "OK",
      "QUEUED",
      "QUEUED",
      [4, "4"],
    ]);
    assertMatch(await send(a, "SCRIPT", "LOAD", "return (") as string, /^-ERR Error compiling script/);
    assertEquals(await a.ask(`EVALSHA ${shaOf("return (")} 0`), NOSCRIPT);
  }));

Deno.test("EVALSHA finds the script of an earlier EVAL or SCRIPT LOAD of its pipeline or transaction", () =>
  simulated(3, async (connect) => {
    const client = await connect(0);
    const [script1, script2, script3] = ["return 1", "return 2", "return 3"];
    // The EVAL waits for the commands of its key, whereas the EVALSHA can begin at once.
    const first = ["SET a 1", ["EVAL", script1, "1", "a"], `EVALSHA_RO ${shaOf(script1)} 1 b`];
    assertEquals(await client.pipeline(first), ["OK", 1, 1]);
    assertEquals((await client.pipeline([["SCRIPT", "LOAD", script2], `EVALSHA ${shaOf(script2)} 0`]))[1], 2);
    const queued = [
      ["SCRIPT", "LOAD", script3],
      `EVALSHA ${shaOf(script3)} 1 a`,
      `EVALSHA ${shaOf("")} 1 a`,
      "INCR a",
    ];
    assertEquals((await client.pipeline(["MULTI", ...queued, "EXEC"])).at(-1), [
      shaOf(script3),
      3,
      NOSCRIPT,
      2,
    ]);
  }));

Deno.test("a script that exceeds a limit changes nothing; after an error its writes stay", () =>
  simulated(4, async (connect) => {
    const client = await connect(0);
    const afterWrite = (code: string) =>
      send(client, "EVAL", `redis.call('incr', KEYS[1]) ${code}`, "1", "n");
    for (const other of ["", "redis.call('set', 'other', 1)"]) {
      assertMatch(
        await afterWrite(`${other} while true do pcall(error) end`) as string,
        /^-ERR .*too much work/,
      );
      assertMatch(await afterWrite(`${other} redis.call('keys', '*')`) as string, /not 'keys'; nothing/);
    }
    for (const keys of [["1", "n"], ["2", "n", "other"]]) {
      assertMatch(await send(client, "EVAL_RO", INCREMENT, ...keys) as string, /not allowed from read-only/);
    }
    assertEquals(await client.ask("EXISTS n other"), 0);
    assertMatch(await afterWrite("error('late')") as string, /^-ERR user_script:1: late script: /);
    assertEquals(await client.ask("GET n"), "1");
  }));

Deno.test("a script of SCRIPT LOAD outlives the node that has loaded it, and returns to that node", () =>
  simulated(5, async (connect, cluster) => {
    const sha = await send(await connect(0), "SCRIPT", "LOAD", "return 7");
    cluster.kill(0);
    assertEquals(await (await connect(1)).ask(`EVALSHA ${sha} 0`), 7);
    await cluster.start(0);
    await cluster.sleep(3_000);
    assertEquals(await (await connect(0)).pipeline([`SCRIPT EXISTS ${sha}`, `EVALSHA ${sha} 0`]), [[0], 7]);
  }));

Deno.test("other scripts never push out one of SCRIPT LOAD, and a load without room is refused", () =>
  simulated(7, async (connect, cluster) => {
    const large = (number: number) => `return ${number} --`.padEnd(LIMITS.scriptCacheBytes / 8);
    const client = await connect(0);
    const sha = await send(client, "SCRIPT", "LOAD", "return 7");
    cluster.kill(2);
    await cluster.start(2);
    await cluster.sleep(3_000);
    for (const connection of [client, await connect(1), await connect(2)]) {
      assertEquals(await connection.ask(`EVALSHA ${sha} 0`), 7);
      for (let number = 0; number < 9; number++) {
        assertEquals(await send(connection, "EVAL", large(number), "0"), number);
      }
      assertEquals(await connection.ask(`SCRIPT EXISTS ${sha}`), [1]);
    }
    const load = async (number: number) => String(await send(client, "SCRIPT", "LOAD", large(number)));
    for (const number of [0, 1, 2, 3, 4, 4]) assertMatch(await load(number), /^\w{40}$/);
    assertMatch(await load(5), /^-ERR the loaded scripts may have/);
    await client.ask("SCRIPT FLUSH");
    assertMatch(await load(5), /^\w{40}$/);
  }));

Deno.test("the cache of scripts forgets those that were not used for the longest time", () => {
  const cache = new ScriptCache(null!, () => []);
  const keep = (byte: number) => cache.keep(new Uint8Array(LIMITS.scriptCacheBytes / 4).fill(byte), false);
  const shas = [1, 2, 3].map(keep);
  cache.get(shas[0]!);
  shas.push(keep(4));
  assertEquals(shas.map((sha) => cache.get(sha)?.[0]), [1, undefined, 3, 4]);
});

Deno.test("an EVALSHA counts as large as its script, so a short transaction cannot grow to gigabytes", () =>
  simulated(9, async (connect) => {
    const client = await connect(0);
    const script = "return 1 --".padEnd(500_000, "x");
    assertEquals(await send(client, "SCRIPT", "LOAD", script), shaOf(script));
    const replies = await client.pipeline([
      "MULTI",
      ...Array(100).fill(`EVALSHA ${shaOf(script)} 1 k`),
      "EXEC",
    ]);
    assertMatch(`${replies.at(-2)}`, /a transaction may have at most/);
    assertMatch(`${replies.at(-1)}`, /EXECABORT/);
  }));
