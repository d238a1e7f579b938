/**
 * A listing of a cluster's keys must return every live key exactly once, even while nodes are down, have lost data, or
 * are joining. If the listing cannot be complete, it must fail rather than omit keys.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import type { ClientErrorCode, DenamoError } from "../../../net/client/errors.ts";
import { failureOf, nodeName, onStage, type Stage } from "../helpers/stage.ts";
import * as keyPages from "../../../actors/key_lister/key_pages.ts";
import { fetchOneVersion } from "../../sim/planted/listings.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import * as backfillModule from "../../../actors/repair/backfill.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { Partitions } from "../../../actors/replica_store/partitions.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";

async function keysOf(client: Client, prefix = ""): Promise<string[]> {
  const keys = await Array.fromAsync(client.keys({ prefix }));
  return keys.sort();
}

/** Writes keys, and returns them in order. */
async function fill(client: Client, count: number, prefix = "key"): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, n) => `${prefix}:${`${n}`.padStart(5, "0")}`);
  await Promise.all(keys.map((key) => client.set(key, "value")));
  return keys;
}

Deno.test("listing: all keys are returned, each once", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    assertEquals(await keysOf(client), []);
    const keys = await fill(client, 5_000);
    assertEquals(await keysOf(client), keys);
  }));

Deno.test("listing: with a prefix, only the keys that begin with it are returned", () =>
  onStage({ nodes: 5 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const users = await fill(client, 200, "user");
    await fill(client, 50, "uses");
    await client.set("user:", "the prefix itself");
    assertEquals(await keysOf(client, "user:"), ["user:", ...users]);
    assertEquals(await keysOf(client, "nobody"), []);
    assertEquals(await keysOf(client, "x".repeat(1024)), []);
  }));

Deno.test("listing: deleted and expired keys are not returned", () =>
  onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    await sleep(3_000); // until the members agree on the time
    const keys = await fill(client, 100);
    await client.set("short", "value", { ttlMs: 500 });
    await Promise.all(keys.slice(0, 60).map((key) => client.delete(key)));
    assertEquals(await keysOf(client), [...keys.slice(60), "short"]);
    await sleep(600);
    assertEquals(await keysOf(client), keys.slice(60));
  }));

Deno.test("listing: it works while one of three nodes is dead, and fails while two are dead", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect({ to: [0] });
    const keys = await fill(client, 300);
    cluster.kill(1);
    assertEquals(await keysOf(client), keys);
    cluster.kill(2);
    const { code, message } = await failureOf(keysOf(client));
    assertEquals(code, "quorum-unmet");
    assertMatch(message, /only 1 of 3 owners of partition 0 can list their keys, but the quorum is 2/);
  }));

/**
 * Lists the keys at a node that was down while keys were written and deleted. The replicas are not repaired. Returns
 * the keys that are missing in the list, and the deleted keys that are in it.
 */
async function mistakesOf(count = 100): Promise<{ missing: string[]; deleted: string[] }> {
  const mistakes = { missing: [] as string[], deleted: [] as string[] };
  stopAntiEntropy();
  await onStage({ nodes: 3 }, async (stage) => {
    const { cluster, sleep } = stage;
    const writer = await cluster.connect({ to: [1, 2] });
    const old = await fill(writer, count, "old");
    cluster.kill(0);
    const fresh = await fill(writer, count, "new");
    await Promise.all(old.slice(count / 2).map((key) => writer.delete(key)));
    await cluster.start(0);
    await sleep(5_000);
    const listed = await keysOf(await cluster.connect({ to: [0] }));
    mistakes.missing = [...fresh, ...old.slice(0, count / 2)].filter((key) => !listed.includes(key));
    mistakes.deleted = old.slice(count / 2).filter((key) => listed.includes(key));
  });
  return mistakes;
}

testWithSubstitutes(
  "listing: a node that has missed writes and deletes still lists the right keys",
  async () => {
    assertEquals(await mistakesOf(), { missing: [], deleted: [] });
    assertEquals(await mistakesOf(4), { missing: [], deleted: [] }); // most partitions are empty
  },
);

testWithSubstitutes(
  "planted bug is caught: a listing contains only the keys that one owner has",
  async () => {
    substitute(keyPages, (original) => ({ mergePages: (pages) => original.mergePages(pages.slice(0, 1)) }));
    const { missing } = await mistakesOf();
    assertEquals(missing.length, 100);
  },
);

testWithSubstitutes(
  "planted bug is caught: a listing skips a partition as soon as one owner reports that it is empty",
  async () => {
    substitute(keyPages, (original) => ({
      mergePages: (pages) => original.mergePages(pages.some(({ keys }) => keys.length === 0) ? [] : pages),
    }));
    const { missing } = await mistakesOf(4);
    assert(missing.length > 0);
  },
);

testWithSubstitutes(
  "planted bug is caught: if the owners have different versions of a key, a listing uses only one of them",
  async () => {
    fetchOneVersion();
    const { deleted } = await mistakesOf();
    assertEquals(deleted.length, 50);
  },
);

/** The id of a node that does not exist. */
const NOBODY = "0".repeat(32);

/** Keeps all lost partitions incomplete. Only the partition `except` counts as backfilled, at once. */
function stopRepairs(except?: number): void {
  stopAntiEntropy();
  substitute(backfillModule, () => ({
    chooseSources: (_, losses) => losses.map(({ partition }) => partition === except ? [] : [NOBODY]),
  }));
}

/** Lists keys at a node that has lost its data, while another node is dead. Returns the keys, or the failure. */
async function listedAfterLoss(): Promise<string[] | ClientErrorCode> {
  let outcome: string[] | ClientErrorCode = [];
  const node = { storage: { engine: "memory" as const, persist: false } };
  stopRepairs();
  await onStage({ nodes: 3, node }, async ({ cluster, sleep }) => {
    await fill(await cluster.connect(), 50);
    cluster.kill(0);
    await cluster.start(0);
    await sleep(5_000);
    cluster.kill(1);
    const client = await cluster.connect({ to: [0] });
    outcome = await keysOf(client).catch((error: DenamoError) => error.code);
  });
  return outcome;
}

testWithSubstitutes(
  "listing: it fails if too many owners of a partition have incomplete copies",
  async () => {
    assertEquals(await listedAfterLoss(), "quorum-unmet");
  },
);

testWithSubstitutes(
  "listing: if all owners of a partition have lost their data, the listing fails, and does not omit the partition",
  () => {
    const node = { storage: { engine: "memory" as const, persist: false } };
    stopRepairs(0);
    return onStage({ nodes: 3, node }, async ({ cluster, sleep }) => {
      await fill(await cluster.connect(), 50);
      for (const index of [0, 1, 2]) {
        cluster.kill(index);
        await cluster.start(index);
        await sleep(5_000);
      }
      const { code, message } = await failureOf(cluster.connect().then((client) => keysOf(client)));
      assertEquals(code, "quorum-unmet");
      assertMatch(message, /only 0 of 3 owners of partition 1 can list/);
    });
  },
);

testWithSubstitutes("planted bug is caught: a listing trusts incomplete copies of a partition", async () => {
  substituteMethod(Partitions.prototype, "mayList", () => Partitions.prototype.mayCompare);
  assert(Array.isArray(await listedAfterLoss()));
});

/** Lists one entry at node 0. `fault` happens after that node has answered, and before the other owners do. */
async function listDuring({ cluster, world, sleep }: Stage, fault: () => void): Promise<string[]> {
  const client = await cluster.connect({ to: [0] });
  await client.set("{cart}:1", "book");
  await sleep(1_000);
  for (const index of [1, 2]) world.pauseNode(nodeName(index));
  const listed = Array.fromAsync(client.list({ prefix: "{cart}:" }), (entry) => entry.text()!);
  await sleep(10);
  fault();
  await sleep(500);
  for (const index of [1, 2]) world.resumeNode(nodeName(index));
  return await listed;
}

/** Lists an entry while the store of node 0 loses its data. */
async function valuesDuringLoss(): Promise<string[]> {
  let values: string[] = [];
  const node = { storage: { engine: "memory" as const, persist: false } };
  stopRepairs();
  await onStage({ nodes: 3, node }, async (stage) => {
    values = await listDuring(stage, () => stage.cluster.node(0).crash("replica_store"));
  });
  return values;
}

testWithSubstitutes(
  "listing: no entry is missing if an owner loses its data in the middle of the listing (seed 9301905)",
  async () => {
    assertEquals(await valuesDuringLoss(), ["book"]);
  },
);

Deno.test("listing: no entry is missing if a replica's record is damaged after the replica has listed its key", () => {
  let isDamaged = false;
  const openData: typeof openEngine = async (...how) => {
    const engine = await openEngine(...how);
    const [get, scan] = [engine.get.bind(engine), engine.scan.bind(engine)];
    const damaged = (record: Uint8Array) => isDamaged ? record.slice(0, -1) : record;
    engine.get = (partition: number, key: Uint8Array) => {
      const record = get(partition, key);
      return record && damaged(record);
    };
    engine.scan = (options) => {
      const page = scan(options);
      return { ...page, entries: page.entries.map((entry) => ({ ...entry, record: damaged(entry.record) })) };
    };
    return engine;
  };
  const internals = (index: number) => index === 0 ? opening("data", openData) : {};
  return onStage({ nodes: 3, internals }, async (stage) => {
    assertEquals(await listDuring(stage, () => isDamaged = true), ["book"]);
  });
});

Deno.test("listing: no key is missing while a node joins and partitions move", () =>
  onStage({ nodes: 3, machines: 4 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    const keys = await fill(client, 500);
    await cluster.start(3);
    const joiner = await cluster.connect({ to: [3] });
    const joined = await joiner.admin("join", { known: cluster.node(0).address });
    assert(joined.ok);
    let during = 0;
    for (let isMoving = true; isMoving; await sleep(20)) {
      isMoving = (await client.admin("status", {})).moves !== null;
      if (isMoving) during++;
      assertEquals(await keysOf(client), keys);
    }
    assert(during >= 3, `the keys were listed only ${during} times while partitions moved`);
    assertEquals(await keysOf(joiner), keys);
  }));

Deno.test("listing: thousands of keys of one tag come once each and in order, without their neighbours", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const keys = await fill(client, 2_500, "{b}");
    for (const key of ["b", "{b}", "{b};", "a{b}:"]) await client.set(key, "value");
    assertEquals(await Array.fromAsync(client.list({ prefix: "{b}:" }), ({ key }) => key), keys);
    assertEquals(await keysOf(client, "{b}:"), keys);
  }));

Deno.test("listing: a range has the same keys forwards and in reverse, also with the shortest and the longest keys", () =>
  onStage({ nodes: 1, node: { quorum: { n: 1, r: 1, w: 1 } } }, async ({ cluster }) => {
    const client = await cluster.connect();
    const longest = "\0".repeat(LIMITS.keyBytes - "{k}:".length);
    const all = ["", "\0", longest, "a", "a\0", "ab", "b"].map((name) => `{k}:${name}`);
    for (const key of [...all, "{k}9", "{k};", "{k}:aa"]) await client.set(key, 1);
    await client.delete("{k}:aa");
    for (const bound of all) {
      const ranges = [
        [{ from: bound }, all.filter((key) => key >= bound)],
        [{ to: bound }, all.filter((key) => key < bound)],
        [{ prefix: bound }, all.filter((key) => key.startsWith(bound))],
        [{ from: bound, to: "{k}:b" }, all.filter((key) => key >= bound && key < "{k}:b")],
      ] as const;
      for (const [range, expected] of ranges) {
        const list = (options = {}) =>
          Array.fromAsync(client.list({ prefix: "{k}:", ...range, ...options }), ({ key }) => key);
        assertEquals(await list(), expected);
        assertEquals(await list({ reverse: true }), expected.toReversed());
        assertEquals(await list({ reverse: true, limit: 2 }), expected.toReversed().slice(0, 2));
      }
    }
  }));

Deno.test("listing: a delete that uses the context from a listing keeps a value written after the listing", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const list = () => Array.fromAsync(client.list({ prefix: "{team}:" }));
    for (const key of ["{team}:ann", "{team}:bob"]) await client.set(key, "old");
    const listed = await list();
    assertEquals(listed.map((result) => result.text()), ["old", "old"]);
    await client.set("{team}:bob", "new");
    for (const { key, context } of listed) await client.delete(key, { context });
    assertEquals((await list()).map((result) => result.text()), ["new"]);
  }));
