/** Tests that `denamo watch` keeps reporting the changes of a key after the node that it connected to has died. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { denamo, denoRun, Running, until } from "../helpers/harness.ts";

Deno.test("watch: it follows a key after the node that it was given has died, until Ctrl-C", async () => {
  await using fleet = await Fleet.start();
  const set = async (value: string) =>
    (await denamo(["set", "-p", `${fleet.ports[1]}`, "k", value])).code === 0;
  await until("the first write", () => set("before"));
  await using watch = new Running({ args: [...denoRun(), "watch", "-p", `${fleet.ports[0]}`, "k"] });
  await watch.said(/^before$/);
  await fleet.kill(0);
  await until("the second write", () => set("after"));
  await watch.said(/^after$/);
  watch.signal("SIGINT");
  assertEquals([await watch.ended, watch.err], [130, []]);
});
