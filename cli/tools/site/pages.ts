/**
 * Decides which pages the site has.
 *
 * The manual links to source files and to documents in the source tree. These links are relative, so they work in every
 * copy of the repository. The site must work without knowing the repository's URL, so it has its own page for each such
 * file, under `source/`.
 */

import { posix } from "node:path";
import { replaceLinks, withSiteParagraphs } from "./markdown.ts";

const MANUAL = "cli/docs/";
const CONTENTS = `${MANUAL}README.md`;
const PICTURE = /\.(png|svg|gif|jpg|webp)$/;
/** The site's search index covers the manual and these documents. */
const SEARCHED = [
  "LEARN.md",
  ".github/ARCHITECTURE.md",
  ".github/SECURITY.md",
  "net/PROTOCOL.md",
  "storage/FORMAT.md",
  "tests/bench/paper/README.md",
];

/** Returns the text of a file, or the names in a folder. The path starts at the repository's root. */
type Read = (path: string) => string | string[];

/** Returns a file's path on the site. Leading dots are removed, because VitePress and GitHub Pages skip dotfiles. */
function placeOf(path: string): string {
  if (path === CONTENTS) return "index.md";
  const place = path.startsWith(MANUAL) ? path.slice(MANUAL.length) : `source/${path}`.replaceAll("/.", "/");
  return PICTURE.test(path) || path.endsWith(".md") ? place : `${place.replaceAll(/[^\w/-]/g, "_")}.md`;
}

function toMarkdown(path: string, content: string | string[]): string {
  if (Array.isArray(content)) return `# ${path}/\n\n${content.map((name) => `- \`${name}\`\n`).join("")}`;
  if (path.endsWith(".md")) return withSiteParagraphs(content);
  const language = /\.(ts|js|json|ya?ml)$/.exec(path)?.[1] ?? "text";
  return `# ${path}\n\n~~~~${language}\n${content}~~~~\n`;
}

/**
 * Collects the table of contents, the repository's `README.md`, and everything that they link to, directly or
 * indirectly. Returns the texts of the pages and the source paths of the pictures, both keyed by their path
 * on the site.
 */
export function collectPages(read: Read): { pages: Map<string, string>; pictures: Map<string, string> } {
  const [pages, pictures] = [new Map<string, string>(), new Map<string, string>()];
  const paths = new Set([CONTENTS, "README.md"]);
  const follow = (from: string, link: string) => {
    let path = posix.join(posix.dirname(from), link).replace(/\/$/, "");
    if (PICTURE.test(path)) pictures.set(placeOf(path), path);
    else {
      const content = read(path);
      if (Array.isArray(content) && content.includes("README.md")) path = posix.join(path, "README.md");
      paths.add(path);
    }
    return `./${posix.relative(`/${posix.dirname(placeOf(from))}`, `/${placeOf(path)}`)}`;
  };
  for (const path of paths) { // the loop also visits paths that are added during it
    const text = toMarkdown(path, read(path));
    const isDocument = path.endsWith(".md");
    const search = SEARCHED.includes(path);
    const head = path.startsWith(MANUAL)
      ? ""
      : `---\nsearch: ${search}\naside: ${isDocument}\nnext: false\n---\n`;
    pages.set(placeOf(path), head + (isDocument ? replaceLinks(text, (link) => follow(path, link)) : text));
  }
  return { pages, pictures };
}

/**
 * Builds the sidebar from the table of contents: a group for each `##` heading, with the link that starts each list
 * item under that heading.
 */
export function readSidebar(contents: string): { text: string; items: { text: string; link: string }[] }[] {
  return contents.split(/^## /m).slice(1).map((part) => ({
    text: part.split("\n")[0]!,
    items: Array.from(
      part.matchAll(/^- \[(.+?)\]\(\.(\S+?)\)/gm),
      ([, text, link]) => ({ text: text!.replaceAll("`", ""), link: link! }),
    ),
  }));
}
