/** Names the formats that people give to `denamo import` in place of JSON Lines, and says how to import each. */

import { decodeLatin1 } from "../../storage/util/bytes.ts";

/** How many bytes at the start of the input are searched for a signature. */
const HEAD_BYTES = 64;
export const LINE_FORM = 'each line must have the form {"key":"user:1","values":[{"value":"ann"}]}';

function compressedWith(program: string): string {
  return `compressed with ${program}; run: ${program} -dc FILE | denamo import -`;
}

/** The patterns match bytes, each as the character with its number. */
const SIGNATURES: readonly (readonly [pattern: RegExp, description: string])[] = [
  // deno-lint-ignore no-control-regex
  [/^\x1f\x8b/, compressedWith("gzip")],
  [/^\x28\xb5\x2f\xfd/, compressedWith("zstd")],
  [/^\xfd7zXZ/, compressedWith("xz")],
  [/^BZh\d1AY/, compressedWith("bzip2")],
  // deno-lint-ignore no-control-regex
  [/^PK\x03\x04/, "a ZIP archive or a spreadsheet; import needs a plain file of JSON Lines"],
  [
    /^(REDIS|VALKEY)\d{3}/,
    "an RDB file; load it into a Redis server, and run: denamo import --from redis://HOST",
  ],
  [
    /^\*\d+\r\n\$/,
    "a list of Redis commands, such as an AOF file; load it into a Redis server with redis-cli --pipe, " +
    "and run: denamo import --from redis://HOST",
  ],
  // The start is enough to tell, and an array of any size may be a single line, which must not be read into memory.
  [/^(\xef\xbb\xbf)?\s*\[\s*[{\]]/, "a JSON array; write each of its items on a line: jq -c '.[]' FILE"],
];

/** Describes the input that begins with `head`, if it has the signature of another format. Otherwise returns null. */
export function describeFormat(head: Uint8Array): string | null {
  const text = decodeLatin1(head.subarray(0, HEAD_BYTES));
  return SIGNATURES.find(([pattern]) => pattern.test(text))?.[1] ?? null;
}

/** Parses a line without surrounding white space. Throws an error that names the cause if it is not a JSON object. */
export function parseObject(line: string): unknown {
  if (!line.startsWith("{")) {
    const found = /^[^[].*[,;\t]/.test(line) ? "this looks like CSV" : "this is not a JSON object";
    throw new Error(`${found}; ${LINE_FORM}`);
  }
  try {
    return JSON.parse(line);
  } catch (error) {
    throw new Error(explainSyntax(line, (error as Error).message));
  }
}

function explainSyntax(line: string, message: string): string {
  if (line.includes("\r")) {
    return "a carriage return (CR) alone does not end a line; save the file with LF or CRLF";
  }
  if (line.endsWith("]},")) return "a comma follows the JSON object; remove it";
  if (!line.includes("}") || /[{[,:]$/.test(line)) {
    return "the JSON object does not end on this line; either the file is truncated, " +
      "or it is indented and needs: jq -c . FILE";
  }
  // The parser sees one line at a time, so its own line number is always 1.
  return `invalid JSON: ${message.replace(/ \(line \d+ column \d+\)$/, "")}`;
}
