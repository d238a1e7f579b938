/** Counts Redis commands for `denamo top` (`actors/kv/call_sampler.ts`). */

import type { CallSample } from "../../../actors/kv/call_sampler.ts";
import type { Arguments } from "../datatypes/arguments.ts";
import { EncodedReply, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { replyBytesOf } from "../client/gather.ts";

/** At most this many keys of one command or transaction are sampled, because sampling blocks all other clients. */
const MAX_COUNTED_KEYS = 10_000;
const ERROR_MARK = "-".charCodeAt(0);

/**
 * Samples a command, or all commands of a transaction once EXEC has its reply. Each command counts as one call for its
 * user, and as one call for each of its keys.
 */
export function sampleCommands(
  sample: CallSample,
  { user, database }: { readonly user: string | undefined; readonly database: number },
  commands: readonly { readonly words: Arguments; readonly keys: Arguments }[],
  reply: RedisReply,
  replyBytes: number,
): void {
  const isRedirected = reply instanceof ReplyError && reply.message.startsWith("MOVED ");
  // Skip queued and redirected commands: they are counted later, at EXEC or at the other node.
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
      // Attribute to each key the bytes of the arguments up to the next key, such as its value in MSET.
      while (word < words.length && words[word] !== keys[at + 1]) bytes += words[word++]!.length;
      sample.addToKey(keys[at]!, database, { calls: 1, bytes, failed });
    }
  });
  sample.addToUser(user, sum);
}

/**
 * Returns part `index` of a reply, and its size. If the reply is an array of `count` elements, the part is one element;
 * otherwise it is the whole reply, with an equal share of the size.
 */
function partOf(reply: RedisReply, sizeBytes: number, index: number, count: number): [RedisReply, number] {
  return count > 1 && Array.isArray(reply) && reply.length === count
    ? [reply[index], replyBytesOf(reply[index])]
    : [reply, sizeBytes / count];
}
