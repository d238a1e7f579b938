/**
 * The `operator` actor answers administrative requests such as `status`, and queries the node's other actors to do so.
 * If one of those actors is slow, the request must fail with `timeout`, the node must still be able to start, and no
 * actor may crash.
 */

import * as operatorModule from "../../../actors/admin/operator.ts";
import * as storeModule from "../../../actors/replica_store/replica_store.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { failureOf, onStage, type Stage, statusOf } from "../helpers/stage.ts";

/** Makes the replica stores wait before they handle a message of this kind. */
function delayStores(kind: "describe" | "fence", delayMsOf: (sender?: string) => number): void {
  substitute(storeModule, (original) => ({
    replicaStore(options) {
      const spec = original.replicaStore(options);
      return {
        ...spec,
        async start(context) {
          const handlers = await spec.start(context);
          const delayed = async (body: never, from: Parameters<typeof handlers.fence>[1]) => {
            await sleep(context.environment.clock, delayMsOf(from?.actor));
            return handlers[kind](body, from);
          };
          return { ...handlers, [kind]: delayed };
        },
      };
    },
  }));
}

async function assertNoRestarts(stage: Stage): Promise<void> {
  assertEquals((await statusOf(stage, 0)).actors.filter(({ restarts }) => restarts > 0), []);
}

testWithSubstitutes("a question that waits too long for a slow actor fails with `timeout`", () => {
  let delayMs = 0;
  delayStores("describe", () => delayMs);
  return onStage({ nodes: 1 }, async (stage) => {
    await using client = await stage.cluster.connect();
    delayMs = 6_000;
    for (const kind of ["status", "health"] as const) {
      const { message } = await failureOf(client.admin(kind, {}, { timeoutMs: 8_000 }));
      assertMatch(message, /^timeout: .*the node is too busy or too slow/);
    }
    delayMs = 0;
    await stage.sleep(6_000);
    await assertNoRestarts(stage);
  });
});

testWithSubstitutes("a node whose join is in doubt starts although its store is slow", () => {
  let known: string | null = null;
  const delaysMs = [6_000];
  delayStores("fence", (sender) => sender === "operator" ? delaysMs.pop() ?? 0 : 0);
  substitute(operatorModule, (original) => ({
    operator: (options) => original.operator({ ...options, asked: { ...options.asked, load: () => known } }),
  }));
  return onStage({ nodes: 1 }, async (stage) => {
    await stage.cluster.stop(0);
    known = "node2:3002";
    await stage.cluster.start(0);
    assertEquals([delaysMs, (await statusOf(stage, 0)).state], [[], "joining"]);
    await assertNoRestarts(stage);
  });
});
