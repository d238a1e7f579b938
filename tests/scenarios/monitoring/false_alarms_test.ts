/**
 * Routine events, such as a join, a restore or a pause, must not raise a false alarm in `status` or in the log. While a
 * node waits for something, `status` must say what it waits for.
 */

import { RecentHistory } from "../../../actors/admin/recent_events.ts";
import { flagsFor } from "../../../actors/admin/advice.ts";
import { movesInWords } from "../../../cli/common/moves.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { answerOf, nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";
import { backUp, lose, putBack } from "../helpers/backups.ts";
import { addressOf, type } from "../helpers/operator.ts";
import { fill } from "../helpers/disaster_recovery.ts";

async function codesAt(stage: Stage, index: number): Promise<string[]> {
  return (await statusOf(stage, index)).health.problems.map(({ code }) => code);
}

async function background(stage: Stage, flag: string, ...indexes: number[]): Promise<void> {
  for (const index of indexes) {
    await type(stage, 9, `denamo background ${flag} ${flagsFor(addressOf(index))}`);
  }
}

Deno.test("a pause at all old members holds a join, and status names them", () =>
  onStage({ nodes: 3 }, async (stage) => {
    await fill(stage);
    await background(stage, "--pause", 0, 1, 2);
    await stage.cluster.start(3, { seeds: [addressOf(0)] });
    await stage.sleep(15_000);
    assertEquals((await statusOf(stage, 3)).copies.fetchedBytes, 0);
    assertEquals(await codesAt(stage, 3), ["change-waits", "change-waits", "change-waits"]);
    await background(stage, "--resume", 1);
    await stage.until(async () => (await statusOf(stage, 3)).moves === null);
  }));

Deno.test("nodes that await their turn to join are not failing, and every member names them while they ask", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, sleep } = stage;
    await fill(stage);
    await cluster.start(3);
    await background(stage, "--pause", 3);
    await (await cluster.connect({ to: [3] })).admin("join", { known: addressOf(0) });
    for (const index of [4, 5]) await cluster.start(index, { seeds: [addressOf(4), addressOf(0)] });
    for (let second = 0; second < 12; second++) {
      await sleep(1_000);
      assertEquals((await statusOf(stage, 5)).health.severity, "degraded");
    }
    assertEquals(
      (await type(stage, 9, `denamo status ${flagsFor(addressOf(4))}`)).code,
      5,
      "it serves no keys",
    );
    const words = movesInWords((await statusOf(stage, 2)).moves!);
    assert(words.endsWith(`waiting to join: ${addressOf(4)}, ${addressOf(5)}`), words);
    cluster.kill(5);
    await sleep(65_000);
    const { change } = await (await cluster.connect({ to: [1] })).admin("overview", {});
    assertEquals(change?.queued, [addressOf(4)]);
    await background(stage, "--resume", 3);
    await stage.until(async () => (await statusOf(stage, 4)).members === 5);
  }));

const ABSENCES: Record<string, [leave: (stage: Stage) => unknown, comeBack: (stage: Stage) => unknown]> = {
  "down": [({ cluster }) => cluster.stop(2), ({ cluster }) => cluster.start(2)],
  "frozen": [({ world }) => world.pauseNode(nodeName(2)), ({ world }) => world.resumeNode(nodeName(2))],
  "cut off": [
    ({ world }) => world.network.partition([nodeName(2)], [0, 1].map(nodeName)),
    ({ world }) => world.heal(),
  ],
};

for (const [absence, [leave, comeBack]] of Object.entries(ABSENCES)) {
  Deno.test(`a node that was ${absence} reports that it is catching up until it has all writes, and no other node does`, () =>
    onStage({ nodes: 3 }, async (stage) => {
      const client = await stage.cluster.connect({ to: [0] });
      await background(stage, "--pause", 0, 1, 2);
      await leave(stage);
      await stage.sleep(20_000);
      await client.put("missed", "v");
      await stage.sleep(10_000);
      await comeBack(stage);
      await background(stage, "--pause", 2);
      await stage.sleep(15_000);
      assertEquals(
        [await codesAt(stage, 0), await codesAt(stage, 2)],
        [["paused"], ["catching-up", "paused"]],
      );
      await background(stage, "--resume", 2);
      await stage.until(async () => (await codesAt(stage, 2)).length === 0);
      assertEquals(await answerOf(stage, client, 2, "missed"), "found");
    }));
}

Deno.test("a fresh cluster has no unsent messages and no solved problems, but messages to a dead member count", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const client = await stage.cluster.connect();
    const history = new RecentHistory(10);
    history.add(await client.admin("overview", {}));
    for (const index of [1, 2]) await stage.cluster.start(index, { seeds: [addressOf(0)] });
    await stage.sleep(8_000);
    for (const index of [0, 1, 2]) {
      assertEquals((await statusOf(stage, index)).messages, { deadLetters: 0, lostToPeers: 0 });
    }
    history.add(await client.admin("overview", {}));
    assertEquals(history.news.filter(({ kind }) => kind === "problem"), []);
    stage.cluster.kill(2);
    await stage.until(async () => (await statusOf(stage, 0)).messages.lostToPeers > 0);
  }));

Deno.test("a restored node logs no error, and does not say that hints may be lost", () => {
  const errors: string[] = [];
  const onLog = ({ message }: { readonly message: string }) => void errors.push(message);
  return onStage({ nodes: 3, node: { logLevel: "error" }, onLog }, async (stage) => {
    await fill(stage);
    await backUp(stage, 2);
    lose(stage, 2);
    await putBack(stage, 2);
    await stage.cluster.start(2);
    await stage.sleep(10_000);
    assertEquals([errors, (await statusOf(stage, 2)).hints.lossy], [[], false]);
  });
});

Deno.test("a lone node with data that is not the first seed says so, and its advice forms the cluster", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const { cluster } = stage;
    await fill(stage);
    await cluster.stop(0);
    for (const index of [0, 1, 2]) await cluster.start(index, { seeds: [1, 0, 2].map(addressOf) });
    await stage.sleep(10_000);
    const { message, help } = (await statusOf(stage, 0)).health.problems[0]!;
    assertMatch(message, /its seeds answer.*first seed/);
    await cluster.stop(0);
    await cluster.start(0, { seeds: /--seeds (\S+)/.exec(help[0]!.command)![1]!.split(",") });
    await stage.until(async () => (await statusOf(stage, 0)).members === 3);
  }));

Deno.test("a paused node does not report expiry-behind for values that another owner has deleted", () =>
  onStage({ nodes: 2 }, async (stage) => {
    const client = await stage.cluster.connect();
    await background(stage, "--pause", 0);
    for (let n = 0; n < 20; n++) await client.set(`k${n}`, "v", { ttlMs: 1_000 });
    await stage.sleep(400_000);
    assertEquals(await codesAt(stage, 0), ["paused", "under-replicated"]);
  }));

Deno.test("expired values make a partition oversized only if they stay for minutes", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const client = await stage.cluster.connect();
    await background(stage, "--pause", 0);
    for (let n = 0; n < 110; n++) await client.set(`{hot}${n}`, new Uint8Array(160_000), { ttlMs: 1_000 });
    const isReportedAfter = (ms: number) =>
      stage.sleep(ms).then(async () => (await codesAt(stage, 0)).includes("oversized-partition"));
    assertEquals([await isReportedAfter(30_000), await isReportedAfter(360_000)], [false, true]);
  }));
