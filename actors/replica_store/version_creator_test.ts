import { createLog } from "../../storage/env/create_log.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import type { Dot } from "../dynamo/object/version_vector.ts";
import { encodeContext } from "../dynamo/object/context.ts";
import { Dots } from "../dynamo/object/dots.ts";
import { type CreatorOptions, type KeyStorage, VersionCreator } from "./version_creator.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { decodeObject, encodeObject } from "../dynamo/object/codec.ts";
import type { VersionAnswer, VersionRequest } from "../messages/store_protocol.ts";
import type { WriteRefusal } from "../dynamo/quorum/answers.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { KEY, objectOf, settled, storeStage } from "./testing/store_stage.ts";

/** The dot of the version that `objectOf` creates. */
const DOT: Dot = { writerId: "cd".repeat(16), counter: 1 };

Deno.test("version creator: a replica must first fetch the writes that it lacks and the client has seen", async () => {
  const stage = await storeStage();
  let correlationId = 0;
  const createVersion = async (context: Uint8Array, caughtUp = false) => {
    const value = encodeUtf8(`${++correlationId}`);
    const write = {
      value,
      crc32c: crc32c(value),
      context,
      requestId: correlationId.toString(16).padStart(32, "0"),
    };
    const place = { key: KEY, partition: 0, epoch: 1, attempt: 0, createBy: stage.now() + 1, correlationId };
    stage.store.tell("createVersion", { ...place, ...write, kind: "put", caughtUp });
    await settled();
    return stage.heard.find((line) => line.startsWith(`${correlationId} created`));
  };
  const clusterId = "ef".repeat(16);
  const seen = encodeContext({ vector: [DOT] }, KEY, clusterId);
  const own = encodeContext({ vector: [], own: DOT }, KEY, clusterId); // only the client's own last write
  assertEquals(
    [await createVersion(seen), await createVersion(own)],
    ["1 created behind", "2 created behind"],
  );
  assertEquals(await createVersion(own, true), "3 created ok");
  await stage.write(objectOf("v"), 100);
  assertEquals([await createVersion(own), await createVersion(seen)], ["4 created ok", "5 created ok"]);
  await stage.stop();
});

const CLUSTER = "ef".repeat(16);
const VALUE = encodeUtf8("new");
const NOW_MS = 10;

/**
 * Create a version in a store that holds `local`. Returns the answer, the calls to the store, and what was written.
 * The store has created `issued` versions before.
 */
async function createAt(
  local: EncodedObject | null,
  write: Partial<VersionRequest> = {},
  more: Partial<CreatorOptions> & { readonly refusal?: WriteRefusal } = {},
  issued = 0,
): Promise<{ answer: VersionAnswer; told: string[]; written: StoredObject[] }> {
  const told: string[] = [];
  const written: StoredObject[] = [];
  const answers: VersionAnswer[] = [];
  const dots = new Dots(() => "ab".repeat(16));
  dots.issued = issued;
  const creator = new VersionCreator({
    store: {
      dots,
      decode: (record) => record.length > 9 ? decodeObject(record) : null,
      log: createLog(() => {}),
      renewIfAhead: (clock) => dots.isAhead(clock) && told.push("future dot") > 0,
      answerCreated: (_, answer) => void answers.push(answer),
    },
    clock: { now: () => NOW_MS, wall: () => 1_000 } as CreatorOptions["clock"],
    node: "ab".repeat(16),
    wallMs: () => 2_000,
    ring: () => ({ clusterId: CLUSTER }) as Ring,
    writesBlocked: () => false,
    isBarred: () => false,
    isMisplaced: () => false,
    onDamaged: () => Promise.resolve(told.push("damaged") > 0),
    ...more,
  });
  const storage: KeyStorage = {
    gcRound: () => 3,
    read: () => local,
    write(_, { record, before }) {
      if (more.refusal !== undefined) return more.refusal;
      written.push(decodeObject(record));
      told.push("stored");
      if (record !== before) told.push(before === null ? "first" : "another");
      return null;
    },
  };
  const placed = { key: KEY, partition: 0, epoch: 1, correlationId: 1, attempt: 0, createBy: NOW_MS + 1 };
  const body = {
    value: VALUE,
    crc32c: crc32c(VALUE),
    context: null,
    requestId: "0f".repeat(16),
    caughtUp: false,
  };
  await creator.create({ ...placed, ...body, kind: "put", ...write }, storage);
  assertEquals(answers.length, 1);
  return { answer: answers[0]!, told, written };
}

Deno.test("version creator: every refusal of a write has its error code, and nothing is written", async () => {
  const neverIssued = { writerId: "ab".repeat(16), counter: 1 };
  const refusals: [
    code: string,
    write: Partial<VersionRequest>,
    more?: Parameters<typeof createAt>[2],
    told?: string[],
  ][] = [
    ["late", { createBy: NOW_MS }],
    ["wrong-epoch", {}, { isMisplaced: () => true }],
    ["ring-changing", {}, { writesBlocked: () => true }],
    ["unavailable", {}, { isBarred: () => true }],
    ["bad-context", { context: encodeUtf8("no context") }],
    ["bad-context", { context: encodeContext({ vector: [neverIssued] }, KEY, CLUSTER) }, {}, ["future dot"]],
    ["bad-context", { context: encodeContext({ vector: [], own: neverIssued }, KEY, CLUSTER) }, {}, [
      "future dot",
    ]],
    ["unavailable", { ttlMs: 5 }, { wallMs: () => null }],
    ["overloaded", {}, { refusal: "overloaded" }],
  ];
  for (const [code, write, more, expected = []] of refusals) {
    const { answer, told, written } = await createAt(null, write, more);
    assertEquals([answer.ok ? "ok" : answer.code, told, written], [code, expected, []]);
  }
});

Deno.test("version creator: an overwrite replaces versions that the replica lacks, without fetching them", async () => {
  const lacking = { writerId: DOT.writerId, counter: 2 };
  const context = encodeContext({ vector: [lacking] }, KEY, CLUSTER);
  const { written: [object] } = await createAt(objectOf("old"), { context, afterMs: 5_000 });
  assertEquals(object?.vector.at(-1), lacking);
  assertEquals(object?.siblings.map(({ value, wallMs }) => [value, wallMs]), [[VALUE, 5_001]]);
});

Deno.test("version creator: a damaged record is reported, and no version is created", async () => {
  const { answer, told } = await createAt(encodeUtf8("rotten") as EncodedObject);
  assertEquals([answer.ok ? "ok" : answer.code, told], ["unreadable", ["damaged"]]);
});

Deno.test("version creator: a new version becomes a sibling of the values that the client has not seen", async () => {
  const { answer, told, written: [object] } = await createAt(objectOf("held"));
  assert(answer.ok);
  assertEquals([answer.gcRound, told, object!.siblings.length], [3, ["stored", "another"], 2]);
  assertEquals((await createAt(null)).told, ["stored", "first"]);
});

Deno.test("version creator: from the end of its lease on, a write is definitely refused", async () => {
  const outcomeOf = async (createBy: number) => {
    const { answer, written } = await createAt(objectOf("held"), { createBy, kind: "set" });
    return [answer.ok || [answer.code, answer.definite], written.length];
  };
  assertEquals(await outcomeOf(NOW_MS + 0.5), [true, 1]);
  for (const createBy of [NOW_MS, NOW_MS - 1, -Infinity]) {
    assertEquals(await outcomeOf(createBy), [["late", true], 0]);
  }
});

Deno.test("version creator: a stored attempt is refused, but the write may have taken effect", async () => {
  const requestId = "01".repeat(16);
  const { answer, written } = await createAt(objectOf("held", requestId), { requestId });
  assertEquals([answer.ok || [answer.code, answer.definite], written], [["superseded", false], []]);
});

Deno.test("version creator: a re-sent write replaces its first attempt, and no other sibling", async () => {
  const requestId = "01".repeat(16);
  const { written: [both] } = await createAt(objectOf("held", requestId));
  const { answer, written: [object] } = await createAt(
    encodeObject(both!),
    { requestId, attempt: 256 },
    {},
    1,
  );
  assert(answer.ok);
  const marker = { writerId: requestId, counter: 256 };
  assertEquals(answer.seen, { vector: [], own: marker });
  assertEquals(object!.siblings.map(({ dot }) => dot), [marker, { writerId: "ab".repeat(16), counter: 1 }]);
});

Deno.test("version creator: a write takes its time from the cluster's clock", async () => {
  assertEquals((await createAt(null, {})).written[0]!.siblings[0]!.wallMs, 2_000);
});

Deno.test("version creator: expiry times use the common clock of the members, and tombstones never expire", async () => {
  const expiryOf = async (write: Partial<VersionRequest>) =>
    (await createAt(null, write)).written[0]!.siblings[0]!.expiresMs;
  assertEquals(await expiryOf({}), undefined);
  assertEquals(await expiryOf({ ttlMs: 5 }), 2_005);
  assertEquals(await expiryOf({ expiresMs: 7_000 }), 7_000);
  assertEquals(await expiryOf({ value: null, crc32c: 0, ttlMs: 5 }), undefined);
});

Deno.test("version creator: an overwrite replaces all values of the key, and also works for a new key", async () => {
  for (const local of [null, objectOf("held")]) {
    const { written: [object] } = await createAt(local, { kind: "set" });
    assertEquals(object!.siblings.map(({ value }) => value), [VALUE]);
  }
});
