/**
 * Finds the moments at which a plain write was retried, or got its time from a clock that was behind. Clients cannot
 * detect either, so the simulator watches what the stores write. `overwrites.ts` demands less of such a write.
 */

import { STORE_PREFIX } from "../../../actors/dynamo/object/ids.ts";
import type { Write } from "../../../actors/dynamo/object/object.ts";
import type { ClientOperation } from "./history.ts";
import { WRITE_TIME_ERROR_MS } from "./key_history.ts";

/** Records when the versions of disturbed plain writes were created. */
export class Disturbances {
  readonly #attempts = new Set<string>();
  readonly #momentsMs: number[] = [];

  /** Records that a store wrote a version at `atMs`, when a correct wall clock showed `trueWallMs`. */
  onCreated(
    { requestId, attempt = 0, wallMs }: Pick<Write, "requestId" | "attempt" | "wallMs">,
    atMs: number,
    trueWallMs: number,
  ): void {
    const name = `${requestId}/${attempt}`;
    const isAtomic = requestId.startsWith(STORE_PREFIX);
    if (isAtomic || this.#attempts.has(name)) return;
    this.#attempts.add(name);
    if (attempt > 0 || trueWallMs - wallMs > WRITE_TIME_ERROR_MS) this.#momentsMs.push(atMs);
  }

  /** Whether a write was disturbed during this call. A version does not name its call, so it may be another call's. */
  isDuring({ startMs, endMs }: Pick<ClientOperation, "startMs" | "endMs">): boolean {
    return this.#momentsMs.some((atMs) => startMs <= atMs && atMs <= endMs);
  }
}
