/**
 * Lets the messages of a store wait for the disk, while the store handles others (`storage/engine/prefetch.ts`).
 *
 * A message whose data is not in memory is set aside. When the data has come, its handler runs from the beginning, as a
 * message of the actor. So it reads the present records, and checks its lease, deadline, term, fence, ring and round of
 * collection only then. To everybody else, the message has merely arrived later. A crash drops it with the mailbox.
 *
 * The messages of one key keep their order, and share their pieces. No other order is kept, so a handler must check for
 * itself what an earlier message has told the sender. Rings, fences, probes and watches never wait.
 */

import { NOT_PREFETCHED, Prefetch, PrefetchMemory } from "../../storage/engine/prefetch.ts";
import { hashKey } from "../../storage/keys/key_table.ts";
import type { NodeContext } from "../messages/directory.ts";
import { Queue } from "../runtime/queue.ts";
import type { Records } from "./records.ts";

/** If the waiting messages of keys have this size, further ones are refused. Each counts `MESSAGE_BYTES` more. */
export const WAITING_BYTES = 64 * 1024 * 1024;
export const MESSAGE_BYTES = 8 * 1024;
/** If this many other messages wait, further ones read in place. */
const MAX_OTHERS = 512;
/** The memory for prefetched pieces: some 1,000 blocks, which is far more than the threads read at once. */
const PREFETCHED_BYTES = 4 * 1024 * 1024;

/** How a store handles one kind of message about a single key. */
export interface KeySteps<Body> {
  /** Tells `prefetch` which records `handle` will read. It must decide nothing. */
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
  /** The queues by the hashes of their keys. Two keys with the same hash only wait for each other. */
  readonly #queues = new Map<number, WaitQueue>();
  #waitingBytes = 0;
  #others = 0;

  constructor(
    readonly context: Pick<NodeContext, "environment" | "setAside" | "crash">,
    readonly records: Pick<Records, "engine" | "prefetch">,
  ) {}

  /** Returns the handler of a message about one key, whose sender expects no reply from the actor runtime. */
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
   * Lets these handlers wait in `Records.scan` and `Records.require`. Such a handler is abandoned there, and later runs
   * again. So all that it does before must bear repetition, and it must pass on the error `NOT_PREFETCHED`.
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
