/** TLS for the connection of `denamo import --from`. */

import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { AbstractConnector } from "ioredis";
import { RealNetwork } from "../../net/sockets/network.ts";
import { startTls } from "../../net/sockets/start_tls.ts";
import type { Connection, Endpoint } from "../../storage/env/environment.ts";

const CONNECT_MS = 10_000;
const READ_BYTES = 64 * 1024;

/** Replaces the TLS connector of ioredis, because a server can make Deno 2.9's `node:tls` buffer unlimited input. */
export class TlsConnector extends AbstractConnector {
  readonly #endpoint: Endpoint;

  /** @param options the options of the `Redis` instance that creates this connector */
  constructor(options: unknown) {
    super(0); // a disconnect does not wait for the server
    this.#endpoint = options as Endpoint;
  }

  override async connect(): Promise<Socket> {
    const hostname = this.#endpoint.host;
    const network = new RealNetwork((socket, signal) => startTls(socket, { hostname }, signal));
    const stream = streamOf(await network.connect(this.#endpoint, CONNECT_MS));
    // Stub out the only two socket methods that ioredis calls after connecting. `RealNetwork` has already set both
    // socket options.
    const done = () => stream;
    const socket = Object.assign(stream, { setNoDelay: done, setKeepAlive: done }) as Socket;
    this.stream = socket;
    return socket;
  }
}

function streamOf(connection: Connection): Duplex {
  const buffer = new Uint8Array(READ_BYTES);
  const send = async (bytes: Uint8Array) => {
    for (let at = 0; at < bytes.length;) at += await connection.write(bytes.subarray(at));
  };
  return new Duplex({
    allowHalfOpen: false,
    read() {
      connection.read(buffer)
        .then((count) => this.push(count === null ? null : buffer.slice(0, count)))
        .catch((error) => this.destroy(error));
    },
    write: (bytes, _encoding, done) => void send(bytes).then(() => done(), done),
    destroy(error, done) {
      connection.close();
      done(error);
    },
  });
}
