import { fake } from "../../actors/runtime/testing/fake.ts";
import { macrotask } from "../../storage/env/real/clock.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { KeyQueue } from "../../storage/util/key_queue.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { runBatch } from "./batch.ts";

Deno.test("a batch has few reads of large values in flight, so that they do not spend their timeouts in a queue", async () => {
  const calls = Array.from({ length: 1_000 }, (_, n) => ({ key: encodeUtf8(`${n}`) }));
  for (const [sizeBytes, expected] of [[100, 256], [1_000_000, 16]] as const) {
    const values = [{ value: new Uint8Array(sizeBytes), crc32c: 0, writtenMs: 0 }];
    let inFlight = 0;
    let maxInFlight = 0;
    await runBatch(new KeyQueue(() => {}), fake().clock, "read", calls, {}, async () => {
      inFlight++;
      maxInFlight = Math.max(maxInFlight, inFlight);
      await macrotask();
      inFlight--;
      return { ok: true, context: new Uint8Array(), values };
    });
    assertEquals(maxInFlight, expected);
  }
});

Deno.test("a batch sends its calls in waves, although they end one by one", async () => {
  const calls = Array.from({ length: 600 }, (_, n) => ({ key: encodeUtf8(`${n}`) }));
  const waves = [0];
  await runBatch(new KeyQueue(() => {}), fake().clock, "write", calls, {}, async () => {
    waves[waves.length - 1]!++;
    await macrotask();
    waves.push(0);
    return { ok: true, context: new Uint8Array() };
  });
  assertEquals(waves.filter((count) => count > 0), [128, ...new Array(127).fill(1), 129, 128, 88]);
});
