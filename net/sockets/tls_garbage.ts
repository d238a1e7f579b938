/**
 * Estimates the native memory of closed TLS sockets. Deno 2.9 frees their buffers only in a full garbage collection,
 * but does not report them to V8, which therefore sees no reason to collect. `cli/common/garbage.ts` adds them.
 */

/** Even a socket without traffic has an input buffer. */
const MIN_BYTES = 4 * 1024;
/** A socket keeps the input that it has not yet decrypted, and its last write if that was cut short. */
const MAX_BYTES = 64 * 1024;

let totalBytes = 0;
const registry = new FinalizationRegistry<number>((bytes) => totalBytes -= bytes);

/** Counts a closed socket until it is collected. `trafficBytes` is all that it has received and sent. */
export function addTlsGarbage(socket: object, trafficBytes: number): void {
  const bytes = Math.min(MIN_BYTES + trafficBytes, MAX_BYTES);
  totalBytes += bytes;
  registry.register(socket, bytes);
}

/** Returns the estimate for this process. It falls a moment after a collection. */
export function tlsGarbageBytes(): number {
  return totalBytes;
}
