import { EncodedReply } from "../datatypes/reply.ts";

/** The maximum number of keys that one connection's commands use at the same time. It limits the memory for values. */
export const MAX_KEYS = 32;

/**
 * Call `ask` for each item, for at most {@link MAX_KEYS} items at the same time. Returns the replies in the order of
 * the items. If a call fails, no further calls begin. The error is thrown only when the other calls have ended, because
 * they could still change keys that the client's next command uses.
 */
export async function gather<T, R>(items: readonly T[], ask: (item: T) => R | Promise<R>): Promise<R[]> {
  const replies = new Array<R>(items.length);
  let next = 0;
  const work = async () => {
    while (next < items.length) {
      const place = next++;
      try {
        replies[place] = await ask(items[place]!);
      } catch (error) {
        next = items.length;
        throw error;
      }
    }
  };
  const workers = Array.from({ length: Math.min(MAX_KEYS, items.length) }, work);
  await Promise.allSettled(workers);
  await Promise.all(workers); // throws the error, if there is one
  return replies;
}

/** The estimated object overhead of one map entry. It dominates the size of the reply to COMMAND. */
const MAP_ENTRY_BYTES = 512;

/** Returns about how much memory the values in a reply take. */
export function replyBytesOf(reply: unknown): number {
  if (reply instanceof Uint8Array) return reply.length;
  if (reply instanceof EncodedReply) return reply.bytes.length;
  if (reply instanceof Map) return MAP_ENTRY_BYTES * reply.size + replyBytesOf([...reply.values()]);
  let sizeBytes = 0;
  for (const part of Array.isArray(reply) ? reply : []) sizeBytes += replyBytesOf(part);
  return sizeBytes;
}
