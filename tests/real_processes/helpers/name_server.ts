/**
 * A name server on a loopback address, and a way to start programs that ask no other one. This requires Linux and root,
 * because `/etc/resolv.conf` cannot name a port, and is replaced in a mount namespace.
 */

import { createSocket } from "node:dgram";
import { once } from "node:events";
import { concatBytes, decodeUtf8 } from "../../../storage/util/bytes.ts";
import { Running, runs, Scratch } from "./harness.ts";

const HEADER_BYTES = 12;
const TYPE_A = 1;
const SUCCESS = 0, SERVER_FAILURE = 2, NO_SUCH_NAME = 3;

export function mayReplaceNameServer(): boolean {
  return Deno.build.os === "linux" &&
    runs("unshare", ["--mount", "mount", "--bind", "/etc/hosts", "/etc/hosts"]);
}

/** Returns a random loopback address, so that test files that run at the same time use different ones. */
export function newLoopbackAddress(): string {
  const octet = () => 1 + Math.floor(Math.random() * 250);
  return `127.${octet()}.${octet()}.${octet()}`;
}

export class NameServer implements Disposable {
  /** The IPv4 address of each name that exists. */
  readonly addresses = new Map<string, string>();
  /** Whether every query gets the answer SERVFAIL. */
  isFailing = false;
  readonly #address = newLoopbackAddress();
  readonly #socket = createSocket("udp4");
  readonly #scratch = new Scratch();

  static async start(): Promise<NameServer> {
    const server = new NameServer();
    const socket = server.#socket;
    socket.on("message", (query, { port, address }) => socket.send(server.#answer(query), port, address));
    await once(socket.bind(53, server.#address), "listening");
    return server;
  }

  /** Starts a command that asks only this server, and finds the lines `hosts` in `/etc/hosts`. */
  run(command: readonly string[], hosts = ""): Running {
    const files = {
      "resolv.conf": `nameserver ${this.#address}`,
      "nsswitch.conf": "hosts: files dns",
      hosts,
    };
    const mounts = Object.entries(files).map(([name, text]) => {
      Deno.writeTextFileSync(`${this.#scratch.path}/${name}`, `${text}\n`);
      return `mount --bind ${this.#scratch.path}/${name} /etc/${name}`;
    });
    const script = [...mounts, 'exec "$@"'].join(" && ");
    return new Running({ program: "unshare", args: ["--mount", "sh", "-c", script, "sh", ...command] });
  }

  [Symbol.dispose](): void {
    this.#socket.close();
    this.#scratch[Symbol.dispose]();
  }

  /** See RFC 1035, section 4.1, for the layout. */
  #answer(query: Uint8Array): Uint8Array {
    const labels: string[] = [];
    let at = HEADER_BYTES;
    for (; query[at] !== 0; at += 1 + query[at]!) {
      labels.push(decodeUtf8(query.subarray(at + 1, at + 1 + query[at]!)));
    }
    const address = this.addresses.get(labels.join("."));
    let code = address === undefined ? NO_SUCH_NAME : SUCCESS;
    if (this.isFailing) code = SERVER_FAILURE;
    const hasRecord = code === SUCCESS && query[at + 2] === TYPE_A;
    const header = Uint8Array.of(
      query[0]!,
      query[1]!,
      0x81,
      0x80 | code,
      0,
      1,
      0,
      Number(hasRecord),
      0,
      0,
      0,
      0,
    );
    const record = hasRecord
      ? [0xc0, HEADER_BYTES, 0, TYPE_A, 0, 1, 0, 0, 0, 1, 0, 4, ...address!.split(".").map(Number)]
      : [];
    return concatBytes(header, query.subarray(HEADER_BYTES, at + 5), Uint8Array.from(record));
  }
}
