/** Short ways to make changes of the kind `commands` and to read their answers, for tests. */

import type { ScriptRunner } from "../../../../net/redis/datatypes/key_space.ts";
import { redisExecutor } from "../../../../net/redis/executor.ts";
import { redisTypeOf } from "../../../../storage/collections/key_value.ts";
import { decodeUtf8, encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { Entries } from "../../../../storage/collections/entries.ts";
import { LIMITS } from "../../../../storage/util/limits.ts";
import { encodeCalls } from "../../../calls/executor.ts";
import type { AtomicChange, DataTypes } from "../change.ts";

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

/** Redis's data types with the full limit of work. A bug in a command fails the test. */
export function redisTypes(runScript?: ScriptRunner): DataTypes {
  const executor = redisExecutor(runScript);
  return {
    runStep: (change, input) => executor.runStep(change, input, LIMITS.stepWork),
    isBlind: executor.isBlind,
    typeOf: redisTypeOf,
  };
}
