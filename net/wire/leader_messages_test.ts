import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { decodeMsgpack, encodeMsgpack } from "../../storage/util/msgpack.ts";
import { type Schema, schema, SchemaError } from "../../storage/util/schema.ts";
import { assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { ChangeBatch } from "../../actors/dynamo/atomic/batch.ts";
import type { AtomicChange } from "../../actors/dynamo/atomic/change.ts";
import { commands } from "../../actors/dynamo/atomic/testing/commands.ts";
import { put } from "../../actors/dynamo/atomic/testing/versions.ts";
import { merge } from "../../actors/dynamo/object/merge.ts";
import { CONTROL } from "./registry.ts";
import { redisTypes } from "../../actors/datatypes/redis_types.ts";

const { body, reply } = CONTROL.leader.apply;
const value = encodeUtf8("v");
const APPLY = {
  ...{
    key: value,
    change: { kind: "read" },
    timeoutMs: 0,
    createBy: 7,
    patient: false,
    mayUseReserve: false,
  },
  ...{ leader: "ab".repeat(16), requestId: "cd".repeat(16) },
};

/** What the receiver gets. A field that the schema does not list is silently missing. */
const received = (expected: Schema<unknown>, sent: unknown) =>
  schema(expected, decodeMsgpack(encodeMsgpack(sent)));

Deno.test("leader's messages: every kind of change reaches the leader with all its fields", () => {
  const changes: { [Kind in AtomicChange["kind"]]: Omit<Required<AtomicChange & { kind: Kind }>, "kind"> } = {
    read: {},
    compareAndSet: { value: null, context: value, ttlMs: 1, expiresMs: 0, contentType: "a/b" },
    increment: { amount: "-1.5", isWhole: false, ttlMs: LIMITS.ttlMs },
    commands: {
      ...{ calls: value, protocol: 3, seed: 0xffff_ffff, mayWrite: true },
      inputs: [{ name: value, held: { value, expiresMs: 5, contentType: "a/b" } }, {
        name: value,
        held: null,
      }],
      watched: { context: value, exists: true },
    },
  };
  for (const [kind, fields] of Object.entries(changes)) {
    const sent = { ...APPLY, change: { kind, ...fields } };
    assertEquals(received(body, sent), sent);
  }
});

Deno.test("leader's messages: an outcome reaches the sender with its siblings, and a failure with its reason", () => {
  const read = [put(null, "a", { expiresMs: 9, contentType: "a/b" }), put(null, "b"), put(null, null)].reduce(
    merge,
  );
  const batch = new ChangeBatch(
    { key: value, clusterId: "c", conflicts: "siblings", types: redisTypes() },
    read,
    1,
    [{
      kind: "read",
    }],
  );
  const failure = { ok: false, code: "quorum-unmet", message: "m", definite: true, answered: 1, needed: 2 };
  for (
    const sent of [{ ...batch.outcome(0, null), needsNoMerge: true }, {
      ...failure,
      declined: "unable",
      isLate: true,
    }]
  ) {
    assertEquals(received(reply, sent), sent);
  }
});

Deno.test("leader's messages: a change that is almost right is refused before the leader sees it", () => {
  const changes = [
    { kind: "drop" },
    { kind: "compareAndSet", value: new Uint8Array(LIMITS.valueBytes + 1), context: value },
    { ...commands("GET k"), calls: new Uint8Array(LIMITS.stepBytes + 1) },
    { ...commands("GET k"), protocol: 4 },
    { ...commands("GET k"), seed: -1 },
    { ...commands("GET k"), inputs: [{ name: value, held: { value, expiresMs: 1.5 } }] },
    { ...commands("GET k"), watched: { context: value } },
    { kind: "increment", amount: "1", isWhole: true, ttlMs: 0 },
  ];
  const others = [{ key: new Uint8Array(0) }, { leader: "ab" }, { timeoutMs: LIMITS.deadlineMs + 1 }];
  for (const wrong of [...changes.map((change) => ({ change })), ...others]) {
    assertThrows(() => received(body, { ...APPLY, ...wrong }), SchemaError);
  }
});
