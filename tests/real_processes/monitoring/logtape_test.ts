/** An embedded node in an application that has its own copy of LogTape, and configures it. */

import { fileURLToPath } from "node:url";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { ROOT, Running, Scratch } from "../helpers/harness.ts";

/** Each application goes through these configurations, and starts a node that warns once under each of them. */
const STEPS = `
  const configure = (category, reset = true) => configureSync({
    reset,
    sinks: { out: ({ category, level }) => console.log(step, category[0], level) },
    loggers: [
      { category, sinks: ["out"], lowestLevel: "warning" },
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
  await play("configured-later");`;

const NODE = `import { Node } from "${new URL("net/api/node_mod.ts", ROOT)}";
  import { standardError } from "${new URL("storage/env/real/output.ts", ROOT)}";`;

function formatOf(line: string): string {
  if (line.startsWith("{")) return `a JSON ${JSON.parse(line).level}`;
  return / WARN /.test(line) ? "a text warn" : line;
}

for (const version of [1, 2]) {
  for (const first of ["denamo", "LogTape"]) {
    Deno.test(`an application with LogTape ${version} keeps its log and the node's, if it imports ${first} first`, async () => {
      using scratch = new Scratch();
      const logtape = `import { configureSync, getLogger, resetSync } from "logtape-${version}";`;
      const imports = first === "denamo" ? [NODE, logtape] : [logtape, NODE];
      // The loggers come from the copy that is imported first, and only those of version 2 have this method.
      const usesVersion = version === 2 ? `getLogger("shop").isEnabledFor("info");` : "";
      Deno.writeTextFileSync(`${scratch.path}/app.js`, [...imports, STEPS, usesVersion].join("\n"));
      const config = fileURLToPath(new URL("tests/deno.json", ROOT));
      await using app = new Running({
        args: ["run", "-qA", "--config", config, "app.js"],
        cwd: scratch.path,
      });
      assertEquals(await app.ended, 0, app.err.join("\n"));
      assertEquals(app.out, [
        "own-category shop error",
        "json shop error",
        "handled denamo warning",
        "configured-later denamo warning",
        "configured-later shop error",
      ]);
      assertEquals(app.err.map(formatOf), [
        ...["own-category", "a text warn"],
        ...["json", "a JSON warn"],
        "handled",
        ...["unconfigured", "a JSON warn"],
        "configured-later",
      ]);
    });
  }
}
