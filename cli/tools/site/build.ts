/**
 * `deno task docs` builds the site: the manual, the API reference and the playground.
 *
 * VitePress needs a `node_modules` beside its pages. So it runs in a temporary folder, with the manifest and the lock
 * file of `vitepress/`. No other task downloads VitePress.
 */

import { cpSync, readdirSync, rmSync } from "node:fs";
import { dirname, extname, join, posix } from "node:path";
import { fileURLToPath } from "node:url";
import { booleanFlag, describeFlags, isHelp, optional, parseFlags, withDefault } from "../../common/flags.ts";
import * as kind from "../../common/kinds.ts";
import denoJson from "../../../deno.json" with { type: "json" };
import { buildPlayground } from "../playground/build.ts";
import { adaptApiReference, listExports } from "./api_reference.ts";
import { collectPages, readSidebar } from "./pages.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

/** The files that VitePress needs besides the pages. Maps each destination to its source path in the repository. */
const COPIES = {
  ".": "cli/tools/site/vitepress",
  ".vitepress/markdown.ts": "cli/tools/site/markdown.ts",
  ".vitepress/theme/colours.css": "net/http/page/theme.css",
  "pages/public/icon.svg": "net/http/page/icon.svg",
  "pages/public/playground.webp": "cli/learn/pictures/playground.webp",
};

/** The page of the manual that gets the list of all exports. */
const API_PAGE = "reference/api.md";

function read(path: string): string | string[] {
  const file = join(ROOT, path);
  return Deno.statSync(file).isDirectory ? readdirSync(file).sort() : Deno.readTextFileSync(file);
}

async function runDeno(cwd: string, ...args: string[]): Promise<void> {
  const { success, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd }).output();
  if (!success) throw new Error(`deno ${args.join(" ")} has failed:\n${new TextDecoder().decode(stderr)}`);
}

async function buildApiReference(folder: string, base: string): Promise<void> {
  const flags = ["--quiet", "--html", "--name=denamo", `--output=${folder}`];
  await runDeno(ROOT, "doc", ...flags, ...Object.values(denoJson.exports));
  adaptApiReference(folder, base);
}

/**
 * Builds the site into the folder `out`, replacing its contents. `base` is the site's URL path, and begins and ends
 * with a slash. If `repository`, a GitHub URL, is given, each page links to the repository and to its releases.
 */
export async function buildSite(out: string, base: string, repository?: string): Promise<void> {
  const folder = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "denamo-site-" }));
  const copy = (place: string, path: string) =>
    cpSync(join(ROOT, path), join(folder, place), { recursive: true });
  const write = (place: string, text: string) => {
    Deno.mkdirSync(dirname(join(folder, place)), { recursive: true });
    Deno.writeTextFileSync(join(folder, place), text);
  };
  try {
    const { pages, pictures } = collectPages(read);
    const contents = pages.get("index.md")!;
    const parts = contents.slice(contents.indexOf("\n## "));
    pages.set("index.md", `---\n${read("cli/tools/site/vitepress/home.yaml")}---\n${parts}`);
    for (const [place, path] of Object.entries(COPIES)) copy(place, path);
    const api = join(folder, "pages/public/api");
    await buildApiReference(api, base);
    const followTheme = read("cli/tools/site/vitepress/follow_theme.js") as string;
    write("pages/public/api/darkmode_toggle.js", followTheme);
    pages.set(API_PAGE, pages.get(API_PAGE)! + listExports(api, base));
    for (const [place, path] of pictures) copy(`pages/${place}`, path);
    for (const [place, text] of pages) write(`pages/${place}`, text);
    write("site.json", JSON.stringify({ base, repository, sidebar: readSidebar(contents) }));
    write(
      "pages/public/playground.html",
      `${await buildPlayground({ manual: "./" })}<script>${followTheme}</script>`,
    );
    await runDeno(folder, "install", "--quiet", "--frozen");
    await runDeno(folder, "run", "--quiet", "--frozen", "-A", "vitepress", "build");
    rmSync(out, { recursive: true, force: true });
    cpSync(join(folder, ".vitepress/dist"), out, { recursive: true });
  } finally {
    Deno.removeSync(folder, { recursive: true });
  }
}

const MEDIA_TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".css": "text/css",
  ".js": "text/javascript",
  ".svg": "image/svg+xml",
};

/** Serves a built site at a free port of this machine. */
export function serveSite(folder: string, base: string): Deno.HttpServer<Deno.NetAddr> {
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async ({ url }) => {
    // URL parsing removes any "..", so the path cannot escape from `folder`.
    const path = new URL(url).pathname.replace(/\/$/, "/index.html");
    const body = path.startsWith(base) &&
      await Deno.readFile(join(folder, path.slice(base.length))).catch(() => null);
    const headers = {
      "content-type": MEDIA_TYPES[body ? extname(path) : ".html"] ?? "application/octet-stream",
    };
    return new Response(body || await Deno.readFile(join(folder, "404.html")), {
      headers,
      status: body ? 200 : 404,
    });
  });
}

const FLAGS = {
  base: withDefault(kind.name("PATH"), "/", "The path of the site's address, such as /denamo/"),
  repository: optional(kind.name("URL"), "The repository on GitHub, for links to it and to its releases"),
  serve: booleanFlag("Also serve the site on this machine, until Ctrl-C"),
};

if (import.meta.main) {
  const say = (line: string) => Deno.stderr.writeSync(new TextEncoder().encode(`${line}\n`));
  const parsed = parseFlags(Deno.args, FLAGS);
  if (!parsed.ok || parsed.positionals.length > 0) {
    say(`Usage: deno task docs [FLAGS]\n\n${describeFlags(FLAGS)}`);
    Deno.exit(Deno.args.some(isHelp) ? 0 : 2);
  }
  const [out, base] = [join(ROOT, "dist/site"), posix.join("/", parsed.values.base, "/")];
  say(`Building the site in ${out}`);
  await buildSite(out, base, parsed.values.repository);
  if (parsed.values.serve) say(`Open http://127.0.0.1:${serveSite(out, base).addr.port}${base}`);
  else say("Done. A browser needs a server for it: deno task docs --serve");
}
