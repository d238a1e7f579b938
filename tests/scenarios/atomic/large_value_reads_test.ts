/**
 * Tests that an atomic read fetches a large value from only one replica, and just the versions from the others. The
 * read must still return the newest value if that replica is stale, damaged or unreachable.
 */

import { Messenger } from "../../../actors/coordinator/common/messenger.ts";
import { decodeObject } from "../../../actors/dynamo/object/codec.ts";
import { isDeleted } from "../../../actors/dynamo/object/pruning.ts";
import { ReadQuorum } from "../../../actors/dynamo/quorum/read_quorum.ts";
import type { ReplicaWrite } from "../../../actors/messages/key_requests.ts";
import { ObjectStore } from "../../../actors/replica_store/object_store.ts";
import type { CapturedPacket } from "../../../storage/env/simulated/links.ts";
import type { Answer } from "../../../net/redis/testing/redis_client.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { nodeName, others, replicasOf, type Stage } from "../helpers/stage.ts";
import { onAtomicStage, redisAt } from "../helpers/counter_clients.ts";

const SIZE = 50_000;
const OLD = "o".repeat(SIZE - 1);
const NEW = "n".repeat(SIZE);

/** A cluster in which all owners hold `OLD` under the key `k`, and the leader has its term. */
interface Scene extends Stage {
  /** The indexes of the key's owners. The first is the leader. */
  readonly owners: readonly number[];
  /** The objects that coordinators have sent to replicas since the scene began, or since `missNew`. */
  readonly sent: (ReplicaWrite & { readonly to: string })[];
  ask(index: number, command: string): Promise<Answer>;
  /** Sets the key to `NEW` at all owners but this one. */
  missNew(index: number): Promise<void>;
  /** How many copies of the value the nodes send to each other for a command, to one decimal place. */
  countCopies(index: number, command: string, expected: Answer): Promise<number>;
}

function inScene(nodes: number, play: (scene: Scene) => Promise<void>): Promise<void> {
  let wireBytes = 0;
  const onMessage = ({ from, to, bytes }: CapturedPacket) => {
    if (from.startsWith("node") && to.startsWith("node")) wireBytes += bytes.length;
  };
  return onAtomicStage({ nodes, onMessage }, async (stage) => {
    const { cluster, sleep } = stage;
    const owners = await replicasOf(await cluster.connect(), "k");
    const redis = await Promise.all(others(nodes).map((index) => redisAt(stage, index)));
    const ask = (index: number, command: string) => redis[index]!.ask(command);
    assertEquals(await ask(owners[0]!, `SETNX k ${OLD}`), 1);
    await sleep(100);
    const sent: Scene["sent"] = [];
    let deaf = "";
    substituteMethod(Messenger.prototype, "write", (original) =>
      function (this: Messenger, to, write) {
        sent.push({ ...write, to });
        return to === deaf || original.call(this, to, write);
      });
    const missNew = async (index: number) => {
      // Only a plain write can pass the leader by.
      await using client = await cluster.connect({ to: [owners.find((owner) => owner !== index)!] });
      deaf = cluster.node(index).id;
      await client.set("k", NEW, { sloppy: false });
      await sleep(20);
      [deaf, sent.length] = ["", 0];
    };
    const countCopies = async (index: number, command: string, expected: Answer) => {
      const before = wireBytes;
      assertEquals(await ask(index, command), expected);
      await sleep(20);
      return Math.round(10 * (wireBytes - before) / SIZE) / 10;
    };
    await play({ ...stage, owners, sent, ask, missNew, countCopies });
  });
}

async function checkBytes({ owners, countCopies }: Scene): Promise<void> {
  const [nonOwner] = others(4, ...owners);
  const copies = [];
  for (const index of [...owners, nonOwner!]) copies.push(await countCopies(index, "STRLEN k", OLD.length));
  copies.push(await countCopies(nonOwner!, "APPEND k x", OLD.length + 1));
  assertEquals(copies, [0, 0, 0, 1, 2], "too many copies of the value were sent");
}

Deno.test("a read at an owner sends no value, a read elsewhere one, and a change only its two new copies", () =>
  inScene(4, checkBytes));

Deno.test("planted bug: every replica sends its value; the count of the bytes shows it", async () => {
  substituteMethod(Messenger.prototype, "read", (original) =>
    function (this: Messenger, node, read) {
      return original.call(this, node, { ...read, withoutValues: false });
    });
  await assertRejects(() => inScene(4, checkBytes), Error, "too many copies");
});

/** Asserts that this kind of write was sent, and that each had its value. The key is never deleted. */
function assertWhole(writes: readonly ReplicaWrite[], what: string): void {
  assert(writes.length > 0, `${what} is missing`);
  assert(!writes.some(({ object }) => isDeleted(decodeObject(object))), `${what} lacks the value`);
}

/** The ways of an object after a read. In each, the source of the read is stale. */
const WAYS: Readonly<Record<string, (scene: Scene) => Promise<void>>> = {
  async "the answer to a client"({ owners, ask, missNew }) {
    await missNew(owners[0]!);
    assert(await ask(owners[0]!, "GET k") === NEW, "the answer to a client lacks the value");
  },
  async "a read repair"({ owners, ask, missNew, sent, sleep }) {
    await missNew(owners[1]!);
    await ask(owners[1]!, "STRLEN k");
    await sleep(400);
    assertWhole(sent.filter(({ correlationId }) => correlationId === 0), "a read repair");
  },
  async "a leader's write-back"({ owners, ask, missNew, sent }) {
    await missNew(owners[0]!);
    await ask(owners[0]!, "SETNX k x");
    assertWhole(sent.filter(({ isAtomic }) => isAtomic), "a leader's write-back");
  },
  async "a leader's new version"({ owners, ask, missNew }) {
    await missNew(owners[0]!);
    await ask(owners[0]!, "APPEND k x");
    assert(await ask(owners[2]!, "GET k") === `${NEW}x`, "a leader's new version lacks the value");
  },
};

for (const [name, play] of Object.entries(WAYS)) {
  Deno.test(`if the source of a read is stale, ${name} has the newest value`, () => inScene(3, play));

  Deno.test(`planted bug: an answer without values is merged; ${name} shows it`, async () => {
    substituteMethod(ReadQuorum.prototype, "add", (original) =>
      function (this: ReadQuorum, node, answer) {
        original.call(this, node, "wholeHash" in answer ? { ...answer, wholeHash: undefined } : answer);
      });
    await assertRejects(() => inScene(3, play), Error, `${name} lacks the value`);
  });
}

for (const [role, reader] of [["the source", 1], ["a replica that is asked for its versions", 2]] as const) {
  Deno.test(`if ${role} has the right versions and a damaged value, the read succeeds and repairs it`, () =>
    inScene(3, async ({ cluster, owners, ask, sent, sleep }) => {
      const { id } = cluster.node(owners[1]!);
      const isRepaired = () => sent.some(({ to }) => to === id);
      substituteMethod(
        ObjectStore.prototype,
        "read",
        (original) =>
          function (this: ObjectStore, ...where: Parameters<typeof original>) {
            const record = original.apply(this, where);
            const isHit = this.node === id && record instanceof Uint8Array && record.length > SIZE;
            return isHit && !isRepaired() ? record.with(-1, 0) : record;
          } as typeof original,
      );
      // Two reads, because a read asks the other owners in turn.
      for (const _ of [1, 2]) assert(await ask(owners[reader]!, "GET k") === OLD);
      await sleep(400);
      assertWhole(sent.filter(({ to }) => to === id), "the repair");
    }));
}

Deno.test("a read does not wait long for a source that is cut off", () =>
  inScene(4, async ({ world, owners, ask }) => {
    const [nonOwner] = others(4, ...owners);
    world.network.partition([nodeName(nonOwner!)], [nodeName(owners[1]!)]);
    for (const _ of owners) {
      const begunMs = world.now();
      assertEquals(await ask(nonOwner!, "STRLEN k"), OLD.length);
      assert(world.now() - begunMs < 100, `the read took ${world.now() - begunMs} ms`);
    }
  }));
