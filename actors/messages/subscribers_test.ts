import { assertEquals } from "../../storage/util/testing/assert.ts";
import type { ActorSpec } from "../runtime/actor.ts";
import { oneForOne, stage } from "../runtime/testing/stage.ts";
import { publish, type Subscriber, type Topics } from "./subscribers.ts";

type Lost = { peerLost: [Topics["peerLost"], void] };

Deno.test("subscribers get each change in order, even with a full mailbox and after restarts of both sides", async () => {
  const heard: string[] = [];
  const subscriber = (name: string): ActorSpec<Lost> => ({
    name,
    mailboxCapacity: 1,
    start: () => ({ peerLost: ({ node }) => void heard.push(`${name} ${node}`) }),
  });
  const publisher: ActorSpec<{ lose: [string[], void] }> = {
    name: "peers",
    start: (context) => ({
      lose: (nodes) => nodes.forEach((node) => publish(context, "peerLost", { node })),
    }),
  };
  const subscribers = ["key_lister", "coordinator"].map(subscriber);
  const { system, clock } = await stage(oneForOne(publisher, ...subscribers));
  const lose = async (...nodes: string[]) => {
    system.ref("peers").tell("lose", nodes);
    await clock.advance(1_000);
    return heard.splice(0);
  };
  assertEquals(await lose("a"), ["coordinator a", "key_lister a"]);
  system.crash("key_lister");
  assertEquals((await lose("b", "c")).filter((line) => line.startsWith("key_lister")), [
    "key_lister b",
    "key_lister c",
  ]);
  system.crash("peers");
  assertEquals(await lose("d"), ["coordinator d", "key_lister d"]);
  await system.stop();

  // @ts-expect-error: an actor can subscribe only if its protocol has the message
  "handoff" satisfies Subscriber<"peerLost">;
});
