/**
 * A local imitation of the JSR registry, which Deno uses if `JSR_URL` points to it. It serves this checkout as a
 * release would publish it. It also serves the `@std` packages, which it builds from npm's `deno-std` and which
 * therefore have no types.
 *
 * `deno run -A tests/real_processes/helpers/jsr_registry.ts` serves until Ctrl-C.
 */

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import * as assertions from "deno-std/assert/mod.js";
import denoJson from "../../../deno.json" with { type: "json" };
import { withJsrStd } from "../../../cli/tools/jsr_std.ts";
import { publish } from "../../../cli/tools/publish.ts";
import { Scratch } from "./harness.ts";

/** The contents of files, by their paths. Each path begins with a slash. */
type Files = Map<string, string | Uint8Array<ArrayBuffer>>;

export class StandInRegistry implements AsyncDisposable {
  readonly #files: Files = new Map();
  readonly #server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    (request) => this.#answer(request),
  );
  /** The value for `JSR_URL`. Its port is new each time, because Deno never downloads a version twice. */
  readonly url = `http://127.0.0.1:${this.#server.addr.port}`;

  /** Publish the standard library and the checkout. */
  async fill(): Promise<void> {
    const std = readFiles(fileURLToPath(new URL("..", import.meta.resolve("deno-std/assert/mod.js"))));
    // From the JavaScript alone, TypeScript would infer that each assertion needs a message.
    std.set("/assert/mod.js", `// @ts-self-types="./mod.d.ts"\n${std.get("/assert/mod.js")}`);
    std.set(
      "/assert/mod.d.ts",
      Object.keys(assertions).map((name) => `export const ${name}: any;\n`).join(""),
    );
    const modules = [...std.keys()].filter((path) => path.endsWith(".js"));
    for (const [folder, paths] of Map.groupBy(modules, (path) => path.split("/")[1]!)) {
      const nameOf = (path: string) => path.replace(/^\/[\w-]+|(\/mod)?\.js$/g, "");
      const exports = Object.fromEntries(paths.map((path) => [`.${nameOf(path)}`, `.${path}`]));
      this.#add({ name: `@std/${folder}`, version: "1.0.0", exports }, std);
    }
    // In a release, the lock file has the checksums of the real `@std`. `deno publish` ignores `--no-lock`.
    const manifest = { ...JSON.parse(withJsrStd(JSON.stringify(denoJson))), lock: false };
    const args = ["--quiet", "--token=any", "--no-provenance", "--no-check"];
    if (await publish(manifest, args, { JSR_URL: this.url }) !== 0) throw new Error("deno publish failed");
  }

  async #answer(request: Request): Promise<Response> {
    const path = decodeURIComponent(new URL(request.url).pathname);
    if (request.method === "POST") return this.#accept(await request.bytes());
    if (/^\/api\/scopes\/\w+\/packages\/\w+$/.test(path)) return Response.json({});
    const file = this.#files.get(path);
    return file === undefined ? Response.json({}, { status: 404 }) : new Response(new Blob([file]));
  }

  #accept(tarball: Uint8Array): Response {
    using scratch = new Scratch();
    execFileSync("tar", ["-xz"], { cwd: scratch.path, input: tarball });
    const files = readFiles(scratch.path);
    for (const [path, content] of files) {
      if (!/ with \{ type: "(text|bytes)"/.test(String(content))) continue;
      return Response.json({ code: "refused", message: `JSR refuses an import in ${path}` }, { status: 400 });
    }
    this.#add(JSON.parse(String(files.get("/deno.json"))), files);
    return Response.json({ id: "1", status: "success", error: null });
  }

  #add({ name, version, exports }: { name: string; version: string; exports: object }, files: Files): void {
    const manifest: Record<string, object> = {};
    for (const [path, content] of files) {
      this.#files.set(`/${name}/${version}${path}`, content);
      const checksum = `sha256-${createHash("sha256").update(content).digest("hex")}`;
      manifest[path] = { size: content.length, checksum };
    }
    this.#files.set(`/${name}/meta.json`, JSON.stringify({ latest: version, versions: { [version]: {} } }));
    this.#files.set(`/${name}/${version}_meta.json`, JSON.stringify({ manifest, exports }));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server.shutdown();
  }
}

function readFiles(cwd: string): Files {
  const paths = globSync("**", { cwd }).filter((path) => Deno.statSync(`${cwd}/${path}`).isFile);
  return new Map(paths.map((path) => [`/${path}`, readFileSync(`${cwd}/${path}`)]));
}

if (import.meta.main) {
  const registry = new StandInRegistry();
  await registry.fill();
  // deno-lint-ignore no-console
  console.log(`export JSR_URL=${registry.url}`);
}
