/** A rate limit that never makes the pages behind it less available. */

import { type Client, DenamoError } from "@denamo/denamo/client";

/** Allows `limit` requests in each one-minute window, which starts at the user's first request. */
export async function isAllowed(client: Client, user: string, limit: number): Promise<boolean> {
  try {
    return await client.increment(`rate:${user}`, 1, { ttlMs: 60_000, timeoutMs: 500 }) <= limit;
  } catch (error) {
    if (error instanceof DenamoError && error.isTemporary) return true; // fail open
    throw error;
  }
}
