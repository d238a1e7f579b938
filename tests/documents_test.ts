/** Checks that the links and paths in the Markdown files lead somewhere, and that their lists are complete. */

import { posix } from "node:path";
import denoJson from "../deno.json" with { type: "json" };
import { LIMITS } from "../storage/util/limits.ts";
import { assert, assertEquals } from "../storage/util/testing/assert.ts";
import { V8_FLAGS } from "../cli/common/local_node.ts";
import { toAnchor } from "../cli/tools/site/markdown.ts";
import { LAYERS } from "./tidy.ts";

const ROOT = new URL("../", import.meta.url);

/** Maps the path of each file to its text. The text of a file that is not Markdown is empty. */
type Files = ReadonlyMap<string, string>;

function readRepository(): Files {
  const args = ["ls-files", "--cached", "--others", "--exclude-standard"];
  const paths = new TextDecoder().decode(new Deno.Command("git", { args, cwd: ROOT }).outputSync().stdout);
  const read = (path: string) => path.endsWith(".md") ? Deno.readTextFileSync(new URL(path, ROOT)) : "";
  return new Map(paths.trimEnd().split("\n").map((path) => [path, read(path)]));
}

const FILES = readRepository();

function withoutCodeBlocks(text: string): string {
  return text.replaceAll(/^ *```.*?^ *```$/gms, "");
}

function findHeadings(text: string, marks = "#+"): string[] {
  return Array.from(
    withoutCodeBlocks(text).matchAll(new RegExp(`^${marks} (.*)`, "gm")),
    ([, heading]) => heading!,
  );
}

/** Matches text in backticks that is meant as a source file, a document, or a path below a top-level folder. */
const PATH = /^(?:[\w./-]*\w\.(?:ts|js|md)|(?:actors|storage|net|cli|tests|\.ci|\.github)\/[\w./-]*)$/;

/**
 * Returns the links and paths that lead nowhere. A path in backticks starts at the root or at the document's folder. A
 * file name without a folder may be anywhere, or be one that the page tells its reader to save.
 */
function findDeadReferences(files: Files): string[] {
  const paths = [...files.keys()];
  const exists = (path: string) =>
    files.has(path) || paths.some((other) => other.startsWith(path.replace(/\/?$/, "/")));
  const problems: string[] = [];
  for (const [document, whole] of files) {
    const text = withoutCodeBlocks(whole);
    const beside = (path: string) => posix.join(posix.dirname(document), path);
    for (const [, link] of text.matchAll(/\]\((?!\w+:)([^)\s]+)\)/g)) {
      const [path, anchor] = link!.split("#") as [string, string?];
      const target = path === "" ? document : beside(path);
      const anchors = findHeadings(files.get(target) ?? "").map(toAnchor);
      if (!exists(target) || anchor !== undefined && !anchors.includes(anchor)) {
        problems.push(`${document}: the link ${link} leads nowhere`);
      }
    }
    for (const path of text.split("`").filter((part, index) => index % 2 === 1 && PATH.test(part))) {
      const isReadersFile = new RegExp(`Save\\s+this\\s+as\\s+\`${RegExp.escape(path)}\``).test(text);
      const isFound = isReadersFile || exists(path) || exists(beside(path)) ||
        paths.some((other) => posix.basename(other) === path);
      if (!isFound) problems.push(`${document}: there is no ${path}`);
    }
  }
  return problems;
}

Deno.test("every relative link, anchor and file path in the documents exists", () => {
  assert(FILES.has("README.md"), "the files were listed");
  assertEquals(findDeadReferences(FILES), []);
});

Deno.test("planted bug is caught: a document names a file, a folder or a heading that does not exist", () => {
  const good = "[a](../README.md#is-it-so) [b](#own) [c](wire) [d](https://example.com/x) `wire/a.ts` `a.ts`";
  const bad = "[e](gone.md) [f](../README.md#comment) [g](#gone) `b.ts` `old/a.ts` `net/old/`";
  const files = new Map([
    ["README.md", "## Is it `so`?\n```sh\n# comment\n```\n"],
    ["net/README.md", `# Own\n${good}\n${bad}`],
    ["net/wire/a.ts", ""],
  ]);
  assertEquals(
    findDeadReferences(files),
    [
      ...["gone.md", "../README.md#comment", "#gone"].map((link) => `the link ${link} leads nowhere`),
      ...["b.ts", "old/a.ts", "net/old/"].map((path) => `there is no ${path}`),
    ].map((problem) => `net/README.md: ${problem}`),
  );
});

Deno.test("the manual's table of contents lists each page once, under its title", () => {
  const pages = [...FILES].filter(([path]) => /^cli\/docs\/\w+\/.*\.md$/.test(path))
    .map(([path, text]) => `- [${findHeadings(text)[0]}](${posix.relative("cli/docs", path)})`);
  assertEquals(
    FILES.get("cli/docs/README.md")!.match(/^- \[.*?\]\(\w+\/.*?\.md\)/gm)!.toSorted(),
    pages.sort(),
  );
});

Deno.test("the manual states five guarantees, and the README's table has each write that they name", () => {
  const [model] = /There are three kinds.*?\n5\. .*?\n\n/s.exec(
    FILES.get("cli/docs/concepts/consistency.md")!,
  )!;
  assertEquals(model.match(/^\d(?=\. )/gm)?.join(""), "12345");
  const rows = FILES.get("README.md")!.match(/^\| \*\*.*/gm)!;
  const writesIn = (text: string) => new Set(text.match(/`(?!get|linearizable)\w+`/g));
  assertEquals([rows.length, writesIn(rows.join())], [3, writesIn(model)]);
});

Deno.test("the manual's table of limits has the figures of the code", () => {
  const units: Record<string, number> = {
    "": 1,
    KiB: 2 ** 10,
    MiB: 2 ** 20,
    GiB: 2 ** 30,
    s: 1000,
    years: 365 * 86_400_000,
  };
  const rows = [...FILES.get("cli/docs/reference/limits.md")!.matchAll(/\| ([\d,]+) (\w*) *\| `(\w+)`/g)];
  assert(rows.length > 15, "the table was found");
  for (const [, figure, unit, name] of rows) {
    assertEquals(
      Number(figure!.replaceAll(",", "")) * units[unit!]!,
      LIMITS[name as keyof typeof LIMITS],
      name,
    );
  }
});

/** Returns the lines of the first picture in a section of ARCHITECTURE.md. */
function readPicture(title: string): string[] {
  const text = FILES.get(".github/ARCHITECTURE.md")!.split(`\n## ${title}\n`)[1]!.split("\n## ")[0]!;
  return text.split("```")[1]!.trim().split("\n");
}

Deno.test("ARCHITECTURE.md draws each line of LAYERS, and the manual has a section for it, in the same order", () => {
  const picture = readPicture("The layers");
  const text = FILES.get("cli/docs/internals/layers.md")!;
  assertEquals(findHeadings(text, "##"), LAYERS.map((line) => line.map((path) => `\`${path}\``).join(", ")));
  const drawn = picture.map((line) => line.match(/\w+[/.]\S+|\bcli\b/g)).filter((line) => line !== null);
  assertEquals(drawn.reverse(), LAYERS.map((line) => line.map((path) => path.replace(/\/$/, ""))));
});

Deno.test("ARCHITECTURE.md draws the actors of the directory, in the same order", () => {
  const source = Deno.readTextFileSync(new URL("actors/messages/directory.ts", ROOT));
  const actors = Array.from(source.matchAll(/^ {2}(\w+): \w+Protocol;$/gm), ([, name]) => name);
  const [, ...children] = readPicture("The supervision tree");
  assertEquals(children.map((line) => line.split(" ")[1]), actors);
});

Deno.test("the manual gives a reason for every package that deno.json imports", () => {
  const table = FILES.get("cli/docs/internals/dependencies.md")!;
  const packages = Object.entries(denoJson.imports)
    .map(([name, target]) => /^@std\/[\w-]+/.exec(name)?.[0] ?? /^\w+:\/?(.+?)@/.exec(target)![1]);
  assertEquals(packages.filter((name) => !table.includes(`\`${name}\``)), []);
});

Deno.test("the pages on installing and embedding give the V8 flags of a node, and no page gives others", () => {
  const given = [...FILES].flatMap(([path, text]) =>
    Array.from(text.matchAll(/--v8-flags=[\w=,-]+/g), ([flags]) => [path, flags])
  );
  assertEquals(given, [
    ["cli/docs/develop/client.md", V8_FLAGS],
    ["cli/docs/start/installation.md", V8_FLAGS],
  ]);
});
