/**
 * The simulator's checkers must not report correct behaviour of a cluster as a violation. Each test reproduces a
 * correct history that a checker could easily misjudge.
 */

import { replacementScope, replaceMethod } from "../../net/test_cluster/instruments/methods.ts";
import { opening } from "../../net/test_cluster/instruments/engines.ts";
import { type Change, EngineError } from "../../storage/engine/engine.ts";
import type { CapturedPacket } from "../../storage/env/simulated/links.ts";
import type { LogLine } from "../../storage/env/simulated/simulation.ts";
import { openEngine } from "../../storage/open.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { call, SMALL } from "../scenarios/helpers/saved_plans.ts";
import { onStage } from "../scenarios/helpers/stage.ts";
import { explainRun } from "./checkers/explain.ts";
import { withOneDown } from "./checkers/one_down.ts";
import { Resent } from "./checkers/resent.ts";
import { type Plan, planOf } from "./plans/plan.ts";
import { completePlan, fault, traffic } from "./planted/script.ts";
import { simulate } from "./simulate.ts";

Deno.test("the checkers tolerate that a late retry creates a second version of a write that was already acknowledged (seed 7000222)", async () => {
  using _ = replacementScope();
  const firstAttemptMs = new Map<string | null, number>();
  replaceMethod(Resent.prototype, "onCreated", (original) =>
    function (this: Resent, write, atMs) {
      const value = write.value && decodeUtf8(write.value);
      if (!write.attempt && !firstAttemptMs.has(value)) firstAttemptMs.set(value, atMs);
      original.call(this, write, atMs);
    });
  // Puts wait at a paused node, and succeed through another one. Then the node wakes up, and makes its own versions.
  const keys = 12;
  const report = await simulate({
    ...SMALL,
    seed: 1,
    nodes: 5,
    members: 5,
    quorum: { n: 3, r: 2, w: 2 },
    keys,
    timeoutMs: 5_000,
    clients: Array.from(
      { length: keys },
      (_, key) => [call(["get", 500]), call(["put", 1_010])].map((planned) => ({ ...planned, key })),
    ),
    faults: [{ kind: "pause", atMs: 1_000, lastsMs: 2_500, nodes: [0], amount: 0, draw: 1 }],
    forMs: 5_000,
  });
  assertEquals(report.violations.length, 0, explainRun(report));
  const late = report.operations.filter(({ outcome, value, endMs }) =>
    outcome === "ok" && (firstAttemptMs.get(value) ?? 0) > endMs
  );
  assert(late.length > 0, "no version was created after its write was acknowledged");
  assert(late.every(({ isTwice }) => isTwice));
});

const LARGE = 100_000;
const BUSY_MS = 300;

/** Stores that refuse all writes as `overloaded` for a moment after a large one. Clients should try again. */
function busyStores(nowMs: () => number): typeof openEngine {
  return async (name, options) => {
    const engine = await openEngine(name, options);
    let freeAt = 0;
    return new Proxy(engine, {
      get(target, property) {
        const value: unknown = Reflect.get(target, property);
        if (property !== "write") return typeof value === "function" ? value.bind(target) : value;
        return (changes: readonly Change[]) => {
          if (nowMs() < freeAt) throw new EngineError("overloaded", "too much waits for the disk");
          if (changes.some(({ record }) => (record?.length ?? 0) > LARGE)) freeAt = nowMs() + BUSY_MS;
          return target.write(changes);
        };
      },
    });
  };
}

Deno.test("a store that is busy after a large write is not reported as unwritable (seed 920072)", async () => {
  const large = { ...call(["put", 1_000]), sizeBytes: 2 * LARGE };
  const plan: Plan = {
    ...SMALL,
    quorum: { n: 3, r: 3, w: 1 },
    keys: 3,
    seed: 920072,
    timeoutMs: 2_000,
    clients: [[large, { ...call(["put", 3_000]), key: 1 }, { ...call(["put", 3_100]), key: 2 }]],
    faults: [],
    forMs: 4_000,
  };
  let nowMs = 0;
  const onMessage = ({ sentMs }: CapturedPacket) => void (nowMs = sentMs);
  const report = await simulate(plan, { internals: opening("data", busyStores(() => nowMs)), onMessage });
  assertEquals(report.violations, [], explainRun(report));
});

Deno.test("the availability check ignores a write that fails only because its key has too many siblings (seed 1800800620)", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    for (let n = 0; n < LIMITS.siblings; n++) await client.put("key0", `${n}`);
    const plan = { ...planOf(1, { nodes: 3, faults: [] }), quorum: { n: 3, r: 2, w: 2 }, keys: 1 };
    assertEquals(await withOneDown(plan, cluster, [0, 1, 2]), []);
  }));

for (const hasJoin of [false, true]) {
  const then = hasJoin ? ", and a later member is staged (seed 757531514)" : "";
  Deno.test(`a history ends with the advised rebalance if a cancelled leave has left too few copies${then}`, async () => {
    let rebalances = 0;
    const onLog = ({ message }: LogLine) => {
      if (message === "administration: rebalance") rebalances++;
    };
    // One of three members leaves. The partitions that have moved before the cancellation keep only two owners.
    for (const afterMs of [500, 1_000, 1_250, 1_500, 1_750, 2_000]) {
      const faults = [fault("leave", 2, 1_000, 1), fault("cancel-change", 0, 1_000 + afterMs, 1)];
      if (hasJoin) faults.push(fault("join", 3, 5_000, 3_000));
      const plan = completePlan({ nodes: hasJoin ? 4 : 3, members: 3, clients: traffic(2_000), faults }, 1);
      const report = await simulate(plan, { onLog });
      assertEquals(report.violations.length, 0, explainRun(report));
    }
    assert(rebalances > 0, "some cancellation must come in the middle of the leave");
  });
}
