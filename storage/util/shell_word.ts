/** Matches characters that `sh` or PowerShell would interpret even inside double quotes. */
const ACTIVE = /["“”„`!\p{Cc}]|\$(?!\/)|\\([\\$]|$)/u;

/** Matches the beginning of a Windows path: `C:\`, `\\server\share` or `.\`. */
const WINDOWS_PATH = /^([A-Za-z]:\\|\\\\[^\\]+\\[^\\]|\.\.?\\)/;

/**
 * Quotes a text if a shell would not read it as one word. Prefers double quotes, because `cmd.exe` supports no others,
 * and a node does not know on which system the commands that it suggests will be run. For the same reason, a Windows
 * path is converted to forward slashes if it could not be double-quoted otherwise.
 */
export function shellWord(text: string): string {
  if (/^[\w.,:/@%+=-]+$/.test(text)) return text;
  if (!ACTIVE.test(text)) return `"${text}"`;
  if (WINDOWS_PATH.test(text)) return shellWord(text.replaceAll("\\", "/"));
  return `'${text.replaceAll("'", `'\\''`)}'`;
}
