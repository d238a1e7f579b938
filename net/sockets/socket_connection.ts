/** A connection over a socket of `node:net` or `node:tls`. */

import type { Socket } from "node:net";
import { type Connection, type Endpoint, NetworkError } from "../../storage/env/environment.ts";
import { asNetworkError } from "../../storage/env/real/system_calls.ts";

/** How many bytes one call of `write` sends at most. */
const WRITE_BYTES = 64 * 1024;

export class SocketConnection implements Connection {
  #problem: Error | null = null;
  #hasEnded = false;
  #isOpen = true;
  #wake = () => {};

  /** Create a connection over `socket`, which may still be connecting. The connection handles the socket's errors. */
  constructor(readonly remote: Endpoint, readonly socket: Socket) {
    socket.setNoDelay(true);
    socket.on("readable", () => this.#wake());
    socket.on("error", (error) => this.#problem = error);
    socket.on("end", () => this.#onEnd());
    socket.on("close", () => this.#onEnd());
  }

  unref(): void {
    this.socket.unref();
  }

  async read(into: Uint8Array): Promise<number | null> {
    while (this.#isOpen) {
      // Read at most the high-water mark. A larger read would raise the mark, and the socket would buffer ever more
      // input.
      const { readableLength, readableHighWaterMark } = this.socket;
      const bytes: Uint8Array | null = this.socket.read(
        Math.min(into.length, readableLength, readableHighWaterMark),
      );
      if (bytes !== null) {
        into.set(bytes);
        return bytes.length;
      }
      if (this.#problem) throw asNetworkError("receive", this.#problem);
      if (this.#hasEnded) return null;
      await new Promise<void>((resolve) => this.#wake = resolve);
    }
    return null;
  }

  /** See {@link Connection.write}. Resolves when the operating system has taken the bytes. */
  write(bytes: Uint8Array): Promise<number> {
    const some = bytes.subarray(0, WRITE_BYTES);
    return new Promise((resolve, reject) => {
      this.socket.write(some, (error) => {
        if (!error) resolve(some.length);
        else if (this.#isOpen) reject(asNetworkError("send", error));
        else reject(new NetworkError("closed", "the connection is closed"));
      });
    });
  }

  closeWrite(): void {
    if (this.#isOpen) this.socket.end();
  }

  close(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.socket.destroy();
    this.#wake();
  }

  #onEnd(): void {
    this.#hasEnded = true;
    this.#wake();
  }
}
