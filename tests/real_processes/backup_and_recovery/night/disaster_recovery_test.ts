/**
 * Tests disaster recovery after two of three nodes are permanently lost. Following the advice of `denamo status` must
 * bring the cluster back with its keys and users.
 */

import { Client } from "../../../../mod.ts";
import { assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { denamo, Scratch, until } from "../../helpers/harness.ts";

Deno.test("the advice of status brings a cluster back from 2 of 3 lost machines, with its keys and users", async () => {
  using scratch = new Scratch();
  const [secret, user, config] = ["secret", "user", "denamo.json"].map((name) =>
    `${scratch.path}/${name}`
  ) as [string, string, string];
  await denamo(["secret", "new", secret]);
  Deno.writeTextFileSync(config, JSON.stringify({ secret: { path: secret }, partitions: 16 }));
  const settings = ["--config-path", config], flags = [...settings];
  const connect = { secrets: [Deno.readTextFileSync(secret).trim()] };
  await using fleet = await Fleet.start({ flags, connect });
  await fleet.command(0, ["user", "add", "shop", user, ...settings]);
  const keys = Array.from({ length: 50 }, (_, index) => `key${index}`);
  for (const key of keys) await (await fleet.door(0)).set(key, key, { w: 3 });
  const advice = (name: string) =>
    until(`the advice ${name}`, async () => {
      const help = (await fleet.status(0))?.health.problems.flatMap(({ help }) => help);
      return help?.map(({ command }) => command.split(" ").slice(1)).find(([first]) => first === name);
    });

  await fleet.kill(1);
  fleet.servers[2]!.signal("SIGSTOP");
  const recover = [...await advice("recover"), "--reports", `${scratch.path}/reports`];
  await fleet.stop(0);
  assertMatch((await denamo([...recover, "--yes"])).err, /still answers/);
  await fleet.kill(2);
  assertMatch((await denamo(recover)).err, /every partition has a copy left.*add --yes/s);
  const { code, out, err } = await denamo([...recover, "--yes"]);
  assertEquals(code, 0, err);

  flags.push("--seeds", fleet.addresses().reverse().join());
  await fleet.boot(0);
  for (const place of [1, 2]) {
    await advice("ping"); // the advice to set up a node like the others, and then to check it
    fleet.wipe(place);
    await fleet.boot(place);
    await until("its join", async () => (await fleet.status(place))?.members === place + 1);
  }
  await fleet.whole(({ moves }) => moves === null);
  await using client = await Client.connect(fleet.address(2), JSON.parse(Deno.readTextFileSync(user)));
  for (const key of keys) assertEquals((await client.get(key, { r: 3 })).texts(), [key]);
  assertEquals((await denamo(["storage", "verify", JSON.parse(out).kept])).code, 0);
});
