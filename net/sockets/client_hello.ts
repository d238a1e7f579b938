/**
 * Peeks at a TLS ClientHello before the TLS layer reads it, so that the server can choose its certificate.
 *
 * The option `SNICallback` of `node:tls` has this purpose. But with it, Deno 2.9 never frees a socket that closes
 * before a valid hello. Each TCP health check would leak a few KiB, and each connection of an attacker over 100 KiB.
 */

import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import { macrotask } from "../../storage/env/real/clock.ts";

/** The first byte of a TLS record that contains a handshake message. */
export const TLS_HANDSHAKE = 22;
/** A record begins with its type, a version, and the length of its content (RFC 8446, section 5.1). */
const HEADER_BYTES = 5, LENGTH_AT = 3;
const MAX_CONTENT_BYTES = 16 * 1024;

/**
 * Calls `onHello` once the first TLS record has arrived, or bytes that cannot be a handshake record. The bytes are
 * pushed back into the socket, which is left paused. `onHello` is not called if the socket closes first.
 */
export function peekHello(socket: Socket, onHello: (bytes: Buffer) => void): void {
  let bytes = Buffer.alloc(0);
  const onData = (more: Buffer) => {
    bytes = Buffer.concat([bytes, more]);
    if (isIncomplete(bytes)) return;
    socket.off("data", onData).pause().unshift(bytes);
    // Wait one event loop turn. Deno may still read more bytes in this turn, and the TLS layer would receive them out
    // of order, before it has started.
    void macrotask().then(() => {
      if (!socket.destroyed) onHello(bytes);
    });
  };
  socket.on("data", onData).resume();
}

function isIncomplete(bytes: Buffer): boolean {
  if (bytes[0] !== TLS_HANDSHAKE) return false;
  if (bytes.length < HEADER_BYTES) return true;
  return bytes.length < HEADER_BYTES + Math.min(MAX_CONTENT_BYTES, bytes.readUInt16BE(LENGTH_AT));
}
