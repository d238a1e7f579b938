/** Runs `denamo watch` against real processes. */

import { assertEquals } from "../../storage/util/testing/assert.ts";
import { denamo, denoRun, Running, Trio, until } from "./harness.ts";

Deno.test("watch: it follows a key after the node that it was given has died, until Ctrl-C", async () => {
  await using trio = await Trio.start();
  const put = async (value: string) =>
    (await denamo(["put", "-p", `${trio.ports[1]}`, "k", value])).code === 0;
  await until("the first write", () => put("before"));
  await using watch = new Running({ args: [...denoRun(), "watch", "-p", `${trio.ports[0]}`, "k"] });
  await watch.said(/^before$/);
  await trio.servers[0]!.kill();
  await until("the second write", () => put("after"));
  await watch.said(/^after$/);
  watch.signal("SIGINT");
  assertEquals([await watch.ended, watch.err], [130, []]);
});
