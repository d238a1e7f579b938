import { NetworkError } from "../../../storage/env/environment.ts";
import type { RedisReply } from "../datatypes/reply.ts";
import { inSubscribersSlice, scheduleWrite, type WritingClient } from "../client/scheduling.ts";
import { ReplyOutput } from "../protocol/output.ts";
import type { SharedBytes } from "../protocol/shared_bytes.ts";

/** The callbacks through which the output notifies its session. */
interface OutputEvents {
  /** Called when `count` bytes have been written to the socket. */
  onTraffic(count: number): void;
  /** Called when the backlog of unsent replies has fallen below its limit, or nothing is left to send. */
  onRoom(): void;
  onBroken(): void;
}

/** Writes the replies of a session to its socket. All replies of one turn of the event loop share a write. */
export class SessionOutput {
  readonly #buffer = new ReplyOutput();
  #isFlushing = false;

  constructor(
    readonly client: WritingClient & { readonly isClosed: boolean },
    readonly events: OutputEvents,
  ) {}

  get protocol(): 2 | 3 {
    return this.#buffer.protocol;
  }

  set protocol(version: 2 | 3) {
    this.#buffer.protocol = version;
  }

  /** Whether there are replies that the client has not read. */
  get isFlushing(): boolean {
    return this.#isFlushing;
  }

  get unreadBytes(): number {
    return this.#buffer.unreadBytes;
  }

  /** Queues a reply for sending, and returns its size in bytes. */
  write(reply: RedisReply): number {
    const before = this.unreadBytes;
    this.#buffer.write(reply);
    this.#onOutput();
    return this.unreadBytes - before;
  }

  /** Queues a published message without copying it; its buffers are shared with other subscribers. */
  writeShared(parts: readonly SharedBytes[]): void {
    for (const part of parts) this.#buffer.share(part);
    this.#onOutput();
  }

  clear(): void {
    this.#buffer.clear();
  }

  #onOutput(): void {
    this.client.account.setUnread(this.unreadBytes, this.#buffer.sharedBytes);
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    queueMicrotask(() => void this.#flush());
  }

  /** Send all written replies, including those that are written while this function is sending. */
  async #flush(): Promise<void> {
    const { account } = this.client;
    try {
      while (this.unreadBytes > 0 && !this.client.isClosed) {
        await (this.#buffer.sharedBytes > 0
          ? inSubscribersSlice(this.client, () => this.#writeNext())
          : this.#writeNext());
        const wasReading = account.isReading;
        this.#buffer.sent();
        this.#onOutput();
        if (account.isReading && !wasReading) this.events.onRoom();
      }
    } catch (error) {
      if (!(error instanceof NetworkError)) throw error;
      this.events.onBroken();
    } finally {
      this.#isFlushing = false;
      this.events.onRoom();
    }
  }

  async #writeNext(): Promise<void> {
    const bytes = this.#buffer.take();
    for (let at = 0; at < bytes.length;) {
      const count = await scheduleWrite(this.client, at === 0 ? bytes : bytes.subarray(at));
      at += count;
      this.events.onTraffic(count);
    }
  }
}
