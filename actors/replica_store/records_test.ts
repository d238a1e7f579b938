import { type Engine, EngineError } from "../../storage/engine/engine.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { fake } from "../runtime/testing/fake.ts";
import { Records } from "./records.ts";
import { objectOf } from "./testing/store_stage.ts";

const RECORD = objectOf("v");

/** Open the records of an engine with this `get`. `read` reads one record and returns the outcome as text. */
function open(get: Engine["get"]) {
  const { environment: { clock, log }, lines } = fake();
  const records = new Records({ get } as Engine, log, clock);
  return { records, lines, read: () => records.read(0, Uint8Array.of(1)) };
}

Deno.test("records: a damaged record raises an alarm, but a disk error does not", () => {
  for (
    const [code, expected, alarms] of [["corrupt", new Uint8Array(0), 1], ["io", "unreadable", 0]] as const
  ) {
    const { records, lines, read } = open(() => {
      throw new EngineError(code, "no");
    });
    assertEquals([read(), records.alarms, lines.length], [expected, alarms, 1]);
  }
});

Deno.test("records: an object that is invalid or fails its checksum raises an alarm, and is returned as null", () => {
  const otherValue = RECORD.with(-1, RECORD.at(-1)! ^ 1);
  for (const record of [Uint8Array.of(1), otherValue]) {
    const { records } = open(() => null);
    assertEquals([records.decode(record), records.alarms], [null, 1]);
  }
  const { records } = open(() => null);
  assertEquals([records.decode(RECORD)?.siblings.length, records.alarms], [1, 0]);
});

Deno.test("records: after the replica store is closed, a read of a record returns `unavailable`", () => {
  const { records, read } = open(() => RECORD);
  assertEquals(read(), RECORD);
  records.isClosed = true;
  assertEquals(read(), "unavailable");
});

Deno.test("records: many keys are read ahead only while the disk is fast, and the rest is prefetched", () => {
  const [lookedUp, required]: [number[], number[]] = [[], []];
  const get = (_: number, key: Uint8Array) => lookedUp.push(key[0]!) === 1 ? null : key;
  const { clock, log } = fake().environment;
  const records = new (class extends Records {
    override isDiskSlow = () => lookedUp.length >= 2;
    override require = (_: number, keys: Iterable<Uint8Array>) =>
      void required.push(...[...keys].map((key) => key[0]!));
  })({ get } as Engine, log, clock);
  const keys = [0, 1, 2, 3].map((byte) => Uint8Array.of(byte));
  const read = records.readMany(0, keys);
  assertEquals([lookedUp, required], [[0, 1], [2, 3]]);
  assertEquals([keys.map((_, index) => read(index)), lookedUp], [[null, ...keys.slice(1)], [0, 1, 2, 3]]);
});
