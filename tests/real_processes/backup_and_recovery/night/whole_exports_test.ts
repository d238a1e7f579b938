/**
 * Exports 100,000 accounts from five real nodes, while transactions move money and rename accounts, and a shared
 * ioredis connection pipelines commands on single keys. `EXPORT_ROUNDS` sets the number of exports.
 */

import { Client } from "../../../../mod.ts";
import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import { say } from "../../../bench/bench_cluster.ts";
import { BALANCE, summarize, valuesOfCommands, valuesOfLines } from "../../../scenarios/helpers/busy_bank.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { denamo, Scratch, sleep } from "../../helpers/harness.ts";
import { connect } from "../../helpers/real_redis.ts";

const ACCOUNTS = 100_000;
const ROUNDS = Number(Deno.env.get("EXPORT_ROUNDS") ?? 2);
const PATIENT = { timeoutMs: 60_000 };
/** Each writer is idle for this long between two calls, so that the export gets a share of the machine. */
const IDLE_MS = 50;

Deno.test("exports of 100,000 keys have the right total beside transfers, renames and pipelines", async () => {
  await using fleet = await Fleet.start({ nodes: 5, hasRedis: true });
  await using client = await Client.connect(fleet.addresses());
  using scratch = new Scratch();
  const redis = await connect(fleet.redisPorts[1]!);
  using _ = { [Symbol.dispose]: () => redis.disconnect() };
  let name = "bank:renamed:0";
  const accounts = Array.from({ length: ACCOUNTS - 1 }, (_, n) => `bank:${n}`);
  await client.setMany([...accounts, name].map((key) => [key, BALANCE]), PATIENT);

  let isOver = false;
  const round = { commits: 0, commands: 0, slowestMs: 0 };
  const repeat = async (counter: "commits" | "commands", write: () => Promise<unknown>) => {
    while (!isOver) {
      const begunAt = performance.now();
      await write();
      round.slowestMs = Math.max(round.slowestMs, performance.now() - begunAt);
      round[counter]++;
      await sleep(IDLE_MS);
    }
  };
  const pick = () => accounts[Math.floor(Math.random() * accounts.length)]!;
  const pay = () => client.atomic().increment(pick(), -1).increment(pick(), 1).commit(PATIENT);
  const rename = async () => {
    const next = `bank:renamed:${crypto.randomUUID()}`;
    await client.atomic().delete(name).set(next, BALANCE).commit(PATIENT);
    name = next;
  };
  // These commands write keys of the export, but leave the balances as they are.
  const pipeline = () => Promise.all(Array.from({ length: 10 }, () => redis.incrby(pick(), 0)));
  const writers = Promise.all([
    ...Array.from({ length: 4 }, () => repeat("commits", pay)),
    repeat("commits", rename),
    repeat("commands", pipeline),
  ]);
  const exportAll = async () => {
    for (let n = 0; n < ROUNDS; n++) {
      Object.assign(round, { commits: 0, commands: 0, slowestMs: 0 });
      const [format, path] = [n % 2 === 0 ? "jsonl" : "redis", `${scratch.path}/${n}`];
      const { code, err } = await denamo(["export", path, "--format", format, "-p", `${fleet.ports[n % 5]}`]);
      const values = (format === "jsonl" ? valuesOfLines : valuesOfCommands)(Deno.readTextFileSync(path));
      assertEquals([code, summarize(values)], [0, { keys: ACCOUNTS, total: ACCOUNTS * BALANCE }], err);
      assert(round.commits > 0 && round.commands > 0);
      say(
        `${format}: ${round.commits} commits, ${round.commands} pipelines, slowest ${
          Math.round(round.slowestMs)
        } ms`,
      );
    }
  };
  await Promise.all([writers, exportAll().finally(() => isOver = true)]);
});
