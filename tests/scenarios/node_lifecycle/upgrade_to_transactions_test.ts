/**
 * Transactions begin only when no member can run 0.2.0 any more (`actors/dynamo/gossip/upgrade.ts`). A node that speaks
 * protocol 9.1 stands in for that release here, and `campaign upgrade` runs the real one.
 */

import * as upgradeModule from "../../../actors/dynamo/gossip/upgrade.ts";
import type { Client } from "../../../net/client/client.ts";
import { FORMAT_VERSION } from "../../../storage/journal/format.ts";
import { isSegment } from "../../../storage/journal/segments.ts";
import { u32At } from "../../../storage/util/bytes.ts";
import { PROTOCOL_VERSION, type ProtocolVersion } from "../../../storage/util/protocol_version.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { BACKUP, backUp, lose, putBack } from "../helpers/backups.ts";
import { recoverWithout } from "../helpers/disaster_recovery.ts";
import { addressOf, recoverAll } from "../helpers/operator.ts";
import { failureOf, nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";

const OLD: ProtocolVersion = { major: 9, minor: 1 };
const NEW = PROTOCOL_VERSION;

interface Upgrade extends Stage {
  /** Starts a node with this protocol version. If the node is running, it is stopped first. */
  boot(index: number, version: ProtocolVersion): Promise<void>;
}

/** Plays with a cluster whose members begin with these versions. */
function onUpgrade(
  first: readonly ProtocolVersion[],
  play: (upgrade: Upgrade) => Promise<void>,
): Promise<void> {
  // An old node could not join new ones, so a mixed cluster begins as an old one.
  const versions = first.map(() => first.includes(OLD) ? OLD : NEW);
  const internals = (index: number) => ({ version: versions[index]! });
  return onStage({ nodes: first.length, internals }, async (stage) => {
    const { cluster } = stage;
    const boot = async (index: number, version: ProtocolVersion) => {
      if (cluster.addresses.includes(addressOf(index))) await cluster.stop(index);
      versions[index] = version;
      await cluster.start(index);
    };
    for (const [index, version] of first.entries()) {
      if (version !== versions[index]) await boot(index, version);
    }
    await cluster.heal();
    await play({ ...stage, boot });
  });
}

/** Whether the node's journal has a format that 0.2.0 refuses. */
function isMarked({ world }: Stage, index: number, directory = "/data"): boolean {
  return [...world.disk(nodeName(index)).snapshot()].some(([path, bytes]) =>
    `/${path}`.startsWith(`${directory}/node/`) && isSegment(path) && u32At(bytes!, 8) !== FORMAT_VERSION
  );
}

function commitWith(client: Client) {
  return client.atomic().increment("a", 1).increment("b", 1).commit({ timeoutMs: 10_000 });
}

async function commitAt({ cluster }: Stage, index: number): Promise<void> {
  await using client = await cluster.connect({ to: [index], failFast: false });
  assert((await commitWith(client)).isCommitted);
}

/** Asserts that a transaction at node 0 fails definitely, and that the error and `status` name the missing member. */
async function assertWaitsFor(stage: Stage, missing: number): Promise<void> {
  await using client = await stage.cluster.connect({ to: [0] });
  const { code, definite, message } = await failureOf(commitWith(client));
  assertEquals([code, definite], ["upgrading", true]);
  assert(message.includes(addressOf(missing)), message);
  assertEquals((await statusOf(stage, 0)).notUpgraded, [addressOf(missing)]);
}

async function joinFrom({ cluster }: Stage, index: number) {
  await using client = await cluster.connect({ to: [index] });
  return await client.admin("join", { known: addressOf(0) });
}

function upgradeWithMemberDown(): Promise<void> {
  return onUpgrade([NEW, NEW, OLD], async (upgrade) => {
    await upgrade.cluster.stop(2);
    await upgrade.sleep(20_000);
    await assertWaitsFor(upgrade, 2);
    assertEquals([0, 1].map((index) => isMarked(upgrade, index)), [false, false]);
    await upgrade.boot(2, NEW);
    await commitAt(upgrade, 2);
    assertEquals([0, 1, 2].map((index) => isMarked(upgrade, index)), [true, true, true]);
    assertEquals((await statusOf(upgrade, 0)).notUpgraded, undefined);
  });
}

Deno.test(
  "upgrade: transactions wait for a member that is down, and begin with its upgrade",
  upgradeWithMemberDown,
);

testWithSubstitutes(
  "planted bug: the upgrade ignores a member that is down; a transaction commits too early",
  async () => {
    substitute(upgradeModule, (original) => ({
      nextStage: (evidence) =>
        original.nextStage({ ...evidence, others: evidence.others.filter(({ isConnected }) => isConnected) }),
    }));
    await assertRejects(upgradeWithMemberDown, Error, "the call was expected to fail");
  },
);

Deno.test("upgrade: the way back stays open until all members run the new release at the same time", () =>
  onUpgrade([NEW, NEW, OLD], async (upgrade) => {
    await assertWaitsFor(upgrade, 2);
    await upgrade.cluster.stop(1);
    await upgrade.boot(2, NEW);
    await upgrade.sleep(3_000);
    await upgrade.boot(1, OLD);
    await upgrade.cluster.heal();
    await assertWaitsFor(upgrade, 1);
    assertEquals([0, 1, 2].map((index) => isMarked(upgrade, index)), [false, false, false]);
  }));

Deno.test("upgrade: a last node that is rolled back after the others have marked their directories still serves", () =>
  onUpgrade([NEW, NEW, OLD], async (upgrade) => {
    const { cluster, world, until } = upgrade;
    await upgrade.boot(2, NEW);
    // The node reports that it is upgraded, but cannot save its own mark.
    const disk = world.disk(nodeName(2));
    disk.faults.capacityBytes = 0;
    await until(() => isMarked(upgrade, 0) && isMarked(upgrade, 1));
    cluster.kill(2, { power: true });
    disk.faults.capacityBytes = Infinity;
    assert(!isMarked(upgrade, 2));
    await upgrade.boot(2, OLD);
    await upgrade.boot(0, NEW);
    await cluster.heal();
    await using client = await cluster.connect({ to: [2], protocolVersion: OLD });
    await client.set("key", "value", { w: 3 });
    await assertWaitsFor(upgrade, 2);
    await upgrade.boot(2, NEW);
    await commitAt(upgrade, 2);
  }));

Deno.test("upgrade: a transaction that waits for the last node commits, or is refused while it has time left", () =>
  onUpgrade([NEW, NEW, OLD], async ({ cluster, world, boot, sleep }) => {
    await cluster.stop(2);
    Object.assign(world.network.faults, { delayMinMs: 30, delayMaxMs: 60 });
    const client = await cluster.connect({ to: [0] });
    const outcomes = new Set<string>();
    const commits: Promise<unknown>[] = [];
    // Some of these calls are about to time out when the upgrade completes.
    for (let at = 0; at < 16; at++) {
      const commit = client.atomic().increment(`a${at}`, 1).increment(`b${at}`, 1).commit();
      commits.push(commit.then(() => outcomes.add("committed"), ({ code }) => outcomes.add(code)));
      await sleep(300);
    }
    await boot(2, NEW);
    await Promise.all(commits);
    assertEquals(outcomes, new Set(["upgrading", "committed"]));
  }));

Deno.test("upgrade: a new node can join a cluster of old ones, even after transactions of its own", () =>
  onUpgrade([OLD, OLD], async (upgrade) => {
    await upgrade.boot(2, NEW);
    await using client = await upgrade.cluster.connect({ to: [2] });
    assert(
      (await client.atomic().check({ key: "a", context: null }, { key: "b", context: null }).commit())
        .isCommitted,
    );
    assert(isMarked(upgrade, 2));
    assert((await joinFrom(upgrade, 2)).ok);
    await upgrade.cluster.heal();
    await using member = await upgrade.cluster.connect({ to: [2] });
    await member.set("key", "value", { w: 3 });
    assertEquals((await statusOf(upgrade, 2)).notUpgraded, [addressOf(0), addressOf(1)]);
  }));

Deno.test("upgrade: once transactions have begun, they survive any restart while a member is down", () =>
  onUpgrade([NEW, NEW, NEW], async (upgrade) => {
    const { cluster } = upgrade;
    for (const index of [0, 1, 2]) cluster.kill(index, { power: true });
    for (const index of [0, 1]) await cluster.start(index);
    for (const index of [0, 1]) await commitAt(upgrade, index);
  }));

Deno.test("upgrade: an old node cannot join afterwards, a new one is marked at once, and old clients keep working", () =>
  onUpgrade([NEW, NEW, NEW], async (upgrade) => {
    const { cluster } = upgrade;
    await upgrade.boot(3, OLD);
    const refused = await joinFrom(upgrade, 3);
    assert(!refused.ok);
    assertMatch(refused.message, /node4.invalid:3004 is too old/);
    await upgrade.boot(3, NEW);
    assert(!isMarked(upgrade, 3));
    await commitAt(upgrade, 0);
    await cluster.kill(2);
    assert((await joinFrom(upgrade, 3)).ok);
    assert(isMarked(upgrade, 3));
    await using client = await cluster.connect({ to: [0], protocolVersion: OLD });
    await client.set("key", "value");
  }));

Deno.test("upgrade: a member that is restored from an earlier backup is refused until it is upgraded and marked", () =>
  onUpgrade([NEW, NEW, OLD], async (upgrade) => {
    const { cluster, sleep, until } = upgrade;
    await backUp(upgrade, 2);
    await upgrade.boot(2, NEW);
    await commitAt(upgrade, 2);
    lose(upgrade, 2);
    await putBack(upgrade, 2);
    await upgrade.boot(2, OLD);
    await sleep(10_000);
    const { connections, health } = await statusOf(upgrade, 2);
    assertEquals(connections.peers, 0);
    assertMatch(JSON.stringify(health.problems), /node3.invalid:3003 is too old/);
    await commitAt(upgrade, 0);
    await cluster.kill(1);
    await upgrade.boot(2, NEW);
    await until(async () => (await statusOf(upgrade, 2)).connections.peers > 0);
    assert(isMarked(upgrade, 2));
  }));

Deno.test("upgrade: the first transaction of a single node, and the first after a join, simply work", () =>
  onUpgrade([NEW], async (upgrade) => {
    assert(!isMarked(upgrade, 0));
    await upgrade.boot(1, NEW);
    await commitAt(upgrade, 1);
    assert(isMarked(upgrade, 1));
    await upgrade.boot(2, NEW);
    assert((await joinFrom(upgrade, 2)).ok);
    await commitAt(upgrade, 2);
  }));

Deno.test("upgrade: a backup is marked, also if the upgrade completes while the backup is made", () =>
  onUpgrade([NEW], async (upgrade) => {
    await using client = await upgrade.cluster.connect();
    const disk = upgrade.world.disk(nodeName(0));
    let committed: ReturnType<typeof commitWith> | undefined;
    disk.faults.syncMinMs = 20;
    disk.faults.syncMaxMs = 20;
    // The backup opens its journal when that has been copied, and before it copies the store.
    disk.beforeEach = (_, path) => {
      if (path.endsWith(`${BACKUP}/node/lock`)) committed ??= commitWith(client);
    };
    await backUp(upgrade, 0);
    assert((await committed)?.isCommitted);
    assert(isMarked(upgrade, 0, BACKUP));
  }));

Deno.test("upgrade: a cluster that is restored or recovered has transactions while a member is missing", () =>
  onUpgrade([NEW, NEW, NEW], async (upgrade) => {
    const { cluster } = upgrade;
    for (const index of [0, 1]) await backUp(upgrade, index);
    assert(isMarked(upgrade, 0, BACKUP));
    for (const index of [0, 1, 2]) lose(upgrade, index);
    for (const index of [0, 1]) await putBack(upgrade, index, true);
    for (const index of [0, 1]) await cluster.start(index);
    await commitAt(upgrade, 0);
    for (const index of [0, 1]) await cluster.stop(index);
    await recoverAll(upgrade, [0, 1], recoverWithout(2));
    assert(!cluster.node(0).awaitsTransactions);
    await commitAt(upgrade, 1);
  }));
