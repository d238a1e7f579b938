import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { simulated } from "../testing/simulated.ts";

Deno.test("MSETNX, LMOVE, LMPOP and ZMPOP are refused for several keys, and change nothing", async () => {
  await simulated(1, async (connect) => {
    const client = await connect(0);
    await client.ask("RPUSH a 1 2");
    const pops = ["LMPOP 2 b a LEFT", "ZMPOP 2 b c MIN"];
    for (const command of ["MSETNX b 1 c 2", "LMOVE a b LEFT LEFT", "RPOPLPUSH a b", ...pops]) {
      assertMatch(
        String(await client.ask(command)),
        /^-ERR \w+ is not supported for several keys: operations are atomic.*one command per key/,
      );
    }
    assertEquals(await client.pipeline(["EXISTS b c", "RPOPLPUSH a a", "LRANGE a 0 -1"]), [0, "2", [
      "2",
      "1",
    ]]);
  });
});

Deno.test("a step near the limit of its size gets the same answer, whichever node leads", async () => {
  await simulated(2, async (connect) => {
    const clients = await Promise.all([0, 1, 2].map(connect));
    const keys = ["a", "b", "c", "d", "e"];
    // The keys fit the limit, but only without the command. A small key `e` makes room for it.
    const value = new Uint8Array(Math.floor(LIMITS.stepBytes / keys.length) - 1);
    for (const key of keys) assertEquals(await clients[0]!.pipeline([["SET", key, value]]), ["OK"]);
    for (const client of clients.slice(0, 2)) {
      const reply = await client.ask(`SUNIONSTORE to ${keys.join(" ")}`);
      assertMatch(
        String(reply),
        /^-ERR the commands and the other keys that they read total \d+ bytes, the limit is 25165824/,
      );
    }
    await clients[0]!.pipeline([["SET", "e", value.subarray(4_096)]]);
    for (const client of clients.slice(0, 2)) {
      assertMatch(String(await client.ask(`SUNIONSTORE to ${keys.join(" ")}`)), /^-WRONGTYPE/);
    }
  });
});
