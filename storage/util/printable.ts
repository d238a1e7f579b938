/** Makes text from files, nodes and other users safe to print. */

/** Control characters, line separators, and the characters that change the direction of the following text. */
const UNSAFE = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;

/**
 * Escapes the characters that could start a new line or control a terminal. The escapes are those of JSON, such as `\n`
 * and `\u001b`, so one line of JSON keeps its meaning.
 */
export function printable(text: string): string {
  return text.replace(UNSAFE, (character) => {
    if (character < " ") return JSON.stringify(character).slice(1, -1);
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}

/** Whether a text has no character that {@link printable} would escape. */
export function isPrintable(text: string): boolean {
  return text.search(UNSAFE) < 0;
}

/** Returns a copy of plain data in which every string is {@link printable}. */
export function printableData<T>(data: T): T {
  if (typeof data === "string") return printable(data) as T;
  if (Array.isArray(data)) return data.map(printableData) as T;
  if (typeof data !== "object" || data === null || Object.getPrototypeOf(data) !== Object.prototype) {
    return data;
  }
  const fields = Object.entries(data).map(([name, value]) => [printable(name), printableData(value)]);
  return Object.fromEntries(fields) as T;
}
