import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import { assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { RequestFailed } from "../keys/store.ts";
import { type ReadingClient, runTogether, type SharedCall } from "./shared_step.ts";

Deno.test("an overloaded step runs again only with a spare try, and then only once", async () => {
  for (const [hasSpareTry, expectedTries] of [[false, 1], [true, 2]] as const) {
    let tries = 0;
    const client = {
      isClosed: false,
      whenRead() {
        if (++tries > 5) throw new Error("the retries do not end");
        throw new RequestFailed(definiteFailure("overloaded", "busy"));
      },
    };
    const running = runTogether(client as unknown as ReadingClient, [{ hasSpareTry } as SharedCall]);
    await assertRejects(() => running, RequestFailed, "busy");
    assertEquals(tries, expectedTries);
  }
});
