/** Tests the registrar with a real journal, in a cluster of two. The test plays the other actors. */

import { simulatedWorld } from "../../storage/testing/worlds.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { NO_ROUNDS } from "../dynamo/recovery/gc_rounds.ts";
import { createRing } from "../dynamo/ring/ring.ts";
import type { NodeDirectory } from "../messages/directory.ts";
import { ActorSystem } from "../runtime/system.ts";
import { fake } from "../runtime/testing/fake.ts";
import { outcome } from "../runtime/testing/stage.ts";
import { openNodeJournal } from "./node_journal.ts";
import type { NodeServices } from "./wiring.ts";
import { openRegister, trustRef } from "./registrar.ts";
import { INTENSITY, type NodeParts } from "./tree.ts";

const OTHER = "b2".repeat(16);
const address = "127.0.0.1:1";
const forgotten = (startNumber: number) => ({ startNumber, bootId: `0${startNumber}`.repeat(8) });

/** Starts a confirmed node. Its disk then hangs, because nothing runs the disk's simulation any more. */
async function begin() {
  const disk = simulatedWorld(1);
  const journal = await disk.settle(openNodeJournal(disk.place()));
  const member = { id: journal.identity, address, zone: "z", weight: 1 };
  const alone = createRing({ clusterId: "ef".repeat(16), cluster: "c", n: 3, partitions: 1, member });
  const ring = { ...alone, members: [member, { ...member, id: OTHER }] };
  const { environment, clock } = fake();
  const system = new ActorSystem<NodeDirectory>({ node: member.id, environment });
  const { register, registrar } = openRegister(journal, { ring, address }, system);
  const told: string[] = [];
  const store = {
    name: "replica_store",
    mailboxCapacity: 1,
    start: () => ({ tidy: () => {}, loseAll: () => void told.push("loseAll") }),
  } as const;
  await system.start({
    name: "node",
    strategy: "one-for-one",
    intensity: INTENSITY,
    children: [registrar, store],
  });
  const trust = trustRef(register, system);
  void trust.note({ kind: "accepted", member: OTHER });
  const gcRounds = { ...NO_ROUNDS, isSure: true };
  await system.call("registrar", "heard", { from: OTHER, gcRounds, addresses: [], starts: [] });
  assertEquals([trust.now.isConfirmed, trust.now.mayVote], [true, true]);
  return { system, clock, trust, told, ref: system.ref("registrar") };
}

Deno.test("registrar: the news of an older copy survives a flood of messages, a crash and a disk that hangs", async () => {
  const { system, clock, trust, ref } = await begin();
  for (let sent = 0; sent < LIMITS.mailbox; sent++) {
    ref.tell("located", { node: OTHER, startNumber: 1, address });
  }
  ref.tell("forgotten", forgotten(5));
  for (const when of ["before", "after"]) {
    system.crash("registrar");
    await clock.advance(1_000);
    assertEquals([trust.now.isConfirmed, trust.now.mayVote], [false, false], `a crash ${when} the news`);
  }
  await system.stop();
});

Deno.test("registrar: a replica store with a full mailbox still learns of an older copy", async () => {
  const { system, clock, told, ref } = await begin();
  ref.tell("forgotten", forgotten(5));
  system.ref("replica_store").tell("tidy", {});
  await clock.advance(0);
  assertEquals(told, ["loseAll"]);
  await system.stop();
});

Deno.test("registrar: a check of the store that crosses the news of an older copy does not confirm the node", async () => {
  const { system, clock, trust, ref } = await begin();
  ref.tell("forgotten", forgotten(5));
  for (const isConfirmed of [false, true]) {
    void trust.note({ kind: "storeChecked", missing: "any", outdated: [] });
    await clock.advance(0);
    assertEquals(trust.now.isConfirmed, isConfirmed);
  }
  await system.stop();
});

Deno.test("registrar: a store that opens just after the news of an older copy has only outdated partitions", async () => {
  const { system, ref } = await begin();
  ref.tell("forgotten", forgotten(5));
  const intact = { damage: [], partitions: [0], hadStore: true, isTheSame: true, metadata: [] };
  const { missing, outdated } = await system.call("registrar", "storeOpened", intact);
  assertEquals([missing, outdated], ["any", [0]]);
  await system.stop();
});

Deno.test("registrar: a sender does not wait for ever if the node stops before the registrar has restarted", async () => {
  const { system, trust } = await begin();
  system.crash("registrar");
  const waiting = outcome(trust.note({ kind: "backfilled" }));
  await system.stop();
  assertEquals([await waiting, await outcome(trust.note({ kind: "backfilled" }))], ["!dead", "!dead"]);
});

/** Never called: the compiler checks that neither the wiring of a node nor an actor can write the register. */
function _backDoors({ state: { register, clocks } }: NodeServices, parts: NodeParts): void {
  // @ts-expect-error the ring is read-only
  register.current = { ...register.current };
  // @ts-expect-error the trust is read-only
  register.trust.note;
  // @ts-expect-error the GC rounds are read-only
  register.gcRounds.seal;
  // @ts-expect-error the addresses are read-only
  register.addresses.onHeard;
  // @ts-expect-error the starts are read-only
  register.starts.onHeard;
  // @ts-expect-error only the gossiper sets the cluster's time
  clocks.hear;
  // @ts-expect-error only the hint store closes a round
  void parts.collector.enterPhase("close", 1);
  // @ts-expect-error only the registrar finds that the node knows the GC rounds
  void parts.replicaStore.trust.note({ kind: "learnedRounds" });
}
