import { encodeUtf8 } from "../runtime/bytes.ts";
import { murmur3 } from "../runtime/murmur3.ts";
import { macrotask } from "../runtime/real/clock.ts";
import { assertEquals } from "../runtime/testing/assert.ts";
import { type Done, JoinedRequests } from "./joined_requests.ts";

Deno.test("requests for one key run one after the other, and waiting ones are joined into one", async () => {
  const writes = new JoinedRequests<string>();
  const begun: string[] = [];
  const ends: (() => void)[] = [];
  const write = (key: string, value: string, mayBeLeftOut = true) =>
    new Promise((answer) => {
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
    await Promise.all([first, other, ...waiting]),
    ["1", "2", "4", "4", "6", "6"].map((value) => `${value} is written`),
  );
});

Deno.test("requests for different keys are never joined, even if the keys have the same hash", async () => {
  const seen = new Map<number, string>();
  let key = "";
  for (let n = 0; !seen.has(murmur3(encodeUtf8(key = `key ${n}`))); n++) {
    seen.set(murmur3(encodeUtf8(key)), key);
  }
  const other = seen.get(murmur3(encodeUtf8(key)))!;
  const reads = new JoinedRequests<string>();
  const read = (key: string) =>
    new Promise((answer) =>
      reads.run(encodeUtf8(key), (done) => queueMicrotask(() => done(key)), true, answer)
    );
  const keys = [key, key, other, key];
  assertEquals(await Promise.all(keys.map(read)), keys);
});
