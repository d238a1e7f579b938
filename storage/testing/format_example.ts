/**
 * Reads the examples in `storage/FORMAT.md`.
 *
 * @module
 */

import { fromHex } from "../util/bytes.ts";

/** The bytes of an example. They are in the left part of its lines, before the explanations. */
export function formatExample(name: string): Uint8Array {
  const page = Deno.readTextFileSync(new URL("../FORMAT.md", import.meta.url));
  const lines = new RegExp("```" + name + "\n([^`]*)```").exec(page)![1]!.split("\n");
  return fromHex(lines.map((line) => line.slice(0, 42).replaceAll(" ", "")).join(""))!;
}
