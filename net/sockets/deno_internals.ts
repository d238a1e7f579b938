/**
 * All that denamo needs of Deno's undocumented TLS and socket parts. No other file may touch them.
 *
 * Each function works around a gap in Deno 2.9, and `deno_internals_test.ts` fails when the part behind it changes.
 * Users may still run a Deno that we have not tested. So a function throws a {@link MissingPartError} if its part is
 * missing, and its caller refuses the connection: a check must never be skipped silently.
 */

import type { Server, Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { addTlsGarbage } from "./tls_garbage.ts";

/** The most encrypted bytes that may arrive without giving a decrypted one: a hello, and a record of up to 18 KiB. */
const MAX_UNDECRYPTED_BYTES = 24 * 1024;
/**
 * The most encrypted bytes that Deno gets at once. Its buffer for them outlives the socket until the next garbage
 * collection, and V8 does not count it. So large buffers of many short connections would add up.
 */
const SLICE_BYTES = 4 * 1024;

/** The types of the parts, by the results of `typeof`. */
interface Types {
  boolean: boolean;
  function: (...args: unknown[]) => unknown;
  object: object;
  symbol: symbol;
}

/** This version of Deno lacks a part, or has changed its type. */
export class MissingPartError extends Error {
  constructor(part: PropertyKey) {
    const reason = `Deno ${Deno.version.deno} lacks the internal part ${String(part)}`;
    super(`${reason}, without which a connection is not safe; use the Deno that denamo's README names`);
  }
}

function partOf<Type extends keyof Types>(owner: object, name: PropertyKey, type: Type): Types[Type] {
  const part = Reflect.get(owner, name);
  const found: string = typeof part;
  if (part === null || found !== type) throw new MissingPartError(name);
  return part;
}

function methodOf(owner: object, name: PropertyKey): Types["function"] {
  return partOf(owner, name, "function").bind(owner);
}

function handleOf(socket: Socket | Server): object {
  return partOf(socket, "_handle", "object");
}

/** Returns the certificate that a server has shown in a completed handshake, in DER form. */
export function peerCertificateOf(connection: Deno.TlsConn): Uint8Array {
  const internal = partOf(Deno, partOf(Deno, "internal", "symbol"), "object");
  const certificate = methodOf(connection, partOf(internal, "getPeerCertificate", "symbol"))(false);
  return partOf(certificate ?? {}, "raw", "object") as Uint8Array;
}

/** Returns the TLS socket that a server has made of a TCP socket. The server shows it only after the handshake. */
export function tlsSocketOver(tcp: Socket): TLSSocket {
  const handle = handleOf(tcp);
  const owners = Object.getOwnPropertySymbols(handle).map((name) => Reflect.get(handle, name));
  const socket = owners.find((owner) => owner?.encrypted === true);
  if (socket === undefined) throw new MissingPartError("ownerSymbol");
  return socket;
}

/**
 * Makes a new TLS socket of a server close when its input is invalid.
 *
 * Deno reports no error for an oversized handshake message, or for bytes after the end of the session. After the
 * handshake, an invalid record does not close the socket either. In each case Deno keeps all later input in memory.
 * What it still keeps after the close is counted as garbage.
 */
export function closeOnInvalidTls(socket: TLSSocket): void {
  const handle = handleOf(socket);
  let undecryptedBytes = 0;
  let receivedBytes = 0;
  socket.once("close", () => addTlsGarbage(socket, receivedBytes + socket.bytesWritten));
  // The first method gets the bytes of a TCP socket, and the second those of another stream.
  for (const name of ["receive", "readBuffer"]) {
    const decrypt = methodOf(handle, name);
    const decryptSlice = (bytes: Uint8Array) => {
      const before = socket.bytesRead;
      receivedBytes += bytes.length;
      decrypt(bytes);
      undecryptedBytes = socket.bytesRead > before ? 0 : undecryptedBytes + bytes.length;
      if (undecryptedBytes > MAX_UNDECRYPTED_BYTES) {
        socket.destroy(new Error("its TLS records carry no data"));
      }
    };
    Reflect.set(handle, name, (bytes: Uint8Array) => {
      if (bytes.length <= SLICE_BYTES) return decryptSlice(bytes); // Deno also passes no bytes, to go on writing
      for (let at = 0; at < bytes.length && !socket.destroyed; at += SLICE_BYTES) {
        decryptSlice(bytes.subarray(at, at + SLICE_BYTES));
      }
    });
  }
  partOf(socket, "_tlsError", "function"); // it emits the event of the same name
  socket.on("_tlsError", (error) => socket.destroy(error));
}

/** Makes a new TLS socket stop reading its TCP socket while it is paused or full. Deno would keep all input. */
export function addBackpressure(socket: TLSSocket): void {
  const handle = handleOf(socket);
  const tcp = partOf(handle, "_parent", "object");
  const [start, stop] = [methodOf(tcp, "readStart"), methodOf(tcp, "readStop")];
  let [isFull, isPaused] = [false, false];
  const follow = () => {
    if (socket.destroyed) return;
    if (isFull || isPaused) stop();
    else start();
  };
  for (const name of ["readStart", "readStop"]) {
    const original = methodOf(handle, name);
    Reflect.set(handle, name, () => {
      isFull = name === "readStop";
      const status = original(); // a start may deliver bytes, and so cause a stop
      follow();
      return status;
    });
  }
  for (const event of ["pause", "resume"]) {
    socket.on(event, () => {
      isPaused = socket.isPaused();
      follow();
    });
  }
}

/**
 * Makes a new server of `node:http` or `node:https` leave the sockets that it accepts unread. Returns the function that
 * hands a socket to the server. A socket without TLS stays paused even then.
 */
export function deferConnections(server: Server): (tcp: Socket) => void {
  partOf(server, "pauseOnConnect", "boolean"); // only `node:net` has this as an option
  const [serve, ...others] = server.listeners("connection");
  if (serve === undefined || others.length > 0) throw new MissingPartError("connectionListener");
  Reflect.set(server.removeAllListeners("connection"), "pauseOnConnect", true);
  return (tcp) => {
    Reflect.set(server, "pauseOnConnect", false); // a TLS socket would inherit it
    try {
      serve.call(server, tcp);
    } finally {
      Reflect.set(server, "pauseOnConnect", true);
    }
  };
}

/**
 * Takes a new socket away from the parser of `node:http`, which otherwise reads all that arrives. Returns the function
 * that gives bytes to the parser. The caller gets them by the socket's event `data`.
 */
export function detachHttpParser(socket: Socket): (bytes: Uint8Array) => void {
  isPausedByHttp(socket); // if this part is missing, fail now and not in the middle of a request
  const parser = partOf(socket, "parser", "object");
  const unconsume = methodOf(parser, "unconsume");
  // Without TLS, the parser reads the socket directly.
  if (!("encrypted" in socket) && partOf(parser, "_consumed", "boolean")) {
    unconsume();
    Reflect.set(parser, "_consumed", false);
  }
  const [parse, ...others] = socket.listeners("data");
  if (parse === undefined || others.length > 0) throw new MissingPartError("socketOnData");
  socket.removeAllListeners("data");
  return (bytes) => parse.call(socket, bytes);
}

/** Whether `node:http` has paused a socket because its answers are unread. */
export function isPausedByHttp(socket: Socket): boolean {
  return partOf(socket, "_paused", "boolean");
}

/**
 * Makes a listening server look for waiting connections again. Deno stops that, without an error, when it has no file
 * descriptor for one of them. FAULTS 67 in `surroundings_test.ts` tests the effect.
 */
export function resumeAccepting(server: Server, backlog = 511): void {
  methodOf(handleOf(server), "listen")(backlog);
}

/** Makes writes to the descriptor of a pipe or a socket wait while it is full. */
export function setBlocking(socket: Socket): void {
  methodOf(handleOf(socket), "setBlocking")(true);
}
