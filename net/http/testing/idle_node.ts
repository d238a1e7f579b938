import { CutOffs } from "../../../actors/coordinator/common/cut_offs.ts";
import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";
import { fake } from "../../../actors/runtime/testing/fake.ts";
import { RealClock } from "../../../storage/env/real/clock.ts";
import type { HttpPortServices } from "../http_port.ts";

/** The services for an HTTP port that a test opens without a node. */
export function idleNode(more: Partial<HttpPortServices> = {}): HttpPortServices {
  return {
    log: fake().environment.log,
    memory: new MemoryBudget(new RealClock()),
    admission: { isSaturated: false },
    cutOffs: new CutOffs(),
    bugs: { internalErrors: 0 },
    hasUsers: false,
    isStopping: () => false,
    ...more,
  };
}
