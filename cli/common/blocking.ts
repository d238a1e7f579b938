/**
 * Makes writes to standard output and standard error wait while the pipe is full.
 *
 * Another process that shares a pipe can make it non-blocking at any time. Node.js does so when it first
 * prints. A write to a full pipe then fails with EAGAIN. In general it is not safe to repeat that write: Deno
 * buffers standard output by lines, and also reports EAGAIN after it has written or buffered a part of the
 * bytes. So this module puts the pipe into blocking mode. Deno's own API cannot do that, but the handle of a
 * `node:net` socket can.
 *
 * The other process may undo this while a write waits. So bytes are written in chunks that Linux takes completely or
 * not at all. Deno does not buffer a chunk that ends a line or has the full length, so such a chunk can be repeated.
 */

import { Socket } from "node:net";
import { setBlocking } from "../../net/sockets/deno_internals.ts";

/** Linux writes up to this many bytes to a pipe atomically (PIPE_BUF). */
const CHUNK_BYTES = 4096;
const NEWLINE = 10;

export interface SyncWriter {
  /** Write the bytes, or only a part of them. Returns how many were written, which may be 0. */
  writeSync(bytes: Uint8Array): number;
}

const sockets = new Map<number, Socket | null>();

/** Make a pipe or a socket blocking. Returns false if the descriptor is something else, such as a file. */
export function makeBlocking(descriptor: 1 | 2): boolean {
  if (Deno.build.os === "windows") return false;
  try {
    if (!sockets.has(descriptor)) {
      sockets.set(descriptor, null);
      sockets.set(descriptor, new Socket({ fd: descriptor, readable: false }).unref());
    }
    const socket = sockets.get(descriptor);
    if (socket) setBlocking(socket);
    return Boolean(socket);
  } catch {
    return false;
  }
}

/** Returns standard output (1) or standard error (2) as a stream whose writes wait while its pipe is full. */
export function blockingStream(descriptor: 1 | 2): SyncWriter {
  const stream = descriptor === 1 ? Deno.stdout : Deno.stderr;
  return {
    writeSync(bytes) {
      if (!makeBlocking(descriptor) || Deno.build.os !== "linux") return stream.writeSync(bytes);
      const head = bytes.subarray(0, CHUNK_BYTES);
      const chunk = head.subarray(0, head.lastIndexOf(NEWLINE) + 1 || head.length);
      try {
        return stream.writeSync(chunk);
      } catch (error) {
        const isRepeatable = chunk.at(-1) === NEWLINE || chunk.length === CHUNK_BYTES;
        if (isRepeatable && error instanceof Deno.errors.WouldBlock) return 0;
        throw error;
      }
    },
  };
}
