/** A transaction's times to live count from one time, and its age follows the clock. */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { holdStep, reach } from "../helpers/held_transactions.ts";
import { play, RACES, times } from "../helpers/redis_scene.ts";
import { nodeName, onStage, others } from "../helpers/stage.ts";

const HOUR_MS = 3_600_000;

Deno.test("all keys of a MULTI get the same expiry from the same time to live, whichever command sets it", () =>
  play(async ({ connect }) => {
    const connections = await Promise.all(times(3, connect));
    for (let race = 0; race < RACES; race++) {
      const keys = times(3, (n) => `${race}:${n}`);
      const redis = connections[race % 3]!;
      const replies = await redis.pipeline([
        "MULTI",
        `SET ${keys[0]} record EX 60`,
        `SADD ${keys[1]} member`,
        `EXPIRE ${keys[1]} 60`,
        ["EVAL", "redis.call('psetex', KEYS[1], 60000, 'x')", "1", keys[2]!],
        ...keys.map((key) => `PEXPIRETIME ${key}`),
        "EXEC",
      ]);
      const [first, ...rest] = (replies.at(-1) as number[]).slice(-3);
      assert(first! > 60_000);
      assertEquals(rest, [first, first]);
    }
  }));

Deno.test("all keys of a commit get the same expiry, even if one of them is prepared a second later", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const client = await stage.cluster.connect();
    using held = holdStep("prepare index");
    const committing = client.atomic()
      .set("record", 1, { ttlMs: 60_000 })
      .set("index", 1, { ttlMs: 60_000 })
      .increment("count", 1, { ttlMs: 60_000 })
      .commit({ timeoutMs: 30_000 });
    await reach(stage, held);
    await stage.sleep(900);
    held.isReleased = true;
    assert((await committing).isCommitted);
    const found = await client.getMany(["record", "index", "count"], { linearizable: true });
    const [first, ...rest] = found.map(({ expiresMs }) => expiresMs[0]);
    assertEquals([typeof first, ...rest], ["number", first, first]);
  }));

Deno.test("leaders of the previous protocol version get their parts without the time, and use their own", () => {
  const internals = (node: number) => ({ version: { major: 9, minor: node === 0 ? 3 : 2 } });
  return onStage({ nodes: 3, internals }, async ({ cluster }) => {
    const client = await cluster.connect({ to: [0] });
    const keys = times(12, (n) => `key${n}`);
    const begunMs = cluster.simulation!.wall();
    const all = keys.reduce((all, key) => all.set(key, 1, { ttlMs: 60_000 }), client.atomic());
    assert((await all.commit()).isCommitted);
    for (const { expiresMs } of await client.getMany(keys, { linearizable: true })) {
      assert(Math.abs(expiresMs[0]! - begunMs - 60_000) < 1_000);
    }
  });
});

Deno.test("a key that a MULTI has given a short time to live expires, although the MULTI has waited for longer", () =>
  play(async (scene) => {
    const redis = await scene.connect(0);
    using held = holdStep("prepare count");
    const running = redis.pipeline(["MULTI", "SET count 5 PX 200", "INCR count", "SET other 1", "EXEC"]);
    await reach(scene, held);
    await scene.sleep(400);
    held.isReleased = true;
    assertEquals((await running).at(-1), ["OK", 6, "OK"]);
    assertEquals(await redis.ask("EXISTS count"), 0);
  }));

Deno.test("after the clocks were an hour ahead, MGET and scripts succeed on busy keys", () =>
  play(async ({ world, sleep, connect }) => {
    const keys = times(8, (n) => `key${n}`);
    const reader = await connect(0);
    const writers = await Promise.all(times(keys.length, connect));
    const skew = (skewMs: number) => others(3).forEach((node) => world.clock(nodeName(node)).skewMs = skewMs);
    skew(HOUR_MS);
    await sleep(15_000);
    await reader.ask(`MGET ${keys.join(" ")}`);
    skew(0);
    await sleep(15_000);

    let isOver = false;
    const writing = writers.map(async (redis, at) => {
      while (!isOver) await redis.ask(`INCR ${keys[at]}`);
    });
    await sleep(50);
    const script = ["EVAL", "return redis.call('mget', unpack(KEYS))", `${keys.length}`, ...keys];
    const replies = [await reader.ask(`MGET ${keys.join(" ")}`), ...await reader.pipeline([script])];
    isOver = true;
    await Promise.all(writing);
    for (const reply of replies) assert(Array.isArray(reply) && reply.length === keys.length, `${reply}`);
  }));
