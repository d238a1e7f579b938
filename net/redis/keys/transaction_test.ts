/** MULTI, WATCH and pipelines, as one connection sees them. `races_test.ts` has many connections at once. */

import { Kv } from "../../../actors/kv/kv.ts";
import type { KvOutcome, KvRequest, Requester } from "../../../actors/kv/kv_request.ts";
import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import type { Failure } from "../../../actors/dynamo/quorum/failure.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Answer, RedisClient } from "../testing/redis_client.ts";
import { simulated } from "../testing/simulated.ts";

/** Sends commands that `|` separates. Returns their replies, without `QUEUED`. */
async function say(client: RedisClient, commands: string): Promise<Answer[]> {
  return (await client.pipeline(commands.split("|"))).filter((reply) => reply !== "QUEUED");
}

/** Runs transactions key by key. `atomic_run_test.ts` tests the default. */
const SPLIT = { splitTransactions: true };

const last = async (client: RedisClient, commands: string) => (await say(client, commands)).at(-1);

/** Records the keys of all atomic changes. A change of a key in `failures` fails without reaching a leader. */
function tapChanges(failures: Readonly<Record<string, Failure>> = {}) {
  const tap = { keys: [] as string[], running: 0, maxRunning: 0, [Symbol.dispose]: removeSubstitutes };
  substituteMethod(
    Kv.prototype,
    "submit",
    (original) =>
      function (this: Kv, user, request: KvRequest, reply: Requester<KvOutcome>) {
        if (request.kind !== "change") return original.call(this, user, request, reply);
        const key = decodeUtf8(request.key);
        tap.keys.push(key);
        tap.maxRunning = Math.max(tap.maxRunning, ++tap.running);
        const answer = (outcome: KvOutcome) => (tap.running--, reply.answer(outcome));
        if (failures[key]) answer(failures[key]);
        else original.call(this, user, request, { ...reply, answer });
      },
  );
  return tap;
}

Deno.test("a transaction on one key is one step, also with commands without keys between", async () => {
  using tap = tapChanges();
  await simulated(1, async (connect) => {
    const client = await connect(0);
    assertEquals(
      await last(
        client,
        "MULTI|PING|SET k 1|ECHO x|PUBLISH c m|SADD k a|SELECT 0|SELECT 99|INCR k|DEL k k|EXEC",
      ),
      [
        ...["PONG", "OK", "x", 0, "-WRONGTYPE Operation against a key holding the wrong kind of value", "OK"],
        ...["-ERR DB index is out of range", 2, 1],
      ],
    );
    assertEquals(tap.keys, ["k"]);
    assertEquals(await last(client, "MULTI|EXEC"), []);
    assertEquals(await last(client, "MULTI|INCR a|INCR a|INCR b|PING|INCR b|MGET a b|INCR a|DBSIZE|EXEC"), [
      ...[1, 2, 1, "PONG", 2, ["2", "2"], 3, 2],
    ]);
    assertEquals(tap.keys, ["k", "b", "a"]);
    assertEquals(tap.maxRunning, 1);
  }, SPLIT);
});

Deno.test("SELECT in a transaction changes which key the later commands mean", async () => {
  await simulated(2, async (connect) => {
    const client = await connect(0);
    assertEquals(
      await last(client, "MULTI|SELECT 1|INCR k|INCR k|SELECT 2|INCR k|SELECT 1|GET k|GET k|SELECT 2|EXEC"),
      ["OK", 1, 2, "OK", 1, "OK", "2", "2", "OK"],
    );
    assertEquals(await say(client, "GET k|SELECT 0|GET k"), ["1", "OK", null]);
    assertEquals(await last(client, "WATCH k|MULTI|SELECT 1|INCR k|SELECT 0|EXEC"), ["OK", 3, "OK"]);
    assertEquals(await last(client, "WATCH k|SELECT 1|MULTI|SELECT 0|INCR k|EXEC"), ["OK", 1]);
    assertEquals(await last(client, "WATCH k|SELECT 1|WATCH k|INCR k|SELECT 0|MULTI|INCR k|EXEC"), null);
  }, SPLIT);
});

Deno.test("a command that cannot be atomic makes EXEC run nothing", async () => {
  await simulated(3, async (connect) => {
    const client = await connect(0);
    for (const command of ["DENAMO.PUT k v", "DENAMO.GET k", "GET "]) {
      const [, refusal, ...rest] = await say(client, `MULTI|SET k 1|${command}|EXEC|EXISTS k`);
      assertMatch(String(refusal), /^-ERR .*(is not supported|is empty)/);
      assertEquals(rest, ["-EXECABORT Transaction discarded because of previous errors.", 0]);
    }
  });
});

Deno.test("after a step that failed, no later step runs, and CLUSTERDOWN means that nothing has changed", async () => {
  const down = definiteFailure("quorum-unmet", "why");
  using _ = tapChanges({ down, unknown: { ...down, definite: false } });
  const inDoubt = "-TIMEOUT why; the command may have taken effect anyway";
  const notRun = "-ERR not run, because another command of the transaction has failed";
  await simulated(4, async (connect) => {
    const [client, listener] = [await connect(0), await connect(0)];
    await listener.ask("SUBSCRIBE c");
    assertEquals(await last(client, "MULTI|PUBLISH c early|INCR down|INCR down|EXEC"), "-CLUSTERDOWN why");
    assertEquals(await last(client, "MULTI|GET a|INCR down|INCR later|EXEC"), "-CLUSTERDOWN why");
    assertEquals(await last(client, "MULTI|INCR unknown|INCR later|EXEC"), inDoubt);
    assertEquals(await last(client, "MULTI|INCR a|INCR down|PUBLISH c early|INCR later|EXEC"), [
      ...[1, inDoubt, notRun, notRun],
    ]);
    assertEquals(await last(client, "MULTI|INCR a|INCR unknown|INCR later|EXEC"), [2, inDoubt, notRun]);
    assertEquals(await last(client, "MULTI|MSET down 1 unknown 1|EXEC"), inDoubt);
    assertEquals(await last(client, "MULTI|MSET down 1 a 1|INCR a|INCR later|EXEC"), [inDoubt, 2, notRun]);
    assertEquals(await last(client, "MULTI|DEL a later|INCR down|INCR later|EXEC"), [
      ...[notRun.replace("not run", "the command was run for only some of its keys"), inDoubt, notRun],
    ]);
    assertEquals(await say(client, "EXISTS later|PUBLISH c late"), [0, 1]);
    assertEquals(await listener.read(), ["message", "c", "late"]);
  }, SPLIT);
});

Deno.test("EXEC runs only if the watched key has not changed since the first WATCH", async () => {
  await simulated(5, async (connect, cluster) => {
    const [client, other] = [await connect(0), await connect(1)];
    const cases: [before: string, meanwhile: string, then: string, runs: boolean][] = [
      ["SET k 1", "GET k|SETNX k 2|SET other 1", "WATCH k k", true],
      ["DEL k", "DEL k", "PING", true],
      ["SET k 1", "SET k 1", "PING", false],
      ["SET k 1", "INCR k", "WATCH k", false],
      ["SET k 1", "EXPIRE k 100", "PING", false],
      ["SET k 1", "DEL k", "PING", false],
      ["SET k 1", "PING", "INCR k", false],
      ["SET k 1 PX 500", "PING", "PING", false],
      ["DEL k", "SET k 1|DEL k", "PING", false],
      ["DEL k", "SET k 1 PX 100", "PING", false],
      ["SET k 1", "INCR k", "UNWATCH", true],
      ["SET k 1", "INCR k", "MULTI|DISCARD", true],
      ["SET k 1", "INCR k", "MULTI|EXEC", true],
      ["SET k 1", "INCR k", "RESET", true],
      ["SET k 1", "INCR k", "EXEC|DISCARD", false],
    ];
    // The transaction writes only the watched key, also another one, only another one, or runs a function.
    const bodies = [
      ["k", "SET k new"],
      ["k", "MSET k new j 1"],
      ["j", "SET j new"],
      ["k", "RENAME source k"],
    ];
    for (const [written, body] of bodies) {
      for (const [before, meanwhile, then, runs] of cases) {
        await say(
          client,
          `MSET j old source new|${before}|WATCH k${body === "SET k new" ? "" : " unchanged"}`,
        );
        await say(other, meanwhile);
        await cluster.sleep(600);
        const [reply, value] = (await say(client, `${then}|MULTI|UNWATCH|${body}|EXEC|GET ${written}`)).slice(
          -2,
        );
        const title = `${before}; ${meanwhile}; ${then}; ${body}`;
        assertEquals([reply, value === "new"], [runs ? ["OK", "OK"] : null, runs], title);
      }
    }
    assertEquals(await say(client, "WATCH k|MULTI|WATCH k|EXEC"), [
      ...["OK", "OK", "-ERR WATCH inside MULTI is not allowed", []],
    ]);
    assertEquals(await last(client, "WATCH k|DEL k|MULTI|EXEC"), null);
    // Each WATCH of a pipeline belongs to the EXEC that follows it.
    assertEquals(
      await say(client, "WATCH k|MULTI|INCR k|EXEC|WATCH k|INCR k|MULTI|INCR k|EXEC|MULTI|INCR k|EXEC"),
      [
        ...["OK", "OK", [1], "OK", 2, "OK", null, "OK", [3]],
      ],
    );
  });
});

Deno.test("if WATCH was refused or has failed, EXEC runs nothing", async () => {
  await simulated(6, async (connect, cluster) => {
    const client = await connect(0);
    const expectAbort = async (commands: string) => {
      const [reply, ...rest] = (await say(client, `${commands}|EXEC|EXISTS a b|MULTI|GET a|EXEC`)).slice(-4);
      assertMatch(String(reply), /^-EXECABORT /, commands);
      assertEquals(rest, [0, "OK", [null]]);
    };
    assertMatch(String(await client.ask("WATCH a ")), /^-ERR the key is empty/);
    await expectAbort("WATCH b|MULTI|SET a 1");
    for (const node of ["node2", "node3"]) cluster.simulation!.pauseNode(node);
    assertMatch(String(await client.ask("WATCH a")), /^-(CLUSTERDOWN|TIMEOUT)/);
    for (const node of ["node2", "node3"]) cluster.simulation!.resumeNode(node);
    await cluster.sleep(2_000);
    await expectAbort("MULTI|SET a 1");
  });
});

Deno.test("with resp.ordered off, transactions of one connection on different keys run side by side", async () => {
  using tap = tapChanges();
  await simulated(7, async (connect) => {
    const commands = Array.from({ length: 12 }, (_, i) => `MULTI|INCR k${i % 6}|EXPIRE k${i % 6} 9|EXEC`);
    const replies = await say(await connect(0), commands.join("|"));
    assertEquals(replies, commands.flatMap((_, i) => ["OK", [i < 6 ? 1 : 2, 1]]));
    assertEquals(tap.maxRunning, 6);
  }, { ordered: false });
});

Deno.test("the commands of a pipeline for one key share steps, and keep their database and protocol", async () => {
  using tap = tapChanges();
  await simulated(8, async (connect) => {
    const client = await connect(0);
    const commands = Array.from({ length: 1_000 }, (_, i) => `RPUSH list ${i}`);
    assertEquals(await client.pipeline(commands), commands.map((_, i) => i + 1));
    assert(tap.keys.length < 80, `${tap.keys.length} steps`);
    assertEquals(await say(client, "INCR n|INCR n|SET n 7|INCR n|GET n|INCR n|SELECT 1|INCR n|INCR n"), [
      ...[1, 2, "OK", 8, "8", 9, "OK", 1, 2],
    ]);
    const replies = await say(client, "ZINCRBY z 1 a|ZINCRBY z 1 a|HELLO 3|ZINCRBY z 1 a|ZINCRBY z 1 a");
    assertEquals(replies.toSpliced(2, 1), ["1", "2", ",3", ",4"]);
  });
});

Deno.test("a collection has at most 8 MiB: a transaction beyond that changes nothing, a pipeline loses one command", async () => {
  await simulated(9, async (connect) => {
    const client = await connect(0);
    const half = new Uint8Array(LIMITS.valueBytes / 2);
    const tooLarge = /^-ERR the hash would have \d+ bytes, the limit is 8388608 \(8 MiB\).*many keys/;
    const replies = await client.pipeline([
      ["HSET", "h", "a", half],
      "HSET h b 1",
      ["HSET", "h", "c", half],
      "HLEN h",
    ]);
    assertMatch(String(replies[2]), tooLarge);
    assertEquals(replies.toSpliced(2, 1), [1, 1, 2]);
    const [reply, names] =
      (await client.pipeline(["MULTI", "HDEL h b", ["HSET", "h", "c", half], "EXEC", "HKEYS h"]))
        .slice(-2);
    assertMatch(String(reply), tooLarge);
    assertEquals(names, ["a", "b"]);
  });
});

Deno.test("if all disks are full, a transaction that writes changes nothing, and reads and deletes still work", async () => {
  await simulated(10, async (connect, cluster) => {
    const client = await connect(0);
    await say(client, "HSET h a 1|SADD from a");
    await cluster.sleep(1_000);
    for (const node of ["node1", "node2", "node3"]) {
      const disk = cluster.simulation!.disk(node);
      disk.faults.capacityBytes = disk.usedBytes;
    }
    for (const node of [0, 1, 2]) await (await connect(node)).ask(`SET large ${"x".repeat(5_000)}`);
    for (const commands of ["MULTI|HDEL h a|HSET h b 2|EXEC", "RENAME from to", "SMOVE from to a"]) {
      assertMatch(String(await last(client, commands)), /disk is full/, commands);
    }
    const [, refused, ...rest] = await say(client, "HLEN h|HSET h b 2|HGETALL h|SMEMBERS from|EXISTS to");
    assertMatch(String(refused), /disk is full/);
    assertEquals(rest, [["a", "1"], ["a"], 0]);
    assertEquals(await last(client, "WATCH h|MULTI|HGETALL h|DEL h|EXEC"), [["a", "1"], 1]);
  });
});

Deno.test("a transaction that reads and deletes a key around another key's command loses no increment", () =>
  simulated(11, async (connect) => {
    const [drainer, counter] = [await connect(0), await connect(1)];
    let [sent, drained] = [0, 0];
    const drain = async () => {
      const [fields] = await last(drainer, "MULTI|HGETALL k|ZREM pending k|DEL k|EXEC") as string[][];
      drained += Number(fields![1] ?? 0);
    };
    const counting = (async () => {
      for (; sent < 100; sent++) await counter.ask("HINCRBY k n 1");
    })();
    while (sent < 100) await drain();
    await counting.then(drain);
    assertEquals(drained, 100);
  }, SPLIT));

const KEYS = Array.from({ length: 100 }, (_, i) => `k${i}`);
/** The commands of `set_many` in Django. */
const SET_MANY = `MULTI|MSET ${KEYS.join(" v ")} v|EXPIRE ${KEYS.join(" 600|EXPIRE ")} 600|EXEC`;

Deno.test("if the node dies in a split transaction of MSET and EXPIRE, no key is left without its time to live", () =>
  simulated(12, async (connect, cluster) => {
    const [client, other] = [await connect(0), await connect(1)];
    void say(client, SET_MANY).catch(() => {}); // the connection ends with the node
    while (await other.ask("EXISTS k0") === 0) await cluster.sleep(1);
    cluster.kill(0);
    await cluster.sleep(5_000);
    const ttls = await other.pipeline(KEYS.map((key) => `TTL ${key}`));
    assertEquals(new Set(ttls.map((ttl) => Number(ttl) > 0 ? "expires" : ttl)), new Set(["expires", -2]));
  }, SPLIT));

Deno.test("the keys of an MSET take one step each, side by side, whatever follows in the transaction", async () => {
  using tap = tapChanges();
  await simulated(13, async (connect) => {
    assertEquals(await last(await connect(0), SET_MANY), ["OK", ...KEYS.map(() => 1)]);
    assertEquals([tap.keys, tap.maxRunning], [KEYS, 32]);
  }, SPLIT);
});

Deno.test("steps run in the order of their last commands, and a command between keys divides them", async () => {
  using tap = tapChanges();
  await simulated(14, async (connect) => {
    const client = await connect(0);
    const cases: [commands: string, replies: Answer[], steps: string][] = [
      ["INCR a|INCR b|INCR c|GET a", [1, 1, 1, "1"], "bca"],
      ["EXISTS a b a x|DEL a b b|INCR b|INCR a", [3, 2, 1, 1], "ba"],
      ["MSET a 1 b 2 a 3|MGET a x b|INCR c|INCR a", ["OK", ["3", null, "2"], 2, 4], "bca"],
      ["INCR a|COPY a d|INCR a|GET d", [5, 1, 6, "5"], "aa"],
      ["INCR a|MSET a 0 b|INCR a", [7, "-ERR wrong number of arguments for 'mset' command", 8], "a"],
    ];
    for (const [commands, replies, steps] of cases) {
      assertEquals(await last(client, `MULTI|${commands}|EXEC`), replies);
      assertEquals(tap.keys.splice(0).join(""), steps);
    }
    assertEquals(tap.maxRunning, 1);
  }, SPLIT);
});

for (const ordered of [false, true]) {
  const [how, tag] = ordered ? ["with resp.ordered", ""] : ["within a tag", "{t}"];
  Deno.test(`a pipeline frees its lock only after it has written the data, ${how}`, async () => {
    using tap = tapChanges();
    await simulated(16, async (connect) => {
      const [client, data, lock] = [await connect(0), `${tag}d`, `${tag}lock`];
      for (const free of [`DEL ${lock}`, `MULTI|DEL ${lock}|EXEC`]) {
        await say(client, `HSET ${data} a 1|HSET ${data} b 2|${free}`);
        assertEquals([tap.keys.splice(0), tap.maxRunning], [[data, data, lock], 1]);
      }
      assertEquals(await last(client, `SET ${lock} 1|EXISTS ${tag}x ${data} ${lock}`), 2);
    }, { ordered });
  });
}
