/** The lsm engine with such small levels that a few records pass through all of them. */

import { openLsmEngine } from "../../../storage/lsm/engine.ts";
import { TINY } from "../../../storage/lsm/testing/tiny.ts";
import { LAST_LEVEL } from "../../../storage/lsm/version.ts";
import { ENGINES } from "../../../storage/testing/engines.ts";
import { testOnSimulatedDisks } from "../suite.ts";

testOnSimulatedDisks({
  ...ENGINES.lsm,
  name: "lsm with all levels",
  open: (place) =>
    openLsmEngine({ ...place, ...TINY, manifestBytes: 4096, levelBytes: 1, compressFrom: LAST_LEVEL }),
});
