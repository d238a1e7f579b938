/** Adapts the pages of `deno doc --html` to the site. `deno doc` has no options for any of these changes. */

import { existsSync, globSync } from "node:fs";
import { join, posix } from "node:path";
import { escape } from "deno-std/html/entities.js";
import denoJson from "../../../deno.json" with { type: "json" };

/** An export, or one of its members, in the search index that `deno doc` writes. */
interface ApiSymbol {
  /** Such as `Client` or `Client.prototype.get`. */
  readonly name: string;
  /** The documentation as plain text. */
  readonly doc: string;
  /** The symbol's page, relative to the folder of the reference. */
  readonly url: string;
}

/** `deno doc` links each symbol to a `file:` URL on the machine that has built the site. */
const SOURCE_LINK = /<a\s+class="sourceButton".*?<\/a>/gs;

function editFile(path: string, edit: (text: string) => string): void {
  Deno.writeTextFileSync(path, edit(Deno.readTextFileSync(path)));
}

/** `deno doc` imports from the bare name of an entry point, such as "." or "client". This adds the package's name. */
function withPackageName(html: string): string {
  const importFrom = (specifier: string): string => escape(` from "${specifier}"`);
  for (const entry of Object.keys(denoJson.exports)) {
    html = html.replaceAll(importFrom(posix.normalize(entry)), importFrom(posix.join(denoJson.name, entry)));
  }
  return html;
}

function readSymbols(folder: string): ApiSymbol[] {
  const script = Deno.readTextFileSync(join(folder, "search_index.js"));
  return JSON.parse(/\{"kind".*\}/.exec(script)![0]).nodes;
}

/** The search lists nested options such as `quorum.n`, which have no page. Each gets a copy of its parent's page. */
function addMissingPages(folder: string): void {
  for (const { url } of readSymbols(folder)) {
    const path = join(folder, url);
    if (!existsSync(path)) Deno.copyFileSync(path.replace(/\.\w+\.html$/, ".html"), path);
  }
}

/** Edits the output of `deno doc` in `folder`, which the site serves as `api/` below the URL path `base`. */
export function adaptApiReference(folder: string, base: string): void {
  const head = `<link rel="stylesheet" href="${base}api.css"><script src="${base}api.js" defer></script>`;
  const link = `<a id="manual" href="${base}">← Back to the manual</a>`;
  for (const page of globSync("**/*.html", { cwd: folder })) {
    editFile(join(folder, page), (html) =>
      withPackageName(html)
        .replaceAll(SOURCE_LINK, "")
        .replace("</head>", `${head}</head>`)
        .replace("<body>", `<body>${link}`));
  }
  addMissingPages(folder);
  // On the pages of the entry point ".", the search would link to one folder above the reference.
  editFile(join(folder, "search.js"), (script) => script.replace("${pathToRoot}", `${base}api/`));
}

/**
 * Returns Markdown with a section for each export, which links to its page and to those of its members. The manual's
 * search covers only Markdown, so it finds the API through these sections.
 */
export function listExports(folder: string, base: string): string {
  // A target keeps the router of VitePress away from pages that it has not made.
  const linkTo = ({ name, url }: ApiSymbol): string =>
    `<a href="${posix.join(base, "api", url)}" target="_self">${
      name.replace(/^\w+\.(prototype\.)?/, "")
    }</a>`;
  const groups = Map.groupBy(readSymbols(folder), ({ name }) => name.split(".")[0]!);
  return [...groups.keys()].sort((a, b) => a.localeCompare(b, "en")).map((name) => {
    const [symbol, ...members] = groups.get(name)! as [ApiSymbol, ...ApiSymbol[]];
    const summary = escape(symbol.doc.split(/(?<=\.)\s/)[0]!);
    const memberList = members.length > 0 ? ` Members: ${members.map(linkTo).join(", ")}.` : "";
    return `\n### ${name}\n\n<p v-pre>${linkTo(symbol)}: ${summary}${memberList}</p>\n`;
  }).join("");
}
