/** Which transactions over several keys a node accepts with its default settings. */

import { assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import * as batchModule from "./batch.ts";
import type { Answer, RedisClient } from "../testing/redis_client.ts";
import { simulated } from "../testing/simulated.ts";

const REFUSED = /^-EXECABORT .*several keys.*without MULTI.*transaction=False.*resp\.splitTransactions/;

/** Sends a transaction of the commands that `|` separates, and returns the reply to EXEC. */
async function execute(client: RedisClient, commands: string): Promise<Answer> {
  return (await client.pipeline(["MULTI", ...commands.split("|"), "EXEC"])).at(-1)!;
}

const ACCEPTED: readonly string[] = [
  // Only reads.
  "GET a|GET b|MGET a b|EXISTS a b|TTL a|HGETALL h|SUNION s t|EVAL_RO return(1) 1 a",
  "GET a|DBSIZE|KEYS *|SCAN 0|RANDOMKEY",
  "GET a|SELECT 1|GET a|SELECT 0",
  // Only unconditional overwrites, deletes and expiry times.
  "SET a 1|set b 1 ex 90|SET c 1 PX 90000|SET d 1 EXAT 9999999999|SETEX e 90 1|PSETEX f 90000 1",
  "MSET a 1 b 2|EXPIRE a 90|PEXPIRE b 90000|EXPIREAT c 9999999999|PEXPIREAT d 9999999999000|PERSIST e",
  "SET a NX|SET NX GET|DEL b c|UNLINK d|DELEX e",
  "SET a 1|SELECT 1|SET a 1|SELECT 0",
  "FLUSHDB|SET a 1|FLUSHALL",
  // Commands without keys do not matter.
  "SET a 1|DEL b|PUBLISH c m|PING|TIME|EVAL return(1) 0|SCRIPT LOAD return(1)",
  "GET a|GET b|PUBLISH c m|EVAL return(1) 0",
  // One key.
  "GET n|INCR n|SET n 1 NX|EXPIRE n 90 GT|DEL n n|PUBLISH c m|SELECT 0|EVAL return(1) 1 n",
];

const NOT_BATCHES: readonly string[] = [
  ...["NX", "XX", "GET", "KEEPTTL", "IFEQ 1", "EX 90 NX", "nx ex 90", "XX GET"].map((options) =>
    `SET a 2|SET b 2 ${options}`
  ),
  ...["NX", "XX", "GT", "LT"].map((option) => `SET a 2|EXPIRE b 90 ${option}`),
  ...["SETNX new 2", "MSETNX new 2", "GETSET b 2", "GETDEL b", "GETEX b EX 90", "DELEX b IFEQ 1"].map((
    last,
  ) => `DEL a|${last}`),
  "DECR a|INCR b",
  "SET a 2|HSET h f 2",
  "DEL h|HSET h f 2|DEL a",
  "HGETALL h|ZREM pending h|DEL h",
  "GET a|SET b 2",
  "MGET a b|DEL a b",
  "SET a 2|EVAL return(1) 1 b",
  "PUBLISH c early|INCR a|INCR b",
  // The same name in two databases.
  "INCR a|SELECT 1|INCR a",
  "GET a|SELECT 1|SET a 2",
  // Commands that use all keys.
  "INCR a|DBSIZE",
  "SET a 2|KEYS *",
  "GET a|FLUSHDB",
  "DBSIZE|FLUSHALL",
  "FLUSHDB|INCR a",
  // Commands that carry data between keys.
  "RENAME a new",
  "SET new 2|RENAME new a",
  "MOVE a 1",
  "COPY a a DB 1",
  "SMOVE s t m",
  "SUNIONSTORE t s",
];

Deno.test("a transaction runs if it only reads, only overwrites, deletes and sets expiry times, or uses one key", () =>
  simulated(1, async (connect) => {
    const client = await connect(0);
    for (const commands of ACCEPTED) {
      const reply = await execute(client, commands);
      const replies = Array.isArray(reply) ? reply : [reply];
      assertEquals(replies.filter((element) => /^-[A-Z]/.test(String(element))), [], commands);
      assertEquals(replies.length, commands.split("|").length, commands);
    }
  }));

Deno.test("any other transaction over several keys is refused with advice, and has no effect", () =>
  simulated(2, async (connect) => {
    const [client, other, listener] = [await connect(0), await connect(1), await connect(2)];
    await listener.ask("SUBSCRIBE c");
    await other.ask("SELECT 1");
    await client.pipeline(["MSET a 1 b 1", "HSET h f 1", "SADD s m"]);
    for (const commands of NOT_BATCHES) {
      assertMatch(String(await execute(client, commands)), REFUSED, commands);
      const state = await client.pipeline(["MGET a b", "TTL b", "HGETALL h", "SMEMBERS s", "DBSIZE"]);
      assertEquals([state, await other.ask("DBSIZE")], [[["1", "1"], -1, ["f", "1"], ["m"], 4], 0], commands);
    }
    await client.ask("PUBLISH c late");
    assertEquals(await listener.read(), ["message", "c", "late"]);
  }));

Deno.test("with resp.splitTransactions, those transactions run, and are counted as not isolated", () =>
  simulated(3, async (connect, cluster) => {
    for (const commands of NOT_BATCHES) {
      const reply = await execute(await connect(0), commands);
      assertEquals(Array.isArray(reply) && reply.length, commands.split("|").length, commands);
    }
    const { incompatibilities } = await (await cluster.connect()).admin("status", {});
    const counts = incompatibilities.filter(({ reason }) => reason === "not-isolated");
    assertEquals(counts.reduce((sum, { count }) => sum + count, 0), NOT_BATCHES.length);
  }, { splitTransactions: true }));

/** One client moves units between two keys, while another one reads both. */
function transferWhileReading(): Promise<void> {
  return simulated(4, async (connect) => {
    const [writer, reader] = [await connect(0), await connect(1)];
    await writer.ask("MSET a 1000 b 0");
    const sums = new Set<number>();
    for (let round = 0; round < 300; round++) {
      const transfer = execute(writer, "DECR a|INCR b");
      for (let read = 0; read < 3; read++) {
        const [a, b] = await execute(reader, "GET a|GET b") as string[];
        sums.add(Number(a) + Number(b));
      }
      await transfer;
    }
    assertEquals([...sums], [1_000], "a reader saw a wrong sum");
  });
}

/** Two clients each write a record and its entry in an index. */
function writeRecordAndIndex(): Promise<void> {
  return simulated(5, async (connect) => {
    const clients = [await connect(0), await connect(1)];
    for (let round = 0; round < 300; round++) {
      const key = `owner:${round}`;
      await Promise.all(
        clients.map((client, id) => execute(client, `SET ${key} ${id}|HSET owners ${key} ${id}`)),
      );
      const [record, entry] = await clients[0]!.pipeline([`GET ${key}`, `HGET owners ${key}`]);
      assertEquals(record, entry, "the record and its index differ");
    }
  });
}

const RACES = [
  ["no transaction sees half of another one's transfer", transferWhileReading, "wrong sum"],
  ["two transactions never leave a record and its index different", writeRecordAndIndex, "index differ"],
] as const;

for (const [title, race, broken] of RACES) {
  Deno.test(title, race);
  testWithSubstitutes(
    `planted bug: every transaction counts as a batch; it is caught by: ${title}`,
    async () => {
      substitute(batchModule, () => ({ isBatch: () => true }));
      await assertRejects(race, Error, broken);
    },
  );
}
