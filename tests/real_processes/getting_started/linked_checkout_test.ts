/** A project that links a checkout as the manual shows must keep working when the checkout is updated. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { outputOf, ROOT, Scratch } from "../helpers/harness.ts";

for (const page of ["start/tutorial.md", "develop/client.md"]) {
  Deno.test(`the link in ${page} finds a checkout of any version`, async () => {
    using scratch = new Scratch();
    const [checkout, project] = [`${scratch.path}/denamo`, `${scratch.path}/shop`];
    Deno.mkdirSync(checkout);
    Deno.mkdirSync(project);
    const text = Deno.readTextFileSync(new URL(`cli/docs/${page}`, ROOT));
    Deno.writeTextFileSync(`${project}/deno.json`, /^```json\n(\{\n *"links"[^]*?)^```/m.exec(text)![1]!);
    Deno.writeTextFileSync(`${project}/main.ts`, 'import "@denamo/denamo/client";');
    Deno.writeTextFileSync(`${checkout}/client.ts`, 'console.log("linked");');
    for (const version of ["0.3.0", "0.4.0", "1.0.0"]) {
      const manifest = { name: "@denamo/denamo", version, exports: { "./client": "./client.ts" } };
      Deno.writeTextFileSync(`${checkout}/deno.json`, JSON.stringify(manifest));
      const output = await outputOf(project, Deno.execPath(), "run", "--cached-only", "main.ts");
      assertEquals(output.trim(), "linked", version);
    }
  });
}
