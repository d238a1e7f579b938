/** Parses JSON from a client within a bounded time. */

import { repeatedField } from "../../storage/util/repeated_field.ts";
import { refusal } from "./http_message.ts";

/** Parses a body with at most `maxParts` commas and opening brackets. @throws {HttpError} */
export function parseJson(bytes: Uint8Array, maxParts: number): unknown {
  if (!hasFewParts(bytes, maxParts)) {
    throw refusal("too-large", `the body has more than ${maxParts} JSON values`);
  }
  let text: string;
  let parsed: unknown;
  try {
    text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    parsed = JSON.parse(text);
  } catch (error) {
    throw refusal("bad-request", `the body is not JSON: ${(error as Error).message}`);
  }
  const repeated = repeatedField(text);
  if (repeated !== null) throw refusal("bad-request", `the field ${repeated.slice(0, 100)} is given twice`);
  return parsed;
}

/**
 * Whether a JSON text has at most `maxParts` commas and brackets. `JSON.parse` needs many seconds for millions
 * of values, and the node could not do anything else meanwhile.
 */
function hasFewParts(json: Uint8Array, maxParts: number): boolean {
  let parts = 0;
  let isText = false;
  for (let at = 0; at < json.length; at++) {
    const byte = json[at]!;
    if (byte === BACKSLASH) at++;
    else if (byte === QUOTE) isText = !isText;
    else if (!isText && (byte === COMMA || byte === BRACKET || byte === BRACE) && ++parts > maxParts) {
      return false;
    }
  }
  return true;
}

const [QUOTE, COMMA, BRACKET, BACKSLASH, BRACE] = [0x22, 0x2c, 0x5b, 0x5c, 0x7b];
