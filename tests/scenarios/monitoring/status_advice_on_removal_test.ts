/**
 * Removing a member can leave too few machines, or more data than the remaining disks can hold. `status` must then
 * advise a remedy that works, such as replacing the member or cancelling the removal.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { type Stage, statusOf } from "../helpers/stage.ts";
import { Machines } from "../helpers/multi_node_machines.ts";
import { type } from "../helpers/operator.ts";

/** The files of a store must fit into the reserve, or a full disk cannot be compacted. */
const RESERVE_BYTES = 4 * 2 ** 20;

/** Returns the first command of this name that `status` advises. */
async function findAdvice(stage: Stage, name: string): Promise<string | undefined> {
  const { health: { problems } } = await statusOf(stage, 0);
  const commands = problems.flatMap(({ help }) => help.map(({ command }) => command));
  return commands.find((command) => command.startsWith(`denamo ${name} `));
}

Deno.test("for one lost machine of three, `status` advises a replacement and no removal", () =>
  Machines.play({ layout: "abcabc" }, async (stage, machines) => {
    await machines.lose(...machines.on("c"));
    assert(await findAdvice(stage, "replace"));
    assertEquals(await findAdvice(stage, "force-remove"), undefined);
  }));

for (const kind of ["leave", "forceRemove"] as const) {
  Deno.test(`if a ${kind} fills the disks, \`status\` advises \`cancel\`, after which writes succeed`, () =>
    Machines.play(
      { layout: "abcd", node: { storage: { reserveBytes: RESERVE_BYTES } } },
      async (stage, machines) => {
        await using client = await stage.cluster.connect({ to: [0] });
        const { random } = stage.world;
        for (let key = 0; key < 200; key++) await client.put(`key ${key}`, random.bytes(60_000));
        await stage.sleep(2_000);
        for (const name of "abc") machines.disk(name).sizeBytes = machines.disk(name).usedBytes / 0.9;
        const request = { ids: machines.idsOf([3]), confirmed: true };
        if (kind === "forceRemove") await machines.lose(3);
        await machines.succeed(kind, kind === "leave" ? request : { ...request, alive: false });
        await stage.sleep(20_000);
        const cancel = await findAdvice(stage, "cancel");
        assertMatch(cancel ?? "", /--host a.invalid/);
        assertEquals((await type(stage, 0, cancel!)).code, 0);
        await stage.until(async () => (await statusOf(stage, 0)).moves === null);
        await stage.sleep(10_000);
        for (let key = 0; key < 20; key++) await client.put(`later ${key}`, random.bytes(5_000));
      },
    ));
}

Deno.test("if the disks stay full after a cancelled force-remove, `status` advises `replace` and `rebalance`, which help", () =>
  Machines.play(
    { layout: "aabbccdd", node: { storage: { reserveBytes: RESERVE_BYTES } } },
    async (stage, machines) => {
      await using client = await stage.cluster.connect({ to: [0] });
      const write = async (prefix: string, count: number) => {
        for (let key = 0; key < count; key++) {
          await client.set(`${prefix} ${key}`, stage.world.random.bytes(16_000));
        }
      };
      await write("key", 128);
      for (const name of "abc") machines.disk(name).sizeBytes = machines.disk(name).usedBytes + 400_000;
      const ids = await machines.lose(6, 7);
      await machines.succeed("forceRemove", { ids, alive: false, confirmed: true });
      await stage.sleep(10_000);
      assertEquals((await type(stage, 0, (await findAdvice(stage, "cancel"))!)).code, 0);
      await stage.sleep(5_000);
      await assertRejects(() => write("later", 12));

      assertEquals(await findAdvice(stage, "force-remove"), undefined);
      assert(await findAdvice(stage, "replace"));
      for (const [at, id] of ids.entries()) {
        await machines.start(6 + at);
        await machines.replace(id, 6 + at);
      }
      await machines.untilAtRest(8);
      const { code, err } = await type(stage, 0, (await findAdvice(stage, "rebalance"))!, "no");
      assertEquals(code, 0, err);
      await machines.untilAtRest(8);
      await stage.sleep(5_000);
      await write("later", 12);
      assertEquals(await findAdvice(stage, "rebalance"), undefined);
    },
  ));
