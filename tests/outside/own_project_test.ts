/** A project outside the checkout imports denamo, as `net/client/README.md` describes it. */

import { fileURLToPath } from "node:url";
import { assertEquals } from "../../storage/util/testing/assert.ts";

const PROGRAM = `
import { Client, Cluster } from "@denamo/denamo";
await using cluster = await Cluster.inProcess({ nodes: 1 });
await using client = await Client.connect(cluster.addresses);
await client.set("greeting", "hello");
console.log((await client.get("greeting")).text());
`;

Deno.test("a project with the deno.json of net/client/README.md can start a node and use it", async () => {
  const checkout = fileURLToPath(new URL("../..", import.meta.url));
  const [, configuration] = /```json\n(\{\s+"links".*?)```/s.exec(
    Deno.readTextFileSync(`${checkout}/net/client/README.md`),
  )!;
  const cwd = Deno.makeTempDirSync({ prefix: "denamo-project-" });
  try {
    Deno.writeTextFileSync(
      `${cwd}/deno.json`,
      configuration!.replace('"../denamo"', JSON.stringify(checkout)),
    );
    Deno.writeTextFileSync(`${cwd}/main.ts`, PROGRAM);
    const args = ["run", "--quiet", "--allow-net", "--allow-read", "--allow-write", "--allow-env", "main.ts"];
    const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd }).output();
    const text = new TextDecoder();
    assertEquals(text.decode(stdout), "hello\n", text.decode(stderr));
  } finally {
    Deno.removeSync(cwd, { recursive: true });
  }
});
