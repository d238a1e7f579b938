// The code blocks that need more than highlighting: indented blocks, diagrams and console sessions.

import { renderMermaidSVG } from "beautiful-mermaid";

const PROMPT = "$ ";
/** The copy button of VitePress skips the elements of this class. */
const NOT_COPIED = { class: "vp-copy-ignore" };

/** A rule for markdown-it that turns indented blocks into fenced ones, because the theme gives only those a box. */
export function fenceIndentedCode({ tokens }) {
  for (const token of tokens) if (token.type === "code_block") token.type = "fence";
}

/** A plugin for markdown-it that draws each `mermaid` block as an SVG picture, so that no script has to. */
export function drawDiagrams(markdown) {
  const renderCode = markdown.renderer.rules.fence;
  markdown.renderer.rules.fence = (tokens, at, ...rest) => {
    const { info, content } = tokens[at];
    if (info !== "mermaid") return renderCode(tokens, at, ...rest);
    // The picture's own styles load a font from another host, so site.css has the colours instead.
    const svg = renderMermaidSVG(content, { transparent: true }).replace(/<style>.*?<\/style>/s, "");
    return `<figure class="diagram" tabindex="0" v-pre>${svg}</figure>\n`;
  };
}

/** A transformer for Shiki that excludes the prompts and the output of a `console` block from copies. */
export const copyOnlyCommands = {
  preprocess(source, options) {
    if (options.lang !== "console") return;
    options.decorations = source.split("\n").flatMap((text, line) => {
      if (!text.startsWith(PROMPT)) return [];
      return {
        start: { line, character: 0 },
        end: { line, character: PROMPT.length },
        properties: NOT_COPIED,
      };
    });
  },
  pre({ children: [code] }) {
    if (this.options.lang !== "console") return;
    const texts = this.source.split("\n");
    code.children = this.lines.map((line, at) => {
      const isCommand = texts[at].startsWith(PROMPT) || texts[at - 1]?.endsWith("\\");
      // A line takes the line break before it along, so that the output leaves no empty lines in the copy.
      const children = at === 0 ? [line] : [{ type: "text", value: "\n" }, line];
      return { type: "element", tagName: "span", properties: isCommand ? {} : NOT_COPIED, children };
    });
  },
};
