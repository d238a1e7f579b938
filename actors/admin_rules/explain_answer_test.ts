import * as fc from "fast-check";
import type { ReadAnswer } from "../dynamo/quorum/answers.ts";
import { createVersion } from "../dynamo/object/object.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { explainAnswer } from "./explain_answer.ts";

const dot = { writerId: "a0".repeat(16), counter: 3 };
const outcome = createVersion(null, {
  ...{ context: [], value: new Uint8Array(5), crc32c: 0, requestId: "0f".repeat(16), wallMs: 1, dot },
});
assert(outcome.ok);
const OBJECT = encodeObject(outcome.object);

Deno.test("explain: it names the kind of a replica's answer, and lists the versions in it", () => {
  const siblings = [{ dot: "a0a0a0a0:3", sizeBytes: 5, tombstone: false }];
  const held = { answer: "found", version: ["a0a0a0a0:3"], siblings };
  const nothing = { version: [], siblings: [] };
  assertEquals(explainAnswer({ ok: true, object: OBJECT }), held as ReturnType<typeof explainAnswer>);
  assertEquals(explainAnswer({ ok: false, code: "incomplete", object: OBJECT }).answer, "incomplete");
  assertEquals(explainAnswer({ ok: true, object: null }), { answer: "missing", ...nothing });
  assertEquals(explainAnswer({ ok: false, code: "overloaded" }), { answer: "unavailable", ...nothing });
  assertEquals(explainAnswer(null), { answer: "silent", ...nothing });
});

Deno.test("explain: invalid bytes from another node are reported as unreadable, and cause no crash", async () => {
  await fc.assert(fc.property(fc.uint8Array({ maxLength: 100 }), fc.boolean(), (object, ok) => {
    const answer: ReadAnswer = ok ? { ok, object } : { ok, code: "incomplete", object };
    assertEquals(explainAnswer(answer), { answer: "unreadable", version: [], siblings: [] });
  }));
  const cut = explainAnswer({ ok: true, object: OBJECT.slice(0, -1) });
  assertEquals(cut.answer, "unreadable");
});
