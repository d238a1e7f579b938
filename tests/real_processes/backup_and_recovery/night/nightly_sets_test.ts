// deno-lint-ignore-file no-console
/**
 * Five real nodes take backup sets beside transfers, each with a command of its own, as the machines' timers start
 * them. `BACKUP_SPREAD_MS=60000` lets the commands of the last set begin a minute apart.
 *
 * Times and failed transfers are only printed, because they depend on the machine's load. The simulated tests in
 * `tests/scenarios/backup_and_recovery/one_instant_test.ts` assert that a backup makes no transfer fail.
 */

import { Client } from "../../../../net/client/client.ts";
import { Node } from "../../../../net/server/node.ts";
import { RealClock } from "../../../../storage/env/real/clock.ts";
import { sleep } from "../../../../storage/env/sleep.ts";
import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import { readTotals, Tellers } from "../../../sim/backups/tellers.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { denamo, freePorts, Scratch, until } from "../../helpers/harness.ts";

const NODES = 5;
const SETS = 20;
const PARTITIONS = 16;
const SPREAD_MS = Number(Deno.env.get("BACKUP_SPREAD_MS") ?? 3_000);
const TELLER_PAUSE_MS = 100;

const clock = new RealClock();
const time = { now: () => clock.now(), sleep: (ms: number) => sleep(clock, ms) };

/** Takes a set beside transfers. Returns how many of them were acknowledged before the last command began. */
async function takeSet(fleet: Fleet, client: Client, number: number, directory: string) {
  const spreadMs = SPREAD_MS * (number + 1) / SETS;
  const tellers = new Tellers(Array(4).fill(client), time, TELLER_PAUSE_MS);
  let [before, slowestBeforeMs] = [0, 0];
  const ended = await Promise.all(fleet.places.map(async (place) => {
    await time.sleep(spreadMs * ((place + number) % NODES) / (NODES - 1));
    before = tellers.acknowledged;
    slowestBeforeMs = Math.max(slowestBeforeMs, tellers.slowestMs);
    tellers.slowestMs = 0;
    return await denamo(["backup", `${directory}/${place}`, "-p", `${fleet.ports[place]}`]);
  }));
  await tellers.stop();
  const { acknowledged, slowestMs, failures } = tellers;
  const codes = ended.map(({ code }) => code);
  console.log(
    `set ${number + 1}: ${spreadMs} ms apart, exit codes ${codes}, ${acknowledged} transfers, ` +
      `${failures.length} failed; the slowest took ${
        Math.round(slowestMs)
      } ms after the last command began, ` +
      `and ${Math.round(slowestBeforeMs)} ms before`,
  );
  // A starved member may cause hints or be left out, which is reported with code 8.
  assert(codes.every((code) => code === 0 || code === 8), ended.map(({ err }) => err).join("\n"));
  return { before, acknowledged };
}

/** Restores a set as a trial, starts its nodes in this process, and reads the totals. */
async function restoreAndRead(directory: string) {
  const { out, err } = await denamo(["restore", "--all", "--trial", directory, `${directory} restored`]);
  assertEquals(err, "");
  const { instant, members, risks } = JSON.parse(out);
  assert(instant !== null, risks.join("\n"));
  const paths: string[] = members.flatMap((member: { restored: boolean; path: string }) =>
    member.restored ? [member.path] : []
  );
  const ports = freePorts(paths.length);
  const seeds = ports.map((port) => `127.0.0.1:${port}`);
  await using nodes = new AsyncDisposableStack();
  for (const [index, path] of paths.entries()) {
    const storage = { path, reserveBytes: 0 };
    nodes.use(
      await Node.start({ port: ports[index]!, seeds, partitions: PARTITIONS, storage, logLevel: "silent" }),
    );
  }
  await using client = await Client.connect(seeds, { discover: false });
  return await until("the totals of the restored cluster", () => readTotals(client));
}

Deno.test("twenty sets whose commands begin at different times each restore to the right total", async () => {
  using scratch = new Scratch();
  const least: number[] = [];
  {
    await using fleet = await Fleet.start({ nodes: NODES, flags: ["--partitions", `${PARTITIONS}`] });
    await fleet.whole(({ moves }) => moves === null);
    await using client = await Client.connect(fleet.addresses());
    for (let number = 0, earlier = 0; number < SETS; number++) {
      const { before, acknowledged } = await takeSet(fleet, client, number, `${scratch.path}/${number}`);
      least.push(earlier + before);
      earlier += acknowledged;
    }
  }
  for (const [number, acknowledged] of least.entries()) {
    const { balance, transfers } = await restoreAndRead(`${scratch.path}/${number}`);
    console.log(
      `set ${number + 1}: balance ${balance}, ${transfers} transfers, at least ${acknowledged} expected`,
    );
    assertEquals(balance, 0);
    assert(transfers >= acknowledged);
  }
});
