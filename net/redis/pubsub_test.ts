import { assertEquals } from "../../storage/util/testing/assert.ts";
import { simulated } from "./testing/simulated.ts";

Deno.test("a message reaches the subscribers of all nodes, and PUBLISH and PUBSUB count them all", async () => {
  await simulated(1, async (connect) => {
    const [publisher, near, far, wide] = [
      await connect(0),
      await connect(0),
      await connect(1),
      await connect(2),
    ];
    for (const client of [near, far]) {
      assertEquals(await client.ask("SUBSCRIBE news"), ["subscribe", "news", 1]);
    }
    assertEquals(await wide.ask("PSUBSCRIBE n*"), ["psubscribe", "n*", 1]);
    assertEquals(await publisher.pipeline(["PUBLISH news a", "PUBLISH other b", "PUBLISH n c"]), [3, 0, 1]);
    for (const client of [near, far]) assertEquals(await client.read(), ["message", "news", "a"]);
    assertEquals([await wide.read(), await wide.read()], [["pmessage", "n*", "news", "a"], [
      "pmessage",
      "n*",
      "n",
      "c",
    ]]);
    assertEquals(
      await publisher.pipeline([
        "PUBSUB NUMSUB news x",
        "PUBSUB CHANNELS",
        "PUBSUB CHANNELS x*",
        "PUBSUB NUMPAT",
      ]),
      [["news", 2, "x", 0], ["news"], [], 1],
    );
  });
});
