/** Backups race with transfers. Each round backs the cluster up, destroys it, and continues with the restored one. */

import { removeTree } from "../../../actors/node/directories.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { IS_DAY } from "../../day.ts";
import { assertTotals, backUpMember, restoreMembers, startTellers } from "../helpers/backup_sets.ts";
import { nodeName, onStage, others } from "../helpers/stage.ts";

const [SEEDS, ROUNDS] = IS_DAY ? [1, 3] : [30, 10];
const ALL = others(5);
const JITTER_MS = 30;

for (let seed = 1; seed <= SEEDS; seed++) {
  Deno.test(`sets whose commands begin with jitter beside transfers restore to the right total (seed ${seed})`, () =>
    onStage({ nodes: ALL.length, seed }, async (stage) => {
      const random = stage.world.random.fork("jitter");
      for (let round = 0; round < ROUNDS; round++) {
        const tellers = await startTellers(stage, [0, 1, 2], 5);
        await stage.sleep(JITTER_MS);
        const before = tellers.acknowledged;
        const said = await Promise.all(ALL.map(async (index) => {
          await stage.sleep(random.integer(JITTER_MS));
          return await backUpMember(stage, index);
        }));
        await tellers.stop();
        await restoreMembers(stage, ALL);
        await assertTotals(stage, before);
        assertEquals([said, tellers.failures], [ALL.map(() => "0"), []]);
        for (const index of ALL) {
          await removeTree(stage.world.environment(nodeName(index)).disk, "/set");
        }
      }
    }));
}
