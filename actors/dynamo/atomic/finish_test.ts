import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { decodeObject, encodeObject } from "../object/codec.ts";
import { expiresAt, shownValues } from "../object/conflicts.ts";
import { beforeIntents, findIntent, ORPHAN_MS } from "../object/intent.ts";
import { merge } from "../object/merge.ts";
import type { StoredObject } from "../object/object.ts";
import { makeOutline } from "../object/outline.ts";
import { hasLongHistory, isDeleted, withoutHistory } from "../object/pruning.ts";
import { covers } from "../object/version_vector.ts";
import type { IntentDraft } from "./draft.ts";
import { resolveIntent } from "./finish.ts";
import { attemptNumber, BLIND, change, newDot, put, set, termNumber, textsOf } from "./testing/versions.ts";

const NEW = { value: encodeUtf8("new") };

function prepare(read: StoredObject | null, over: Partial<IntentDraft> = {}, term = 1): StoredObject {
  const intent = { attempt: attemptNumber(term), next: NEW, replacesAll: false, ...over };
  const prepared = change(read, null, { next: "same", term: termNumber(term), intent });
  newDot(); // the intent has taken a counter of its own
  return prepared;
}

function finish(held: StoredObject, isCommitted: boolean): StoredObject {
  const { object: read, applied: repeats } = resolveIntent(held, isCommitted);
  return change(read, null, { held, repeats, next: "same", term: termNumber(9) });
}

const shown = (object: StoredObject) => textsOf(shownValues(object, () => 0).values);

Deno.test("an intent is no value until it commits, and an abort leaves the old one", () => {
  const effects = [[NEW, ["new"]], [null, []], ["same", ["old"]]] as const;
  for (const [next, committed] of effects) {
    const held = prepare(change(null, "old"), { next });
    const [after, aborted] = [finish(held, true), finish(held, false)];
    assertEquals([shown(held), shown(after), shown(aborted)], [["old"], [...committed], ["old"]]);
    assertEquals([after, aborted].map((object) => merge(held, object).siblings.length), [1, 1]);
  }
});

Deno.test("an intent survives encoding and outlining, with its content type and expiry", () => {
  const next = { ...NEW, contentType: "text/plain", expiresMs: 5 };
  for (
    const held of [
      prepare(null, { next }),
      prepare(merge(put(null, "a"), put(null, "b")), { replacesAll: true }),
    ]
  ) {
    const record = encodeObject(held);
    assertEquals(decodeObject(record), held);
    assertEquals(
      findIntent(decodeObject(makeOutline(record)!).siblings)!.intent,
      findIntent(held.siblings)!.intent,
    );
  }
  const [value] = shownValues(finish(prepare(null, { next }), true), () => 0).values;
  assertEquals([value!.contentType, value!.expiresMs], ["text/plain", 5]);
});

Deno.test("a held key is neither deleted nor pruned, and the expirer finds it when its intent is overdue", () => {
  const held = prepare(null, { next: null });
  assertEquals([isDeleted(held), hasLongHistory(held, 0), withoutHistory(held)], [false, false, held]);
  const { wallMs, intent } = findIntent(held.siblings)!;
  assertEquals(expiresAt(held), Math.min(wallMs, Math.ceil(intent.attempt.beganUs / 1_000)) + ORPHAN_MS);
});

Deno.test("a racing put stays beside the commit, and a racing set comes after it", () => {
  const old = change(null, "old");
  const held = prepare(old);
  assertEquals(shown(finish(merge(held, put(old, "put")), true)), ["new", "put"]);
  assertEquals(shown(finish(merge(held, set(old, "set")), true)), ["set"]);
  assertEquals(shown(finish(merge(held, set(old, null)), true)), []);
  assertEquals(findIntent(set(held, "set").siblings), undefined);
});

Deno.test("a finish drops the failed intents beside its own, and leaves a later blind overwrite", () => {
  const old = change(null, "old");
  const [failed, live] = [prepare(old, { next: null }, 1), prepare(old, {}, 2)];
  const both = merge(failed, live);
  assertEquals(findIntent(both.siblings)!.intent.attempt.number, 2);
  assertEquals(textsOf(finish(both, true).siblings), ["new"]);
  const overwritten = merge(live, change(old, "later", { ...BLIND, term: termNumber(3) }));
  assertEquals(textsOf(finish(overwritten, true).siblings), ["later"]);
});

Deno.test("the context of a sloppy read covers the old value, but not the intent", () => {
  const held = prepare(change(null, "old"));
  const { vector, siblings } = beforeIntents(held);
  assert(siblings.every(({ dot }) => covers(vector, dot)));
  assertEquals(shown(finish(put(held, "put", { context: vector }), true)), ["new", "put"]);
});
