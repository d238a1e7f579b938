/** Finds duplicate fields in a JSON text. `JSON.parse` keeps the last value, and silently drops the first. */

/** Returns the first name that one object of `json` has twice; null if there is none. `json` must be valid JSON. */
export function repeatedField(json: string): string | null {
  const open: Set<string>[] = [];
  let lastText = "";
  for (let at = 0; at < json.length; at++) {
    const character = json[at];
    if (character === "{") open.push(new Set());
    else if (character === "}") open.pop();
    else if (character === '"') {
      const start = at++;
      while (at < json.length && json[at] !== '"') at += json[at] === "\\" ? 2 : 1;
      lastText = json.slice(start, at + 1);
    } else if (character === ":") {
      const [names, name] = [open.at(-1)!, JSON.parse(lastText) as string];
      if (names.has(name)) return name;
      names.add(name);
    }
  }
  return null;
}
