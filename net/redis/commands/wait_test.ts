import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { simulated } from "../testing/simulated.ts";

Deno.test("WAIT counts only the copies that a majority makes certain, and refuses to wait for more without end", () =>
  simulated(1, async (connect) => {
    const client = await connect(0);
    assertEquals(await client.pipeline(["SET k v", "WAIT 1 0", "WAIT 2 100", "WAIT 2 0", "WAIT 1 -1"]), [
      "OK",
      1,
      1,
      "-ERR WAIT without a timeout is not supported for more than 1 replica(s); set a timeout",
      "-ERR timeout is negative",
    ]);
  }));

Deno.test("WAITAOF counts the first replica's disk, and the same other replicas as WAIT", () =>
  simulated(1, async (connect) => {
    const client = await connect(0);
    const calls = ["SET k v", "WAITAOF 0 0 0", "WAITAOF 1 2 100", "WAITAOF 1 2 0", "WAITAOF 2 0 0"];
    assertEquals(await client.pipeline(calls), [
      "OK",
      [1, 1],
      [1, 1],
      "-ERR WAIT without a timeout is not supported for more than 1 replica(s); set a timeout",
      "-ERR numlocal must be 0 or 1",
    ]);
  }));
