/**
 * Estimates the native memory of closed TLS sockets. Deno 2.9 frees their buffers only in a full garbage collection,
 * but does not report them to V8, which therefore sees no reason to collect. `cli/common/garbage.ts` takes this
 * estimate into account.
 */

/** The base estimate for a closed socket: even one without traffic has an input buffer. */
const MIN_BYTES = 4 * 1024;
/**
 * The upper bound of the estimate for a closed socket, which keeps only its undecrypted input and an unfinished write.
 */
const MAX_BYTES = 64 * 1024;

let totalBytes = 0;
const registry = new FinalizationRegistry<number>((bytes) => totalBytes -= bytes);

/**
 * Adds a closed socket to the estimate until it is garbage-collected. `trafficBytes` is its total traffic, both ways.
 */
export function addTlsGarbage(socket: object, trafficBytes: number): void {
  const bytes = Math.min(MIN_BYTES + trafficBytes, MAX_BYTES);
  totalBytes += bytes;
  registry.register(socket, bytes);
}

/**
 * Returns the estimated memory held by this process's closed TLS sockets. It drops shortly after a garbage collection.
 */
export function tlsGarbageBytes(): number {
  return totalBytes;
}
