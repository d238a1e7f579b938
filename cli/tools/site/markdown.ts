/** Returns the anchor that GitHub gives to a heading. */
export function toAnchor(heading: string): string {
  return heading.toLowerCase().replaceAll(/[^\p{L}\d _-]/gu, "").replaceAll(" ", "-");
}

const CODE_OR_LINK = /^ *```.*?^ *```$|`[^`]*`|(?<=\]\(| src="| srcset=")(?!\w+:)([^)\s#"]+)/gms;

/** Replaces the path in each relative link and picture. Code stays as it is. */
export function replaceLinks(text: string, replace: (path: string) => string): string {
  return text.replaceAll(CODE_OR_LINK, (code, path?: string) => path === undefined ? code : replace(path));
}

/**
 * Replaces the paragraph after each comment `<!-- On the site: TEXT -->` with that text. This lets a document link to
 * pages that exist only on the site, and tell other readers how to build them.
 */
export function withSiteParagraphs(text: string): string {
  return text.replaceAll(/^<!-- On the site: (.*) -->\n\n(?:.+\n)+/gm, "$1\n");
}
