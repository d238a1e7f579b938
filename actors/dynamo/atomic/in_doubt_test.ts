/** Versions that have reached no majority, and appear later. `tests/models/` plays such cases at random. */

import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { seenByReader, shownValues } from "../object/conflicts.ts";
import { encodeContext } from "../object/context.ts";
import { merge } from "../object/merge.ts";
import { createVersion, type StoredObject } from "../object/object.ts";
import { chooseWinner } from "../object/winner.ts";
import { ChangeBatch } from "./batch.ts";
import { createChange } from "./draft.ts";
import { redisTypes } from "./testing/commands.ts";

const KEY = {
  key: Uint8Array.of(1),
  clusterId: "c".repeat(32),
  types: redisTypes(),
} as const;
const dotOf = (store: number) => ({ writerId: `ff${store}`.padEnd(32, "0"), counter: 1 });

/**
 * Returns the object after the leader with this term has changed `read`. Without a text, the leader makes a rewrite.
 */
function change(read: StoredObject | null, term: number, text: string | null, wallMs = 1_000): StoredObject {
  const next = text === null ? "same" : { value: encodeUtf8(text) };
  const draft = { term: `${term}`.padStart(48, "0"), read, next, replacesAll: false, nowMs: wallMs } as const;
  const created = createChange(read, draft, dotOf(term), wallMs);
  assert(created.ok);
  return created.object;
}

/** Returns the object after a plain overwrite that has read `read`. Without a value, it is a delete. */
function overwrite(read: StoredObject | null, wallMs: number, value: Uint8Array | null = null): StoredObject {
  const write = { value, crc32c: 0, dot: dotOf(9), requestId: "1".repeat(32), wallMs, afterMs: 0 };
  const created = createVersion(read, { ...write, context: read?.vector ?? [] });
  assert(created.ok);
  return created.object;
}

/** Whether a compare-and-set writes if its client has read `read`, and the leader finds `found`. */
function matches(read: StoredObject, found: StoredObject, isUnanimous = true): boolean {
  const seen = seenByReader(read, shownValues(read, () => 0), isUnanimous);
  const context = encodeContext(seen, KEY.key, KEY.clusterId);
  return new ChangeBatch(KEY, found, 0, [{ kind: "compareAndSet", value: null, context }]).hasWritten(0);
}

Deno.test("a compare-and-set does not match a change that was hidden from its client's plain read", () => {
  const base = change(null, 1, "10");
  const [hidden, shown] = [change(base, 2, "15"), change(base, 3, "11")];
  const read = merge(hidden, shown);
  const chosen = change(hidden, 4, null); // this leader has missed "11", so "15" becomes final
  assertEquals([base, hidden, chosen, merge(chosen, read)].filter((found) => matches(read, found)), []);
  assert(matches(read, shown) && matches(read, change(read, 4, null)));
  assert(matches(chosen, change(chosen, 5, null)));
});

Deno.test("a compare-and-set does not match the value before a SET that its client has read at a minority", () => {
  const base = change(null, 1, "10");
  const set = overwrite(base, 2_000, encodeUtf8("20"));
  assertEquals([matches(set, base, false), matches(set, set, false)], [false, true]);
});

Deno.test("a compare-and-set that has joined siblings stays as a sibling if it loses to a later change", () => {
  const put = (store: number, text: string) => {
    const write = { value: encodeUtf8(text), crc32c: 0, requestId: `${store}`.repeat(32), wallMs: store };
    const created = createVersion(null, { ...write, context: [], dot: dotOf(store) });
    assert(created.ok);
    return created.object;
  };
  const valuesAfter = (read: StoredObject) => {
    const draft = { term: "1".padStart(48, "0"), read, next: { value: encodeUtf8("joined") } };
    const lost = createChange(read, { ...draft, replacesAll: true, nowMs: 0 }, dotOf(1), 1_000);
    assert(lost.ok);
    const { values } = shownValues(merge(lost.object, change(read, 2, "eggs, flour")), () => 0);
    return values.map(({ value }) => decodeUtf8(value));
  };
  assertEquals(valuesAfter(merge(put(7, "milk"), put(8, "eggs"))), ["joined", "eggs, flour"]);
  assertEquals(valuesAfter(put(8, "eggs")), ["eggs, flour"]);
});

Deno.test("a delete that has long been at a minority beats all changes of its value, however late they are", () => {
  const first = change(null, 1, "1");
  const tombstone = overwrite(first, 2_000);
  const second = change(first, 2, "2", 3_000);
  const third = change(second, 3, "3", 240_000);
  for (const changed of [second, third]) assert(chooseWinner(merge(changed, tombstone).siblings)!.tombstone);
});

Deno.test("a half-collected tombstone beats neither a change that found no object, nor the changes after it", () => {
  const tombstone = overwrite(null, 2_000);
  const first = change(null, 1, "1", 240_000);
  for (const changed of [first, change(first, 2, "2", 360_000), change(first, 2, null)]) {
    assert(!chooseWinner(merge(changed, tombstone).siblings)!.tombstone);
  }
});
