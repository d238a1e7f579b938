import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { storedKeyOf } from "../object/stored_key.ts";
import { PAUSE_LEASE_MS, Pauses } from "./pauses.ts";

const SCOPE = { prefixes: [encodeUtf8("in")] };
const keysOf = (...names: string[]): Uint8Array[] => names.map((name) => storedKeyOf(encodeUtf8(name)));

function setUp() {
  const time = { nowMs: 0 };
  return { time, pauses: new Pauses(() => time.nowMs) };
}

Deno.test("a pause delays a writer that has any key in its scope, until it is ended", () => {
  const { pauses } = setUp();
  pauses.set(1, SCOPE);
  const haveEnded = pauses.watchPauses(keysOf("out", "in"));
  assertEquals([haveEnded(), pauses.watchPauses(keysOf("out"))(), pauses.isEmpty], [false, true, false]);
  pauses.end(1);
  assertEquals([haveEnded(), pauses.isEmpty], [true, true]);
});

Deno.test("a pause lasts for one lease after its last renewal", () => {
  const { time, pauses } = setUp();
  pauses.set(1, SCOPE);
  const haveEnded = pauses.watchPauses(keysOf("in"));
  time.nowMs = 100;
  pauses.set(1, SCOPE);
  time.nowMs += PAUSE_LEASE_MS - 1;
  assertEquals(haveEnded(), false);
  time.nowMs++;
  assertEquals([haveEnded(), pauses.isEmpty], [true, true]);
});

Deno.test("a writer waits for all pauses that it has found, and for no later one", () => {
  const { pauses } = setUp();
  pauses.set(1, SCOPE);
  pauses.set(2, SCOPE);
  const haveEnded = pauses.watchPauses(keysOf("in"));
  pauses.set(3, SCOPE);
  pauses.end(1);
  assertEquals(haveEnded(), false);
  pauses.end(2);
  assertEquals(haveEnded(), true);
});

Deno.test("a pause waits for the writers that it has found in its scope, and for no others", () => {
  const { pauses } = setUp();
  const writer = { keys: keysOf("out", "in"), begunAt: 0 };
  pauses.writers.add(writer).add({ keys: keysOf("out"), begunAt: 0 });
  const haveEnded = pauses.watchWriters(SCOPE);
  pauses.writers.add({ ...writer });
  assertEquals(haveEnded(), false);
  pauses.writers.delete(writer);
  assertEquals(haveEnded(), true);
});

Deno.test("a pause does not wait for a writer that has run for a whole lease", () => {
  const { time, pauses } = setUp();
  pauses.writers.add({ keys: keysOf("in"), begunAt: 0 });
  time.nowMs = PAUSE_LEASE_MS - 1;
  assertEquals(pauses.watchWriters(SCOPE)(), false);
  time.nowMs++;
  assertEquals(pauses.watchWriters(SCOPE)(), true);
});
