/**
 * Tests three collectors together. The test plays the other actors of each member, and delivers the messages.
 *
 * @module
 */

import { testTrust } from "../node/testing/trust.ts";
import type { HintStoreProtocol } from "../messages/handoff_protocol.ts";
import { GcRounds, NO_ROUNDS } from "../dynamo/recovery/gc_rounds.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { RemovalProtocol } from "../messages/removal_protocol.ts";
import { createRing, type Ring } from "../dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import type { ActorSpec } from "../runtime/actor.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { fake } from "../runtime/testing/fake.ts";
import { oneForOne } from "../runtime/testing/stage.ts";
import type { CollectorProtocol, GcPhaseRequest } from "../messages/collector_protocol.ts";
import { collector } from "./tombstone_collector.ts";
import { ActorSystem } from "../runtime/system.ts";
import type { Envelope } from "../runtime/messages.ts";
import * as gcRules from "../dynamo/recovery/gc_rules.ts";
import { removeSubstitutes, substitute, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";

const IDS = ["a0", "b0", "c0"].map((digits) => digits.repeat(16));
/** The first member leads; the second one lists the tombstones of both partitions. */
const [FIRST, SECOND, LAST] = IDS as [NodeId, NodeId, NodeId];
const members = IDS.map((id, index) => ({ id, address: `127.0.0.1:${index}`, zone: "z", weight: 1 }));
const seed = { clusterId: "00".repeat(16), cluster: "c", n: 3, partitions: 2, member: members[0]! };
const RING: Ring = { ...createRing(seed), members, owners: [[0, 1, 2], [0, 1, 2]] };
const KEY = encodeUtf8("deleted!");
/** How long a round waits between the phases `announce` and `close`. */
const WAIT_MS = 10_000;
/** The average time between two checks of a member whether it must lead a round. */
const TICK_MS = 5_000;

/** The messages that a collector sends to the replica store. */
type StoreProtocol = Pick<
  RemovalProtocol,
  "describeRun" | "describeRemovable" | "listRemovable" | "hashes" | "flushListed" | "remove"
>;

/** The state of a member, as its other actors report it to the collector. */
class Member {
  /** The partitions in which the member holds the tombstone. */
  readonly held = new Set([0, 1]);
  /** How often the member's store has started. */
  runId = 1;
  isHealthy = true;
  hasOldHints = false;
  /** The times at which the member's store was asked to flush. */
  readonly flushesMs: number[] = [];
  spend = () => Promise.resolve();
  /** Whether the member's store crashes when it is asked about its state. */
  isCrashing = false;
  readonly trust = testTrust();
  readonly gcRounds: GcRounds;
  system!: ActorSystem;

  constructor(node: NodeId) {
    const save = () => Promise.resolve();
    this.gcRounds = new GcRounds({ node, known: NO_ROUNDS, trust: this.trust, members: () => IDS, save });
  }

  /** Asks the member's collector. */
  ask<K extends "begin" | "list" | "describe">(
    kind: K,
    body: CollectorProtocol[K][0],
  ): Promise<CollectorProtocol[K][1]> {
    return this.system.ref<CollectorProtocol>("collector").ask(kind, body as never, {
      timeoutMs: 1,
    }) as never;
  }
}

/**
 * Starts three members. `isLost` is called for every message between them, and returns true to drop the message.
 */
async function begin(
  isLost: (envelope: Envelope, to: Member) => boolean | void = () => false,
) {
  const { environment, clock, lines } = fake();
  const all = new Map(IDS.map((id) => [id, new Member(id)]));
  const world = { ring: RING };
  const sent = new Set<string>();
  const removedFrom: number[] = [];
  const transport = {
    send(envelope: Envelope) {
      const to = all.get(envelope.to.node)!;
      sent.add(envelope.kind);
      if (isLost(envelope, to) !== true) queueMicrotask(() => to.system.deliver(envelope));
      return true;
    },
  };
  for (const [node, member] of all) {
    const { gcRounds, held } = member;
    const store: ActorSpec<StoreProtocol> = {
      name: "replica_store",
      start: () => ({
        describeRun() {
          if (member.isCrashing) throw new Error("the test says so");
          return { runId: `${member.runId}`, isHealthy: member.isHealthy };
        },
        describeRemovable: () => ({ partitions: node === SECOND ? [...held] : [], tombstones: held.size }),
        listRemovable: () => ({
          keys: [KEY],
          hashes: [KEY],
          last: KEY,
          lastMs: 0,
          isDone: true,
          readBytes: 1,
        }),
        hashes: ({ partition }) => ({ ok: true, hashes: [held.has(partition) ? KEY : null] }),
        flushListed() {
          member.flushesMs.push(clock.now());
          return true;
        },
        remove({ partition }) {
          removedFrom.push(partition);
          return { removed: held.delete(partition) ? 1 : 0 };
        },
      }),
    };
    const hints: ActorSpec<Pick<HintStoreProtocol, "close" | "countHints">> = {
      name: "hint_store",
      start: () => ({
        countHints: () => ({ epoch: 1, count: Number(member.hasOldHints), targets: [], missedKeys: [] }),
        close: async ({ round }) => ({ isClosed: !member.hasOldHints && await gcRounds.close(round) }),
      }),
    };
    member.system = new ActorSystem({ node, environment, transport });
    await member.system.start(
      oneForOne(
        store,
        hints,
        collector({
          node,
          ring: () => world.ring,
          gcRounds,
          enterPhase: (phase, round) => gcRounds[phase](round),
          budget: { spend: () => member.spend() },
          gcListBytes: 1 << 20,
          gcEveryMs: TICK_MS,
          gcWaitMs: WAIT_MS,
        }),
      ),
    );
  }
  const [first, second, last] = [...all.values()] as [Member, Member, Member];
  return {
    world,
    first,
    second,
    last,
    sent,
    removedFrom,
    lines,
    /** Lets time pass. Returns how many copies of the two tombstones are left. */
    async pass(ms = 4 * WAIT_MS): Promise<number> {
      await clock.advance(ms);
      return first.held.size + second.held.size + last.held.size;
    },
    async stop() {
      for (const { system } of all.values()) await system.stop();
    },
  };
}

Deno.test("tombstone collector: a tombstone that all owners of its key have is removed from all of them", async () => {
  const { pass, lines, stop } = await begin();
  assertEquals(await pass(WAIT_MS), 6, "requests need time to end");
  assertEquals(await pass(), 0);
  assert(lines.some((line) => line.includes("were collected") && line.includes('"copies":6')));
  await stop();
});

Deno.test("tombstone collector: the members begin to flush at different moments, long before they confirm it", async () => {
  const { first, second, last, pass, stop } = await begin();
  assertEquals(await pass(), 0);
  const leadsMs = [first, second, last].map(({ flushesMs }) => flushesMs[1]! - flushesMs[0]!);
  assertEquals(new Set(leadsMs).size, 3);
  assert(leadsMs.every((ms) => ms >= WAIT_MS / 2 && ms <= WAIT_MS), `${leadsMs}`);
  await stop();
});

for (const lost of ["begin", "list", "announce", "close", "seal"]) {
  Deno.test(`tombstone collector: no tombstone is removed while a member does not answer the message ${lost}`, async () => {
    let isAway = true;
    const { pass, stop } = await begin(({ to, kind }) => isAway && to.node === LAST && kind === lost);
    assertEquals(await pass(), 6);
    isAway = false;
    assertEquals(await pass(10 * WAIT_MS), 0, "a later round succeeds");
    await stop();
  });
}

Deno.test("tombstone collector: a tombstone is kept if one owner lacks it or does not report its hash", async () => {
  const silent = await begin(({ to, kind }) => to.node === LAST && kind === "hashes");
  assertEquals(await silent.pass(), 6);
  await silent.stop();
  const { last, removedFrom, pass, stop } = await begin();
  last.held.delete(1);
  assertEquals([await pass(), removedFrom], [2, [0, 0, 0]]);
  await stop();
});

Deno.test("tombstone collector: no tombstone is removed while a member keeps older hints, which could bring the value back", async () => {
  const { second, last, pass, stop } = await begin();
  last.hasOldHints = true;
  assertEquals(await pass(), 6);
  const { activity, waitedFor } = await second.ask("describe", {});
  assertEquals([activity.includes("old hints"), waitedFor], [true, [LAST]]);
  last.hasOldHints = false;
  assertEquals([await pass(), (await second.ask("describe", {})).waitedFor], [0, []]);
  await stop();
});

Deno.test("tombstone collector: no tombstone is removed if a store restarts during the collection, even in its last phase", async () => {
  for (const [node, kind] of [[LAST, "hashes"], [SECOND, "collect"]]) {
    const { pass, stop } = await begin((envelope, to) => {
      if (envelope.to.node === node && envelope.kind === kind) to.runId++;
    });
    assertEquals(await pass(), 6, kind);
    await stop();
  }
});

Deno.test("tombstone collector: no tombstone is removed if a member's store crashes during the collection", async () => {
  const { pass, stop } = await begin(({ to, kind }, member) => {
    if (to.node === LAST && kind === "seal") member.isCrashing = true;
  });
  assertEquals(await pass(), 6);
  await stop();
});

Deno.test("tombstone collector: a request to remove tombstones is ignored if it belongs to another round of collection", async () => {
  const { pass, stop } = await begin(({ to, kind, body }, member) => {
    if (to.node !== SECOND || kind !== "announce") return;
    const request = body as GcPhaseRequest;
    member.system.ref<CollectorProtocol>("collector").tell("collect", {
      ...request,
      round: request.round + 1,
    });
  });
  assertEquals(await pass(WAIT_MS), 6);
  await stop();
});

Deno.test("tombstone collector: no collection begins if there are no tombstones, or if a member's store is incomplete", async () => {
  const idle = await begin();
  idle.second.held.clear();
  await idle.pass();
  assertEquals([idle.sent.has("list"), idle.sent.has("announce")], [true, false]);
  await idle.stop();
  const { last, sent, pass, stop } = await begin();
  last.isHealthy = false;
  await pass();
  assertEquals([sent.has("begin"), sent.has("announce")], [true, false]);
  await stop();
});

Deno.test("tombstone collector: a member does not list its tombstones if its ring differs from the leader's, or its store is incomplete", async () => {
  const { second, stop } = await begin();
  const { epoch } = RING;
  const said = async (ring: number) => {
    const { isHealthy, runId, listId } = await second.ask("begin", { epoch: ring });
    return [isHealthy, (await second.ask("list", { epoch: ring, round: 1, runId, listId, listed: 0 })).count];
  };
  assertEquals([await said(epoch), await said(epoch + 1)], [[true, 2], [false, 0]]);
  second.isHealthy = false;
  assertEquals(await said(epoch), [false, 0]);
  second.isHealthy = true;
  await second.trust.note({ kind: "forgotStart" });
  assertEquals((await said(epoch))[0], false, "it does not know what it has promised");
  await stop();
});

Deno.test("tombstone collector: every member's status names the leader, and the members that it waits for", async () => {
  const { world, first, second, last, pass, stop } = await begin();
  last.isHealthy = false;
  await pass(2 * TICK_MS);
  const said = async (member: Member) => {
    const { leader, activity, waitedFor } = await member.ask("describe", {});
    return { leader, activity, waitedFor };
  };
  const waiting = "waiting for members that are down or incomplete";
  assertEquals(await said(first), { leader: FIRST, activity: waiting, waitedFor: [LAST] });
  assertEquals(await said(second), { leader: FIRST, activity: waiting, waitedFor: [LAST] });
  world.ring = { ...RING, change: { since: 1, joining: [], leaving: [], gone: [], moves: [] } };
  await pass(2 * TICK_MS);
  const nobody = { leader: null, activity: "paused during a membership change", waitedFor: [] };
  assertEquals([await said(first), await said(second)], [nobody, nobody]);
  await stop();
});

Deno.test("tombstone collector: the member that leads the collection continues after its store has crashed", async () => {
  const { first, pass, stop } = await begin();
  first.isCrashing = true;
  assertEquals(await pass(2 * TICK_MS), 6);
  first.isCrashing = false;
  assertEquals(await pass(), 0);
  await stop();
});

testWithSubstitutes(
  "tombstone collector: a bug in its code crashes it, and is not mistaken for a member that does not answer",
  async () => {
    const wrong = () => {
      throw new TypeError("the test says so");
    };
    for (const bug of [{ findBlockers: wrong }, { selectAgreedKeys: wrong }]) {
      removeSubstitutes();
      substitute(gcRules, () => bug);
      const { lines, pass, stop } = await begin();
      await pass(2 * TICK_MS);
      assert(lines.some((line) => line.includes("actor crashed") && line.includes("collector")));
      await stop();
    }
  },
);

testWithSubstitutes(
  "tombstone collector: an assertion stops a round that would go on without a member",
  async () => {
    substitute(gcRules, () => ({ findBlockers: () => [] }), { keepsAssertions: true });
    const { lines, pass, stop } = await begin(({ to }) => to.node === LAST);
    assertEquals(await pass(), 6);
    assert(lines.some((line) => line.includes("actor crashed") && line.includes("goes on without a member")));
    await stop();
  },
);

Deno.test("tombstone collector: a round succeeds although the first request of each phase is lost", async () => {
  const phases = new Set(["begin", "list", "announce", "close", "seal", "collect"]);
  const { first, pass, stop } = await begin(({ to, kind }) => to.node === SECOND && phases.delete(kind));
  assertEquals([await pass(6 * WAIT_MS), phases.size, first.gcRounds.announced], [0, 0, 1]);
  await stop();
});

Deno.test("tombstone collector: a key that was listed after the last report that the leader has got waits for the next round", async () => {
  const { second, pass, stop } = await begin(({ kind, body }) => {
    if (kind === "collect") Object.assign(body as GcPhaseRequest, { listed: 1 });
  });
  while (second.gcRounds.sealed === 0) await pass(1_000);
  assertEquals([await pass(1_000), await pass()], [3, 0]);
  await stop();
});

Deno.test("tombstone collector: a list that a late message has begun is not collected", async () => {
  const { pass, stop } = await begin(({ to, kind, body }, member) => {
    if (to.node !== SECOND || kind !== "announce") return;
    const collector = member.system.ref<CollectorProtocol>("collector");
    void member.ask("begin", { epoch: RING.epoch })
      .then(({ listId }) => collector.tell("list", { ...body as GcPhaseRequest, listId }));
  });
  assertEquals(await pass(), 6);
  await stop();
});

Deno.test("tombstone collector: while background work is paused, its requests for the budget do not pile up", async () => {
  const { second, pass, stop } = await begin();
  const budget = Promise.withResolvers<void>();
  let requests = 0;
  second.spend = () => (requests++, budget.promise);
  assertEquals([await pass(3 * gcRules.MAX_LIST_MS), requests], [6, 2]);
  budget.resolve();
  assertEquals(await pass(), 0);
  await stop();
});
