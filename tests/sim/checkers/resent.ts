/**
 * Finds the retried writes that took effect twice. Clients cannot detect this, so the simulator watches what the stores
 * write. The checkers then tolerate a second version of such a write ({@link ClientOperation.isTwice}).
 */

import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import type { Write } from "../../../actors/dynamo/object/object.ts";
import type { ClientOperation } from "./history.ts";

/** The attempts of one write that have created a version. */
interface Created {
  readonly value: string | null;
  /** When each attempt first created a version, by the number of the attempt. */
  readonly attempts: Map<number, number>;
}

/** Records which attempts of each write have created a version. */
export class Resent {
  readonly #byRequest = new Map<string, Created>();

  /** Records that a store wrote an attempt's version at `atMs`. Only the first such time is kept for each attempt. */
  onCreated(
    { requestId, value, attempt = 0 }: Pick<Write, "requestId" | "value" | "attempt">,
    atMs: number,
  ): void {
    const created = this.#byRequest.get(requestId) ??
      { value: value && decodeUtf8(value), attempts: new Map<number, number>() };
    if (!created.attempts.has(attempt)) created.attempts.set(attempt, atMs);
    this.#byRequest.set(requestId, created);
  }

  /** The number of writes for which a retry created a version. */
  get count(): number {
    return [...this.#byRequest.values()].filter(({ attempts }) => Math.max(...attempts.keys()) > 0).length;
  }

  /**
   * Whether a put took effect twice in the way that denamo allows: several attempts created a version, and the last
   * attempt did so before the put was acknowledged, if it ever was. An earlier attempt may arrive after the
   * acknowledgement, because replicas discard its version once they have seen the retry.
   */
  isTwice({ value, outcome, endMs }: Pick<ClientOperation, "value" | "outcome" | "endMs">): boolean {
    return value !== null && this.#byRequest.values().some(({ value: own, attempts }) => {
      if (attempts.size < 2 || own !== value) return false;
      return outcome !== "ok" || attempts.get(Math.max(...attempts.keys()))! <= endMs;
    });
  }
}
