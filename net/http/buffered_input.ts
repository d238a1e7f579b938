import type { ConnectionPool } from "./connection_pool.ts";
import type { IncomingMessage } from "node:http";
import { bufferedBytesOf } from "./socket_exchange.ts";

/** The memory of a connection includes one request of this size. */
export const SMALL_REQUEST_BYTES = 8 * 1024;

/** Counts the headers of a request, and the part of its body that the socket reads ahead, as memory of the pool. */
export class BufferedInput {
  /** False if the pool has no memory for them. The request must then be refused. */
  readonly hasRoom: boolean;
  readonly #headBytes: number;
  #sizeBytes: number;

  /** @param isFirst whether the connection has no other unanswered request */
  constructor(readonly pool: Pick<ConnectionPool, "tryBuffer">, request: IncomingMessage, isFirst: boolean) {
    const { head, body } = bufferedBytesOf(request);
    const sizeBytes = isFirst
      ? Math.max(0, head + body - SMALL_REQUEST_BYTES)
      : Math.max(head + body, SMALL_REQUEST_BYTES);
    this.hasRoom = pool.tryBuffer(sizeBytes);
    this.#headBytes = head;
    this.#sizeBytes = this.hasRoom ? sizeBytes : 0;
  }

  /** Gives back the memory for reading ahead, because the body is now paid for or discarded. */
  releaseBody(): void {
    this.#keepAtMost(this.#headBytes);
  }

  release(): void {
    this.#keepAtMost(0);
  }

  #keepAtMost(sizeBytes: number): void {
    if (this.#sizeBytes <= sizeBytes) return;
    this.pool.tryBuffer(sizeBytes - this.#sizeBytes);
    this.#sizeBytes = sizeBytes;
  }
}
