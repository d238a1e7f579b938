import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { collectPages, readSidebar } from "../../cli/tools/site/pages.ts";

const FILES: Readonly<Record<string, string | string[]>> = {
  "README.md": "[manual](cli/docs/) ![picture](cli/a.png)",
  "cli/docs": ["README.md"],
  "cli/docs/README.md": "# Manual\n## Start\n- [One](start/a.md): see [this](start/a.md#b)\n",
  "cli/docs/start/a.md": "[`a`](../../../.github/A.md#b) [b](#c) [c](https://example.com) `list[0](d)`",
  ".github/A.md": "[file](../net/a.ts) [folder](../net/)",
  "net": ["a.ts"],
  "net/a.ts": "list[0](gone);\n",
};

Deno.test("the site has a page for each file outside the manual that links lead to", () => {
  const { pages, pictures } = collectPages((path) => FILES[path]!);
  assertEquals(
    pages.get("start/a.md"),
    "[`a`](./../source/github/A.md#b) [b](#c) [c](https://example.com) `list[0](d)`",
  );
  assert(pages.get("source/github/A.md")!.endsWith("[file](./../net/a_ts.md) [folder](./../net.md)"));
  assert(pages.get("source/net/a_ts.md")!.includes("~ts\nlist[0](gone);\n~"));
  assert(pages.get("source/README.md")!.endsWith("[manual](./../index.md) ![picture](./cli/a.png)"));
  assertEquals([...pictures], [["source/cli/a.png", "cli/a.png"]]);
});

Deno.test("the sidebar has the parts and the pages of the manual's contents", () => {
  const contents = collectPages((path) => FILES[path]!).pages.get("index.md")!;
  assertEquals(readSidebar(contents), [{ text: "Start", items: [{ text: "One", link: "/start/a.md" }] }]);
});

Deno.test("a comment for the site replaces the paragraph after it, and nothing else", () => {
  const readme = "One.\n\n<!-- On the site: Open it. -->\n\nBuild it\nyourself.\n\nTwo.\n";
  const { pages } = collectPages((path) => path === "README.md" ? readme : FILES[path]!);
  assert(pages.get("source/README.md")!.endsWith("---\nOne.\n\nOpen it.\n\nTwo.\n"));
});
