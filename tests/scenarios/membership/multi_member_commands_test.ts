/**
 * Runs the CLI commands that change several members at once, such as `leave --machine` and `rebalance`. They must ask
 * for confirmation before they give up several copies of a partition, and with `--wait` they must report success only
 * if the change has completed.
 */

import { flagsFor } from "../../../actors/admin/advice.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";
import { type } from "../helpers/operator.ts";

const HOSTS = ["a", "b", "c", "d", "d"];
const KEYS = Array.from({ length: 24 }, (_, index) => `key${index}`);
const addressOf = (index: number) => `${HOSTS[index]}.invalid:${3001 + index}`;
const KNOWN = `--known-cluster-node ${addressOf(0)}`;

function at(stage: Stage, index: number, command: string) {
  return type(stage, 9, `denamo ${command} ${flagsFor(addressOf(index))}`);
}

/** Runs a command that must succeed, and returns its standard error. */
async function succeed(stage: Stage, index: number, command: string): Promise<string> {
  const { code, err } = await at(stage, index, command);
  assertEquals(code, 0, `${command}: ${err}`);
  return err;
}

async function lose({ cluster, world, sleep }: Stage, ...indexes: number[]): Promise<void> {
  for (const index of indexes) {
    cluster.kill(index);
    world.disk(nodeName(index)).wipe();
  }
  await sleep(20_000);
}

/** Plays on `nodes` members with data. In the end there must be `members`, and all keys. */
function scenario(nodes: number, members: number, play: (stage: Stage) => Promise<void>): Promise<void> {
  return onStage({ nodes, hosts: HOSTS, zones: HOSTS }, async (stage) => {
    await using client = await stage.cluster.connect({ to: [0] });
    for (const key of KEYS) await client.put(key, key, { w: Math.min(nodes, 3) });
    await play(stage);
    await stage.until(async () => (await statusOf(stage, 0)).members === members);
    for (const key of KEYS) assertEquals((await client.get(key)).values.length, 1);
  });
}

async function joinStaged(stage: Stage): Promise<void> {
  for (const index of [3, 4]) {
    await stage.cluster.start(index, { staged: true });
    assertMatch(await succeed(stage, index, `join-cluster ${KNOWN} --wait`), /staged: .* denamo rebalance/);
  }
}

for (const [asked, who] of [[0, "stays"], [3, "leaves, too"]] as const) {
  Deno.test(`leave --machine --wait lists the members and waits for all, if the asked node ${who}`, () =>
    scenario(5, 3, async (stage) => {
      assertMatch(
        (await at(stage, asked, "leave --machine d.invalid --plan")).out,
        /"members":3|have 3 members/,
      );
      const listed = await succeed(stage, asked, "leave --machine d.invalid --wait");
      assertMatch(listed, /^2 members to leave:\n.*d.invalid:3004.*\n.*d.invalid:3005/);
    }));
}

Deno.test("leave --wait fails if one of the members is removed by force instead of handing over its data", () =>
  scenario(5, 3, async (stage) => {
    await succeed(stage, 0, "background --pause");
    const left = at(stage, 0, `leave ${addressOf(3)} ${addressOf(4)} --wait`);
    await stage.until(async () => (await statusOf(stage, 0)).moves !== null);
    await succeed(stage, 0, `force-remove ${addressOf(4)} --alive`);
    await succeed(stage, 0, "background --resume");
    assertMatch((await left).err, /d.invalid:3005 has not left.*keep its directory/);
  }));

Deno.test("force-remove --machine needs no confirmation if the machine has one copy of each partition", () =>
  scenario(5, 3, async (stage) => {
    assertMatch(
      (await at(stage, 0, "force-remove --machine d")).err,
      /no member runs on d; the machines are a.inv/,
    );
    assertMatch((await at(stage, 0, "force-remove --machine d.invalid")).err, /seems to be alive/);
    await lose(stage, 3, 4);
    assertMatch(await succeed(stage, 0, "force-remove --machine d.invalid --wait"), /^2 members to remove/);
  }));

Deno.test("force-remove of two copies of a partition goes ahead when the operator answers yes", () =>
  scenario(5, 3, async (stage) => {
    await lose(stage, 2, 3);
    await succeed(stage, 0, `force-remove ${addressOf(2)} ${addressOf(3)} --wait`);
  }));

Deno.test("staged members are healthy, and wait for a rebalance, whose --wait fails if it is cancelled", () =>
  scenario(3, 5, async (stage) => {
    await joinStaged(stage);
    await stage.sleep(10_000);
    for (const index of [0, 3]) {
      const { staged, health } = await statusOf(stage, index);
      assertEquals([staged, health.problems], [[addressOf(3), addressOf(4)], []]);
    }
    await succeed(stage, 3, "background --pause");
    const cancelled = at(stage, 0, "rebalance --wait");
    await stage.until(async () => (await statusOf(stage, 0)).moves !== null);
    await succeed(stage, 0, "cancel");
    assertMatch((await cancelled).err, /the membership change was cancelled/);
    await succeed(stage, 3, "background --resume");
    await succeed(stage, 0, "rebalance --wait");
    assertEquals((await statusOf(stage, 0)).staged, undefined);
  }));

Deno.test("leave --wait confirms the departure of staged members, which have nothing to hand over", () =>
  scenario(3, 3, async (stage) => {
    await joinStaged(stage);
    await succeed(stage, 0, "leave --machine d.invalid --wait");
  }));

Deno.test("several replace --wait share one change, and repeating one at the old address does no harm", () =>
  scenario(5, 5, async (stage) => {
    await lose(stage, 3, 4);
    const replace = (index: number, flags = "") =>
      succeed(stage, index, `replace ${addressOf(index)} ${KNOWN}${flags}`);
    for (const index of [3, 4]) {
      await stage.cluster.start(index);
      await succeed(stage, index, "background --pause");
    }
    const replaced = Promise.all([replace(3, " --wait"), replace(4, " --wait")]);
    await stage.until(async () => (await statusOf(stage, 0)).moves?.joining.length === 2);
    await replace(3);
    for (const index of [3, 4]) await succeed(stage, index, "background --resume");
    await replaced;
  }));

for (const [successor, where] of [[2, "the old"], [3, "a new"]] as const) {
  Deno.test(`the same replace command works again after the replacement at ${where} address was wiped`, () =>
    scenario(3, 3, async (stage) => {
      await lose(stage, 2);
      await stage.cluster.start(successor);
      await succeed(stage, successor, "background --pause");
      await succeed(stage, successor, `replace ${addressOf(2)} ${KNOWN}`);
      await lose(stage, successor);
      const advice = (await statusOf(stage, 0)).health.problems.flatMap(({ help }) => help);
      assertEquals(advice.filter(({ command }) => command.includes("recover")), []);
      await stage.cluster.start(successor);
      await succeed(stage, successor, `replace ${addressOf(2)} ${KNOWN} --wait`);
      assertEquals((await statusOf(stage, successor)).alive, 3);
    }));
}

Deno.test("two members keep serving after the loss of two staged ones, and can remove them", () =>
  scenario(2, 2, async (stage) => {
    await stage.cluster.start(2);
    await joinStaged(stage);
    await lose(stage, 3, 4);
    await succeed(stage, 0, "health");
    await succeed(stage, 0, "force-remove --machine d.invalid --wait");
  }));
