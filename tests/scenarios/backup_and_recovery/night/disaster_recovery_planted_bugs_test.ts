/**
 * Checks that the scenarios of `tests/scenarios/backup_and_recovery/disaster_recovery_test.ts` can detect bugs. Each
 * test plants a bug that breaks one safety property of `denamo recover`, and the corresponding scenario must then fail.
 */

import * as joinModule from "../../../../actors/admin/join.ts";
import { NO_ROUNDS } from "../../../../actors/dynamo/recovery/gc_rounds.ts";
import * as survivorsModule from "../../../../actors/dynamo/recovery/survivors.ts";
import * as trustModule from "../../../../actors/dynamo/recovery/trust.ts";
import * as ownershipModule from "../../../../actors/dynamo/ring/ownership.ts";
import type { Ring } from "../../../../actors/dynamo/ring/ring.ts";
import * as recoverModule from "../../../../actors/node/offline/recover.ts";
import * as reportsModule from "../../../../actors/node/offline/survivor_reports.ts";
import { diskWith } from "../../../../storage/env/wrapped_disk.ts";
import { assertMatch, assertRejects } from "../../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteIn,
  testWithSubstitutes,
} from "../../../../storage/util/testing/substitute.ts";
import * as scenarios from "../../helpers/disaster_recovery.ts";

type Plan = survivorsModule.RecoveryPlan;

function changePlan(change: (plan: Plan, old: Ring) => Partial<Plan>): void {
  substitute(survivorsModule, (original) => ({
    planRecovery(reports, lost) {
      const plan = original.planRecovery(reports, lost);
      return plan.ok ? { ...plan, ...change(plan, reports[0]!.ring) } : plan;
    },
  }));
}

const MISSING_KEY = /\+ +"\S*key\d+/;

const BUGS: readonly { name: string; plant(): void; scenario(): Promise<void>; symptom: RegExp }[] = [{
  name: "does not ask whether the lost members answer",
  plant: () => changePlan(() => ({ lost: [] })),
  scenario: scenarios.refuseRecovery,
  symptom: /to match: .*still answers/,
}, {
  name: "does not compare a survivor with its saved report",
  plant() {
    const { readReports } = reportsModule;
    substitute(recoverModule, (original) => ({
      agreeOnPlan(tools, own, options) {
        substituteIn("offline/recover.ts", reportsModule, {
          readReports: (...given) =>
            readReports(...given).map((report) => report.node === own.node ? own : report),
        });
        return original.agreeOnPlan(tools, own, options);
      },
    }));
  },
  scenario: scenarios.refuseBadReports,
  symptom: /to match: .*has changed since its report/,
}, {
  name: "keeps the id of the old cluster",
  plant: () => changePlan(({ ring }, { clusterId }) => ({ ring: { ...ring, clusterId } })),
  scenario: scenarios.returnOldMembers,
  symptom: /node2\S+ refused the connection/, // the old member has taken the new ring, and has ended
}, {
  name: "leaves a survivor that takes the old members for its cluster",
  plant: () => substitute(joinModule, () => ({ isFormerCluster: () => false })),
  scenario: scenarios.returnOldMembers,
  symptom: /node1\S+ this node serves no keys/,
}, {
  name: "lets a copy count before it is merged",
  plant: () => substitute(trustModule, (original) => ({ asSurvivor: () => original.asSurvivor(1) })),
  scenario: scenarios.recoverTwoCopiesOnOneMachine,
  symptom: MISSING_KEY,
}, {
  name: "forgets the survivors that hold a partition without owning it",
  plant: () => changePlan(({ ring }) => ({ ring: { ...ring, change: null } })),
  scenario: scenarios.recoverTwoCopiesOnOneMachine,
  symptom: MISSING_KEY,
}, {
  name: "keeps the leftovers of other partitions",
  plant: () => substituteIn("offline/recover.ts", ownershipModule, { mayDrop: () => false }),
  scenario: scenarios.recoverBesideLeftovers,
  symptom: /- +"key\d+/,
}, {
  name: "begins the GC rounds anew",
  plant: () => changePlan(() => ({ rounds: NO_ROUNDS })),
  scenario: scenarios.recoverRounds,
  symptom: /the sealed round has gone back/,
}, {
  name: "does not sync its directories",
  plant: () =>
    substitute(recoverModule, (original) => ({
      applyPlan: (tools, ...rest) =>
        original.applyPlan(
          { ...tools, disk: diskWith(tools.disk, { syncDirectory: async () => {} }) },
          ...rest,
        ),
    })),
  scenario: () => scenarios.repeatAfterCrashes("memory"),
  // The kept state, by which a repeated command knows that it is done, is gone or has lost its journal.
  symptom: /is not a member|before-recovery-\w+ cannot be read/,
}];

for (const { name, plant, scenario, symptom } of BUGS) {
  testWithSubstitutes(`planted bug: recover ${name}`, async () => {
    plant();
    assertMatch((await assertRejects(scenario, Error)).message, symptom);
  });
}
