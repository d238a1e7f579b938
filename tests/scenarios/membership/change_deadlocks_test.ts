/**
 * Membership changes run one at a time, and a change waits for members that are down. When several members are lost,
 * the running change and the commands that replace or remove those members must not deadlock. Every scenario must end
 * with a healthy cluster that has all its keys.
 */

import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, type Stage, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { addressOf, type } from "../helpers/operator.ts";
import { fill, findKeys, kill } from "../helpers/disaster_recovery.ts";

const KEYS = Array.from({ length: 48 }, (_, index) => `key${index}`);
const KNOWN = `--known-cluster-node ${addressOf(0)}`;

const at = (index: number) => `--host ${nodeName(index)}.invalid -p ${3001 + index}`;
const replace = (old: number, by: number) => `denamo replace ${addressOf(old)} ${at(by)} ${KNOWN}`;
const remove = (old: number) => `denamo force-remove ${addressOf(old)} ${at(0)}`;
const join = (index: number) => `denamo join-cluster ${at(index)} ${KNOWN}`;
const leave = (index: number) => `denamo leave --no-wait ${at(index)}`;

/** Runs commands side by side. All must succeed within three minutes. */
async function succeed(stage: Stage, ...lines: string[]): Promise<void> {
  await Promise.all(lines.map(async (line) => {
    const late = stage.sleep(180_000).then(() => ({ code: -1, err: "it does not end" }));
    const { code, err } = await Promise.race([type(stage, 0, line), late]);
    assertEquals(code, 0, `${line}: ${err}`);
  }));
}

/** A paused node copies nothing, so a change lasts as it would with much data. */
async function pause({ cluster }: Stage, isPaused: boolean, ...indexes: number[]): Promise<void> {
  for (const index of indexes) {
    await using client = await cluster.connect({ to: [index] });
    await client.admin("background", { set: { maxBytesPerS: null, isPaused } });
  }
}

async function lose(stage: Stage, ...indexes: number[]): Promise<void> {
  kill(stage, ...indexes);
  for (const index of indexes) stage.world.disk(nodeName(index)).wipe();
  await stage.sleep(15_000);
}

/** Waits until the status advises a command, and returns its line. */
async function adviceOf(stage: Stage, command: string): Promise<string> {
  let line: string | undefined;
  await stage.until(async () => {
    const help = (await statusOf(stage, 0)).health.problems.flatMap(({ help }) => help);
    line = help.find((advice) => advice.command.startsWith(`denamo ${command}`))?.command;
    return line !== undefined;
  });
  return line!;
}

/** Plays a scenario on five members with data. It must end with a healthy cluster of `members` that has all keys. */
function scenario(members: number, play: (stage: Stage) => Promise<void>): Promise<void> {
  return onStageWithPast({ nodes: 5 }, async (stage) => {
    await fill(stage, KEYS);
    for (const spare of [5, 6]) await stage.cluster.start(spare);
    await play(stage);
    await stage.until(async () => {
      const status = await statusOf(stage, 0);
      return status.members === members && status.moves === null && status.health.problems.length === 0;
    });
    assertEquals(await findKeys(stage, KEYS), KEYS);
  });
}

for (
  const [name, members, first, ...rest] of [
    ["two replacements", 5, replace(3, 5), replace(4, 6)],
    ["a replacement and then a removal", 4, replace(3, 5), remove(4)],
    ["a removal and then a replacement", 4, remove(3), replace(4, 6)],
    ["two removals", 3, remove(3), remove(4)],
    ["a join, a replacement and a removal", 5, join(5), replace(3, 6), remove(4)],
  ] as const
) {
  Deno.test(`with two of five members lost, ${name} end, although the first change takes long`, () =>
    scenario(members, async (stage) => {
      await lose(stage, 3, 4);
      await pause(stage, true, 1, 2, 5);
      await succeed(stage, first);
      await Promise.all([
        succeed(stage, ...rest.map((line) => `${line} --wait`)),
        stage.sleep(25_000).then(() => pause(stage, false, 1, 2, 5)),
      ]);
    }));
}

Deno.test("two members that return empty take their old places at the same time", () =>
  scenario(5, async (stage) => {
    await lose(stage, 3, 4);
    for (const index of [3, 4]) await stage.cluster.start(index, { seeds: [addressOf(0)] });
    await succeed(stage, `${replace(3, 3)} --wait`, `${replace(4, 4)} --wait`);
  }));

Deno.test("only a valid replacement of a lost member makes a change give it up, and refusals say what to do", () =>
  scenario(5, async (stage) => {
    const errorOf = async (line: string) => (await type(stage, 0, line)).err;
    await pause(stage, true, 5);
    await succeed(stage, replace(2, 5));
    await lose(stage, 3, 4);
    for (const index of [3, 4]) await stage.cluster.start(index, { seeds: [addressOf(0)] });
    const { epoch } = await statusOf(stage, 0);
    assertMatch(await errorOf(replace(3, 4)), /is the address of member/);
    assertMatch(
      (await type(stage, 0, `${replace(3, 3)} --plan`)).out,
      /this plan assumes that it has finished/,
    );
    for (const line of [`${replace(1, 6)} --wait`, join(6), leave(1)]) {
      assertMatch(await errorOf(line), /waits for node[45]\S+ node[45]\S+ start, replace or force-remove/);
    }
    assertEquals((await statusOf(stage, 0)).epoch, epoch);
    assertMatch(await errorOf(replace(3, 3)), /no longer waits for this member.* waits for node5.* repeat/);
    assertMatch(JSON.stringify((await statusOf(stage, 0)).health), /node4\S+ is lost.*must be replaced/);
    await pause(stage, false, 5);
    await succeed(stage, `${replace(3, 3)} --wait`, `${replace(4, 4)} --wait`);
  }));

for (
  const [name, members, first, lost] of [
    ["a member that dies during another's leave", 5, leave(3), 4],
    ["a node that dies while it joins", 6, join(5), 5],
    ["a node that dies while it replaces a member", 5, replace(3, 5), 5],
  ] as const
) {
  Deno.test(`${name} can be replaced`, () =>
    scenario(members, async (stage) => {
      await pause(stage, true, lost);
      await succeed(stage, first);
      await lose(stage, lost);
      await succeed(stage, `${replace(lost, 6)} --wait`);
    }));
}

for (const command of ["replace", "force-remove"]) {
  Deno.test(`the ${command} that status advises works if a replacement at the old address is lost, too`, () =>
    scenario(5, async (stage) => {
      const startEmpty = () => stage.cluster.start(4, { seeds: [addressOf(0)] });
      await lose(stage, 4);
      await startEmpty();
      await pause(stage, true, 4);
      await succeed(stage, replace(4, 4));
      await lose(stage, 4);
      await startEmpty();
      await succeed(stage, `${await adviceOf(stage, command)} --wait`);
      if (command !== "replace") await succeed(stage, `${join(4)} --wait`);
    }));
}

Deno.test("replace cancels a leave after which two of four members would be lost", () =>
  scenario(5, async (stage) => {
    await pause(stage, true, 3, 4);
    await succeed(stage, leave(2));
    await lose(stage, 3, 4);
    await succeed(stage, `${replace(3, 5)} --wait`, `${replace(4, 6)} --wait`);
  }));

Deno.test("status advises to cancel a join that would move last copies to a lost node", () =>
  onStageWithPast({ nodes: 2, node: { quorum: { n: 1, r: 1, w: 1 } } }, async (stage) => {
    await fill(stage, KEYS);
    for (const spare of [2, 3]) await stage.cluster.start(spare);
    await pause(stage, true, 2);
    await succeed(stage, join(2));
    await lose(stage, 2);
    await type(stage, 0, replace(2, 3));
    await succeed(stage, await adviceOf(stage, "cancel"));
    await succeed(stage, `${join(3)} --wait`);
    assertEquals(await findKeys(stage, KEYS), KEYS);
  }));
