/**
 * Nodes are backed up while they run, and are restored either into the running cluster or, after the loss of all nodes,
 * as a new cluster. A restored node must never cause a stale read, and a restored cluster must have the data of all its
 * backups and stay separate from the original cluster.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { restore } from "../../../actors/node/offline/restore.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { type EngineName, ENGINES } from "../../../storage/engine/engines.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import { answerOf, failureOf, nodeName, type Stage, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import { BACKUP, backUp, lose, parts, putBack } from "../helpers/backups.ts";

/** How a copy of a running node is made and put back. */
interface Way {
  copy(stage: Stage, index: number): Promise<void>;
  putBack(stage: Stage, index: number): Promise<void>;
}

const BY_BACKUP: Way = { copy: backUp, putBack };

/** Copy the files of a running node, and put them back. This is not a safe backup. */
function byHand(): Way {
  let copied: DiskSnapshot = new Map();
  return {
    copy: ({ world }, index) => {
      copied = parts(world.disk(nodeName(index)).snapshot(), "data")[0];
      return Promise.resolve();
    },
    putBack: ({ world }, index) => {
      const disk = world.disk(nodeName(index));
      disk.restore(new Map([...disk.snapshot(), ...copied]));
      return Promise.resolve();
    },
  };
}

/**
 * Returns what reads show after an outdated copy of node 2 was put back. Nodes 0 and 2 had acknowledged the value
 * `new` after the copy was made. Only nodes 1 and 2 answer the reads, and node 1 never received that value.
 */
async function readsAfter(way: Way, engine: EngineName): Promise<Set<string>> {
  const seen = new Set<string>();
  await onStageWithPast({ nodes: 3, node: { storage: { engine } } }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    const client = await cluster.connect({ to: [0] });
    await client.put("k", "old", { w: 3 });
    await way.copy(stage, 2);
    const { context } = await client.get("k");
    cluster.kill(1);
    await until(() => client.put("k", "new", { context, timeoutMs: 500 }).then(() => true, () => false));
    lose(stage, 2);
    cluster.kill(0); // so that it does not try again to send the new value to node 1
    await Promise.all([cluster.start(0), cluster.start(1)]);
    await way.putBack(stage, 2);
    await cluster.start(2);
    await until(async () => (await statusOf(stage, 2)).state === "serving");
    world.network.partition([nodeName(0)], [nodeName(1), nodeName(2)]);
    const last = await cluster.connect({ to: [1] });
    for (let read = 0; read < 20; read++) {
      const texts = await last.get("k", { timeoutMs: 300 }).then((got) => got.texts(), () => []);
      for (const text of texts) seen.add(text);
      await sleep(20);
    }
  });
  return seen;
}

for (const engine of ENGINES) {
  Deno.test(`a node restored from an outdated backup never causes a stale read (${engine})`, async () => {
    assertEquals(await readsAfter(BY_BACKUP, engine), new Set(["new"]));
  });

  Deno.test(`planted bug: a plain copy of a node's files is put back, and reads are stale (${engine})`, async () => {
    assertEquals(await readsAfter(byHand(), engine), new Set(["old"]));
  });

  Deno.test(`a restored node fetches the writes it missed, and uses a new id in version vectors (${engine})`, () =>
    onStageWithPast({ nodes: 3, node: { storage: { engine } } }, async (stage) => {
      const { cluster, until } = stage;
      const client = await cluster.connect({ to: [0, 1] });
      for (let n = 0; n < 20; n++) await client.put(`k${n}`, "old", { w: 3 });
      await backUp(stage, 2);
      const { node, store: { writerId } } = await statusOf(stage, 2);
      lose(stage, 2);
      for (let n = 10; n < 30; n++) {
        await client.put(`k${n}`, "new", { context: (await client.get(`k${n}`)).context });
      }
      await client.delete("k0", { context: (await client.get("k0")).context });
      await putBack(stage, 2);
      await cluster.start(2);
      const first = await statusOf(stage, 2);
      assertEquals(first.node, node);
      assert(first.store.incomplete > 0 && first.store.writerId !== writerId);
      await until(async () => (await statusOf(stage, 2)).state === "serving");
      // Node 2 and one other node are enough to read everything.
      cluster.kill(0);
      const last = await cluster.connect({ to: [2] });
      for (let n = 1; n < 30; n++) assertEquals((await last.get(`k${n}`)).texts(), [n < 10 ? "old" : "new"]);
      assertEquals((await last.get("k0")).values.length, 0);
      await last.put("k1", "newer", { context: (await last.get("k1")).context });
      assertEquals((await last.get("k1")).texts(), ["newer"]);
    }));

  Deno.test(`a node makes three backups during writes, and the last one can be restored (${engine})`, () =>
    onStageWithPast({ nodes: 3, node: { storage: { engine } } }, async (stage) => {
      const { cluster, world, until } = stage;
      const client = await cluster.connect({ to: [0] });
      for (let round = 0; round < 3; round++) {
        const written = Promise.all(
          Array.from({ length: 50 }, (_, n) => client.put(`r${round}/${n}`, "v", { w: 3 })),
        );
        await backUp(stage, 1);
        await written;
        if (round === 2) break;
        const disk = world.disk(nodeName(1));
        cluster.kill(1);
        disk.restore(parts(disk.snapshot(), "backup")[1]);
        await cluster.start(1);
        await until(() => client.get("r0/0", { r: 3 }).then(() => true, () => false));
      }
      lose(stage, 1);
      await putBack(stage, 1);
      await cluster.start(1);
      await until(async () => (await statusOf(stage, 1)).state === "serving");
      for (let round = 0; round < 3; round++) {
        for (let n = 0; n < 50; n += 7) {
          assertEquals((await client.get(`r${round}/${n}`, { r: 3 })).texts(), ["v"]);
        }
      }
    }));

  Deno.test(`a cluster restored from backups of different times has the data of all of them (${engine})`, () =>
    onStageWithPast({ nodes: 3, node: { storage: { engine } } }, async (stage) => {
      const { cluster, until } = stage;
      const client = await cluster.connect();
      for (let n = 0; n < 20; n++) await client.put(`k${n}`, "old");
      for (const index of [0, 1, 2]) {
        await backUp(stage, index);
        await client.put(`between${index}`, "v", { w: 3 });
        cluster.kill(index, { power: true });
        await cluster.start(index);
        await until(() => client.get("k0", { r: 3 }).then(() => true, () => false));
      }
      for (let n = 0; n < 20; n++) {
        await client.put(`k${n}`, "late", { context: (await client.get(`k${n}`)).context });
      }
      for (const index of [0, 1, 2]) lose(stage, index);
      for (const index of [0, 1, 2]) await putBack(stage, index, true);
      await Promise.all([0, 1, 2].map((index) => cluster.start(index)));
      for (const index of [0, 1, 2]) {
        await until(async () => (await statusOf(stage, index)).state === "serving");
      }
      for (const index of [0, 1, 2]) {
        const through = await cluster.connect({ to: [index] });
        for (let n = 0; n < 20; n++) assertEquals((await through.get(`k${n}`, { r: 3 })).texts(), ["old"]);
        // A backup has only those of these keys that were written before it was made.
        assertEquals((await through.get("between0", { r: 3 })).texts(), ["v"]);
        assertEquals((await through.get("between1", { r: 3 })).texts(), ["v"]);
        assertEquals((await through.get("between2", { r: 3 })).texts(), []);
        await through.put(`again${index}`, "v", { w: 3 });
        assertEquals((await through.get(`again${index}`, { r: 3 })).texts(), ["v"]);
      }
    }));
}

for (const wholeCluster of [true, false]) {
  const does = wholeCluster
    ? "can change its ring"
    : "cannot change its ring, because its members do not vote";
  Deno.test(`if all nodes are restored with wholeCluster = ${wholeCluster}, the cluster ${does}`, () =>
    onStageWithPast({ nodes: 3, machines: 4 }, async (stage) => {
      const { cluster, until } = stage;
      for (const index of [0, 1, 2]) await backUp(stage, index);
      for (const index of [0, 1, 2]) lose(stage, index);
      for (const index of [0, 1, 2]) await putBack(stage, index, wholeCluster);
      await Promise.all([0, 1, 2].map((index) => cluster.start(index)));
      for (const index of [0, 1, 2]) {
        await until(async () => (await statusOf(stage, index)).state === "serving");
      }
      await cluster.start(3);
      const candidate = await cluster.connect({ to: [3] });
      const joined = await candidate.admin("join", { known: cluster.node(0).address }, { timeoutMs: 30_000 });
      if (wholeCluster) assert(joined.ok, JSON.stringify(joined));
      else assertMatch(JSON.stringify(joined), /these members did not vote: .* \(down, or without a vote/);
      assertEquals(joined.ok, wholeCluster);
    }));
}

Deno.test("FAULTS 72: a whole cluster is restored on other machines with other addresses, and has all data", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world, until } = stage;
    const client = await cluster.connect();
    for (let n = 0; n < 20; n++) await client.put(`k${n}`, "v", { w: 3 });
    for (const index of [0, 1, 2]) await backUp(stage, index);
    for (const index of [0, 1, 2]) cluster.kill(index);
    const seeds = ["new2.invalid:5002"];
    for (const number of [1, 2, 3]) {
      const backup = parts(world.disk(nodeName(number - 1)).snapshot(), "backup")[0];
      world.disk(`new${number}`).restore(backup);
      const environment = world.environment(`new${number}`);
      await restore(environment, { backup: BACKUP, path: "data", wholeCluster: true }, () => {});
      const storage = { path: "data", reserveBytes: 0 } as const;
      await Node.start(
        { logLevel: "silent", partitions: 16, storage, port: 5000 + number, seeds },
        environment,
      );
    }
    for (const number of [1, 2, 3]) {
      const environment = world.environment(`guest${number}`);
      const reader = await Client.connect(`new${number}.invalid:${5000 + number}`, { environment });
      await until(async () => {
        const { state, alive, votes } = await reader.admin("status", {});
        return state === "serving" && alive === 3 && votes;
      });
      await until(() => reader.get("k0", { r: 3 }).then(() => true, () => false)); // until all nodes are connected
      for (let n = 0; n < 20; n++) assertEquals((await reader.get(`k${n}`, { r: 3 })).texts(), ["v"]);
    }
  }));

Deno.test("a cluster restored while the old one still runs stays separate from it, and both serve", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world, until } = stage;
    const client = await cluster.connect();
    await client.put("k", "old", { w: 3 });
    for (const index of [0, 1, 2]) await backUp(stage, index);
    for (const number of [1, 2, 3]) {
      world.disk(`new${number}`).restore(parts(world.disk(nodeName(number - 1)).snapshot(), "backup")[0]);
      const environment = world.environment(`new${number}`);
      await restore(environment, { backup: BACKUP, path: "data", wholeCluster: true }, () => {});
      const storage = { path: "data", reserveBytes: 0 } as const;
      const seeds = ["new1.invalid:5001", "new2.invalid:5002"];
      await Node.start(
        { logLevel: "silent", partitions: 16, storage, port: 5000 + number, seeds },
        environment,
      );
    }
    const environment = world.environment("guest");
    const other = await Client.connect("new1.invalid:5001", { environment });
    await until(async () => {
      const { state, alive } = await other.admin("status", {});
      return state === "serving" && alive === 3;
    });
    await other.set("k", "new", { w: 3 });
    await stage.sleep(10_000); // meanwhile the nodes of both clusters try to reach each other
    assertEquals((await client.get("k", { r: 3 })).texts(), ["old"]);
    assertEquals((await other.get("k", { r: 3 })).texts(), ["new"]);
    for (const index of [0, 1, 2]) assertEquals((await statusOf(stage, index)).alive, 3);
  }));

Deno.test("a client of a trial node that is cut off writes nothing to production, whose addresses the node lists", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world } = stage;
    const client = await cluster.connect();
    for (const key of ["changed", "deleted"]) await client.set(key, "production", { w: 3 });
    await backUp(stage, 0);
    world.disk("trial").restore(parts(world.disk(nodeName(0)).snapshot(), "backup")[0]);
    const environment = world.environment("trial");
    await restore(environment, { backup: BACKUP, path: "data", wholeCluster: true }, () => {});
    const storage = { path: "data", reserveBytes: 0 } as const;
    const trial = await Node.start({ logLevel: "silent", partitions: 16, storage, port: 5001 }, environment);
    await stage.sleep(60_000);
    const tester = await Client.connect(trial.address, { environment: world.environment("guest") });
    const calls = [tester.set("changed", "trial"), tester.delete("deleted")];
    for (const { code } of await Promise.all(calls.map(failureOf))) assertEquals(code, "unavailable");
    for (const key of ["changed", "deleted"]) {
      assertEquals((await client.get(key, { r: 3 })).texts(), ["production"]);
    }
  }));

Deno.test("a trial that still runs stays apart from a real restore of the same backup", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world, until } = stage;
    await (await cluster.connect()).set("k", "production", { w: 3 });
    for (const index of [0, 1, 2]) await backUp(stage, index);
    world.disk("trial").restore(parts(world.disk(nodeName(0)).snapshot(), "backup")[0]);
    const environment = world.environment("trial");
    await restore(environment, { backup: BACKUP, path: "data", wholeCluster: true, isTrial: true }, () => {});
    const storage = { path: "data", reserveBytes: 0 } as const;
    const trial = await Node.start({ logLevel: "silent", partitions: 16, storage, port: 5001 }, environment);
    for (const index of [0, 1, 2]) lose(stage, index);
    for (const index of [1, 2]) await putBack(stage, index, true);
    await Promise.all([1, 2].map((index) => cluster.start(index)));
    const client = await cluster.connect({ to: [1, 2] });
    await until(() => client.get("k").then(() => true, () => false));
    await stage.sleep(60_000);
    const tester = await Client.connect(trial.address, { environment: world.environment("guest") });
    await tester.set("k", "trial").catch(() => {});
    assertEquals((await client.get("k")).texts(), ["production"]);
  }));

for (const restored of [[0, 1, 2], [1, 2]]) {
  Deno.test(`after ${restored.length} of 3 members are restored as a new cluster, an old client is told to connect anew`, () =>
    onStageWithPast({ nodes: 3 }, async (stage) => {
      const { cluster, until } = stage;
      const client = await cluster.connect({ to: [0], discover: true });
      const { context } = await client.set("k", "v", { w: 3 });
      for (const index of restored) await backUp(stage, index);
      for (const index of [0, 1, 2]) lose(stage, index);
      for (const index of restored) await putBack(stage, index, true);
      await Promise.all(restored.map((index) => cluster.start(index)));
      const anew = await cluster.connect();
      await until(() => anew.get("k").then(() => true, () => false));
      for (const call of [() => client.set("k", "w"), () => client.get("k"), () => client.keys().next()]) {
        const since = stage.world.now();
        const { code, definite, message } = await failureOf(call());
        assertEquals([code, definite, stage.world.now() - since < 2_000], ["wrong-cluster", true, true]);
        assertMatch(message, /create a new client/);
      }
      assertEquals((await failureOf(anew.put("k", "w", { context }))).code, "bad-context");
      assertEquals((await anew.get("k")).texts(), ["v"]);
    }));
}

Deno.test("a single node that is restored without --all keeps its cluster id, so an old client gets no wrong-cluster", () =>
  onStageWithPast({ nodes: 1 }, async (stage) => {
    const { cluster } = stage;
    const client = await cluster.connect();
    await client.set("k", "before the backup");
    await backUp(stage, 0);
    await client.set("k", "after the backup");
    lose(stage, 0);
    await putBack(stage, 0);
    await cluster.start(0);
    assertEquals((await client.get("k")).texts(), ["before the backup"]);
    await client.set("k", "after the restore");
    assertEquals((await client.get("k")).texts(), ["after the restore"]);
  }));

Deno.test("if two of three members are restored from backups as a new cluster, the third cannot connect to them", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, until, sleep } = stage;
    await (await cluster.connect()).put("k", "v", { w: 3 });
    for (const index of [0, 1]) await backUp(stage, index);
    for (const index of [0, 1]) lose(stage, index);
    for (const index of [0, 1]) await putBack(stage, index, true);
    await Promise.all([0, 1].map((index) => cluster.start(index)));
    const client = await cluster.connect({ to: [0, 1] });
    await until(() => client.get("k", { r: 2 }).then((got) => got.texts()[0] === "v", () => false));
    await sleep(10_000);
    for (const [index, peers] of [1, 1, 0].entries()) {
      assertEquals((await statusOf(stage, index)).connections.peers, peers, `node ${index}`);
    }
  }));

/** Lose some of three nodes, and restore them without `wholeCluster`. Resolves when all three serve. */
async function restored(stage: Stage, indexes: readonly number[]): Promise<void> {
  const { cluster, until } = stage;
  for (const index of indexes) await backUp(stage, index);
  for (const index of indexes) lose(stage, index);
  for (const index of indexes) await putBack(stage, index);
  await Promise.all(indexes.map((index) => cluster.start(index)));
  for (const index of [0, 1, 2]) {
    await until(async () => (await statusOf(stage, index)).state === "serving");
  }
}

for (const indexes of [[0, 1, 2], [1, 2]]) {
  Deno.test(`if ${indexes.length} of 3 members were restored from backups, restoreVotes lets them vote on ring changes again`, () =>
    onStageWithPast({ nodes: 3, machines: 4 }, async (stage) => {
      const { cluster, until } = stage;
      await restored(stage, indexes);
      const client = await cluster.connect({ to: [0] });
      const outcome = await client.admin("restoreVotes", {});
      assertEquals(outcome, { ok: true, restored: indexes.length });
      for (const index of [0, 1, 2]) assert((await statusOf(stage, index)).votes);
      await cluster.start(3);
      const candidate = await cluster.connect({ to: [3] });
      await until(async () =>
        (await candidate.admin("join", { known: cluster.node(0).address }, { timeoutMs: 30_000 })).ok
      );
      // A member still votes after a restart.
      cluster.kill(1);
      await cluster.start(1);
      await until(async () => (await statusOf(stage, 1)).votes);
    }));
}

Deno.test("restoreVotes is refused if a majority of the members can still vote, or if a member is unreachable", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster } = stage;
    await restored(stage, [1]);
    const client = await cluster.connect({ to: [1] });
    const needless = await client.admin("restoreVotes", {});
    assert(!needless.ok && needless.code === "majority-votes", JSON.stringify(needless));
    await restored(stage, [2]);
    cluster.kill(0);
    const unsafe = await client.admin("restoreVotes", {});
    assert(!unsafe.ok && unsafe.code === "unreachable", JSON.stringify(unsafe));
    for (const index of [1, 2]) assert(!(await statusOf(stage, index)).votes);
  }));

Deno.test("a node makes one backup at a time, and reports how each one ended", () =>
  onStageWithPast({ nodes: 1 }, async ({ cluster, until }) => {
    const client = await cluster.connect();
    const [first, second] = await Promise.all([
      client.admin("backup", { directory: "/a" }),
      client.admin("backup", { directory: "/b" }),
    ]);
    assertEquals([first.ok, second.ok], [true, false]);
    assert(!second.ok && second.code === "busy");
    assert(first.ok);
    await until(async () => {
      const progress = await client.admin("backupProgress", { number: first.number });
      return progress.ok && progress.outcome?.ok === true && progress.outcome.directory === "/a";
    });
    const unknown = await client.admin("backupProgress", { number: 77 });
    assert(!unknown.ok && unknown.code === "unknown");
    const again = await client.admin("backup", { directory: "/a" });
    assert(again.ok);
    await until(async () => {
      const progress = await client.admin("backupProgress", { number: again.number });
      return progress.ok && progress.outcome !== null && !progress.outcome.ok &&
        progress.outcome.code === "not-empty";
    });
    const error = await failureOf(client.admin("backup", { directory: "" }));
    assertEquals(error.code, "bad-request");
  }));

Deno.test("if a restart interrupts a backup, asking for that backup's progress fails, and does not return the result of a later backup", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster } = stage;
    const client = await cluster.connect({ to: [0] });
    const begun = await client.admin("backup", { directory: "/interrupted" });
    assert(begun.ok);
    cluster.kill(0);
    await cluster.start(0);
    await backUp(stage, 0);
    const progress = await client.admin("backupProgress", { number: begun.number });
    assert(!progress.ok, JSON.stringify(progress));
  }));

/** Runs in place of the copy of node 2's store, after the backup has copied the journal. `copy` makes the copy. */
type DuringBackup = (stage: Stage, engine: Engine, copy: () => Promise<void>) => Promise<void>;

/** Backs up node 2 and restores it for a new cluster. Returns whether the restored node takes its store as complete. */
async function isRestoredComplete(during: DuringBackup): Promise<boolean> {
  const asked = Promise.withResolvers<{ engine: Engine; copy: () => Promise<void> }>();
  const copied = Promise.withResolvers<void>();
  const openData: typeof openEngine = async (...options) => {
    const engine = await openEngine(...options);
    return withChanges(engine, {
      copyTo(directory) {
        asked.resolve({ engine, copy: () => engine.copyTo(directory) });
        return copied.promise;
      },
    });
  };
  const internals = opening("data", openData);
  let isComplete = false;
  await onStageWithPast({ nodes: 3, machines: 4, internals }, async (stage) => {
    const { cluster } = stage;
    await (await cluster.connect({ to: [0] })).put("k", "v", { w: 3 });
    const backup = backUp(stage, 2);
    const { engine, copy } = await asked.promise;
    await during(stage, engine, copy);
    copied.resolve();
    await backup;
    for (const index of [0, 1, 2]) lose(stage, index);
    await putBack(stage, 2, true);
    await cluster.start(2);
    isComplete = (await statusOf(stage, 2)).store.incomplete === 0;
  });
  return isComplete;
}

/** Destroys the record of the key `k` at node 2, and lets the node find the damage. The node cannot backfill it yet. */
async function loseRecord(stage: Stage, engine: Engine): Promise<void> {
  stage.world.network.partition([nodeName(0), nodeName(1)], [nodeName(2)]);
  await engine.write([{
    partition: engine.partitions()[0]!,
    key: encodeUtf8("k"),
    record: Uint8Array.of(0),
  }]);
  assertEquals(await answerOf(stage, await stage.cluster.connect({ to: [2] }), 2, "k"), "unreadable");
}

Deno.test("a node restored from a backup treats its data as complete if only client writes happened during the backup", async () => {
  const isComplete = await isRestoredComplete(async ({ cluster }, _engine, copy) => {
    await (await cluster.connect({ to: [0] })).put("other", "v", { w: 3 });
    await copy();
  });
  assertEquals(isComplete, true);
});

for (const isBackfilled of [false, true]) {
  const backfill = isBackfilled ? ", even if the record was fetched again before the backup ended" : "";
  Deno.test(`a node restored from a backup treats its data as incomplete if its store lost a record during the backup${backfill}`, async () => {
    const isComplete = await isRestoredComplete(async (stage, engine, copy) => {
      await loseRecord(stage, engine);
      await copy();
      if (!isBackfilled) return;
      stage.world.heal();
      await stage.until(async () => (await statusOf(stage, 2)).store.incomplete === 0);
      await stage.sleep(1_000); // the journal saves that the store is complete again
    });
    assertEquals(isComplete, false);
  });
}

Deno.test("a node restored from a backup treats its data as incomplete if it handed partitions to a new member during the backup", async () => {
  const isComplete = await isRestoredComplete(async ({ cluster, until }, engine, copy) => {
    const client = await cluster.connect({ to: [0] });
    await Promise.all(Array.from({ length: 100 }, (_, n) => client.put(`k${n}`, "v", { w: 3 })));
    await cluster.start(3);
    const candidate = await cluster.connect({ to: [3] });
    assert((await candidate.admin("join", { known: cluster.node(0).address }, { timeoutMs: 30_000 })).ok);
    await until(() => engine.stats().keys <= 100);
    await copy();
  });
  assertEquals(isComplete, false);
});
