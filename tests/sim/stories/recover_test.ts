/** `denamo recover` makes a new cluster of the survivors of a lost majority. */

import { ENGINES } from "../../../storage/engine/engines.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { failureOf, machine, onStage, statusOf } from "../stage.ts";
import { addressOf, type } from "./operator.ts";
import {
  fill,
  findKeys,
  KEYS,
  kill,
  recoverAmidJoin,
  recoverBesideLeftovers,
  recoverDamaged,
  recoverHints,
  recoverRounds,
  recoverWithout,
  refuseBadReports,
  refuseRecovery,
  repeatAfterCrashes,
  returnOldMembers,
} from "./recover.ts";

Deno.test(
  "recover changes nothing while a lost member answers, a name is wrong, or the operator has not agreed",
  refuseRecovery,
);

Deno.test("recover refuses a report that is stale or damaged", refuseBadReports);

Deno.test(
  "writes that survive only as hints for lost members are there after recover, also after a GC round",
  recoverHints,
);

Deno.test(
  "recover names the partitions without a copy, and ignores a survivor's leftovers of them",
  recoverBesideLeftovers,
);

Deno.test("a damaged survivor keeps the readable keys of which it has the last copy", recoverDamaged);

Deno.test(
  "recover merges the half-moved copies of a join, although a survivor has missed its ring",
  recoverAmidJoin,
);

Deno.test(
  "old members that return at the addresses of its seeds cannot disturb a recovered cluster",
  returnOldMembers,
);

Deno.test("recover keeps the sealed GC round, by which owners refuse older hints", recoverRounds);

for (const isWritten of [false, true]) {
  const outcome = isWritten ? "refuses further writes" : "joins it";
  Deno.test(`a rebuilt first seed that has started before the only survivor ${outcome}`, () =>
    onStage({ nodes: 3 }, async (stage) => {
      const { cluster, world, sleep, until } = stage;
      const seeds = [1, 2, 0].map(addressOf);
      await fill(stage);
      kill(stage, 0, 1, 2);
      assertEquals((await type(stage, 0, recoverWithout(1, 2))).code, 0);
      world.disk(machine(1)).wipe();
      await cluster.start(1, { seeds });
      await sleep(5_000);
      await using client = await cluster.connect({ to: [1] });
      if (isWritten) await client.put("stray", "value");
      await cluster.start(0, { seeds });
      if (isWritten) {
        await until(async () => /holds 1 key/.test((await statusOf(stage, 1)).verdict.problems[0]!.message));
        assertEquals((await failureOf(client.put("more", "value"))).code, "unavailable");
      } else await until(async () => (await statusOf(stage, 0)).members === 2);
      assertEquals(await findKeys(stage), KEYS);
    }));
}

for (const engine of ENGINES) {
  Deno.test(`recover can be repeated after a full disk, and after a power cut before each sync (${engine})`, () =>
    repeatAfterCrashes(engine));
}
