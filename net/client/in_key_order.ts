import type { Clock } from "../../storage/env/environment.ts";
import type { AccessKind, KeyQueue, QueueEntry } from "../../storage/util/key_queue.ts";
import { waitFor } from "./wait_for.ts";

/** How a call uses one of its keys. */
export interface QueuedKey {
  readonly key: Uint8Array;
  readonly kind: AccessKind;
}

/**
 * Runs a call on several distinct keys after the earlier conflicting calls on each of them. The call joins all queues
 * at once, so two such calls never wait for each other. Returns `late` or `aborted` if the wait ends first.
 */
export async function inKeyOrder<T>(
  keyQueue: KeyQueue<() => void>,
  accesses: readonly QueuedKey[],
  wait: { readonly clock: Clock; readonly deadline: number; readonly signal: AbortSignal | undefined },
  run: () => Promise<T>,
): Promise<T | "late" | "aborted"> {
  const entries: QueueEntry<() => void>[] = [];
  const end = await waitFor(wait.clock, wait.deadline, wait.signal, (begin) => {
    let blockedKeys = 0;
    const onBegin = () => {
      blockedKeys--;
      if (blockedKeys === 0) begin();
    };
    for (const { key, kind } of accesses) entries.push(keyQueue.join(key, kind, onBegin));
    blockedKeys = entries.filter(({ state }) => state === "waiting").length;
    return blockedKeys === 0 ? null : () => {};
  });
  try {
    return end === "done" ? await run() : end;
  } finally {
    for (const entry of entries) keyQueue.leave(entry);
  }
}
