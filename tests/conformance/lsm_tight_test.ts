/** The lsm engine with little free space: it flushes one memtable at a time, compacts in steps, and purges tables. */

import { openLsmEngine } from "../../storage/lsm/engine.ts";
import { TINY } from "../../storage/lsm/testing/tiny.ts";
import { CONTRACT } from "../../storage/testing/contract.ts";
import { ENGINES } from "../../storage/testing/engines.ts";
import { FAULTS } from "../../storage/testing/faults.ts";
import type { EngineSubject } from "../../storage/testing/subject.ts";
import { simulatedWorld } from "../../storage/testing/worlds.ts";

const TIGHT: EngineSubject = {
  ...ENGINES.lsm,
  open: (place) =>
    openLsmEngine({ ...place, ...TINY, manifestBytes: 4096, flushBytes: 512, spareBytes: () => 0 }),
};

// The other checks of faults take minutes, and `lsm_test.ts` runs them with the same files and logs.
const CRASHES = Object.entries(FAULTS).filter(([name]) => /^random crashes,|^FAULTS (36|43)/.test(name));

for (const [name, check] of [...Object.entries(CONTRACT), ...CRASHES]) {
  Deno.test(`the engine lsm with little free space: ${name}`, () => check(TIGHT, simulatedWorld));
}
