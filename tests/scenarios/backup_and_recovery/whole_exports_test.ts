/** Tests that an export has each transaction wholly or not at all, or else says why not, with exit code 8. */

import { Rereader } from "../../../actors/kv/rereader.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { PROTOCOL_VERSION } from "../../../storage/util/protocol_version.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { BusyBank, exportWith, summarize, valuesOfCommands, valuesOfLines } from "../helpers/busy_bank.ts";
import { transfer } from "../helpers/held_transactions.ts";
import { play, times } from "../helpers/redis_scene.ts";
import { onStage, type Stage } from "../helpers/stage.ts";

const BANK = { accounts: 200 };

async function exportFrom(stage: Stage, ...words: string[]) {
  return await exportWith(stage, await stage.cluster.connect({ to: [0], discover: false }), ...words);
}

/** Exports to a file, and runs `event` when the export reads its first value. */
async function exportAround(stage: Stage, event: () => Promise<unknown>) {
  const client = await stage.cluster.connect({ to: [0], discover: false });
  const get = client.get.bind(client);
  let happening: Promise<unknown> | undefined;
  const getLater: Client["get"] = (...given) => (happening ??= event()).then(() => get(...given));
  return await exportWith(stage, Object.assign(client, { get: getLater }), "file");
}

for (const nodes of [1, 5]) {
  Deno.test(`on ${nodes} nodes, an export beside transfers and renames is whole in both formats`, () =>
    onStage({ nodes }, async (stage) => {
      const bank = await new BusyBank(stage, await stage.cluster.connect(), BANK).start();
      for (let round = 0; round < 3; round++) {
        const json = await exportFrom(stage, "file", "--json");
        assertEquals([json.code, summarize(valuesOfLines(json.file))], [0, bank.whole], json.err);
        const { keys } = bank.whole;
        assertEquals(JSON.parse(json.out), { keys, values: keys, sizeBytes: json.file.length });
        const redis = await exportFrom(stage, "file", "--format", "redis");
        assertEquals([redis.code, summarize(valuesOfCommands(redis.file))], [0, bank.whole], redis.err);
      }
      await bank.stop();
      assertEquals(bank.failures, []);
    }));
}

Deno.test("planted bug: an export that skips its last pass is torn", () =>
  onStage({}, async (stage) => {
    using _ = replacementScope();
    replaceMethod(Rereader.prototype, "finish", (finish) =>
      function (this: Rereader, read, limits) {
        return finish.call(this, read, { ...limits, maxPasses: 1 }).then(() => "whole");
      });
    const bank = await new BusyBank(stage, await stage.cluster.connect(), BANK).start();
    let torn = 0;
    for (let round = 0; round < 6; round++) {
      torn += Number(
        summarize(valuesOfLines((await exportFrom(stage, "file")).file)).total !== bank.whole.total,
      );
    }
    await bank.stop();
    assert(torn > 0);
  }));

Deno.test("JSON in a pipe exits 8 beside transactions on its prefix, and 0 beside others", () =>
  onStage({}, async (stage) => {
    const client = await stage.cluster.connect();
    await transfer(client, "calm:a", "calm:b");
    const bank = await new BusyBank(stage, client, BANK).start();
    const { code, err } = await exportFrom(stage);
    assertEquals(code, 8);
    assertMatch(err, /standard output cannot be taken back.*denamo export FILE/);
    assertEquals((await exportFrom(stage, "--prefix", "calm:")).code, 0);
    await bank.stop();
  }));

Deno.test("pipelines of single keys, which run as transactions, never make an export in a pipe exit 8", () =>
  play(async (scene) => {
    const redis = await scene.connect(1);
    const commits = async () => {
      await using client = await scene.cluster.connect({ to: [1], discover: false });
      return (await client.admin("status", {})).coordinator!.transactions!.committed;
    };
    let isOver = false;
    const writing = (async () => {
      while (!isOver) await redis.pipeline(times(40, (n) => n % 2 ? `INCR k${n}` : `EXPIRE k${n + 1} 100`));
    })();
    await scene.sleep(200);
    const before = await commits();
    for (let round = 0; round < 10; round++) assertEquals((await exportFrom(scene)).code, 0);
    assert(await commits() > before, "the pipelines have formed no group");
    isOver = true;
    await writing;
  }));

Deno.test("an export stays whole if one owner restarts, and exits 8 if two do, unless all keys are plain", () =>
  onStage({}, async (stage) => {
    const { cluster, sleep } = stage;
    const restart = (...indexes: number[]) => async () => {
      for (const index of indexes) {
        await cluster.stop(index);
        await cluster.start(index);
        await sleep(2_000);
      }
    };
    const client = await cluster.connect();
    await client.set("bank:plain", 0);
    assertEquals((await exportAround(stage, restart(1, 2))).code, 0);
    await client.delete("bank:plain");
    const bank = await new BusyBank(stage, client, { idleMs: 50 }).start();
    const whole = await exportAround(stage, restart(1));
    assertEquals([whole.code, summarize(valuesOfLines(whole.file))], [0, bank.whole], whole.err);
    await bank.stop();
    const { code, err } = await exportAround(stage, restart(1, 2));
    assertEquals(code, 8);
    assertMatch(err, /several members have restarted/);
  }));

Deno.test("while a member runs 0.3.0, pages work, and an export reports the risk", () => {
  const old = { ...PROTOCOL_VERSION, minor: 2 };
  return onStage({ internals: (index) => index === 2 ? { version: old } : {} }, async (stage) => {
    const client = await stage.cluster.connect({ to: [0], discover: false });
    await transfer(client);
    assertEquals((await Array.fromAsync(client.list({ prefix: "" }))).length, 2);
    const { code, file, err } = await exportFrom(stage, "file");
    assertEquals([code, valuesOfLines(file).length], [8, 2]);
    assertMatch(err, /a member still runs 0\.3\.0/);
  });
});
