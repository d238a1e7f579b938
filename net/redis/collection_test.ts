import { MOST_LISTED } from "../../actors/messages/listing_protocol.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { Collection } from "./collection.ts";
import type { Session } from "./session.ts";
import { COLLECTIONS, COLLECTIONS_3 } from "./testing/collections_dialogue.ts";
import { simulated } from "./testing/simulated.ts";

Deno.test("hashes, sets and sorted sets behave as in Redis, whichever node is asked", async () => {
  await simulated(1, async (connect) => {
    const clients = [await connect(0), await connect(1)];
    for (const [i, [command, reply]] of COLLECTIONS.entries()) {
      assertEquals([command, await clients[i % 2]!.ask(command)], [command, reply]);
    }
    await clients[0]!.ask("HELLO 3");
    for (const [command, reply] of COLLECTIONS_3) {
      assertEquals([command, await clients[0]!.ask(command)], [command, reply]);
    }
  });
});

Deno.test("if clients at different nodes add items to the same hash, set or sorted set at once, no item is lost, and increments add up", async () => {
  await simulated(2, async (connect) => {
    const clients = await Promise.all([0, 1, 2].map(connect));
    const replies = await Promise.all(clients.map((client, i) =>
      client.pipeline(
        Array.from(
          { length: 8 },
          (_, j) => [`HSET h ${i}:${j} x`, `SADD s ${i}:${j}`, `ZADD z ${j} ${i}:${j}`],
        )
          .flat(),
      )
    ));
    assertEquals(new Set(replies.flat()), new Set([1]));
    assertEquals(await clients[0]!.pipeline(["HLEN h", "SCARD s", "ZCARD z"]), [24, 24, 24]);
    await Promise.all(
      clients.map((client) =>
        client.pipeline(Array.from({ length: 5 }, () => ["HINCRBY h n 2", "ZINCRBY z 0.5 m"]).flat())
      ),
    );
    assertEquals(await clients[1]!.pipeline(["HGET h n", "ZSCORE z m"]), ["30", "7.5"]);
  });
});

Deno.test("an element added to a hash or set inherits the key's expiry time, whichever command adds it", async () => {
  await simulated(5, async (connect, cluster) => {
    const client = await connect(0);
    const ask = (commands: string) => client.pipeline(commands.split("|"));
    await ask("HSET h a 1|SADD s a|ZADD z 1 a|EXPIRE h 100|EXPIRE s 100|EXPIRE z 100");
    await ask("HSET h a 2 b 2|HSETNX h c 3|HINCRBY h d 4|SADD s b|ZADD z 2 b|ZADD z NX 3 c|ZINCRBY z 4 d");
    assertEquals(await ask("HVALS h|SCARD s|ZCARD z|TTL h"), [["2", "2", "3", "4"], 2, 4, 100]);
    await cluster.sleep(101_000);
    assertEquals(await ask("HLEN h|SCARD s|ZCARD z|EXISTS h s z"), [0, 0, 0, 0]);
    assertEquals(await ask("HSET h a 1|TTL h"), [1, -1]);
  });
});

Deno.test("a set with more members than a page is scanned and counted completely", async () => {
  await simulated(6, async (connect) => {
    const client = await connect(0);
    const all = Array.from({ length: MOST_LISTED + 50 }, (_, i) => `m${i}`);
    assertEquals(await client.ask(`SADD s ${all.join(" ")}`), all.length);
    assertEquals(await client.ask("SCARD s"), all.length);
    for (const [options, most] of [["", MOST_LISTED], ["COUNT 300", 300]] as const) {
      const found: string[] = [];
      let calls = 0;
      for (let cursor = "0"; calls++ === 0 || cursor !== "0";) {
        const [next, members] = await client.ask(`SSCAN s ${cursor} ${options}`.trim()) as [string, string[]];
        assert(members.length <= most);
        found.push(...members);
        cursor = next;
      }
      assert(calls > all.length / most);
      assertEquals(found.toSorted(), all.toSorted());
    }
  });
});

Deno.test("if several clients pop members of the same set at the same time, each member goes to only one client", async () => {
  await simulated(3, async (connect) => {
    const clients = await Promise.all([0, 1, 2].map(connect));
    const all = Array.from({ length: 12 }, (_, i) => `m${i}`);
    await clients[0]!.pipeline([`SADD s ${all.join(" ")}`, `ZADD z 1 ${all.join(" 1 ")}`]);
    const popped = async (commands: readonly string[]) => {
      const replies = await Promise.all(clients.map((client) => client.pipeline(commands)));
      return replies.flat(2).filter((reply) => reply !== null && reply !== "1").sort();
    };
    assertEquals(await popped(Array(3).fill("SPOP s").concat("SPOP s 3")), all.toSorted());
    assertEquals(await popped(Array(3).fill("ZPOPMIN z").concat("ZPOPMAX z 3")), all.toSorted());
  });
});

Deno.test("if several clients set a score with ZADD GT at the same time, the greatest score stays", async () => {
  await simulated(4, async (connect) => {
    const clients = await Promise.all([0, 1, 2].map(connect));
    const scores = [7, 3, 9, 1, 8];
    await Promise.all(
      clients.map((client, i) => client.pipeline(scores.map((score) => `ZADD z GT ${10 * score + i} m`))),
    );
    assertEquals(await clients[0]!.ask("ZSCORE z m"), "92");
  });
});

Deno.test("a delete replaces only the values that it has read, so a concurrent write stays", async () => {
  const context = Uint8Array.of(7);
  const requestOptions: unknown[] = [];
  const kv = {
    getAsync: () =>
      Promise.resolve({ ok: true, values: [{ value: encodeUtf8("x"), writtenMs: 1 }], context }),
    putAsync: (_user: null, _key: Uint8Array, value: null, more: unknown) => {
      requestOptions.push(value, more);
      return Promise.resolve({ ok: true, context });
    },
  };
  const client = { server: { kv }, user: null } as unknown as Session;
  assert(await new Collection(client, encodeUtf8("s"), "set").delete(encodeUtf8("m")));
  assertEquals(requestOptions, [null, { context }]);
});
