import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { murmur3 } from "../../storage/util/murmur3.ts";
import { macrotask } from "../../storage/env/real/clock.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Coalescer, type Done } from "./coalescer.ts";

Deno.test("requests for the same key run one after the other; a waiting request that may be skipped gets the answer of a later one", async () => {
  const writes = new Coalescer<string>();
  const begun: string[] = [];
  const ends: (() => void)[] = [];
  const write = (key: string, value: string, mayBeLeftOut = true) =>
    new Promise<string>((answer) => {
      const send = (done: Done<string>) => {
        begun.push(value);
        ends.push(() => done(`${value} is written`));
      };
      writes.run(encodeUtf8(key), send, mayBeLeftOut, answer);
    });
  const first = write("k", "1");
  const other = write("other", "2");
  await macrotask();
  const waiting = [write("k", "3"), write("k", "4", false), write("k", "5"), write("k", "6")];
  await macrotask();
  assertEquals(begun, ["1", "2"]);
  for (let i = 0; i < 4; i++) {
    ends[i]!();
    await macrotask();
  }
  assertEquals(begun, ["1", "2", "4", "6"]);
  assertEquals(
    await Promise.all([first, other].concat(waiting)),
    ["1", "2", "4", "4", "6", "6"].map((value) => `${value} is written`),
  );
});

Deno.test("requests for two keys with the same hash neither wait for each other nor share an answer", async () => {
  const [one, other] = ["user:21620", "user:32611"] as const;
  assertEquals(murmur3(encodeUtf8(one)), murmur3(encodeUtf8(other)));
  const reads = new Coalescer<string>();
  const sent: string[] = [];
  const read = (key: string) =>
    new Promise<string>((answer) => {
      const send = (done: Done<string>) => {
        sent.push(key);
        queueMicrotask(() => done(key));
      };
      reads.run(encodeUtf8(key), send, true, answer);
    });
  for (const _ of ["first", "after all have ended"]) {
    const keys: string[] = [one, other, one, other, one, other];
    const answers = keys.map(read);
    assertEquals(sent.splice(0), [one, other]);
    assertEquals(await Promise.all(answers), keys);
    assertEquals(sent.splice(0), [one, other]);
  }
});
