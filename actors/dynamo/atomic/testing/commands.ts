/** Short ways to make changes of the kind `commands` and to read their answers, for tests. */

import { decodeUtf8, encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { Entries } from "../../../../storage/collections/entries.ts";
import { encodeCalls } from "../../../../net/redis/datatypes/step.ts";
import type { AtomicChange } from "../change.ts";

/** One step. Each line is a command whose words are separated by spaces, such as `HSET k f v`. */
export function commands(...lines: readonly string[]): AtomicChange & { readonly kind: "commands" } {
  const calls = encodeCalls(lines.map((line) => line.split(" ").map((word) => encodeUtf8(word))));
  return { kind: "commands", calls, protocol: 2, seed: 0, mayWrite: true };
}

/** The replies of a step in RESP, with spaces for line ends and commas between replies, such as `:1, $1 v`. */
export function repliesOf(answer: Uint8Array): string {
  return Entries.decode(answer)!.slice().map((reply) => decodeUtf8(reply).trim().replaceAll("\r\n", " "))
    .join(", ");
}
