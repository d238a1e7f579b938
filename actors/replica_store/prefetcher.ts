/**
 * Lets a store's messages wait for disk reads without blocking its other messages (`storage/engine/prefetch.ts`).
 *
 * A message whose data is not in memory is set aside. Once the data is loaded, its handler runs from the beginning, as
 * a message of the actor. So the handler reads the current records, and only then checks its lease, deadline, term,
 * write fence, ring and GC round. To other actors, it looks as if the message had arrived later. A crash drops it
 * together with the mailbox.
 *
 * Messages for the same key keep their order, and share their prefetched data. No other order is guaranteed, so a
 * handler must itself recheck anything that the sender learned from an earlier message. Ring updates, fences, probes
 * and watches are never set aside.
 */

import { NOT_PREFETCHED, Prefetch, PrefetchMemory } from "../../storage/engine/prefetch.ts";
import { hashKey } from "../../storage/keys/key_table.ts";
import type { NodeContext } from "../messages/directory.ts";
import { Queue } from "../runtime/queue.ts";
import type { Records } from "./records.ts";

/**
 * Limits the total size of the single-key messages that wait for the disk; further ones are refused as overloaded. Each
 * message counts as its value plus `MESSAGE_BYTES`.
 */
export const WAITING_BYTES = 64 * 1024 * 1024;
export const MESSAGE_BYTES = 8 * 1024;
/** Limits the waiting messages that are not about a single key, such as scans. Further ones use blocking reads. */
const MAX_OTHERS = 512;
/** The memory for prefetched data: about 1,000 blocks, which is far more than the I/O threads read at once. */
const PREFETCHED_BYTES = 4 * 1024 * 1024;

/** How a store handles one kind of message about a single key. */
export interface KeySteps<Body> {
  /**
   * Tells `prefetch` which records `handle` will read. It must make no decisions: they may be stale when `handle` runs.
   */
  want(body: Body, prefetch: Prefetch): void;
  handle(body: Body): void | Promise<void>;
  /** Answers that the store is overloaded. */
  refuse(body: Body): void;
  /** The size of the value in the message. */
  sizeOf?(body: Body): number;
}

/** The waiting messages of one key, oldest first. */
interface WaitQueue {
  readonly prefetch: Prefetch;
  readonly messages: Queue<{ readonly sizeBytes: number; resume(): void }>;
}

export class Prefetcher {
  readonly #memory = new PrefetchMemory(PREFETCHED_BYTES);
  /** The wait queues, by key hash. A hash collision is harmless: the two keys merely share a queue. */
  readonly #queues = new Map<number, WaitQueue>();
  #waitingBytes = 0;
  #others = 0;

  constructor(
    readonly context: Pick<NodeContext, "environment" | "setAside" | "crash">,
    readonly records: Pick<Records, "engine" | "prefetch">,
  ) {}

  /**
   * Builds the handler for a single-key message, which first waits for its records to be prefetched. The message must
   * be sent with `tell`, because the handler returns no reply.
   */
  ofKey<Body extends { readonly key: Uint8Array }>(steps: KeySteps<Body>): KeySteps<Body>["handle"] {
    if (this.records.engine.prefetching === undefined) return steps.handle;
    const { disk } = this.context.environment;
    return (body) => {
      const queue = this.#queues.size === 0 ? undefined : this.#queues.get(hashKey(body.key));
      if (queue !== undefined) {
        this.#join(queue, steps, body);
        return;
      }
      if (!disk.isSlow()) return steps.handle(body);
      const prefetch = new Prefetch(this.#memory);
      steps.want(body, prefetch);
      if (prefetch.wantedBytes === 0) return releaseAfter(prefetch, steps.handle(body));
      const begun: WaitQueue = { prefetch, messages: new Queue(Infinity) };
      if (!this.#join(begun, steps, body)) return prefetch.release();
      this.#queues.set(hashKey(body.key), begun);
      this.#load(begun);
    };
  }

  /** Puts a message at the end of a queue. Returns false if it was refused instead. */
  #join<Body extends { readonly key: Uint8Array }>(
    queue: WaitQueue,
    steps: KeySteps<Body>,
    body: Body,
  ): boolean {
    if (this.#waitingBytes >= WAITING_BYTES) {
      steps.refuse(body);
      return false;
    }
    const { prefetch, messages } = queue;
    const sizeBytes = MESSAGE_BYTES + (steps.sizeOf?.(body) ?? 0);
    const resume = this.context.setAside();
    const onTurn = () => {
      steps.want(body, prefetch);
      if (prefetch.wantedBytes > 0) return this.#load(queue);
      this.#waitingBytes -= messages.take()!.sizeBytes;
      const handled = steps.handle(body);
      messages.peek()?.resume();
      if (messages.length > 0) return handled;
      this.#queues.delete(hashKey(body.key));
      return releaseAfter(prefetch, handled);
    };
    this.#waitingBytes += sizeBytes;
    messages.force({ sizeBytes, resume: () => resume(onTurn) });
    return true;
  }

  #load({ prefetch, messages }: WaitQueue): void {
    prefetch.load().then(messages.peek()!.resume, this.context.crash);
  }

  /**
   * Wraps handlers so that they can wait for the disk in `Records.scan` and `Records.require`. Such a handler is
   * aborted there with `NOT_PREFETCHED`, and later runs again from the start. So everything that it does before that
   * point must be safe to repeat, and it must not swallow the error.
   */
  repeating<H extends Record<string, (...message: never[]) => unknown>>(handlers: H): H {
    const repeated = Object.entries(handlers).map(([kind, handler]) => [kind, (...message: never[]) => {
      const handle = () => handler(...message);
      return this.#others < MAX_OTHERS ? this.#attempt(handle, new Prefetch(this.#memory)) : handle();
    }]);
    return Object.fromEntries(repeated);
  }

  #attempt(handle: () => unknown, prefetch: Prefetch): unknown {
    const { records, context } = this;
    const onReply = (reply: unknown) => {
      records.prefetch = undefined;
      prefetch.release();
      return reply;
    };
    const onError = (error: unknown) => {
      records.prefetch = undefined;
      if (error !== NOT_PREFETCHED) throw error;
      const resume = context.setAside();
      const onTurn = (isAwaited: boolean) => {
        this.#others--;
        return isAwaited ? this.#attempt(handle, prefetch) : prefetch.release();
      };
      this.#others++;
      prefetch.load().then(() => resume(onTurn), context.crash);
    };
    records.prefetch = prefetch;
    try {
      const reply = handle();
      return reply instanceof Promise ? reply.then(onReply, onError) : onReply(reply);
    } catch (error) {
      return onError(error);
    }
  }
}

function releaseAfter(prefetch: Prefetch, handled: void | Promise<void>): void | Promise<void> {
  return handled instanceof Promise ? handled.then(() => prefetch.release()) : prefetch.release();
}
