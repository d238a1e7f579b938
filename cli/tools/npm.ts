/**
 * `deno task npm` makes `dist/npm`, the client for Node and Bun, with `node_network.ts` in place of Deno's sockets.
 *
 * A program must get only one copy of the client, or it would have two classes `DenamoError`. So Node and Jest load
 * CommonJS, for both `import` and `require`. Bundlers load the ES module for both, through the export
 * condition `module`, because a bundle in ES module format cannot `require` Node's built-in modules. The dependencies
 * are bundled, because Jest cannot `require` those that are only ES modules.
 */

import { appendFileSync, copyFileSync, cpSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import denoJson from "../../deno.json" with { type: "json" };
import * as client from "../../net/api/client_mod.ts";
import { collectNotices } from "./notices.ts";
import { PACKAGER } from "./packager.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const ENTRY = "net/api/client_mod.ts";
/** Jest's fake timers replace only the globals. These imports shadow them in the clock, so that calls time out. */
const REAL_TIMERS = `import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "node:timers";
`;

/** The client supports `await using`, whose types TypeScript does not load by default. */
const DISPOSABLE_TYPES = '/// <reference lib="esnext.disposable" />\n';

/** Build the package in the folder `output`, which is replaced. */
export async function buildPackage(output: string): Promise<void> {
  const copy = Deno.makeTempDirSync({ prefix: "denamo-npm-" });
  try {
    for (const path of ["actors", "net", "storage", "deno.lock"]) {
      cpSync(`${ROOT}${path}`, `${copy}/${path}`, { recursive: true });
    }
    const { version, license, imports } = denoJson;
    const about = { name: "@denamo/client", version, license };
    write(`${copy}/deno.json`, { ...about, imports, exports: `./${ENTRY}`, publish: { include: [ENTRY] } });
    rmSync(output, { recursive: true, force: true });

    // Only the type declarations are taken from the package that `deno pack` makes.
    run(copy, Deno.execPath(), ...PACKAGER, "pack", "--allow-dirty", "--output", "package.tgz");
    run(copy, "tar", "-xzf", "package.tgz");
    cpSync(`${copy}/package`, `${output}/types`, {
      recursive: true,
      filter: (path) => path.endsWith(".d.ts") || statSync(path).isDirectory(),
    });

    const real = `${copy}/net/sockets`;
    for (const name of ["network", "secure_network"]) {
      copyFileSync(`${real}/node_network.ts`, `${real}/${name}.ts`);
    }
    const clock = `${copy}/storage/env/real/clock.ts`;
    writeFileSync(clock, REAL_TIMERS + readFileSync(clock, "utf8"));
    const main = `${output}/client.js`;
    run(copy, Deno.execPath(), "bundle", "--format=esm", "--output", `${output}/client.mjs`, ENTRY);
    run(copy, Deno.execPath(), "bundle", "--format=cjs", "--output", main, ENTRY);
    // Node detects a CommonJS module's named exports by scanning its source, so list them in a line that never runs.
    appendFileSync(main, `0 && (module.exports = { ${Object.keys(client).join(", ")} });\n`);

    copyFileSync(`${ROOT}LICENSE`, `${output}/LICENSE`);
    writeFileSync(`${output}/NOTICES.txt`, await collectNotices(ENTRY));
    copyFileSync(`${ROOT}net/api/NPM.md`, `${output}/README.md`);
    const types = `./types/${ENTRY.replace(/ts$/, "d.ts")}`;
    writeFileSync(`${output}/${types}`, DISPOSABLE_TYPES + readFileSync(`${output}/${types}`, "utf8"));
    write(`${output}/package.json`, {
      ...about,
      description: "The client for denamo, a distributed, highly available key-value store",
      type: "commonjs",
      main: "./client.js",
      types,
      exports: { types, module: "./client.mjs", default: "./client.js" },
      engines: { node: ">=26" },
    });
  } finally {
    rmSync(copy, { recursive: true });
  }
}

function write(path: string, value: unknown): void {
  writeFileSync(path, JSON.stringify(value, null, 2) + "\n");
}

/** Run a program in a folder. If it fails, throws an error with its output. */
function run(cwd: string, program: string, ...args: string[]): void {
  const { success, stderr } = new Deno.Command(program, { args, cwd }).outputSync();
  if (!success) throw new Error(`${program} ${args.join(" ")}: ${new TextDecoder().decode(stderr)}`);
}

if (import.meta.main) {
  await buildPackage(`${ROOT}dist/npm`);
  Deno.stderr.writeSync(new TextEncoder().encode("dist/npm is ready\n"));
}
