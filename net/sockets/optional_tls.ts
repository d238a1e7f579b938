/**
 * Lets one port serve clients with TLS and clients without it. The first byte tells them apart: a TLS handshake begins
 * with the byte 22, which never begins a plain-text request.
 */

import { Duplex } from "node:stream";
import { type SecureContext, TLSSocket } from "node:tls";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import type { Connection, Endpoint } from "../../storage/env/environment.ts";
import { macrotask } from "../../storage/env/real/clock.ts";
import { TLS_HANDSHAKE } from "./client_hello.ts";
import { closeOnInvalidTls } from "./deno_internals.ts";
import { SocketConnection } from "./socket_connection.ts";

/** How many encrypted bytes are read at once. A TLS record carries at most this much plaintext. */
const READ_BYTES = 16 * 1024;

/** An accepted connection that uses TLS if its client begins a handshake. The first read waits for the handshake. */
export class OptionalTls implements Connection {
  readonly remote: Endpoint;
  readonly #raw: Connection;
  /** The connection that carries the client's data. Null until the first byte has arrived. */
  #chosen: Connection | null = null;

  /** @param refusal the text sent to a non-TLS client before it is disconnected; null to serve such clients */
  constructor(raw: Connection, readonly context: SecureContext, readonly refusal: string | null) {
    this.remote = raw.remote;
    this.#raw = raw;
  }

  read(into: Uint8Array): Promise<number | null> {
    return this.#chosen?.read(into) ?? this.#choose(into);
  }

  write(bytes: Uint8Array): Promise<number> {
    return (this.#chosen ?? this.#raw).write(bytes);
  }

  enableFairReads(): void {
    this.#raw.enableFairReads?.();
  }

  closeWrite(): void {
    (this.#chosen ?? this.#raw).closeWrite();
  }

  close(): void {
    this.#chosen?.close();
    this.#raw.close();
  }

  async #choose(into: Uint8Array): Promise<number | null> {
    const count = await this.#raw.read(into);
    if (count === null) return null;
    if (into[0] === TLS_HANDSHAKE) {
      this.#chosen = new TlsConnection(this.#raw, into.slice(0, count), this.context);
      return await this.#chosen.read(into);
    }
    if (this.refusal !== null) {
      await writeAll(this.#raw, encodeUtf8(this.refusal));
      return null;
    }
    this.#chosen = this.#raw;
    return count;
  }
}

/**
 * The server's side of TLS on top of another connection. Over a stream, `node:tls` of Deno 2.9 has no backpressure. So
 * this class feeds it encrypted bytes only while a read is pending, and completes a write only when its bytes have been
 * sent.
 */
class TlsConnection extends SocketConnection {
  readonly #stream: Duplex;
  #isReading = false;
  #onRead = () => {};

  /** @param first the bytes that were already read from `raw` */
  constructor(raw: Connection, first: Uint8Array, secureContext: SecureContext) {
    const stream = new Duplex({
      read() {},
      write: (bytes, _encoding, done) => void writeAll(raw, bytes).then(() => done(), done),
      final(done) {
        raw.closeWrite();
        done();
      },
    });
    const socket = new TLSSocket(stream, { isServer: true, secureContext });
    super(raw.remote, socket);
    this.#stream = stream;
    stream.on("error", () => {}); // the stream closes after an error, and the TLS socket closes with it
    try {
      closeOnInvalidTls(socket);
    } catch (error) {
      socket.destroy();
      throw error;
    }
    this.#feed(raw, first).catch((error) => stream.destroy(error));
  }

  override read(into: Uint8Array): Promise<number | null> {
    this.#isReading = true;
    this.#onRead();
    return super.read(into).finally(() => this.#isReading = false);
  }

  override async write(bytes: Uint8Array): Promise<number> {
    const count = await super.write(bytes);
    await new Promise((resolve) => this.#stream.write(new Uint8Array(0), resolve));
    return count;
  }

  async #feed(raw: Connection, first: Uint8Array): Promise<void> {
    // Wait one event loop turn. If invalid bytes arrive before the TLS socket has started, Deno 2.9 throws an error
    // that crashes the process.
    await macrotask();
    const buffer = new Uint8Array(READ_BYTES);
    for (let bytes: Uint8Array | null = first; !this.socket.destroyed;) {
      this.#stream.push(bytes);
      if (bytes === null) return;
      while (!this.#isReading || this.socket.readableLength > 0) {
        await new Promise<void>((resolve) => this.#onRead = resolve);
      }
      const count = await raw.read(buffer);
      bytes = count === null ? null : buffer.slice(0, count);
    }
  }
}

async function writeAll(connection: Connection, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length;) at += await connection.write(bytes.subarray(at));
}
