import { createRing, type Ring } from "../dynamo/ring/ring.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { type Digests, NO_DIGESTS, TREE_ITEMS } from "../messages/tree_protocol.ts";
import type { ActorSpec } from "../runtime/actor.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { oneForOne, playOthers, stage } from "../runtime/testing/stage.ts";
import { DIGEST_BYTES } from "../dynamo/merkle/digest.ts";
import { MissedKeys } from "../dynamo/recovery/missed_keys.ts";
import { antiEntropy, choosePartners } from "./anti_entropy.ts";
import * as exchangeModule from "./exchange.ts";
import { substitute, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import type { AntiEntropyProtocol } from "../messages/repair_protocol.ts";

const members = [0, 1, 2].map((index) => ({
  id: `0${index}`.repeat(16),
  address: `127.0.0.1:${index}`,
  zone: "z",
  weight: 1,
}));
const [A, B, C] = [members[0]!.id, members[1]!.id, members[2]!.id];
const seed = { clusterId: "00".repeat(16), cluster: "c", n: 2, partitions: 2, member: members[0]! };
const moves = [{ partition: 1, phase: "copying", others: [1, 2] } as const];
const MOVING: Ring = {
  ...createRing(seed),
  epoch: 2,
  members,
  owners: [[0, 1], [0, 1]],
  change: { since: 2, joining: [], leaving: [], gone: [], moves },
};

Deno.test("anti-entropy: the owners of a partition compare their copies, except while the partition moves", () => {
  const partnersIn = (partition: number) => [A, B, C].map((node) => choosePartners(MOVING, partition, node));
  assertEquals(partnersIn(0), [[B], [A], []]);
  assertEquals(partnersIn(1), [[], [], []]);
});

/** Nodes a and b own partition 0, a and c own partitions 1 and 2, and b and c own partition 3. */
const PAIRS: Ring = { ...createRing(seed), members, partitions: 4, owners: [[0, 1], [0, 2], [2, 0], [1, 2]] };
const ASK = { timeoutMs: 5_000 };
const ROUND_MS = 2_500;

type Question = { partitions: readonly number[] };

/**
 * Starts anti-entropy at node a. In the partitions of `differing`, the other owners have other data. For the
 * partitions of `unknown`, the other owners do not know their digests.
 */
async function begin(ring = PAIRS) {
  const world = {
    ring,
    differing: [] as number[],
    unknown: [] as number[],
    silent: [] as NodeId[],
    isBroken: false,
    repaired: 2,
    isPaid: true,
    /** Clients have changed every partition this often. */
    writes: 0,
  };
  const done: string[] = [];
  const digests = ({ partitions }: Question, isOther: boolean): Digests => ({
    ok: true,
    digests: partitions.map((partition) =>
      isOther && world.unknown.includes(partition)
        ? null
        : Uint8Array.of(isOther && world.differing.includes(partition) ? 2 : 1, world.writes)
    ),
  });
  const nameOf = (node: NodeId) => "abc"[[A, B, C].indexOf(node)];
  const store: ActorSpec<{ treeRoots: [Question, Digests] }> = {
    name: "replica_store",
    start: () => ({
      treeRoots: (question) => world.silent.includes(A) ? NO_DIGESTS : digests(question, false),
    }),
  };
  const actor = antiEntropy({
    node: A,
    ring: () => world.ring,
    peers: { answers: (node) => node !== A, isThrottled: () => false }, // node a has no hint store to ask
    missedKeys: new MissedKeys(0),
    addresses: { of: ({ address }) => address },
    budget: {
      async spend(sizeBytes) {
        done.push(`pay ${sizeBytes}`);
        if (!world.isPaid) await new Promise(() => {});
      },
    },
  });
  substitute(exchangeModule, () => ({
    async exchange({ placement: { partition, epoch }, mine, theirs }) {
      done.push(`begin ${partition}`);
      const ask = async (side: typeof mine) =>
        (await side.ask("treeRoots", { epoch, partitions: [partition] })).digests[0]![0];
      done.push(`exchange ${partition}: ${await ask(mine)} and ${await ask(theirs)}`);
      const ok = !world.isBroken;
      return { ok, isThrough: ok, why: null, repaired: ok ? world.repaired : 0, bytes: 100 };
    },
  }));
  const { system, clock, lines } = await stage(oneForOne(store, actor), A);
  playOthers(system, ({ to: { node, actor }, body }) => {
    if (actor === "hint_store") return { targets: [], missedKeys: [] };
    const question = body as Question;
    done.push(`ask ${nameOf(node)} of ${question.partitions.length}`);
    return world.silent.includes(node) ? NO_DIGESTS : digests(question, true);
  });
  const ref = system.ref<AntiEntropyProtocol>("anti_entropy");
  return {
    world,
    lines,
    status: () => ref.ask("describe", {}, ASK),
    /** Milliseconds since each partition was last known to be complete. Null if that is not known. */
    whole: async () => (await ref.ask("partitions", {}, ASK)).map(({ comparedMs }) => comparedMs),
    async round(elapsedMs = ROUND_MS) {
      await clock.advance(elapsedMs);
      return done.splice(0);
    },
    stop: () => system.stop(),
  };
}

testWithSubstitutes(
  "anti-entropy: owners exchange data only in partitions whose digests differ",
  async () => {
    const { world, round, status, whole, lines, stop } = await begin();
    world.differing = [1];
    world.unknown = [2];
    assertEquals(await whole(), [null, null, null]);
    assertEquals(await round(), [
      ...[`pay ${DIGEST_BYTES}`, "ask b of 1"],
      ...[`pay ${2 * DIGEST_BYTES}`, "ask c of 2", "begin 1", "ask c of 1", "exchange 1: 1 and 2"],
    ]);
    const { oldestComparedMs, ...rest } = await status();
    const [first, second, third] = await whole();
    assertEquals([first, second, third], [oldestComparedMs, oldestComparedMs, null]);
    assertEquals(oldestComparedMs! > 0 && oldestComparedMs! < ROUND_MS, true);
    const figures = { exchanges: 1, failures: 0, keysRepaired: 2, bytesExchanged: 100 + 3 * DIGEST_BYTES };
    assertEquals(rest, { partitions: 3, unknown: 1, missedKeys: [], ...figures });
    const logged = () => lines.filter((line) => line.includes("an anti-entropy exchange has ended")).length;
    assertEquals(logged(), 1);
    world.differing = [1, 2];
    world.unknown = [];
    world.repaired = 0;
    assertEquals((await round()).filter((what) => /^begin|^exchange/.test(what)), [
      ...["begin 1", "exchange 1: 1 and 2"],
      ...["begin 2", "exchange 2: 1 and 2"],
    ]);
    assertEquals(logged(), 1, "nothing was repaired");
    await stop();
  },
);

testWithSubstitutes(
  "anti-entropy: if an exchange fails or an owner does not answer, the partition does not count as synchronised",
  async () => {
    const { world, round, status, whole, lines, stop } = await begin();
    world.differing = [1];
    world.isBroken = true;
    world.silent = [B];
    await round();
    assertEquals((await whole()).map((ms) => ms === null), [true, true, false]);
    const { failures, exchanges, unknown } = await status();
    assertEquals([failures, exchanges, unknown], [2, 0, 2]);
    world.silent = [A];
    await round();
    assertEquals((await status()).failures, failures + 2, "the own store does not answer either");
    assertEquals(lines.filter((line) => line.includes("an anti-entropy exchange has ended")).length, 1);
    await stop();
  },
);

testWithSubstitutes(
  "anti-entropy: if a partition leaves a node and returns, the node must compare it again with the other owners",
  async () => {
    const { world, round, whole, stop } = await begin();
    await round();
    assertEquals((await whole()).includes(null), false);
    world.ring = { ...PAIRS, owners: [[0, 1, 2], [0, 2], [2, 0], [1, 2]] };
    assertEquals((await round()).filter((what) => what.startsWith("ask")), ["ask b of 1", "ask c of 3"]);
    world.ring = { ...PAIRS, owners: [[1, 2], [0, 2], [2, 0], [1, 2]] };
    await round();
    world.ring = PAIRS;
    assertEquals((await whole()).map((ms) => ms === null), [true, false, false]);
    await stop();
  },
);

testWithSubstitutes(
  "anti-entropy: a partition's time of last sync advances only when the partition has been compared with every other owner",
  async () => {
    const { world, round, whole, stop } = await begin({
      ...PAIRS,
      owners: [[0, 1, 2], [0, 1], [2, 0], [1, 2]],
    });
    world.silent = [C];
    await round();
    assertEquals((await whole()).map((ms) => ms === null), [true, false, true]);
    world.silent = [];
    await round();
    world.silent = [C];
    await round();
    const [withBoth, withB, withC] = await whole();
    assertEquals([withBoth === withC, withBoth! > withB!], [true, true]);
    await stop();
  },
);

testWithSubstitutes(
  "anti-entropy: each request covers a limited number of partitions, and waits for the rate limit of background work",
  async () => {
    const partitions = 2 * TREE_ITEMS;
    const many = { ...PAIRS, partitions, owners: Array.from({ length: partitions }, () => [0, 1]) };
    const { world, round, whole, stop } = await begin(many);
    assertEquals(await round(), [
      ...[`pay ${TREE_ITEMS * DIGEST_BYTES}`, `ask b of ${TREE_ITEMS}`],
      ...[`pay ${TREE_ITEMS * DIGEST_BYTES}`, `ask b of ${TREE_ITEMS}`],
    ]);
    assertEquals((await whole()).includes(null), false);
    world.isPaid = false;
    assertEquals(await round(), [`pay ${TREE_ITEMS * DIGEST_BYTES}`]);
    assertEquals(await round(), []);
    await stop();
  },
);

testWithSubstitutes(
  "anti-entropy: a round compares a limited number of partitions, and successive rounds reach all of them",
  async () => {
    const partitions = 5 * TREE_ITEMS;
    const many = { ...PAIRS, partitions, owners: Array.from({ length: partitions }, () => [0, 1]) };
    const { round, status, stop } = await begin(many);
    await round();
    assertEquals((await status()).unknown, 3 * TREE_ITEMS);
    await round(2 * ROUND_MS);
    assertEquals((await status()).unknown, 0);
    await stop();
  },
);

testWithSubstitutes(
  "anti-entropy: a partition under constant writes is synchronised only rarely, but a failed exchange is repeated without delay",
  async () => {
    const { world, round, stop } = await begin();
    /** Runs rounds while clients write, and counts the exchanges. */
    const busy = async (rounds: number) => {
      let exchanges = 0;
      for (let i = 0; i < 2 * rounds; i++) {
        world.writes++;
        exchanges += (await round(ROUND_MS / 2)).filter((what) => what === "begin 0").length;
      }
      return exchanges;
    };
    world.differing = [0];
    assertEquals(await busy(7), 1, "the first exchange does not wait");
    assertEquals(await busy(4), 1, "the next one follows after 20 s");
    world.silent = [B];
    await busy(1);
    world.silent = [];
    world.isBroken = true;
    assertEquals(await busy(1) > 0, true, "the other owner was away");
    world.isBroken = false;
    assertEquals(await busy(1), 1, "the last exchange has failed");
    await round();
    assertEquals((await round()).includes("begin 0"), true, "the writes have ended");
    await stop();
  },
);
