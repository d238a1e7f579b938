/**
 * Tests that Redis commands stay atomic when connections at all nodes use the same keys at the same time: a race has
 * exactly one winner, and no update is lost. Planted bugs show that the checks detect a violation.
 */

import { KeySpace } from "../../../net/redis/datatypes/key_space.ts";
import { bulk, EncodedReply } from "../../../net/redis/datatypes/reply.ts";
import { runStep } from "../../../net/redis/datatypes/step.ts";
import { word } from "../../../net/redis/datatypes/arguments.ts";
import { GC_EVERY_MS, GC_WAIT_MS } from "../../../actors/dynamo/recovery/gc_rules.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import type { ControlClient } from "../../../net/redis/client/control_client.ts";
import * as dataModule from "../../../net/redis/keys/data_commands.ts";
import * as storeModule from "../../../net/redis/keys/store.ts";
import type { Answer, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { simulated } from "../../../net/redis/testing/simulated.ts";
import { ABSENT_WATCH_MS, Transaction } from "../../../net/redis/keys/transaction.ts";
import type { WatchedKey } from "../../../net/redis/client/watched_key.ts";

const ROUNDS = 20;

type Scenario = (
  clients: readonly RedisClient[],
  cluster: Cluster,
  connect: (node: number) => Promise<RedisClient>,
) => Promise<void>;

/** Runs a scenario with six connections, two at each node. */
function play(scenario: Scenario): Promise<void> {
  return simulated(
    1,
    async (connect, cluster) =>
      scenario(await Promise.all([0, 1, 2, 0, 1, 2].map(connect)), cluster, connect),
  );
}

/** Sends commands that `|` separates, and returns the last reply. */
async function last(client: RedisClient, commands: string): Promise<Answer> {
  return (await client.pipeline(commands.split("|"))).at(-1)!;
}

/** Tests a scenario, and that its check with the message `broken` fails after `plant`. */
function promise(title: string, scenario: Scenario, bug: string, plant: () => void, broken: string): void {
  Deno.test(title, () => play(scenario));
  testWithSubstitutes(`planted bug: ${bug}; it is caught by: ${title}`, async () => {
    plant();
    await assertRejects(() => play(scenario), Error, broken);
  });
}

// --- the bugs -----------------------------------------------------------------------------------------------

function readThenWrite(): void {
  substitute(storeModule, (original) => ({
    async change(client, key, calls) {
      const keys = await original.readAll(client, [key]);
      const space = new KeySpace({ keys, nowMs: client.server.options.wallMs()!, seed: 0, mayWrite: true });
      const replies = runStep(space, calls, client.protocol).map((bytes) => new EncodedReply(bytes));
      const [alias, next] = [bulk("next"), space.key(key).value()];
      const words = next === null ? [bulk("del"), key] : [bulk("copy"), alias, key, bulk("replace")];
      await original.change(client, key, [words], { inputs: [[alias, next]] });
      return { isWritten: true, replies };
    },
  }));
}

function stepPerCommand(): void {
  substitute(dataModule, (original) => ({
    async runOnKey(client, key, calls) {
      const replies = [];
      for (const words of calls) replies.push(...(await original.runOnKey(client, key, [words]))!);
      return replies;
    },
  }));
}

/** Steps that begin with one of these commands ignore whether their key has changed. */
function unguarded(...names: string[]): () => void {
  return () =>
    substitute(storeModule, (original) => ({
      change(client, key, calls, options = {}) {
        const { watched: _, ...others } = options;
        return original.change(client, key, calls, names.includes(word(calls[0]![0])) ? others : options);
      },
    }));
}

// --- exactly one wins ---------------------------------------------------------------------------------------

/** `$` stands for the number of the round, and `#` for that of the connection. */
function race(before: string, commands: string, won: Answer, after: readonly [string, Answer]): Scenario {
  return async (clients) => {
    for (let round = 0; round < ROUNDS; round++) {
      const send = (index: number, text: string) =>
        last(clients[index]!, text.replaceAll("$", `${round}`).replaceAll("#", `${index}`));
      await send(0, before);
      const replies = await Promise.all(clients.map((_, index) => send(index, commands)));
      assertEquals(
        replies.filter((reply) => String(reply) === String(won)).length,
        1,
        `winners among ${replies}`,
      );
      assertEquals(await send(round % clients.length, after[0]), after[1]);
    }
  };
}

const READ_THEN_WRITE = ["a command reads, and then writes", readThenWrite] as const;
const ANY_SOURCE = ["the source is deleted even if it has changed", unguarded("del")] as const;

const RACES: Readonly<Record<string, readonly [Scenario, bug: string, plant: () => void]>> = {
  SADD: [race("PING", "SADD k$ m", 1, ["SCARD k$", 1]), ...READ_THEN_WRITE],
  HSET: [race("PING", "HSET k$ f #", 1, ["HLEN k$", 1]), ...READ_THEN_WRITE],
  ZREM: [race("ZADD k$ 1 m 2 n", "ZREM k$ m", 1, ["ZCARD k$", 1]), ...READ_THEN_WRITE],
  SREM: [race("SADD k$ m", "SREM k$ m", 1, ["EXISTS k$", 0]), ...READ_THEN_WRITE],
  MULTI: [
    race("PING", "MULTI|SCARD k$|PING|SADD k$ #|EXEC", [0, "PONG", 1], ["SCARD k$", 6]),
    "each command of a transaction is a step",
    stepPerCommand,
  ],
  RENAME: [
    race("SET k$ v", "RENAME k$ to$", "OK", ["MGET k$ to$", [null, "v"]]),
    "the keys are written even if they have changed",
    unguarded("copy", "del"),
  ],
  "RENAMENX to different keys": [race("SET k$ v", "RENAMENX k$ to$:#", 1, ["EXISTS k$", 0]), ...ANY_SOURCE],
  SMOVE: [
    race("SADD k$ m n", "SMOVE k$ to$ m", 1, ["MULTI|SMEMBERS k$|SMEMBERS to$|EXEC", [["n"], ["m"]]]),
    "the member is removed even if the set has changed",
    unguarded("srem"),
  ],
};

for (const [name, [scenario, bug, plant]] of Object.entries(RACES)) {
  promise(`of six connections that send ${name}, exactly one wins`, scenario, bug, plant, "winners among");
}

// --- times to live ------------------------------------------------------------------------------------------

promise(
  "PEXPIRE beside HSET of a new field holds for the whole hash",
  async ([a, b], cluster) => {
    const keys = Array.from({ length: ROUNDS }, (_, round) => `k${round}`);
    for (const key of keys) {
      await a!.ask(`HSET ${key} old 1`);
      assertEquals(await Promise.all([a!.ask(`PEXPIRE ${key} 300`), b!.ask(`HSET ${key} new 1`)]), [1, 1]);
    }
    await cluster.sleep(400);
    assertEquals(await b!.pipeline(keys.map((key) => `HGETALL ${key}`)), keys.map(() => []), "a field stays");
  },
  ...READ_THEN_WRITE,
  "a field stays",
);

promise(
  "a hash that SET has replaced does not come back when the string expires",
  async ([a, b], cluster) => {
    await a!.pipeline(["HSET k secret 1", "SET k v PX 300"]);
    for (const waitMs of [400, 10_000]) {
      await cluster.sleep(waitMs);
      assertEquals(
        await b!.pipeline(["HGETALL k", "DENAMO.GET k"]).then(([all, raw]) => [all, (raw as Answer[])[3]]),
        [
          [],
          [],
        ],
        "the hash is back",
      );
    }
  },
  "SET leaves the older value beside its own",
  () =>
    substitute(storeModule, (original) => ({
      async change(client, key, calls) {
        const [name, , value] = calls[0]!;
        if (word(name) !== "set") return await original.change(client, key, calls);
        await client.server.kv.ask(client.user, {
          kind: "put",
          key,
          value: value!,
          sloppy: false,
          ttlMs: 300,
        });
        return { isWritten: true, replies: [new EncodedReply(bulk("+OK\r\n"))] };
      },
    })),
  "the hash is back",
);

// --- WATCH --------------------------------------------------------------------------------------------------

/** Adds 1 to a field with WATCH, until it succeeds. Returns how often EXEC found the key changed. */
async function addWatched(client: RedisClient): Promise<number> {
  for (let conflicts = 0;; conflicts++) {
    const [, seen] = await client.pipeline(["WATCH k", "HGET k n"]);
    const reply = await last(client, `MULTI|HSET k n ${Number(seen) + 1}|EXEC`);
    if (Array.isArray(reply)) return conflicts;
    assertEquals(reply, null);
  }
}

promise(
  "connections that count with WATCH lose no update, also while a member is away and after it returns",
  async ([...clients], cluster, connect) => {
    let conflicts = 0;
    const count = (some: readonly RedisClient[]) =>
      Promise.all(some.map(async (client) => {
        for (let i = 0; i < 3; i++) conflicts += await addWatched(client);
      }));
    await count(clients);
    for (const away of [0, 1, 2]) {
      const [watcher, others] = [clients[(away + 1) % 3]!, clients.filter((_, index) => index % 3 !== away)];
      cluster.simulation!.network.partition(
        [`node${away + 1}`],
        [1, 2].map((n) => `node${(away + n) % 3 + 1}`),
      );
      await cluster.sleep(3_000);
      await count(others);
      cluster.simulation!.network.heal();
      await cluster.sleep(3_000);
      // A node that loses its majority closes its connections.
      for (const index of [away, away + 3]) clients[index] = await connect(away);
      await count([watcher, clients[away]!]);
    }
    assertEquals(await clients[0]!.ask("HGET k n"), String(3 * (6 + 3 * 6)), "an update is lost");
    assert(conflicts > 0, "the connections have not raced");
  },
  "EXEC ignores WATCH",
  unguarded("hset"),
  "an update is lost",
);

promise(
  "EXEC notices that an absent key was set and deleted, even if the tombstone has been collected",
  async ([watcher, other], cluster) => {
    assert(ABSENT_WATCH_MS < GC_WAIT_MS, "a tombstone may be collected while a WATCH still counts on it");
    await watcher!.ask("WATCH k");
    await other!.pipeline(["SET k 1", "DEL k"]);
    await cluster.sleep(2 * GC_EVERY_MS + 1.5 * GC_WAIT_MS);
    assertEquals(await last(watcher!, "MULTI|SET k 2|EXEC"), null, "EXEC has run");
  },
  "the WATCH of an absent key lasts for ever",
  () => {
    let watched: WatchedKey;
    substitute(storeModule, (original) => ({
      watch: (client, key) => (watched = (client as ControlClient).watched!, original.watch(client, key)),
    }));
    substituteMethod(Transaction.prototype, "execute", (original) =>
      function (this: Transaction) {
        watched.seen = { ...watched.seen!, atMs: Infinity };
        return original.call(this);
      });
  },
  "EXEC has run",
);

// --- two keys -----------------------------------------------------------------------------------------------

/** The copy of one RENAME is held up until another RENAME, and then a SET of the destination, have been answered. */
async function lateCopy(): Promise<void> {
  const [arrived, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let copies = 0;
  substitute(storeModule, (original) => ({
    async change(client, key, calls, options) {
      if (word(calls[0]![0]) === "copy" && copies++ === 0) await (arrived.resolve(), released.promise);
      return await original.change(client, key, calls, options);
    },
  }), { keepsAssertions: true });
  await play(async ([slow, fast]) => {
    await fast!.ask("SET from old");
    const late = slow!.ask("RENAME from to");
    await arrived.promise;
    assertEquals(await fast!.pipeline(["RENAME from to", "SET to new"]), ["OK", "OK"]);
    released.resolve();
    assertEquals([await late, await fast!.ask("GET to")], ["-ERR no such key", "new"], "a write is lost");
  });
}

testWithSubstitutes(
  "the copy of a RENAME that has lost replaces no later write of the destination",
  lateCopy,
);

testWithSubstitutes("planted bug: RENAME copies even if the destination has changed", async () => {
  unguarded("copy")();
  await assertRejects(lateCopy, Error, "a write is lost");
});

/** The commands that compute the set `to` from the set `from`. */
const STORES = ["COPY from to REPLACE", "SUNIONSTORE to from other", "SDIFFSTORE to from other"];

/** The write of a command is held up until another client has changed the source, and has run the same command. */
async function lateStore(command: string): Promise<void> {
  const [arrived, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let writes = 0;
  substitute(storeModule, (original) => ({
    async change(client, key, calls, options) {
      if (options?.inputs !== undefined && writes++ === 0) {
        arrived.resolve();
        await released.promise;
      }
      return await original.change(client, key, calls, options);
    },
  }), { keepsAssertions: true });
  await play(async ([slow, fast]) => {
    await slow!.ask("SADD from a");
    const late = slow!.ask(command);
    await arrived.promise;
    await fast!.ask("SADD from b");
    const reply = await fast!.ask(command);
    released.resolve();
    assertEquals([await late, await fast!.ask("SMEMBERS to")], [reply, ["a", "b"]], "the result is outdated");
  });
}

for (const command of STORES) {
  testWithSubstitutes(`a slow ${command} does not replace a newer result`, () => lateStore(command));
}

testWithSubstitutes("planted bug: SUNIONSTORE writes even if the destination has changed", async () => {
  unguarded("sunionstore")();
  await assertRejects(() => lateStore(STORES[1]!), Error, "the result is outdated");
});

Deno.test("fifty connections that each add a member and store the union all succeed, and the result is complete", () =>
  play(async ([reader], _, connect) => {
    const replies = await Promise.all(Array.from({ length: 50 }, async (_, index) => {
      const client = await connect(index % 3);
      await client.ask(`SADD from${index % 2} m${index}`);
      return await client.ask("SUNIONSTORE to from0 from1");
    }));
    assertEquals(replies.filter((reply) => typeof reply !== "number"), []);
    assertEquals(await reader!.ask("SCARD to"), 50);
  }));

Deno.test("a command that merges a source into a busy destination succeeds, and loses no concurrent write", () =>
  play(async ([merger, ...writers]) => {
    await merger!.ask("SADD from merged");
    let [count, isMerged] = [0, false];
    const writing = writers.map(async (writer) => {
      while (!isMerged) await writer.ask(`SADD to m${count++}`);
    });
    const reply = await merger!.ask("SUNIONSTORE to to from");
    isMerged = true;
    await Promise.all(writing);
    assertEquals([typeof reply, await merger!.ask("SCARD to")], ["number", count + 1]);
  }));

promise(
  "moves in opposite directions never leave the data under neither key",
  async ([a, b]) => {
    for (let round = 0; round < ROUNDS; round++) {
      const [x, y] = [`x${round}`, `y${round}`];
      for (const [command, member] of [["RENAME", ""], ["SMOVE", " m"]]) {
        await a!.pipeline([`SADD ${x} m`, `SADD ${y} m`]);
        const moves = [a!.ask(`${command} ${x} ${y}${member}`), b!.ask(`${command} ${y} ${x}${member}`)];
        for (const reply of await Promise.all(moves)) {
          assertMatch(String(reply), /^(OK|1|-ERR another client .*)$/);
        }
        assertEquals(await a!.ask(`SUNION ${x} ${y}`), ["m"], "the data is lost");
      }
    }
  },
  "SMOVE does not write a destination that has the member",
  () =>
    substitute(storeModule, (original) => ({
      async change(client, key, calls, options) {
        if (word(calls[1]?.[0]) !== "smove") return await original.change(client, key, calls, options);
        const checked = await original.change(client, key, [calls[0]!, calls[0]!]);
        return original.isOne(checked.replies![0]!)
          ? checked
          : await original.change(client, key, calls, options);
      },
    })),
  "the data is lost",
);

Deno.test("connections that move different members of one set all succeed", () =>
  play(async (clients) => {
    const members = clients.map((_, index) => Array.from({ length: 5 }, (_, i) => `m${index}:${i}`));
    await clients[0]!.ask(`SADD from ${members.flat().join(" ")}`);
    const replies = await Promise.all(
      clients.map((client, index) =>
        client.pipeline(members[index]!.map((member) => `SMOVE from to ${member}`))
      ),
    );
    assertEquals(replies.flat(), members.flat().map(() => 1));
    assertEquals(await clients[0]!.pipeline(["EXISTS from", "SCARD to"]), [0, 30]);
  }));
