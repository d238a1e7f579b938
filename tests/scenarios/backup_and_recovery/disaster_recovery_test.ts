/**
 * After a majority of the members is lost, `denamo recover` makes a new cluster of the survivors. It must keep all data
 * that the survivors hold, change nothing if its preconditions are not met, and be safe to repeat after a crash. The
 * scenarios are defined in `tests/scenarios/helpers/disaster_recovery.ts`.
 */

import { ENGINES } from "../../../storage/engine/engines.ts";
import {
  recoverAmidJoin,
  recoverBesideLeftovers,
  recoverDamaged,
  recoverHints,
  recoverRounds,
  recoverTwoCopiesOnOneMachine,
  refuseBadReports,
  refuseRecovery,
  repeatAfterCrashes,
  returnOldMembers,
} from "../helpers/disaster_recovery.ts";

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

Deno.test(
  "recover merges two copies on one machine before it drops one of them",
  recoverTwoCopiesOnOneMachine,
);

Deno.test("recover keeps the sealed GC round, by which owners refuse older hints", recoverRounds);

for (const engine of ENGINES) {
  Deno.test(`recover can be repeated after a full disk, and after a power cut before each sync (${engine})`, () =>
    repeatAfterCrashes(engine));
}
