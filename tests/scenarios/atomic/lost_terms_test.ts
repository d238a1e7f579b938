/**
 * Tests atomic changes after most owners of a partition have lost its latest term (the leader's promise, as in Raft)
 * through disaster recovery, a restore or a forced removal. A hint that was written in the lost term must not undo a
 * change that is acknowledged later. The scenarios are in `tests/scenarios/helpers/lost_terms.ts`.
 */

import * as termModule from "../../../actors/dynamo/atomic/term.ts";
import { NO_TERM } from "../../../actors/dynamo/object/winner.ts";
import { Partitions } from "../../../actors/replica_store/partitions.ts";
import { assertRejects } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { afterForceRemove, afterRecover, afterRestore, UNDONE } from "../helpers/lost_terms.ts";

Deno.test(
  "after recover, an old hint undoes no new change, even if the survivor's clock is behind",
  afterRecover,
);

Deno.test(
  "after two owners are restored, an old hint undoes no change of a leader that was cut off",
  afterRestore,
);

Deno.test(
  "after two owners are removed by force, an old hint undoes no change of a leader that was cut off",
  afterForceRemove,
);

testWithSubstitutes("planted bug: terms count from 1, and a hint undoes a change", async () => {
  substitute(termModule, () => ({ minTermAt: () => NO_TERM }));
  for (const scenario of [afterRecover, afterRestore, afterForceRemove]) {
    await assertRejects(scenario, Error, UNDONE);
  }
});

testWithSubstitutes(
  "planted bug: a backfilled copy keeps the old leader's term, and a hint undoes a change",
  async () => {
    substituteMethod(Partitions.prototype, "mayHaveLostTerm", () => () => false);
    for (const scenario of [afterRestore, afterForceRemove]) await assertRejects(scenario, Error, UNDONE);
  },
);
