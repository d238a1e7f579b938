/**
 * Tests failure detection and what it reports. Members must notice a failure quickly, must not suspect each other after
 * the whole cluster has paused, and must warn about a member that stays down but not about an ordinary restart.
 */

import type { LogLine } from "../../../storage/env/simulated/simulation.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { PROTOCOL_VERSION } from "../../../storage/util/protocol_version.ts";
import { nodeName, onStage, others, type Stage, statusOf } from "../helpers/stage.ts";

const OUTAGES: Record<string, (stage: Stage, forMs: number) => Promise<void>> = {
  async partition({ cluster, sleep }, forMs) {
    cluster.cutOff(2);
    await sleep(forMs);
    cluster.reconnect(2);
  },
  async pause({ world, sleep }, forMs) {
    world.pauseNode(nodeName(2));
    await sleep(forMs);
    world.resumeNode(nodeName(2));
  },
};

for (const [outage, play] of Object.entries(OUTAGES)) {
  for (const [ageMs, maxMs] of [[0, 35_000], [60_000, 20_000]] as const) {
    Deno.test(`after a short ${outage} in a cluster that is ${ageMs / 1_000} s old, a failure is noticed in ${maxMs / 1_000} s`, async () => {
      for (const [seed, forMs] of [[1, 3_000], [2, 6_000], [3, 10_000], [4, 13_000]] as const) {
        await onStage({ nodes: 3, seed }, async (stage) => {
          await stage.sleep(ageMs);
          await play(stage, forMs);
          await stage.sleep(4_000);
          stage.cluster.cutOff(2);
          await stage.sleep(maxMs);
          for (const [index, expected] of [[0, 1], [2, 2]] as const) {
            await using client = await stage.cluster.connect({ to: [index] });
            const { members } = await client.admin("clusterState", {});
            const down = members.filter(({ liveness }) => liveness === "down").length;
            assertEquals(down, expected, `at node ${index}, after ${forMs} ms`);
          }
        });
      }
    });
  }
}

for (const pauseMs of [6_000, 11_000, 60_000, 600_000]) {
  Deno.test(`after all nodes have paused for ${pauseMs / 1_000} s, connections stay open, and nothing fails`, async () => {
    for (let seed = 1; seed <= 5; seed++) {
      const lines: LogLine[] = [];
      await onStage({ nodes: 3, seed, onLog: (line) => lines.push(line) }, async (stage) => {
        const { cluster, world, sleep } = stage;
        await sleep(5_000 + 450 * seed);
        lines.length = 0;
        for (const index of others(3)) world.pauseNode(nodeName(index));
        await sleep(pauseMs);
        for (const index of others(3)) world.resumeNode(nodeName(index));
        await using client = await cluster.connect();
        for (let count = 1; count <= 60; count++) {
          assertEquals(await client.increment("count"), count);
          await sleep(200);
        }
        const alarms = lines.filter(({ level, message }) =>
          level === "error" || message === "connection to peer lost"
        );
        assertEquals(alarms, []);
      });
    }
  });
}

Deno.test("a member that stays down causes one warning with its address, and an ordinary restart causes none", () => {
  const lines: LogLine[] = [];
  return onStage({ nodes: 3, onLog: (line) => lines.push(line) }, async ({ cluster, sleep }) => {
    const address = cluster.addressOf(2);
    const takeLines = () =>
      lines.splice(0).filter(({ message }) => message.includes("missing"))
        .map(({ level, message, fields }) => `${level} ${message} ${fields?.member}`);
    for (const downMs of [1_000, 25_000]) {
      await cluster.stop(2);
      await sleep(downMs);
      await cluster.start(2);
      await sleep(20_000);
      assertEquals(takeLines(), []);
    }
    for (let outage = 0; outage < 2; outage++) {
      cluster.kill(2);
      await sleep(45_000);
      assertEquals(takeLines(), [0, 1].map(() => `warn a member is missing ${address}`));
      await sleep(120_000);
      assertEquals(takeLines(), []);
      await cluster.start(2);
      await sleep(15_000);
      assertEquals(takeLines(), [0, 1].map(() => `info a missing member is back ${address}`));
    }
  });
});

Deno.test("a member that is removed while it is down is not logged as being back", () => {
  const lines: LogLine[] = [];
  return onStage({ nodes: 4, onLog: (line) => lines.push(line) }, async ({ cluster, sleep }) => {
    const { id } = cluster.node(3);
    cluster.kill(3);
    await sleep(45_000);
    const client = await cluster.connect({ to: [0] });
    assert((await client.admin("forceRemove", { ids: [id], alive: false }, { timeoutMs: 40_000 })).ok);
    await sleep(30_000);
    const messages = lines.map(({ message }) => message);
    assertEquals(
      [messages.includes("a member is missing"), messages.includes("a missing member is back")],
      [true, false],
    );
  });
});

Deno.test("status names a member's incompatible version, and advises restarting only that member", () => {
  let version = PROTOCOL_VERSION;
  return onStage({ nodes: 3, internals: () => ({ version }) }, async (stage) => {
    const { cluster, sleep } = stage;
    await cluster.stop(2);
    version = { major: PROTOCOL_VERSION.major + 1, minor: 0 };
    await cluster.start(2);
    await sleep(30_000);
    const { problems } = (await statusOf(stage, 0)).health;
    assertEquals(problems.map(({ code }) => code), ["member-down"]);
    assertMatch(
      problems[0]!.message,
      /is running, but this node cannot connect to it: refused: version: .* is too old/,
    );
    assertEquals(
      problems[0]!.help.map(({ purpose }) => /^restart it with the same major version/.test(purpose)),
      [true],
    );
    await cluster.stop(2);
    await sleep(5_000);
    assertMatch((await statusOf(stage, 0)).health.problems[0]!.message, /is down$/);
  });
});
