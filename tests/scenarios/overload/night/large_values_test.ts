/**
 * Clients send hundreds of megabytes of large values at once. All writes must succeed, and a call that waits for a
 * memory permit must not load its value before it has the permit.
 */

import { KeyRead } from "../../../../actors/coordinator/common/key_read.ts";
import { simulated } from "../../../../net/redis/testing/simulated.ts";
import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../../storage/util/testing/substitute.ts";

Deno.test.afterEach(removeSubstitutes);

Deno.test("64 concurrent writes of 4 MiB succeed, and so does a one-byte APPEND to each of them", () =>
  simulated(1, async (connect) => {
    const clients = await Promise.all(Array.from({ length: 64 }, () => connect(0)));
    const value = "x".repeat(4 << 20);
    const all = async (command: string, argument: string) =>
      new Set(await Promise.all(clients.map((redis, n) => redis.ask(`${command} large${n} ${argument}`))));
    assertEquals(await all("SET", value), new Set(["OK"]));
    assertEquals(await all("APPEND", "y"), new Set([value.length + 1]));
  }));

Deno.test(
  "calls that wait for a permit have not fetched their large values yet",
  () =>
    simulated(1, async (connect) => {
      const clients = await Promise.all(Array.from({ length: 48 }, () => connect(0)));
      const grown = await Promise.all(clients.map((redis, n) => redis.ask(`SETRANGE large${n} 3999999 x`)));
      assertEquals(new Set(grown), new Set([4_000_000]));
      let fetched = 0;
      substituteMethod(KeyRead.prototype, "onAnswer", (real) =>
        function (this: KeyRead, node, answer) {
          if (answer.ok && (answer.object?.length ?? 0) > 4_000_000) fetched++;
          real.call(this, node, answer);
        });
      for (const command of ["APPEND KEY y", "STRLEN KEY"]) {
        fetched = 0;
        const replies = clients.map((redis, n) => redis.ask(command.replace("KEY", `large${n}`)));
        await Promise.race(replies);
        assert(fetched > 0 && fetched <= 16, `${fetched} values before the first reply to ${command}`);
        assertEquals(new Set(await Promise.all(replies)), new Set([4_000_001]));
      }
    }),
);
