/**
 * The status of a node must report each problem with its cause or remedy. The tests cover a lost quorum, a failing
 * join, a disk that is nearly full, and an oversized partition.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { HealthReport } from "../../../actors/admin_rules/health_report.ts";
import { Client } from "../../../net/client/client.ts";
import { metricsText, nodeMetrics } from "../../../net/http/metrics.ts";
import { Node } from "../../../net/server/node.ts";
import { failureOf, nodeName, onStage, type Stage } from "../helpers/stage.ts";

async function healthOf({ cluster }: Stage, index: number): Promise<HealthReport> {
  const client = await cluster.connect({ to: [index] });
  const { health } = await client.admin("status", {});
  await client.close();
  return health;
}

function codesOf({ problems }: HealthReport): string[] {
  return problems.map(({ code }) => code);
}

Deno.test("status: with two of three nodes dead, the third reports that requests fail, and which commands help", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, sleep, until } = stage;
    await until(async () => (await healthOf(stage, 0)).severity === "healthy");
    const ports = cluster.addresses.slice(1).map((address) => address.split(":")[1]);
    cluster.kill(1);
    await sleep(20_000);
    const oneDown = await healthOf(stage, 0);
    assertEquals([oneDown.severity, codesOf(oneDown)], ["degraded", ["member-down"]]);
    cluster.kill(2);
    await sleep(30_000);
    const twoDown = await healthOf(stage, 0);
    assertEquals(codesOf(twoDown), ["no-quorum", "member-down", "member-down", "no-majority"]);
    const client = await cluster.connect({ to: [0] });
    await failureOf(client.put("a", "b"));
    const [worst] = twoDown.problems;
    assert(worst!.severity === "failing" && Math.abs(worst!.forMs - 30_000) < 6_000, `${worst!.forMs}`);
    assertEquals(worst!.help.map(({ command }) => command.split(" -p ")[1]).sort(), ports);
    await cluster.start(1);
    await cluster.start(2);
    await until(async () => (await healthOf(stage, 0)).severity === "healthy");
  }));

Deno.test("status: a node that cannot join reports this, and names the seed that it asks", () =>
  onStage({ nodes: 1 }, async ({ world }) => {
    const environment = world.environment("foreign");
    const options = { logLevel: "silent", port: 4001, seeds: ["127.0.0.1:9"] } as const;
    const foreignNode = await Node.start(options, environment);
    const client = await Client.connect(foreignNode.address, { environment });
    const { severity, problems } = await client.admin("health", {});
    assertEquals([severity, problems.map(({ code }) => code)], ["failing", ["not-joined"]]);
    assert(problems[0]!.message.includes("127.0.0.1:9"), problems[0]!.message);
    await client.close();
    await foreignNode.stop();
  }));

Deno.test("status: the health report warns before the disk is full, and free space is in the status, the overview and the metrics", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, sleep, until } = stage;
    const [client, other] = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [1] })];
    const disk = stage.world.disk(nodeName(0));
    disk.faults.capacityBytes = disk.usedBytes + 1_000_000;
    await until(async () => (await healthOf(stage, 0)).severity === "healthy");
    for (let n = 0; disk.faults.capacityBytes - disk.usedBytes > 100_000; n++) {
      await client.set(`k${n}`, new Uint8Array(20_000));
    }
    await sleep(2_000);
    const status = await client.admin("status", {});
    assertEquals([status.health.severity, codesOf(status.health)], ["degraded", ["disk-low"]]);
    const freeBytes = disk.faults.capacityBytes - disk.usedBytes;
    assertEquals(status.space, { freeBytes, totalBytes: disk.faults.capacityBytes });
    assert(metricsText(nodeMetrics(status)).includes(`\ndenamo_disk_free_bytes ${freeBytes}\n`));
    const { members, problems } = await other.admin("overview", {});
    assertEquals(members.find(({ id }) => id === status.node)!.summary!.freeBytes, freeBytes);
    assertEquals(problems.map(({ code }) => code), ["disk-low"]);
    disk.faults.capacityBytes *= 2;
    await until(async () => (await healthOf(stage, 0)).severity === "healthy");
  }));

Deno.test("status: every member reports a partition that the keys of one tag have filled, and the cause", () =>
  onStage({ nodes: 4 }, async (stage) => {
    const client = await stage.cluster.connect();
    for (let n = 0; n < 110; n++) await client.set(`GET /users/{id}:${n}`, new Uint8Array(160_000));
    await stage.sleep(6_000);
    for (const index of [0, 1, 2, 3]) {
      const health = await healthOf(stage, index);
      assertEquals(codesOf(health), ["oversized-partition"]);
      assert(/about 110 keys.*the same \{tag\}/.test(health.problems[0]!.message));
    }
  }));
