/**
 * Adds a seal, which is a keyed hash, to the contexts that clients get. Only a cluster with a secret does this.
 *
 * A context says which versions of a key a client has seen. A write with this context replaces those versions. The
 * checksum of a context detects only accidental changes. So a user could invent a context with versions that do not
 * exist yet, and later writes of other users would count as already replaced. With seals, nodes accept only contexts
 * that a node has made.
 */

import { createHmac } from "node:crypto";
import { timingSafeEqual } from "@std/crypto/timing-safe-equal";
import { concatBytes } from "../../storage/util/bytes.ts";
import type { AtomicChange } from "../dynamo/atomic/change.ts";

const SEAL_BYTES = 8;

export class ContextSeal {
  /** @param keys returns the secret keys, if any. New seals use the first key; a seal made with any key is valid */
  constructor(readonly keys: () => readonly Uint8Array[]) {}

  /** Appends a keyed hash (the seal) to a context, so that a node notices if a client changes the context. */
  close(context: Uint8Array): Uint8Array {
    const key = this.keys()[0];
    return key === undefined || context.length === 0
      ? context
      : concatBytes(context, computeSeal(context, key));
  }

  /** Add a keyed hash (the seal) to an answer's causal context. Returns `answer` itself if no seal is needed. */
  sealed<T extends { readonly context: Uint8Array }>(answer: T): T {
    const context = this.close(answer.context);
    return context === answer.context ? answer : { ...answer, context };
  }

  /** Check and remove the keyed hash (the seal) at the end of a causal context. Returns null if the hash is wrong. */
  open(sealed: Uint8Array): Uint8Array | null {
    const keys = this.keys();
    if (keys.length === 0 || sealed.length === 0) return sealed;
    if (sealed.length <= SEAL_BYTES) return null;
    const context = sealed.subarray(0, -SEAL_BYTES);
    const seal = sealed.subarray(-SEAL_BYTES);
    return keys.some((key) => timingSafeEqual(computeSeal(context, key), seal)) ? context : null;
  }

  /** Returns the change with the seal of its context removed; null if the seal is wrong. */
  opened(change: AtomicChange): AtomicChange | null {
    if (change.kind === "commands" && change.watched) {
      const context = this.open(change.watched.context);
      return context && { ...change, watched: { ...change.watched, context } };
    }
    if (change.kind !== "compareAndSet") return change;
    const context = this.open(change.context);
    return context === change.context ? change : context && { ...change, context };
  }
}

function computeSeal(context: Uint8Array, key: Uint8Array): Uint8Array {
  return new Uint8Array(createHmac("sha256", key).update(context).digest()).subarray(0, SEAL_BYTES);
}
