import { assertEquals } from "../../storage/util/testing/assert.ts";
import { OWNERS, RING } from "../coordinator/testing/operation_stage.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { NodeContext } from "../messages/directory.ts";
import { HintWait, STALLED_MS } from "./hint_wait.ts";

const [SELF, OWNER, HOLDER] = OWNERS;
const ROUND_MS = 2_000;

/** `countAt` gives the number of hints that `HOLDER` has for `target`, by the time since the test began. */
function begin(target: NodeId, countAt: (nowMs: number) => number, field = "targets", healedAtMs = 0) {
  let nowMs = 0;
  const context = {
    environment: { clock: { now: () => nowMs } },
    ref: ({ node }: { node: NodeId }) => ({
      ask: () =>
        Promise.resolve({ [field]: node === HOLDER ? [{ node: target, count: countAt(nowMs) }] : [] }),
    }),
  } as unknown as NodeContext;
  const peers = { answers: (id: NodeId) => id === SELF || nowMs >= healedAtMs };
  const wait = new HintWait({ node: SELF, ring: () => RING, peers }, context);
  const comparison = {};
  return {
    end: () => wait.end(comparison),
    async measureWaitMs(): Promise<number> {
      const begunMs = nowMs;
      while (await wait.mustWait(comparison, OWNER)) nowMs += ROUND_MS;
      return nowMs - begunMs;
    },
  };
}

const CASES: readonly [hints: string, target: NodeId, countAt: (nowMs: number) => number, waitMs: number][] =
  [
    ["for this node are delivered", SELF, (nowMs) => Math.max(0, 60_000 - nowMs), 60_000],
    ["for the other owner are delivered", OWNER, (nowMs) => Math.max(0, 4_000 - nowMs), 4_000],
    ["are for a third member", "ff".repeat(16), () => 100, 0],
    ["are stuck", SELF, () => 100, STALLED_MS],
    ["get stuck halfway", SELF, (nowMs) => Math.max(30_000, 60_000 - nowMs), 30_000 + STALLED_MS],
    ["are replaced as fast as they are delivered", SELF, (nowMs) => 1 + nowMs % 6_000, STALLED_MS],
    ["are delivered over an hour", SELF, (nowMs) => Math.max(0, 3_600_000 - nowMs), 3_600_000],
  ];

for (const [kind, field] of [["hints", "targets"], ["missed keys", "missedKeys"]]) {
  for (const [hints, target, countAt, waitMs] of CASES) {
    Deno.test(`hint wait: if the ${kind} ${hints}, anti-entropy waits ${waitMs / 1_000} s`, async () => {
      assertEquals(await begin(target, countAt, field).measureWaitMs(), waitMs);
    });
  }
}

Deno.test("hint wait: stuck hints delay the exchanges once, and again only after the replicas were equal", async () => {
  const { measureWaitMs, end } = begin(SELF, () => 100);
  assertEquals([await measureWaitMs(), await measureWaitMs()], [STALLED_MS, 0]);
  end();
  assertEquals(await measureWaitMs(), STALLED_MS);
});

Deno.test("hint wait: while the other owner counts as silent, anti-entropy waits to learn of its hints, but not forever", async () => {
  const countAt = (nowMs: number) => Math.max(0, 30_000 - nowMs);
  assertEquals(await begin(SELF, countAt, "targets", ROUND_MS).measureWaitMs(), 30_000);
  assertEquals(await begin(SELF, countAt, "targets", Infinity).measureWaitMs(), STALLED_MS);
});
