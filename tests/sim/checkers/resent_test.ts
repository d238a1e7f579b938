/** Tests how the simulator detects retried writes that took effect twice. */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { Resent } from "./resent.ts";

Deno.test("a write counts as made twice only if it was re-sent, and its newest attempt came before the answer", () => {
  const judged = (...created: (readonly [attempt: number, atMs: number])[]) => {
    const resent = new Resent();
    for (const [attempt, atMs] of created) {
      resent.onCreated({ requestId: "01", value: encodeUtf8("a"), attempt }, atMs);
    }
    return [resent.isTwice({ value: "a", outcome: "ok", endMs: 100 }), resent.count];
  };
  assertEquals(judged([0, 10]), [false, 0]);
  assertEquals(judged([256, 10]), [false, 1]);
  assertEquals(judged([0, 10], [0, 20]), [false, 0]); // a duplicate of the same attempt is not a retry
  assertEquals(judged([0, 10], [256, 20]), [true, 1]);
  assertEquals(judged([256, 20], [0, 200]), [true, 1]);
  assertEquals(judged([0, 10], [256, 200]), [false, 1]);
});
