/** Tests that Redis commands, transactions and scripts on several keys are isolated from other clients. */

import * as attemptModule from "../../../actors/dynamo/transaction/attempt.ts";
import { Leader } from "../../../actors/coordinator/atomic/leader.ts";
import type { CommandClient } from "../../../net/redis/client/command_client.ts";
import { keysOf } from "../../../net/redis/datatypes/command.ts";
import type { RedisReply } from "../../../net/redis/datatypes/reply.ts";
import { findDataCommand } from "../../../net/redis/datatypes/step.ts";
import { runAtomically } from "../../../net/redis/keys/atomic_run.ts";
import * as keyByKeyModule from "../../../net/redis/keys/key_by_key.ts";
import { isDivisible, type KeyCommand } from "../../../net/redis/keys/plan.ts";
import * as splittingModule from "../../../net/redis/keys/splitting.ts";
import type { Answer, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { play, RACES, type RedisScene, SHORT_RACES, times } from "../helpers/redis_scene.ts";

/** Plays one round of a race with three clients at different nodes, and returns whether it went wrong. */
type Round = (clients: readonly [RedisClient, RedisClient, RedisClient], n: number) => Promise<boolean>;

/** Calls `read` until `work` has ended, and returns what it has read. */
async function readDuring(work: Promise<unknown>, read: () => Promise<Answer>): Promise<Answer[]> {
  let isDone = false;
  void work.then(() => isDone = true);
  const found: Answer[] = [];
  do found.push(await read()); while (!isDone);
  return found;
}

const ROUNDS: Readonly<Record<string, Round>> = {
  async "two MSETs leave no mixture, and MGET sees no half of one"([a, b, c], n) {
    const written = Promise.all([a.ask(`MSET x${n} a y${n} a`), b.ask(`MSET y${n} b x${n} b`)]);
    const read = () => c.ask(`MGET x${n} y${n}`);
    const pairs = [...await readDuring(written, read), await read()] as Answer[][];
    return pairs.some(([x, y]) => x !== y);
  },
  async "of two callers of DEL, only one deletes something"([a, b, c], n) {
    await c.ask(`MSET code${n} 1 user${n} 1`);
    const counts = await Promise.all([a, b].map((client) => client.ask(`DEL code${n} user${n}`)));
    return counts.toSorted().join() !== "0,2";
  },
  async "a job that SMOVE moves goes to exactly one worker"([a, b, c], n) {
    await a.ask(`SADD low${n} job`);
    const moved = a.ask(`SMOVE low${n} high${n} job`);
    const popLate = () =>
      b.ask(`PING`).then(() => b.ask(`EXISTS high${n}`)).then(() => b.ask(`SPOP low${n}`));
    const popped = await Promise.all([popLate(), readDuring(moved, () => c.ask(`SPOP high${n}`))]);
    return [...popped.flat(), await a.ask(`SPOP high${n}`)].filter((job) => job === "job").length !== 1;
  },
  async "during a RENAME, exactly one of its keys exists"([a, b], n) {
    await a.ask(`SET old${n} 1`);
    const counts = await readDuring(a.ask(`RENAME old${n} new${n}`), () => b.ask(`EXISTS old${n} new${n}`));
    return counts.some((count) => count !== 1);
  },
};

async function countWrong({ connect }: RedisScene, round: Round, count: number): Promise<number> {
  const clients = [await connect(0), await connect(1), await connect(2)] as const;
  let wrong = 0;
  for (let n = 0; n < count; n++) wrong += Number(await round(clients, n));
  return wrong;
}

/** Runs SMOVE or RENAME without isolation: first writes the destination, and then removes the source. */
async function moveInTwoSteps(client: CommandClient, { words, database }: KeyCommand): Promise<RedisReply> {
  const [name, source, destination, member] = words.map((word) => decodeUtf8(word));
  const lines = name === "SMOVE"
    ? [`SADD ${destination} ${member}`, `SREM ${source} ${member}`]
    : [`COPY ${source} ${destination}`, `DEL ${source}`];
  for (const line of lines) {
    const words = line.split(" ").map((word) => encodeUtf8(word));
    const command = findDataCommand(words)!;
    await runAtomically(client, [{ command, words, keys: keysOf(command, words), database }]);
  }
  return name === "SMOVE" ? 1 : "OK";
}

for (const [title, round] of Object.entries(ROUNDS)) {
  Deno.test(title, async () => assertEquals(await play((scene) => countWrong(scene, round, RACES)), 0));

  testWithSubstitutes(`planted bug: the commands run key by key; it is caught by: ${title}`, async () => {
    substitute(splittingModule, () => ({ prefersSplit: (_client, call) => call.keys.length > 1 }));
    substitute(keyByKeyModule, (original) => ({
      runKeyByKey: (client, call) =>
        isDivisible(call) ? original.runKeyByKey(client, call) : moveInTwoSteps(client, call),
    }));
    assert(await play((scene) => countWrong(scene, round, SHORT_RACES)) > 0);
  });
}

/** Two doctors may each leave only if the other stays. Each watches or reads the key that the other one writes. */
function leaveTogether(leave: (client: RedisClient, own: string, other: string) => Promise<unknown>): Round {
  return async ([a, b, c], n) => {
    await c.ask(`MSET ann${n} 1 bob${n} 1`);
    await Promise.all([leave(a, `ann${n}`, `bob${n}`), leave(b, `bob${n}`, `ann${n}`)]);
    return await c.ask(`EXISTS ann${n} bob${n}`) === 0;
  };
}

const WRITE_SKEWS: Readonly<Record<string, Round>> = {
  WATCH: leaveTogether(async (client, own, other) => {
    const [, isThere] = await client.pipeline([`WATCH ${other}`, `EXISTS ${other}`]);
    await client.pipeline(isThere ? ["MULTI", `DEL ${own}`, "EXEC"] : ["UNWATCH"]);
  }),
  "a script": leaveTogether((client, own, other) =>
    client.pipeline([[
      "EVAL",
      "if redis.call('get', ARGV[1]) then redis.call('del', KEYS[1]) end",
      "1",
      own,
      other,
    ]])
  ),
};

for (const [name, round] of Object.entries(WRITE_SKEWS)) {
  Deno.test(`with ${name}, a write depends on a key that is only read`, async () => {
    for (const nodes of [1, 5]) {
      assertEquals(await play((scene) => countWrong(scene, round, SHORT_RACES), nodes), 0);
    }
  });

  testWithSubstitutes(
    `planted bug: with ${name}, the keys that are only read are not validated`,
    async () => {
      substitute(attemptModule, () => ({ needsValidation: () => false }));
      assert(await play((scene) => countWrong(scene, round, SHORT_RACES)) > 0);
    },
  );
}

const LIMITER = "redis.call('incr', KEYS[2]) local n = redis.call('incr', KEYS[1]) " +
  "redis.call('publish', 'counted', n) return n";

Deno.test("fifty callers of one script on the same two keys all get their answers, and publish once each", () =>
  play(async ({ connect }) => {
    const listener = await connect(0);
    await listener.ask("SUBSCRIBE counted");
    const callers = await Promise.all(times(50, connect));
    const call = async (caller: RedisClient) =>
      (await caller.pipeline([["EVAL", LIMITER, "2", "a", "b"]]))[0];
    const replies = await Promise.all(
      callers.map(async (caller) => [await call(caller), await call(caller)]),
    );
    const expected = times(100, (n) => n + 1);
    assertEquals(replies.flat().map(Number).sort((a, b) => a - b), expected);
    const messages = await Array.fromAsync(
      expected,
      async () => Number((await listener.read() as Answer[])[2]),
    );
    assertEquals(messages.sort((a, b) => a - b), expected);
    assertEquals(await listener.ask("PING"), ["pong", ""]);
  }));

Deno.test("a script succeeds although other clients keep changing the keys that it reads and writes", () =>
  play(async ({ connect }) => {
    let isRunning = true;
    const counts = times(6, async (n) => {
      const writer = await connect(n);
      let count = 0;
      for (; isRunning; count++) {
        assertEquals(typeof await writer.ask(`INCR ${n % 2 ? "read" : "taken"}`), "number");
      }
      return n % 2 ? 0 : count;
    });
    const client = await connect(2);
    const take = "redis.call('get', KEYS[2]) return tonumber(redis.call('getdel', KEYS[1]) or 0)";
    let taken = 0;
    for (let round = 0; round < 20; round++) {
      taken += Number((await client.pipeline([["EVAL", take, "2", "taken", "read"]]))[0]);
    }
    isRunning = false;
    const added = (await Promise.all(counts)).reduce((sum, count) => sum + count);
    assertEquals(taken + Number(await client.ask("GET taken")), added);
  }));

testWithSubstitutes(
  "an MGET of 100 keys that others write 2,000 times a second succeeds, and writes nothing",
  () =>
    play(async ({ connect, sleep, world }) => {
      const keys = times(100, (n) => `k${n}`);
      const { random } = world.environment("test");
      let [isRunning, writeCount, otherWrites] = [true, 0, 0];
      substituteMethod(Leader.prototype, "add", (add) =>
        function (this: Leader, routed, done) {
          const { change } = routed;
          if (change.kind === "part" ? change.changes.length > 0 : change.kind !== "commands") otherWrites++;
          add.call(this, routed, done);
        });
      const written = times(40, async (n) => {
        const writer = await connect(n);
        for (; isRunning; writeCount++) await writer.ask(`INCR ${keys[random.integer(keys.length)]}`);
      });
      const reader = await connect(0);
      await sleep(100);
      const [startedAt, countBefore] = [world.now(), writeCount];
      for (let round = 0; round < 5; round++) {
        assertEquals((await reader.ask(`MGET ${keys.join(" ")}`) as Answer[]).length, keys.length);
      }
      const rate = 1_000 * (writeCount - countBefore) / (world.now() - startedAt);
      isRunning = false;
      await Promise.all(written);
      assert(rate >= 2_000, `there were only ${rate} writes a second`);
      assertEquals(otherWrites, 0);
    }),
);
