/**
 * Tests that Redis commands stay atomic when connections at all nodes use the same keys at the same time: a race has
 * exactly one winner, and no update is lost. Planted bugs show that the checks detect a violation.
 */

import { KeySpace } from "../../../net/redis/datatypes/key_space.ts";
import { bulk, EncodedReply } from "../../../net/redis/datatypes/reply.ts";
import { runStep } from "../../../net/redis/datatypes/step.ts";
import { word } from "../../../net/redis/datatypes/arguments.ts";
import { GC_EVERY_MS, GC_WAIT_MS } from "../../../actors/dynamo/recovery/gc_rules.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import type { ControlClient } from "../../../net/redis/client/control_client.ts";
import * as changeModule from "../../../actors/dynamo/atomic/change.ts";
import * as attemptModule from "../../../actors/dynamo/transaction/attempt.ts";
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
      const keys = [[key, await original.readAs(client, key, (found) => found)] as const];
      const space = new KeySpace({ keys, nowMs: client.server.options.wallMs()!, seed: 0, mayWrite: true });
      const replies = runStep(space, calls, client.protocol).map((bytes) => new EncodedReply(bytes));
      const change = { kind: "overwrite", value: null, ...space.key(key).value() } as const;
      await client.server.kv.ask(client.user, { kind: "change", key, change });
      return replies;
    },
  }));
}

function stepPerCommand(): void {
  substitute(storeModule, (original) => ({
    async change(client, key, calls) {
      const replies = [];
      for (const words of calls) replies.push(...(await original.change(client, key, [words]))!);
      return replies;
    },
  }));
}

function ignoreWatch(): void {
  substitute(changeModule, () => ({ hasChangedSince: () => false }));
}

/** A computed change is prepared even if its key has changed since it was read. */
function prepareUnchecked(): void {
  substitute(attemptModule, ({ toChange }) => ({ toChange: (part) => toChange({ ...part, checks: [] }) }));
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
const UNCHECKED = ["the keys are written even if they have changed", prepareUnchecked] as const;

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
    ...UNCHECKED,
  ],
  "RENAMENX to different keys": [race("SET k$ v", "RENAMENX k$ to$:#", 1, ["EXISTS k$", 0]), ...UNCHECKED],
  SMOVE: [
    race("SADD k$ m n", "SMOVE k$ to$ m", 1, ["MULTI|SMEMBERS k$|SMEMBERS to$|EXEC", [["n"], ["m"]]]),
    ...UNCHECKED,
  ],
  MSETNX: [race("PING", "MSETNX k$ # k$:# 1", 1, ["EXISTS k$", 1]), ...UNCHECKED],
  LMOVE: [race("RPUSH k$ job", "LMOVE k$ to$:# LEFT LEFT", "job", ["EXISTS k$", 0]), ...UNCHECKED],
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
    for (const command of ["HSET k secret 1", "SET k v PX 300"]) await a!.ask(command);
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
        return [new EncodedReply(bulk("+OK\r\n"))];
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
  ignoreWatch,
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
      watch(client, key, database) {
        [watched] = [...(client as ControlClient).watched!.keys.values()] as [WatchedKey];
        return original.watch(client, key, database);
      },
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

Deno.test("moves in opposite directions never leave the data under neither key, nor under both", () =>
  play(async ([a, b]) => {
    for (let round = 0; round < ROUNDS; round++) {
      const [x, y] = [`x${round}`, `y${round}`];
      for (const [command, member, reply] of [["RENAME", "", "OK"], ["SMOVE", " m", 1]] as const) {
        await a!.pipeline([`SADD ${x} m`, `SADD ${y} m`]);
        const moves = [a!.ask(`${command} ${x} ${y}${member}`), b!.ask(`${command} ${y} ${x}${member}`)];
        assertEquals(await Promise.all(moves), [reply, reply]);
        assertEquals(await a!.ask(`EXISTS ${x} ${y}`), 1);
      }
    }
  }));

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
