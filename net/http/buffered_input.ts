import type { ConnectionPool } from "./connection_pool.ts";
import type { IncomingMessage } from "node:http";
import { bufferedBytesOf } from "./socket_exchange.ts";

/** The fixed memory charge for a connection already covers one request of up to this size. */
export const SMALL_REQUEST_BYTES = 8 * 1024;

/** Charges the connection pool for a request's headers, and for the part of its body that the socket reads ahead. */
export class BufferedInput {
  /** False if the pool has no memory for the request's buffered input. The request must then be refused. */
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

  /** Releases the read-ahead memory, once the body has been charged to the request itself or discarded. */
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
