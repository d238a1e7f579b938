/** An embedded node in an application that has its own copy of LogTape, and configures it. */

import { fileURLToPath } from "node:url";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { ROOT, Running, Scratch } from "../helpers/harness.ts";

/** Each application goes through these configurations, and starts a node that warns once under each of them. */
const STEPS = `
  const configure = (category, reset = true, lowestLevel = "warning") => configureSync({
    reset,
    contextLocalStorage: new AsyncLocalStorage(),
    sinks: { out: ({ category, level }) => console.log(step, category[0], level) },
    loggers: [
      { category, sinks: ["out"], lowestLevel },
      { category: ["logtape", "meta"], lowestLevel: "error" },
    ],
  });
  let step;
  const play = async (name, options = {}) => {
    step = name;
    console.error(name);
    const storage = { path: name, reserveBytes: 0 };
    const all = { port: 0, partitions: 16, storage, memoryBytes: 2 ** 30, logLevel: "warn", ...options };
    const node = await Node.start(all, undefined, { machineBytes: 2 ** 29 }); // too little memory is a warning
    await node.stop();
    getLogger("shop").error("an error of the application");
    await standardError.flushed(60_000);
  };
  configure("shop", false);
  await play("own-category");
  await play("json", { logFormat: "json" });
  configure("denamo");
  await play("handled", { logFormat: "json" });
  resetSync();
  await play("unconfigured", { logFormat: "json" });
  configure([], false);
  await play("configured-later");
  configure(["app", "denamo"]);
  await withCategoryPrefix("app", () => play("handled-with-prefix"));
  configure("denamo");
  await withCategoryPrefix("app", () => play("unhandled-with-prefix"));
  configure("denamo", true, null);
  await play("turned-off");`;

const NODE = `import { AsyncLocalStorage } from "node:async_hooks";
  import { Node } from "${new URL("net/api/node_mod.ts", ROOT)}";
  import { standardError } from "${new URL("storage/env/real/output.ts", ROOT)}";`;

function formatOf(line: string): string {
  if (line.startsWith("{")) return `a JSON ${JSON.parse(line).level}`;
  return / WARN /.test(line) ? "a text warn" : line;
}

function runApplication(scratch: Scratch, parts: readonly string[]): Running {
  Deno.writeTextFileSync(`${scratch.path}/app.js`, parts.join("\n"));
  const config = fileURLToPath(new URL("tests/deno.json", ROOT));
  return new Running({ args: ["run", "-qA", "--config", config, "app.js"], cwd: scratch.path });
}

const importFrom = (name: string) =>
  `import { configureSync, getLogger, resetSync, withCategoryPrefix } from "${name}";`;

for (const first of ["denamo", "LogTape"]) {
  Deno.test(`an application with LogTape keeps its log, and gets each of the node's warnings once, if it imports ${first} first`, async () => {
    using scratch = new Scratch();
    const logtape = importFrom("logtape-2");
    const imports = first === "denamo" ? [NODE, logtape] : [logtape, NODE];
    await using app = runApplication(scratch, [...imports, STEPS]);
    assertEquals(await app.ended, 0, app.err.join("\n"));
    assertEquals(app.out, [
      "own-category shop error",
      "json shop error",
      "handled denamo warning",
      "configured-later denamo warning",
      "configured-later shop error",
      "handled-with-prefix app warning",
    ]);
    assertEquals(app.err.map(formatOf), [
      ...["own-category", "a text warn"],
      ...["json", "a JSON warn"],
      "handled",
      ...["unconfigured", "a JSON warn"],
      "configured-later",
      "handled-with-prefix",
      ...["unhandled-with-prefix", "a JSON warn"],
      "turned-off",
    ]);
  });
}

Deno.test("a node does not start if LogTape 1 provides the loggers, and says what to do", async () => {
  using scratch = new Scratch();
  await using app = runApplication(scratch, [importFrom("logtape-1"), NODE, STEPS]);
  assertEquals(await app.ended, 1);
  assertMatch(app.err.join("\n"), /denamo needs LogTape 2 or later.*upgrade LogTape/);
});
