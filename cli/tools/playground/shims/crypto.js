/** Synchronous hashes for `node:crypto`. The browser's own hashes are asynchronous, so a simulation cannot use them. */

import { hmac } from "@noble/hashes/hmac.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { Buffer } from "./buffer.js";

const ALGORITHMS = { sha256 };

function wrap(hash) {
  return {
    update: (data) => wrap(hash.update(Buffer.from(data))),
    digest: (encoding) => encoding ? Buffer.from(hash.digest()).toString(encoding) : hash.digest(),
  };
}

export const createHash = (algorithm) => wrap(ALGORITHMS[algorithm].create());
export const createHmac = (algorithm, key) => wrap(hmac.create(ALGORITHMS[algorithm], Buffer.from(key)));
export const randomBytes = (length) => crypto.getRandomValues(new Uint8Array(length));
