import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { simulated } from "../testing/simulated.ts";

const WRONG_EXEC =
  "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command";

Deno.test("as in Redis, an EXEC with an argument discards the transaction, and ends WATCH", () =>
  simulated(1, async (connect) => {
    const client = await connect(0);
    assertEquals(
      await client.pipeline(["MULTI", "SET a 1", "EXEC x", "EXEC", "GET a"]),
      ["OK", "QUEUED", WRONG_EXEC, "-ERR EXEC without MULTI", null],
    );
    assertEquals(
      await client.pipeline(["WATCH a", "EXEC x", "SET a 1", "MULTI", "PING", "EXEC"]),
      ["OK", WRONG_EXEC, "OK", "OK", "QUEUED", ["PONG"]],
    );
  }));

Deno.test("HELLO and AUTH inside MULTI do not run, and make EXEC discard the transaction", () =>
  simulated(1, async (connect) => {
    const client = await connect(0);
    for (const command of ["HELLO 3", "AUTH secret"]) {
      const [, , refusal, ...rest] = await client.pipeline(["MULTI", "SET a 1", command, "EXEC", "GET a"]);
      assertMatch(String(refusal), /^-ERR (HELLO|AUTH) is not supported inside MULTI/);
      assertEquals(rest, ["-EXECABORT Transaction discarded because of previous errors.", null]);
    }
    assertMatch(String(await client.ask("CLIENT INFO")), /resp=2/);
  }));
