/**
 * Reads the listed keys that have the intent of a transaction. The transaction may already have been acknowledged, so a
 * listing must not show the old value. Nor can it simply read its range again, because a busy key may never be free.
 */

import { ifExpected } from "../../storage/util/expected.ts";
import { LEADER_GRACE_MS, TICK_MS } from "../calls/timeouts.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import { definiteFailure, type GetSuccess } from "../messages/coordinator_protocol.ts";
import type { NodeContext } from "../messages/directory.ts";
import type { StoredName } from "./key_pages.ts";

const NO_ANSWER = definiteFailure(
  "unavailable",
  "a key that a transaction holds could not be read; try again",
);

/** Returns the values and the context of each key with `isHeld`. The map's keys are the same arrays as in `keys`. */
export async function readHeldKeys(
  context: Pick<NodeContext, "ref" | "environment">,
  keys: readonly StoredName[],
  deadline: number,
): Promise<ReadonlyMap<Uint8Array, Omit<GetSuccess, "ok">> | Failure> {
  const held = keys.filter(({ isHeld }) => isHeld);
  const timeoutMs = Math.max(0, deadline - context.environment.clock.now()) + LEADER_GRACE_MS + 2 * TICK_MS;
  const read = ({ key }: StoredName) =>
    context.ref("coordinator").ask("readHeld", { key, deadline }, { timeoutMs }).catch(ifExpected(NO_ANSWER));
  const found = new Map<Uint8Array, Omit<GetSuccess, "ok">>();
  for (const [at, outcome] of (await Promise.all(held.map(read))).entries()) {
    if (!outcome.ok) return outcome;
    const { ok: _ok, ...shown } = outcome;
    found.set(held[at]!.key, shown);
  }
  return found;
}
