/**
 * `deno task playground` bundles `cli/learn/playground/` and denamo's unmodified source into one HTML file.
 *
 * A simulated node needs only a few runtime APIs, which `shims/` provides. All other Node and Deno APIs are undefined,
 * so using them throws: sockets, files, TLS, compression and Lua.
 */

import * as esbuild from "esbuild";
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
// These imports make Deno download the packages that go into the page.
import "@noble/hashes/sha2.js";
import "deno-std/path/posix/mod.js";
import "htm/preact/standalone";

const pathOf = (path: string) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));

/**
 * The content security policy. It forbids all network requests, but allows `eval`, because denamo compiles its binary
 * layouts with `new Function`.
 */
const POLICY = "default-src 'none'; script-src 'unsafe-inline' 'unsafe-eval'; style-src 'unsafe-inline'; " +
  "worker-src blob:; img-src data:";

/**
 * Defines the globals that the bundled code needs and a browser may lack. esbuild uses the same symbols for `using`.
 */
const GLOBALS = 'var Deno = { build: {} }; Symbol.dispose ??= Symbol.for("Symbol.dispose"); ' +
  'Symbol.asyncDispose ??= Symbol.for("Symbol.asyncDispose");';

const forBrowsers: esbuild.Plugin = {
  name: "for browsers",
  setup(build) {
    const findPackage = (name: string) => ({ path: fileURLToPath(import.meta.resolve(name)) });
    build.onResolve({ filter: /./ }, ({ path, kind, with: { type } }) => {
      if (type === "text" || /^(node:|lua\/|@exodus\/|@peculiar\/|reflect-metadata$|@logtape\/)/.test(path)) {
        return { path, namespace: "shim" };
      }
      if (path.endsWith("/preact.js")) return findPackage("htm/preact/standalone");
      // Always bundle the npm copy of the standard library. A release imports it from JSR, whose modules are not local
      // files.
      if (path.startsWith("@std/")) return findPackage(`deno-std/${path.slice(5)}.js`);
      return kind === "entry-point" || path.startsWith(".") ? undefined : findPackage(path);
    });
    // Wrap each shim as CommonJS, so that importing a name that the shim lacks is not a build error.
    build.onLoad({ filter: /./, namespace: "shim" }, ({ path }) => {
      const [resolveDir, file] = [pathOf("cli/tools/playground/shims"), `${path.replace("node:", "")}.js`];
      const shim = existsSync(`${resolveDir}/${file}`) ? `require("./${file}")` : "{}";
      return { contents: `module.exports = ${shim};`, resolveDir };
    });
  },
};

async function bundle(entry: string, plugins: readonly esbuild.Plugin[]): Promise<string> {
  const { outputFiles } = await esbuild.build({
    entryPoints: [pathOf(`cli/learn/playground/${entry}`)],
    plugins: [...plugins, forBrowsers],
    banner: { js: GLOBALS },
    bundle: true,
    minify: true,
    write: false,
    target: "es2023",
    logLevel: "silent",
  });
  return outputFiles[0]!.text; // esbuild escapes `</script` and `</style`
}

interface PlaygroundBuild {
  /** The address of the manual, relative to the page. Default: the page has no link to it. */
  readonly manual?: string;
  /** Extra esbuild plugins, which tests use to plant bugs. */
  readonly plugins?: readonly esbuild.Plugin[];
}

/** Returns the HTML of the page. The build must run with the import map of `tests/deno.json`. */
export async function buildPlayground({ manual, plugins = [] }: PlaygroundBuild = {}): Promise<string> {
  const entries = ["worker.ts", "page/main.js", "page/styles/all.css"];
  const [worker, script, style] = await Promise.all(entries.map((entry) => bundle(entry, plugins)))
    .finally(esbuild.stop);
  const icon = encodeURIComponent(Deno.readTextFileSync(pathOf("net/http/page/icon.svg")));
  return `<!DOCTYPE html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="content-security-policy" content="${POLICY}">
<title>denamo: break a real Dynamo</title>
<link rel="icon" href="data:image/svg+xml,${icon}">
${manual === undefined ? "" : `<link rel="help" href="${manual}">`}
<style>${style}</style>
<div id="page"></div>
<noscript>The playground needs JavaScript. <code>denamo learn</code> has its experiments for a terminal.</noscript>
<script type="text/plain" id="worker">${worker}</script>
<script>${script}</script>
</html>
`;
}

if (import.meta.main) {
  const page = await buildPlayground();
  const path = pathOf("dist/playground.html");
  Deno.mkdirSync(pathOf("dist"), { recursive: true });
  Deno.writeTextFileSync(path, page);
  const size = `${page.length >> 10} KiB, ${gzipSync(page).length >> 10} KiB with gzip`;
  Deno.stdout.writeSync(new TextEncoder().encode(`Open ${path} in a browser (${size}).\n`));
}
