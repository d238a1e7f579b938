/**
 * Functions for tests of real connections.
 *
 * @module
 */

import type { Connection, Listener, Network } from "../../../storage/env/environment.ts";
import { assert } from "../../../storage/util/testing/assert.ts";

/** How long a test waits for a connection. */
export const TIMEOUT_MS = 10_000;

/** Connect, and return both ends of the connection: first the client's, then the listener's. */
export function pair(from: Network, listener: Listener): Promise<[Connection, Connection]> {
  return Promise.all([from.connect(listener.endpoint, TIMEOUT_MS), listener.accept()]);
}

/** Read this many bytes. The test fails if the connection ends earlier. */
export async function receive(connection: Connection, sizeBytes: number): Promise<Uint8Array> {
  const all = new Uint8Array(sizeBytes);
  for (let at = 0; at < sizeBytes;) {
    const count = await connection.read(all.subarray(at));
    assert(count !== null, `ended after ${at} bytes`);
    at += count;
  }
  return all;
}
