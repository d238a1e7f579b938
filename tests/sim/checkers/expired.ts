/**
 * Helpers for values with a time to live: they bound the error of expiry times, and wait until expired values are gone.
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import type { FaultKind } from "../../../storage/env/simulated/faults.ts";
import type { Client } from "../../../net/client/client.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import type { History } from "./history.ts";
import { keysOf } from "../plans/key_types.ts";
import type { Plan } from "../plans/plan.ts";

/** A value whose time to live is at least this long does not expire during a history, so it is not waited for. */
const LONG_MS = 600_000;
/** The longest wait for replicas to delete expired values. It allows for one retry, which comes after 30 seconds. */
const DELETE_MS = 60_000;
const POLL_MS = 500;

/** Faults that can delay messages. Members synchronize their time through messages, so these faults add clock error. */
const HOLDS_BACK: ReadonlySet<FaultKind> = new Set([
  "message-delay",
  "message-loss",
  "message-reordering",
  "one-way-partition",
  "two-way-partition",
  "majority-partition",
  "ring-partition",
  "bridge-partition",
  "pause",
  "slow-node",
  "clock-drift",
]);
/** The largest difference between the members' estimates of the time if no fault delays their messages. */
const MIN_ERROR_MS = 50;

/**
 * Returns how much too early or too late a value may expire under this plan. Members send each other their time, so a
 * delayed message makes its sender's clock appear to be behind by the length of the delay.
 */
export function clockErrorOf({ faults }: Plan): number {
  return MIN_ERROR_MS +
    Math.max(0, ...faults.filter(({ kind }) => HOLDS_BACK.has(kind)).map(({ lastsMs }) => lastsMs));
}

/** Wait until replicas have deleted all values that expire during the history, but at most {@link DELETE_MS}. */
export async function untilExpired(
  plan: Plan,
  cluster: Cluster,
  { operations }: History,
  client: Client,
): Promise<void> {
  const times = operations.map(({ ttlMs, startMs, endMs }) =>
    typeof ttlMs === "number" && ttlMs < LONG_MS
      ? Math.max(startMs, Number.isFinite(endMs) ? endMs : 0) + ttlMs
      : 0
  );
  const latestMs = Math.max(0, ...times);
  if (latestMs === 0) return;
  const lateMs = plan.timeoutMs + clockErrorOf(plan);
  await cluster.sleep(Math.max(0, latestMs + lateMs - cluster.simulation!.now()));
  for (let waitedMs = 0; waitedMs < DELETE_MS; waitedMs += POLL_MS) {
    const left = await Promise.all(keysOf(plan).map((key) => isLeft(client, key)));
    if (!left.includes(true)) return;
    await cluster.sleep(POLL_MS);
  }
}

/**
 * Whether a replica still stores values of a key for which reads return nothing. Also true if the key cannot be read at
 * the moment, because a replica that finds a corrupted record must first fetch it from the other replicas (seed
 * 1801610072).
 */
async function isLeft(client: Client, key: string): Promise<boolean> {
  const read = await client.get(key).catch(() => null);
  if (read === null) return true;
  if (read.values.length > 0) return false;
  const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 5_000 });
  return replicas.some(({ siblings }) => siblings.some(({ tombstone }) => !tombstone));
}
