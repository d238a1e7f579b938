/** Counts Redis commands for `denamo top` (`actors/kv/call_sampler.ts`). */

import type { CallSample } from "../../actors/kv/call_sampler.ts";
import type { Arguments } from "./datatypes/arguments.ts";
import { EncodedReply, type RedisReply, ReplyError } from "./datatypes/reply.ts";
import { replyBytesOf } from "./gather.ts";

/** How many keys of one command or transaction are counted. The counting cannot pause, and other clients wait. */
const MAX_COUNTED_KEYS = 10_000;
const ERROR_MARK = "-".charCodeAt(0);

/**
 * Counts a command, or the commands of a transaction when EXEC has its reply. Each is one call of its user, and one
 * call of each of its keys.
 */
export function sampleCommands(
  sample: CallSample,
  { user, database }: { readonly user: string | undefined; readonly database: number },
  commands: readonly { readonly words: Arguments; readonly keys: Arguments }[],
  reply: RedisReply,
  replyBytes: number,
): void {
  const isRedirected = reply instanceof ReplyError && reply.message.startsWith("MOVED ");
  // These commands count later: at EXEC, or at another node.
  if (reply === "QUEUED" || isRedirected) return;
  const sum = { calls: commands.length, bytes: replyBytes, failed: 0 };
  let keysLeft = MAX_COUNTED_KEYS;
  commands.forEach(({ words, keys }, index) => {
    const [own, ownBytes] = partOf(reply, replyBytes, index, commands.length);
    const isEncodedError = own instanceof EncodedReply && own.bytes[0] === ERROR_MARK;
    const failed = Number(own instanceof ReplyError || isEncodedError);
    sum.failed += failed;
    for (const { length } of words) sum.bytes += length;
    for (let at = 0, word = 0; at < keys.length && keysLeft-- > 0; at++) {
      let [, bytes] = partOf(own, ownBytes, at, keys.length);
      // A key gets the words up to the next key, such as its value in MSET.
      while (word < words.length && words[word] !== keys[at + 1]) bytes += words[word++]!.length;
      sample.addToKey(keys[at]!, database, { calls: 1, bytes, failed });
    }
  });
  sample.addToUser(user, sum);
}

/** One of `count` parts of a reply, and its size: an element if there are so many, and otherwise an equal share. */
function partOf(reply: RedisReply, sizeBytes: number, index: number, count: number): [RedisReply, number] {
  return count > 1 && Array.isArray(reply) && reply.length === count
    ? [reply[index], replyBytesOf(reply[index])]
    : [reply, sizeBytes / count];
}
