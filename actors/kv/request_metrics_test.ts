import type { Cluster } from "../../net/test_cluster/cluster.ts";
import { type SendToNode, simulatedHttp } from "../../net/http/testing/simulated.ts";
import { RedisClient } from "../../net/redis/testing/redis_client.ts";
import { PORT } from "../../net/redis/testing/simulated.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../storage/util/testing/substitute.ts";
import { Budget } from "../runtime/budget.ts";

const OPTIONS = { seed: 1, node: { partitions: 16, resp: { port: PORT } } };

/** Counts the durations that the budget of each node gets. */
function tapBudgets() {
  const felt = new Map<Budget, number>();
  substituteMethod(Budget.prototype, "observe", () =>
    function (this: Budget) {
      felt.set(this, (felt.get(this) ?? 0) + 1);
    });
  return { felt, [Symbol.dispose]: removeSubstitutes };
}

async function figuresOf(send: SendToNode, cluster: Cluster, index: number) {
  await using client = await cluster.connect({ to: [index] });
  const { gets, puts, failures } = (await client.admin("status", {})).coordinator;
  const { text } = await send(index, "GET", "/metrics");
  const timed = Number(/^denamo_request_duration_seconds_count (\d+)$/m.exec(text)![1]);
  return { gets, puts, failed: Object.values(failures).reduce((sum, count) => sum + count, 0), timed };
}

function connectRedis({ simulation }: Cluster): Promise<RedisClient> {
  return RedisClient.connect(simulation!.environment("redis").network, { host: "node1", port: PORT });
}

Deno.test("atomic calls are visible: 200 increments show as 200 timed writes, and 20 failed ones as 20", () =>
  simulatedHttp(OPTIONS, async (send, cluster) => {
    using budgets = tapBudgets();
    await cluster.sleep(5_000);
    const client = await cluster.connect({ to: [0] });
    await Promise.all(Array.from({ length: 200 }, (_, at) => client.increment(`k${at % 27}`)));
    assertEquals(await figuresOf(send, cluster, 0), { gets: 0, puts: 200, failed: 0, timed: 200 });
    // The other leaders count nothing, but their background work yields to the forwarded changes.
    assertEquals(await figuresOf(send, cluster, 1), { gets: 0, puts: 0, failed: 0, timed: 0 });
    assertEquals([budgets.felt.size, Math.max(...budgets.felt.values())], [3, 200]);
    const redis = await connectRedis(cluster);
    for (const index of [1, 2]) cluster.kill(index);
    await redis.pipeline(Array.from({ length: 20 }, (_, at) => `INCR k${at}`));
    assertEquals(await figuresOf(send, cluster, 0), { gets: 0, puts: 200, failed: 20, timed: 220 });
  }));

Deno.test("the deletes of the expirer are not counted as calls, and the budget does not feel them", () =>
  simulatedHttp(OPTIONS, async (send, cluster) => {
    const redis = await connectRedis(cluster);
    await cluster.sleep(5_000);
    await redis.pipeline(Array.from({ length: 30 }, (_, at) => `SET k${at} v PX 2000`));
    using budgets = tapBudgets();
    await cluster.sleep(60_000);
    assertEquals(await figuresOf(send, cluster, 0), { gets: 0, puts: 30, failed: 0, timed: 30 });
    assertEquals(budgets.felt.size, 0);
    assert(/expired_keys:[1-9]/.test(String(await redis.ask("INFO stats"))));
  }));
