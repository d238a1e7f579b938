/** Matches what `sh` or PowerShell would change between double quotes. */
const ACTIVE = /["“”„`!\p{Cc}]|\$(?!\/)|\\([\\$]|$)/u;

/** Matches the beginning of a path of Windows: `C:\`, `\\server\share` or `.\`. */
const WINDOWS_PATH = /^([A-Za-z]:\\|\\\\[^\\]+\\[^\\]|\.\.?\\)/;

/**
 * Quotes a text, if a shell would not read it as one word. It prefers double quotes, because `cmd.exe` knows no others,
 * and a node does not know on which system its advice is read. For the same reason, a path of Windows gets
 * forward slashes if it could not stand between double quotes otherwise.
 */
export function shellWord(text: string): string {
  if (/^[\w.,:/@%+=-]+$/.test(text)) return text;
  if (!ACTIVE.test(text)) return `"${text}"`;
  if (WINDOWS_PATH.test(text)) return shellWord(text.replaceAll("\\", "/"));
  return `'${text.replaceAll("'", `'\\''`)}'`;
}
