// cli/tools/site/build.ts adds the pages, site.json, markdown.ts and colours.css to a copy of this folder.

import { toAnchor } from "./markdown.ts";

const { base, sidebar } = JSON.parse(Deno.readTextFileSync("site.json"));

export default {
  title: "denamo",
  description: "A leaderless, replicated key-value store that goes on taking writes when machines fail",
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
    config(markdown) {
      markdown.renderer.rules.code_inline = (tokens, at) => {
        const { content } = tokens[at];
        const style = /^\S{1,24}$/.test(content) ? ' class="word"' : "";
        return `<code v-pre${style}>${markdown.utils.escapeHtml(content)}</code>`;
      };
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
            // People type whole questions, whose small words would match every page.
            processTerm: (term) =>
              !/^(an?|and|are|can|do|does|for|how|i|if|in|is|it|may|my|of|on|the|to|what)$/i.test(term) &&
              term.toLowerCase(),
            // A short word must match exactly, or SSD would find SSH.
            fuzzy: (term) => term.length > 5 && 0.2,
            boostDocument: (id) => id.includes("/source/") ? 0.3 : 1,
          },
        },
      },
    },
  },
};
