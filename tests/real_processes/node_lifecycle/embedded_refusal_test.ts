import { Node } from "../../../net/server/node.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { ROOT, Scratch } from "../helpers/harness.ts";

Deno.test("when an embedded node refuses to start, the cause is the first line of its output", async () => {
  using scratch = new Scratch();
  const options = { storage: { path: scratch.path }, port: 0, partitions: 4 };
  await (await Node.start({ ...options, logLevel: "silent" })).stop();
  Deno.removeSync(`${scratch.path}/lsm`, { recursive: true });
  const program = `import { Node } from "${new URL("net/server/node.ts", ROOT)}";
    await Node.start(${JSON.stringify(options)});`;
  const command = new Deno.Command(Deno.execPath(), { args: ["eval", "--quiet", program], cwd: ROOT });
  const { code, stderr } = await command.output();
  assertEquals(code, 1);
  assertMatch(new TextDecoder().decode(stderr).split("\n")[0]!, /lsm is missing or has no data files/);
});
