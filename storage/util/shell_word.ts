/** Matches what `sh` or PowerShell would change between double quotes. */
const ACTIVE = /["“”„$`!\p{Cc}]|\\(\\|$)/u;

/**
 * Quotes a text, if a shell would not read it as one word. It prefers double quotes, because `cmd.exe` knows no others,
 * and a node does not know on which system its advice is read.
 */
export function shellWord(text: string): string {
  if (/^[\w.,:/@%+=-]+$/.test(text)) return text;
  return ACTIVE.test(text) ? `'${text.replaceAll("'", `'\\''`)}'` : `"${text}"`;
}
