/** Returns the anchor that GitHub gives to a heading. */
export function toAnchor(heading: string): string {
  return heading.toLowerCase().replaceAll(/[^\p{L}\d _-]/gu, "").replaceAll(" ", "-");
}

const CODE_OR_LINK = /^ *```.*?^ *```$|`[^`]*`|(?<=\]\(| src="| srcset=")(?!\w+:)([^)\s#"]+)/gms;

/** Replaces the path in each relative link and picture. Code stays as it is. */
export function replaceLinks(text: string, replace: (path: string) => string): string {
  return text.replaceAll(CODE_OR_LINK, (code, path?: string) => path === undefined ? code : replace(path));
}
