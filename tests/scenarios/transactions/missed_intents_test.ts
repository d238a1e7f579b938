/** Tests a blind SET at a leader whose copy has missed an intent, and background jobs that meet an intent. */

import * as finishModule from "../../../actors/dynamo/atomic/finish.ts";
import * as unseenModule from "../../../actors/dynamo/atomic/unseen.ts";
import { LeaderWrite } from "../../../actors/coordinator/atomic/leader_operations.ts";
import * as intentModule from "../../../actors/dynamo/object/intent.ts";
import * as pruningModule from "../../../actors/dynamo/object/pruning.ts";
import * as upkeepModule from "../../../actors/dynamo/object/upkeep.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { assertEquals, assertNotEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { holdStep, reach, transfer } from "../helpers/held_transactions.ts";
import { nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";

const LINEARIZABLE = { linearizable: true };
const YEAR_MS = 365 * 24 * 3_600_000;
const QUICK_COLLECTION = { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } };

/**
 * All keys share one partition. Its first owner is down while a transfer from `a` to `b` runs up to `step`. That owner
 * then leads again, has read only another key, and sets `a` to 100 without a read.
 */
async function setBehindIntent<T>(
  step: "prepare b" | "finish",
  afterSet: (stage: Stage, release: () => Promise<unknown>) => Promise<T>,
  beforeSet = () => {},
): Promise<T> {
  using _scope = replacementScope();
  stopAntiEntropy();
  let result!: T;
  await onStage({ nodes: 3, node: { partitions: 1 } }, async (stage) => {
    const { cluster, sleep } = stage;
    const [leader, follower] = await replicasOf(await cluster.connect(), "a") as [number, number];
    const payer = await cluster.connect({ to: [follower] });
    await payer.atomic().set("a", 10).set("b", 0).commit();
    await sleep(100);
    cluster.kill(leader);
    await sleep(2_000);
    const held = holdStep(step);
    const paying = transfer(payer, "a", "b", 60_000);
    await reach(stage, held);
    await cluster.start(leader);
    await sleep(5_000);
    const setter = await cluster.connect({ to: [leader] });
    await setter.set("other", 1, LINEARIZABLE);
    assertEquals((await setter.get("a", { r: 1 })).json(), 10, "the leader's copy should lack the intent");
    beforeSet();
    await setter.set("a", 100, LINEARIZABLE);
    result = await afterSet(stage, async () => {
      held.isReleased = true;
      await paying;
      await sleep(1_000);
    });
  });
  return result;
}

/** Returns `b` as it is right after the SET, and both keys after the transfer. */
function readAroundTransfer(): Promise<unknown[]> {
  return setBehindIntent("prepare b", async ({ cluster }, release) => {
    const client = await cluster.connect();
    const read = async (key: string) => (await client.get(key, LINEARIZABLE)).json();
    const before = await read("b");
    await release();
    return [before, await read("a"), await read("b")];
  });
}

/** The read of `b` shows that the transfer comes after the SET, so the transfer must take its unit from the 100. */
const AFTER_THE_SET = [0, 99, 1];

Deno.test("a blind SET aborts the transaction whose intent its leader has missed", async () => {
  assertEquals(await readAroundTransfer(), AFTER_THE_SET);
});

testWithSubstitutes("planted bug is caught: a blind SET passes an intent", async () => {
  substitute(unseenModule, () => ({ holdsUnseen: () => false }));
  assertEquals(await readAroundTransfer(), [0, 100, 1]);
});

/** Lets the finish of a committed transfer meet its intent beside a later SET, as after a crash of the SET's leader. */
function readAfterLateFinish(): Promise<unknown[]> {
  const skipRemoval = () =>
    replaceMethod(LeaderWrite.prototype, "onReply", (original) =>
      function (this: LeaderWrite, node, reply) {
        return original.call(
          this,
          node,
          { ...reply, answer: { ...reply.answer, hasNoUnseen: true } } as never,
        );
      });
  return setBehindIntent("finish", async ({ cluster }, release) => {
    await release();
    const client = await cluster.connect();
    return (await client.getMany(["a", "b"], LINEARIZABLE)).map((found) => found.texts());
  }, skipRemoval);
}

Deno.test("the finish of a commit does not undo the blind SET that came after it", async () => {
  assertEquals(await readAfterLateFinish(), [["100"], ["1"]]);
});

testWithSubstitutes("planted bug is caught: a finish undoes a blind SET", async () => {
  substitute(finishModule, ({ resolveIntent }) => ({
    resolveIntent({ vector, siblings }, isCommitted) {
      const { term } = siblings.find(({ intent }) => intent)!.ballot!;
      return resolveIntent(
        { vector, siblings: siblings.filter(({ ballot }) => ballot!.term <= term) },
        isCommitted,
      );
    },
  }));
  assertEquals(await readAfterLateFinish(), [["9"], ["1"]]);
});

/** Returns both keys after a transaction that has created them, and whose commit was delayed for many collections. */
async function readAfterCollections(): Promise<unknown[]> {
  let found!: unknown[];
  await onStage({ nodes: 3, internals: QUICK_COLLECTION }, async (stage) => {
    const client = await stage.cluster.connect();
    using held = holdStep("commit");
    const paying = transfer(client, "a", "b", 60_000);
    await reach(stage, held);
    await stage.sleep(40_000);
    held.isReleased = true;
    assertEquals(await paying, true);
    found = (await client.getMany(["a", "b"], LINEARIZABLE)).map((result) => result.json());
  });
  return found;
}

Deno.test("neither the collector nor the expirer removes the intent of a running transaction", async () => {
  assertEquals(await readAfterCollections(), [-1, 1]);
});

testWithSubstitutes("planted bug is caught: the collector drops an intent", async () => {
  const hasIntent = ({ siblings }: Parameters<typeof pruningModule.hasLongHistory>[0]) =>
    siblings.some(({ intent }) => intent);
  substitute(upkeepModule, () => ({ usualIntentAt: () => -1 }));
  substitute(pruningModule, (original) => ({
    hasLongHistory: (object, minEntries) => hasIntent(object) || original.hasLongHistory(object, minEntries),
    withoutLosers: (siblings) => original.withoutLosers(siblings.filter(({ intent }) => !intent)),
  }));
  assertNotEquals(await readAfterCollections(), [-1, 1]);
});

/** Kills the coordinator of a transfer before its finishes. Later, each other node must serve both keys on its own. */
async function assertOrphansAreResolved(stage: Stage): Promise<void> {
  const { cluster, sleep } = stage;
  using held = holdStep("finish");
  assertEquals(await transfer(await cluster.connect({ to: [0] })), true);
  await reach(stage, held);
  cluster.kill(0);
  await sleep(45_000);
  for (const node of others(3, 0)) {
    const client = await cluster.connect({ to: [node] });
    stage.world.network.partition([nodeName(1)], [nodeName(2)]);
    const found = await Promise.all(["a", "b"].map((key) => client.get(key, { r: 1, sloppy: false })));
    assertEquals(found.map((result) => result.json()), [-1, 1]);
  }
}

Deno.test("the expirer resolves the intents of a dead coordinator, although nobody reads their keys", () =>
  onStage({ nodes: 3 }, assertOrphansAreResolved));

/**
 * Both keys have a version from a node whose time was a year ahead, so their intents are stamped later still. That
 * takes two wrong clocks, because a node uses the median.
 */
function resolveOrphansAfterWrongClock(): Promise<void> {
  return onStage({ nodes: 3 }, async (stage) => {
    const { cluster, sleep, world } = stage;
    const clocks = others(3, 2).map((node) => world.clock(nodeName(node)));
    const client = await cluster.connect({ to: [0] });
    for (const clock of clocks) clock.skewMs = YEAR_MS;
    await sleep(5_000);
    for (const key of ["a", "b"]) await client.set(key, 0, { w: 3 });
    for (const clock of clocks) clock.skewMs = 0;
    await sleep(20_000);
    await assertOrphansAreResolved(stage);
  });
}

Deno.test(
  "the expirer resolves an intent whose key was written with a clock a year ahead",
  resolveOrphansAfterWrongClock,
);

testWithSubstitutes("planted bug is caught: an intent is as old as its write time says", async () => {
  substitute(intentModule, () => ({ heldSinceMs: (wallMs) => wallMs }));
  await assertRejects(resolveOrphansAfterWrongClock, DenamoError, "an atomic call needs a majority");
});
