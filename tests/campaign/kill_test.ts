/** A small kill campaign for every engine, and campaigns that must notice planted bugs of the victims. */

import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { ENGINES, type TestedEngine } from "../../storage/testing/engines.ts";
import { DEFAULT_ENGINE } from "../../storage/engine/engines.ts";
import { IS_DAY } from "../day.ts";
import { killCampaign, killsOf } from "./kill_campaign.ts";
import type { VictimBug } from "./kill_victim.ts";
import { type SystemCall, whyNotTraced } from "./strace.ts";

const KILLS = 60;
/** Only about one kill in 25 hits a rename that replaces a file. A campaign ends at its first violation. */
const MAX_KILLS_FOR_BUG = 500;
const LANES = 4;

const obstacle = await whyNotTraced();
const isMissing = obstacle?.isMissing ?? false;
if (isMissing) tell(`skipped: ${obstacle!.why}`);

/** Print a line for the person who runs the tests. */
function tell(line: string): void {
  Deno.stderr.writeSync(new TextEncoder().encode(`\n  kill campaign: ${line}\n`));
}

for (const engine of IS_DAY ? [DEFAULT_ENGINE] : Object.keys(ENGINES) as TestedEngine[]) {
  Deno.test({
    name: `${engine}: processes are killed at ${KILLS} system calls, and no acknowledged write is lost`,
    ignore: isMissing,
    async fn() {
      assertEquals(obstacle, null);
      const totals = await killCampaign({ engine, kills: KILLS, lanes: LANES, seed: 1 });
      const byCall = [...totals.kills].map(([call, count]) => `${count} ${call}`).join(", ");
      tell(`${engine}: killed instead of ${byCall}; ${totals.done} acknowledgements checked`);
      assertEquals(totals.violations, []);
      assert(killsOf(totals) >= KILLS);
    },
  });
}

/** Planted bugs, and the system calls at which a kill reveals them. */
const PLANTED: readonly [VictimBug, readonly SystemCall[]][] = [
  ["acknowledges too early", ["pwrite", "fdatasync"]],
  ["deletes a file before replacing it", ["rename"]],
];

for (const [bug, calls] of IS_DAY ? PLANTED.slice(0, 1) : PLANTED) {
  Deno.test({
    name: `planted bug: the kill campaign detects a process that ${bug}`,
    ignore: isMissing,
    async fn() {
      assertEquals(obstacle, null);
      const { violations } = await killCampaign({
        engine: "memory",
        kills: MAX_KILLS_FOR_BUG,
        lanes: LANES,
        seed: 1,
        calls,
        bug,
      });
      assert(violations.length > 0);
    },
  });
}

if (!IS_DAY) {
  Deno.test({
    name:
      "killing a process does not reveal that it never syncs, because the page cache outlives the process",
    ignore: isMissing,
    async fn() {
      assertEquals(obstacle, null);
      const options = { engine: "memory", kills: 10, lanes: LANES, seed: 1, bug: "never syncs" } as const;
      assertEquals((await killCampaign(options)).violations, []);
    },
  });
}
