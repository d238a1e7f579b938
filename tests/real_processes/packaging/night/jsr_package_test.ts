/**
 * Tests that a project outside the checkout can use denamo as the documentation describes, both by linking a checkout
 * and by installing it from a local imitation of the JSR registry.
 */

import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { PERMISSIONS, V8_FLAGS } from "../../../../cli/common/local_node.ts";
import denoJson from "../../../../deno.json" with { type: "json" };
import { assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import { freePorts, outputOf, ROOT, Scratch, ServerProcess } from "../../helpers/harness.ts";
import { lockDemoPorts } from "../../helpers/locks.ts";
import { StandInRegistry } from "../../helpers/jsr_registry.ts";
import { smokeTest } from "../../helpers/smoke.ts";

/** A user's test. It imports every export, so that `deno test` checks their types with Deno's default options. */
const TEST = `
${Object.keys(denoJson.exports).map((path) => `import "${denoJson.name}${path.slice(1)}";`).join("\n")}
import { assertEquals } from "@std/assert";
import { Client, Cluster } from "@denamo/denamo";

Deno.test("a real node", async () => {
  await using cluster = await Cluster.inProcess({ nodes: 1 });
  await using client = await Client.connect(cluster.addresses);
  await client.set("greeting", "hello");
  assertEquals((await client.get("greeting")).text(), "hello");
});

Deno.test("a simulated cluster", async () => {
  await using cluster = await Cluster.inProcess({ seed: 1 });
  // @ts-expect-error: a number is not a text
  const visits: string = await cluster.run(async () => (await cluster.connect()).increment("visits"));
  assertEquals(String(visits), "1");
});
`;

const ALLOW = "--allow-net --allow-read --allow-write --allow-env";

/** Returns the first block of code on a page that contains the text. */
function blockWith(text: string, page: string): string {
  const blocks = Deno.readTextFileSync(new URL(page, ROOT)).matchAll(/^```.+\n([^]*?)^```/gm);
  return blocks.find(([, block]) => block!.includes(text))![1]!;
}

Deno.test("a project that links a checkout passes deno test, which checks all exports with the default options", async () => {
  using project = new Scratch();
  const manifest = {
    ...JSON.parse(blockWith('"links"', "cli/docs/develop/client.md")),
    links: [fileURLToPath(ROOT)],
  };
  Deno.writeTextFileSync(`${project.path}/deno.json`, JSON.stringify(manifest));
  Deno.writeTextFileSync(`${project.path}/main_test.ts`, TEST);
  assertMatch(await outputOf(project.path, Deno.execPath(), "test", ...ALLOW.split(" ")), /2 passed/);
});

Deno.test("an empty project gets all of denamo from a stand-in for JSR", async (t) => {
  await using registry = new StandInRegistry();
  await registry.fill();
  using project = new Scratch();
  using home = new Scratch();
  // The cache has only the npm packages, so no module of an earlier run can stand in for a published one.
  const { npmCache } = JSON.parse(await outputOf(home.path, Deno.execPath(), "info", "--json"));
  Deno.symlinkSync(npmCache, `${home.path}/npm`);
  const env = [
    "env",
    `JSR_URL=${registry.url}`,
    `DENO_DIR=${home.path}`,
    `DENO_INSTALL_ROOT=${home.path}`,
    `PATH=${home.path}/bin:${dirname(Deno.execPath())}:${Deno.env.get("PATH")}`,
  ];
  const shell = (line: string) => outputOf(project.path, ...env, "sh", "-ec", line);
  await shell("deno add jsr:@denamo/denamo jsr:@std/assert");

  await t.step("the README's program prints what its comments say", async () => {
    await using node = new ServerProcess([
      "--port",
      `${freePorts(1)[0]}`,
      "--storage-path",
      `${home.path}/node`,
    ]);
    const program = blockWith("Client.connect", "README.md").replace("3001", `${await node.serving()}`);
    Deno.writeTextFileSync(`${project.path}/main.ts`, program);
    const lines = Array.from(program.matchAll(/^console\.log.* \/\/ (.*\n)/gm), ([, line]) => line);
    assertEquals(await shell(`deno run --check ${ALLOW} main.ts`), lines.join(""));
  });
  await t.step("a test passes", async () => {
    Deno.writeTextFileSync(`${project.path}/main_test.ts`, TEST);
    assertMatch(await shell(`deno test ${ALLOW}`), /2 passed/);
  });
  await t.step("the command that the manual installs passes the smoke test", async () => {
    const line = blockWith("jsr:@denamo/denamo/cli", "cli/docs/start/installation.md");
    assertEquals([...PERMISSIONS, V8_FLAGS].filter((flag) => !line.includes(flag)), []);
    await shell(line);
    using _lock = await lockDemoPorts();
    await smokeTest([...env, "denamo"]);
  });
});
