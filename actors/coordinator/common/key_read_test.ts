/**
 * Tests `KeyRead` alone. The test plays the coordinator and the other nodes.
 *
 * @module
 */

import * as fc from "fast-check";
import { decodeObject, encodeObject } from "../../dynamo/object/codec.ts";
import type { EncodedObject } from "../../dynamo/object/ids.ts";
import { merge } from "../../dynamo/object/merge.ts";
import { withoutValues } from "../../dynamo/object/object.ts";
import { hashOfWhole, ReadQuorum } from "../../dynamo/quorum/read_quorum.ts";
import type { ReplicaRead } from "../../messages/key_requests.ts";
import { objectOf } from "../../repair/testing/side.ts";
import type { ReadAnswer } from "../../dynamo/quorum/answers.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { KeyRead } from "./key_read.ts";
import { operationStage, ringOf, type StageNetwork } from "../testing/operation_stage.ts";

const NOTHING: ReadAnswer = { ok: true, object: null };
const HELD: ReadAnswer = { ok: true, object: objectOf(1, 1) };
const REFUSED: ReadAnswer = { ok: false, code: "overloaded" };

/** Begin a read that needs two of the replicas a, b and c. By default it is sloppy, and d and e may hold hints. */
function begin(
  {
    needed = 2,
    sloppy = true,
    hintHolders = ["d", "e"],
    isAtomic = false,
    down = [] as string[],
    busy = [] as string[],
    areAllThere = true,
    canSend = (() => true) as StageNetwork,
  } = {},
) {
  const said: string[] = [];
  const { peers, messenger } = operationStage(
    "self",
    ringOf(["a", "b", "c"], hintHolders),
    (kind, to, body) => {
      if (kind === "probe") return true;
      const what = to.actor === "hint_store"
        ? "hints of "
        : (body as ReplicaRead).withoutValues
        ? "versions of "
        : "";
      return canSend(kind, to, body) && said.push(what + to.node) > 0;
    },
  );
  messenger.nextReadOrder = ({ replicas }) => replicas;
  for (const node of down) peers.onLiveness(node, "down");
  for (const node of busy) peers.onBusy(node);
  // The last replica is lost when the read begins, and gives a sign of life just afterwards.
  if (!areAllThere) peers.detectLoss("c", -Infinity);
  const kind = isAtomic ? "majority" : sloppy ? "sloppy" : "strict";
  const read = new KeyRead(messenger, { key: Uint8Array.of(1), deadline: 5_000 }, 1, { kind, needed });
  peers.onHeard("c");
  return {
    read,
    /** The nodes that were asked since the last call. */
    said: () => said.splice(0),
    /** Give the read the same answer from each of these nodes. Returns the state of the read. */
    after(answer: ReadAnswer, ...peers: string[]) {
      for (const node of peers) read.onAnswer(node, answer);
      return read.state();
    },
  };
}

Deno.test("key read: it asks R replicas, succeeds after R answers, and then asks no other node", () => {
  const { read, said, after } = begin();
  assertEquals(said(), ["a", "b"]);
  assertEquals([after(HELD, "a"), read.isSettled, after(HELD, "b")], ["open", false, "enough"]);
  read.findStale();
  assertEquals([read.isSettled, said(), read.quorum.response()?.siblings.length], [true, [], 1]);
});

Deno.test("key read: if an answer is stale, the read answers the client, then asks the remaining replicas and repairs the stale ones", () => {
  const { read, said, after } = begin();
  said();
  assertEquals([after(NOTHING, "a"), after(HELD, "b")], ["open", "enough"]);
  read.findStale();
  assertEquals([said(), read.isSettled], [["c"], false]);
  after(NOTHING, "c");
  assertEquals([read.isSettled, read.quorum.repairs().map(({ replica }) => replica)], [true, ["a", "c"]]);
});

Deno.test("key read: the other replicas are asked if an answer is late or a replica refuses", () => {
  const late = begin();
  late.said();
  late.read.onTick(20);
  assertEquals(late.said(), []);
  late.read.onTick(25);
  late.read.onTick(75);
  assertEquals(late.said(), ["c"]);
  const refused = begin();
  refused.said();
  assertEquals([refused.after(REFUSED, "b"), refused.said()], ["open", ["c"]]);
});

Deno.test("key read: all replicas are asked at once if one of them seems to be down", () => {
  assertEquals(begin({ down: ["d"] }).said(), ["a", "b"]);
  assertEquals(begin({ areAllThere: false }).said(), ["a", "b", "c"]);
});

Deno.test("key read: a strict read fails when too many replicas refuse or cannot be reached", () => {
  const strict = { sloppy: false };
  assertEquals(begin({ ...strict, canSend: (_, { node }) => node === "a" }).read.state(), "impossible");
  assertEquals(begin({ ...strict, areAllThere: false }).after(REFUSED, "b", "c"), "impossible");
  const { read, said } = begin({ ...strict, down: ["a", "b", "c"], areAllThere: false });
  assertEquals(
    [read.state(), said()],
    ["open", ["a", "b", "c"]],
    "replicas that seem to be down are asked, too",
  );
  for (const replica of ["b", "c"]) read.onPeerLost(replica);
  assertEquals([read.state(), said()], ["impossible", []]);
});

Deno.test("key read: if a replica is down, a hint that another node keeps for it counts as its answer", () => {
  const { said, after } = begin({ needed: 3, down: ["c", "e"], areAllThere: false });
  assertEquals(said(), ["a", "b", "c", "hints of d"]);
  assertEquals([after(HELD, "a", "b"), after(HELD, "d")], ["open", "enough"]);
});

Deno.test("key read: when a connection to a replica breaks, the nodes that may keep hints are asked, but only once", () => {
  const { read, said, after } = begin({ areAllThere: false });
  said();
  read.onPeerLost("d");
  assertEquals(said(), [], "d is not a replica");
  read.onPeerLost("b");
  assertEquals(said(), ["hints of d", "hints of e"]);
  read.onPeerLost("c");
  assertEquals(said(), []);
  assertEquals([after(NOTHING, "a"), after(HELD, "e")], ["open", "enough"]);
});

Deno.test("key read: if replicas refuse a read, nodes with hints are asked, unless R is out of reach anyway", () => {
  const { said, after } = begin({ areAllThere: false });
  said();
  assertEquals([after(REFUSED, "b", "c"), said()], ["open", ["hints of d", "hints of e"]]);
  assertEquals(begin({ needed: 3, hintHolders: ["d"] }).after(REFUSED, "b", "c"), "impossible");
  assertEquals(
    begin({ canSend: (_, { actor }) => actor !== "hint_store" }).after(REFUSED, "b", "c"),
    "impossible",
  );
});

Deno.test("key read: after 250 ms, silent replicas are asked again and fallbacks are asked for hints; a hint counts as an answer", () => {
  const { read, said, after } = begin({ areAllThere: false });
  after(NOTHING, "a");
  said();
  read.onTick(240);
  assertEquals(said(), []);
  read.onTick(250);
  assertEquals(said(), ["b", "c", "hints of d", "hints of e"]);
  read.onTick(750);
  assertEquals(said(), ["b", "c", "hints of d", "hints of e"]);
  assertEquals(after(HELD, "d"), "enough");
});

Deno.test("key read: if one replica returns a large value, the other replicas get more time before they are asked again", () => {
  const { read, said, after } = begin({ areAllThere: false });
  after({ ok: true, object: objectOf(1, 1, "x".repeat(2 ** 20)) }, "a");
  said();
  read.onTick(1_200);
  assertEquals(said(), []);
  read.onTick(1_300);
  assertEquals(said().length, 4);
});

Deno.test("key read: a read is overloaded if R replicas are there, but some of them are too busy to answer", () => {
  const busy = begin({ sloppy: false, canSend: (_, { node }) => node === "a", busy: ["b", "c"] }).read;
  assertEquals([busy.state(), busy.shortage.code], ["impossible", "overloaded"]);
  const { read, after } = begin({ sloppy: false, needed: 3 });
  after(REFUSED, "b");
  assertEquals(read.shortage.code, "overloaded");
  read.onPeerLost("c");
  assertEquals(read.shortage.code, "quorum-unmet");
});

const ATOMIC = { isAtomic: true, sloppy: false };
const NEWER: ReadAnswer = { ok: true, object: objectOf(1, 2) };

/** The same answer without its values. */
function short(answer: ReadAnswer): ReadAnswer {
  if (!answer.ok || answer.object === null) return answer;
  const object = encodeObject(withoutValues(decodeObject(answer.object)));
  return { ...answer, object, wholeHash: hashOfWhole(answer.object) };
}

Deno.test("atomic key read: one replica sends the value, and equal versions count in either order", () => {
  for (const order of [["a", "b"], ["b", "a"]]) {
    const { read, said, after } = begin(ATOMIC);
    assertEquals(said(), ["a", "versions of b"]);
    assertEquals(order.map((node) => after(node === "a" ? HELD : short(HELD), node)), ["open", "enough"]);
    assertEquals([said(), read.quorum.isUnanimous, read.isSettled], [[], true, true]);
  }
});

Deno.test("atomic key read: older versions count at once, and newer ones only with their values", () => {
  const older = begin(ATOMIC);
  assertEquals([older.after(NEWER, "a"), older.after(short(HELD), "b")], ["open", "enough"]);
  assertEquals(older.read.quorum.repairs(), [{ replica: "b", object: objectOf(1, 2) }]);
  for (const own of [HELD, NOTHING]) {
    const { read, said, after } = begin(ATOMIC);
    said();
    assertEquals([after(own, "a"), after(short(NEWER), "b"), said()], ["open", "open", ["b"]]);
    assertEquals([after(short(NEWER), "b"), said()], ["open", []], "a duplicate changes nothing");
    assertEquals([after(NEWER, "b"), read.quorum.isUnanimous], ["enough", false]);
  }
});

Deno.test("atomic key read: the same versions with another value are no equal answer", () => {
  const { read, after } = begin(ATOMIC);
  after(HELD, "a");
  after(short({ ok: true, object: objectOf(1, 1, "1 x") }), "b");
  assertEquals([read.state(), read.quorum.isUnanimous], ["enough", false]);
});

Deno.test("atomic key read: if the source fails or is late, the next replica is asked for the value at once", () => {
  const failures: ((read: KeyRead) => void)[] = [
    (read) => read.onAnswer("a", REFUSED),
    (read) => read.onAnswer("a", { ok: true, object: objectOf(1, 1).with(-1, 0) }),
    (read) => read.onPeerLost("a"),
    (read) => read.onTick(25),
  ];
  for (const fail of failures) {
    const { read, said, after } = begin(ATOMIC);
    said();
    after(short(HELD), "b");
    fail(read);
    assertEquals([said()[0], after(HELD, "c")], ["c", "enough"]);
  }
  const down = begin({ ...ATOMIC, down: ["a"] });
  assertEquals(down.said(), ["a", "b", "versions of c"]);
});

Deno.test("atomic key read: it does not wait for its source once the others are a majority, nor for a lost fetch", () => {
  const { read, said, after } = begin({ ...ATOMIC, areAllThere: false });
  assertEquals(said(), ["a", "versions of b", "versions of c"]);
  assertEquals([after(short(HELD), "b", "c"), said()], ["open", ["b"]]);
  read.onTick(25);
  assertEquals(said(), ["c"]);
  read.onTick(260);
  assertEquals([said(), after(HELD, "c")], [["a", "b", "c"], "enough"]);
});

Deno.test("atomic key read: in any order of answers, it ends as a read of whole answers from the same replicas", async () => {
  const both = encodeObject(merge(decodeObject(objectOf(1, 2)), decodeObject(objectOf(2, 1)))).slice();
  const objects: (EncodedObject | null)[] = [null, objectOf(1, 1), objectOf(1, 2), objectOf(2, 1), both];
  const copy = fc.record({ ok: fc.constant(true), object: fc.constantFrom(...objects), gcRound: fc.nat(3) });
  const copies = fc.record({ a: copy, b: copy, c: copy });
  const order = fc.array(fc.nat(5), { minLength: 6, maxLength: 6 });
  const property = fc.property(copies, order, fc.boolean(), (held, order, areAllThere) => {
    const answerOf = (node: string) => held[node as "a"] as ReadAnswer;
    const { read, said } = begin({ ...ATOMIC, areAllThere });
    const asked = said();
    for (let step = 0; asked.length > 0; step++) {
      const [question] = asked.splice(order[step]! % asked.length, 1);
      const node = question!.at(-1)!;
      read.onAnswer(node, question === node ? answerOf(node) : short(answerOf(node)));
      asked.push(...said());
      const model = new ReadQuorum({ needed: 2, replicas: ["a", "b", "c"] });
      for (const replica of ["a", "b", "c"]) {
        if (read.quorum.hasMerged(replica)) model.add(replica, answerOf(replica));
      }
      const summarize = (
        of: ReadQuorum,
      ) => [of.enough(), of.response(), of.isUnanimous, of.repairs(), of.gcRound];
      assertEquals(summarize(read.quorum), summarize(model));
    }
    assertEquals([read.state(), read.isSettled], ["enough", true]);
  });
  await fc.assert(property, { numRuns: 500 });
});

Deno.test("key read: during a move, an atomic read asks the owners that stay, unless it leads or one is slow", () => {
  const askedBy = (others: number[], { isLeader = false, latencyMs = 0 } = {}) => {
    const moves = [{ partition: 0, phase: "copying", others }] as const;
    const change = { since: 1, joining: [], leaving: [], gone: [], moves };
    const asked: unknown[] = [];
    const ring = { ...ringOf(["a", "b", "c"], ["d", "e"]), change };
    const { peers, messenger } = operationStage("a", ring, (_, to) => asked.push(to.node) > 0);
    peers.expectedMs = (node) => node === "c" ? latencyMs : 0;
    new KeyRead(messenger, { key: Uint8Array.of(1), deadline: 5_000 }, 1, { kind: "majority", isLeader });
    return asked.join("");
  };
  assertEquals([askedBy([3, 1, 2]), askedBy([0, 3, 2]), askedBy([3, 4, 2])], ["bc", "ac", "ab"]);
  assertEquals(askedBy([3, 1, 2], { isLeader: true }), "ab");
  assertEquals(askedBy([3, 1, 2], { latencyMs: 100 }), "ab");
});
