/**
 * Adds a seal, which is a keyed hash, to the contexts that clients get. Only a cluster with a secret does this.
 *
 * A context says which versions of a key a client has seen. A write with this context replaces those versions. The
 * checksum of a context detects only accidental changes. So a user could invent a context with versions that do not
 * exist yet, and later writes of other users would count as already replaced. With seals, nodes accept only contexts
 * that a node has made.
 *
 * The seal covers the key, too. A context has only a CRC of its key, and anybody can find another key with that CRC.
 */

import { hmac } from "@noble/hashes/hmac.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { timingSafeEqual } from "@std/crypto/timing-safe-equal";
import { putBytes, putU16 } from "../../storage/util/bytes.ts";
import { Slab } from "../../storage/util/slab.ts";

const SEAL_BYTES = 8;

type Hmac = ReturnType<typeof hmac.create>;

const slab = new Slab(16 * 1024, 1_024);
const keyLength = new Uint8Array(2);
const digest = new Uint8Array(sha256.outputLen);
const seal = digest.subarray(0, SEAL_BYTES);
/**
 * Caches the HMAC state initialized with each secret. Computing a seal copies that state into `running`, which is far
 * faster than creating a new one.
 */
const prepared = new WeakMap<Uint8Array, Hmac>();
let running: Hmac | undefined;

/** Seals and unseals causal contexts. In all methods, `key` is the stored key to which the context belongs. */
export class ContextSeal {
  /** @param secrets returns the secret keys, if any. New seals use the first; a seal made with any of them is valid */
  constructor(readonly secrets: () => readonly Uint8Array[]) {}

  /** Appends a keyed hash (the seal) to a context, so that a node notices if a client changes the context. */
  close(key: Uint8Array, context: Uint8Array): Uint8Array {
    const secret = this.secrets()[0];
    if (secret === undefined || context.length === 0) return context;
    const sealed = slab.take(context.length + SEAL_BYTES);
    putBytes(sealed, putBytes(sealed, 0, context), computeSeal(secret, key, context));
    return sealed;
  }

  /** Add a keyed hash (the seal) to an answer's causal context. Returns `answer` itself if no seal is needed. */
  sealed<T extends { readonly context: Uint8Array }>(key: Uint8Array, answer: T): T {
    const context = this.close(key, answer.context);
    return context === answer.context ? answer : { ...answer, context };
  }

  /** Check and remove the keyed hash (the seal) at the end of a causal context. Returns null if the hash is wrong. */
  open(key: Uint8Array, sealed: Uint8Array): Uint8Array | null {
    const secrets = this.secrets();
    if (secrets.length === 0 || sealed.length === 0) return sealed;
    if (sealed.length <= SEAL_BYTES) return null;
    const context = sealed.subarray(0, -SEAL_BYTES);
    const shown = sealed.subarray(-SEAL_BYTES);
    return secrets.some((secret) => timingSafeEqual(computeSeal(secret, key, context), shown))
      ? context
      : null;
  }
}

/**
 * Returns the truncated HMAC-SHA256 of the key's length (u16), the key and the context. The result is a shared buffer,
 * valid only until the next call.
 */
function computeSeal(secret: Uint8Array, key: Uint8Array, context: Uint8Array): Uint8Array {
  let start = prepared.get(secret);
  if (start === undefined) {
    start = hmac.create(sha256, secret);
    prepared.set(secret, start);
  }
  // `_cloneInto` is not a public API, so the library's version is pinned, and a test checks the result against
  // `node:crypto`.
  running = start._cloneInto(running);
  putU16(keyLength, 0, key.length);
  running.update(keyLength).update(key).update(context).digestInto(digest);
  return seal;
}
