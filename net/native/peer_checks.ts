/**
 * Checks that the fields of a peer's message are consistent with each other. A healthy peer always passes these checks.
 * A faulty peer could otherwise crash an actor, or make it store a record that nobody can read or deliver.
 */

import { validateKey, validateValue } from "../../actors/kv/validate.ts";
import type { ForwardedChange, PutRequest } from "../../actors/messages/coordinator_protocol.ts";
import type { ReplicaRequest } from "../../actors/messages/key_requests.ts";
import type { TreeProtocol } from "../../actors/messages/tree_protocol.ts";
import type { AtomicChange } from "../../actors/dynamo/atomic/change.ts";
import { isLedgerKey } from "../../actors/dynamo/object/stored_key.ts";
import { partitionOf } from "../../actors/dynamo/ring/ring.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Body, Envelope } from "../../actors/runtime/messages.ts";

/** Returns a description of what is wrong with a peer's message, or null. `partitions` is the partition count. */
export function checkPeerMessage({ to: { actor }, kind, body }: Envelope, partitions: number): string | null {
  if (actor === "coordinator" && kind === "apply") return faultOfChange(body as ForwardedChange);
  if (actor === "coordinator") return kind === "put" ? faultOfPut(body as PutRequest) : null;
  if (actor !== "replica_store" && actor !== "hint_store") return null;
  if (kind === "read" || kind === "write" || kind === "keep") {
    const { key, partition } = body as ReplicaRequest;
    return isKey(key) && partitionOf(key, partitions) === partition ? null : MISPLACED;
  }
  if (kind !== "treeMerge") return null;
  const { entries, partition } = body as Body<TreeProtocol, "treeMerge">;
  return entries.every(({ key }) => partitionOf(key, partitions) === partition) ? null : MISPLACED;
}

const MISPLACED = "a key is not valid, or does not belong to the partition";

function faultOfPut({ forwarded, key, value, crc32c }: PutRequest): string | null {
  // The coordinator verifies the checksum only of forwarded writes, so every write from a peer must have that mark.
  if (!forwarded) return "a write is not marked as forwarded";
  if (!isKey(key)) return "a key is empty or too long";
  return value === null && crc32c !== 0 ? "a delete must not carry a value checksum" : null;
}

function faultOfChange({ routed: { key, change } }: ForwardedChange): string | null {
  if (change.kind === "commit" || change.kind === "decide") {
    return isLedgerKey(key) ? null : "a commit or a decision is not for a ledger";
  }
  return validateKey(key)?.message ?? faultOfContent(change);
}

function faultOfContent(change: AtomicChange): string | null {
  if (change.kind === "part") {
    return change.changes.map(faultOfContent).find((fault) => fault !== null) ?? null;
  }
  if (change.kind === "commands") {
    if (change.calls.length > LIMITS.stepBytes) return "the commands are too large";
    if (change.inputs !== undefined) return "the commands bring the values of other keys";
  }
  return "value" in change ? validateValue(change.value)?.message ?? null : null;
}

function isKey({ length }: Uint8Array): boolean {
  return length > 0 && length <= LIMITS.storedKeyBytes;
}
