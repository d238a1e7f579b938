// cli/tools/site/build.ts adds the pages, site.json, markdown.ts and colours.css to a copy of this folder.

import { copyOnlyCommands, drawDiagrams, fenceIndentedCode } from "./code_blocks.mjs";
import { toAnchor } from "./markdown.ts";

const { base, repository, sidebar } = JSON.parse(Deno.readTextFileSync("site.json"));

/** Gives each cell of a table the heading of its column, which `site.css` can show on a phone. */
function labelCells({ tokens }) {
  const headings = [];
  let column = 0;
  for (const [at, token] of tokens.entries()) {
    if (token.type === "tr_open") column = 0;
    if (token.type === "th_open") headings[column++] = tokens[at + 1].content;
    if (token.type === "td_open") token.attrSet("data-heading", headings[column++]);
  }
}

export default {
  title: "denamo",
  description:
    "A distributed, highly available key-value store that keeps accepting writes when machines fail",
  base,
  srcDir: "pages",
  metaChunk: true,
  ignoreDeadLinks: "localhostLinks",
  head: [["link", { rel: "icon", href: `${base}icon.svg` }]],
  // The pages are written for GitHub: they use its anchors, and braces mean nothing.
  markdown: {
    anchor: { slugify: toAnchor },
    theme: { light: "github-light-default", dark: "github-dark-default" },
    attrs: { disable: true },
    codeTransformers: [copyOnlyCommands],
    config(markdown) {
      markdown.use(drawDiagrams);
      markdown.renderer.rules.code_inline = (tokens, at) => {
        const { content } = tokens[at];
        const text = markdown.utils.escapeHtml(content);
        if (/^\S{1,24}$/.test(content)) return `<code v-pre class="word">${text}</code>`;
        // A long path may break after a slash, or it would squeeze the other columns of a table.
        return `<code v-pre>${text.replaceAll(/\b\/\b/g, "/<wbr>")}</code>`;
      };
      markdown.core.ruler.push("label_cells", labelCells);
      markdown.core.ruler.push("fence_indented_code", fenceIndentedCode);
    },
  },
  transformPageData({ frontmatter }) {
    frontmatter.hero?.actions.unshift({ text: "Get started", link: sidebar[0].items[0].link });
  },
  themeConfig: {
    logo: "/icon.svg",
    // A target keeps the router of VitePress away from pages that it has not made.
    nav: [
      { text: "Overview", link: "/source/README" },
      { text: "Manual", link: sidebar[0].items[0].link },
      { text: "API", link: "/api/index.html", target: "_self" },
      { text: "Playground", link: "/playground.html", target: "_self" },
      ...repository
        ? [{
          text: "GitHub",
          items: [
            { text: "Repository", link: repository },
            { text: "Releases", link: `${repository}/releases` },
          ],
        }]
        : [],
    ],
    sidebar: sidebar.map((part) => ({ ...part, collapsed: false })),
    outline: [2, 3],
    search: {
      provider: "local",
      options: {
        detailedView: true,
        disableQueryPersistence: true,
        miniSearch: {
          searchOptions: {
            processTerm: (term) => {
              const word = term.toLowerCase();
              // People type whole questions, whose small words would match every page.
              if (/^(an?|and|are|can|do|does|for|how|i|if|in|is|it|may|my|of|on|the|to|what)$/.test(word)) {
                return null;
              }
              // A plural, such as TTLs, also finds its singular.
              return /^\w{3,}s$/.test(word) ? [word, word.slice(0, -1)] : word;
            },
            // A short word must match exactly, or SSD would find SSH.
            fuzzy: (term) => term.length > 5 && 0.2,
            boostDocument: (id) => id.includes("/source/") ? 0.3 : 1,
          },
        },
      },
    },
  },
};
