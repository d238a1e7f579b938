/** Reads a key and its replicas, and resolves its siblings. A key is its `name` in bytes, and its Redis `database`. */

import { useRef, useState } from "./preact.js";
import { ask } from "./api.js";
import { bodyOf } from "./values.js";
import { keyPath, sentence } from "./words.js";

const ADMIN_ONLY = { placeError: "Only administrators can see the replicas." };

/**
 * Returns the latest lookup (`found`, or null), and the functions that change it. While the node is being asked, `found`
 * has only the key and a `progress` text, so that no earlier value or button appears under the key's name.
 */
export function useLookup(isAdmin) {
  const [found, setFound] = useState(null);
  const latest = useRef(null);
  const show = (next) => {
    latest.current = next;
    setFound(next);
  };
  const find = async (key, notice = null) => {
    const pending = { key, notice, progress: "Looking it up…" };
    show(pending);
    const [read, replicas] = await Promise.all([readKey(key), isAdmin ? readReplicas(key) : ADMIN_ONLY]);
    // Another key may have been asked for in the meantime.
    if (latest.current === pending) show({ key, notice, atMs: Date.now(), read, ...replicas });
  };
  const keep = async (value) => {
    if (latest.current !== found) return;
    const { key, read } = found;
    const pending = { key, progress: "Keeping the value…" };
    show(pending);
    const notice = await keepOnly(value, key, read.values).catch((error) => sentence(error.message));
    if (latest.current === pending) await find(key, notice);
  };
  return { found, find, keep, close: () => show(null) };
}

function queryOf({ name, database }) {
  return `?key=${keyPath(name)}${database > 0 ? `&database=${database}` : ""}`;
}

/** Reads a key. The list of values is empty if the key was not found, or if the read fails with `error`. */
async function readKey(key, more = "") {
  return await ask(`keys/${queryOf(key)}${more}`).catch(({ code, message, sloppy }) => {
    if (code === "not-found") return { values: [], sloppy };
    // What follows the semicolon is advice for programs.
    return { values: [], error: sentence(code === "quorum-unmet" ? message.split(";")[0] : message) };
  });
}

async function readReplicas(key) {
  try {
    return { place: await ask(`explain/${queryOf(key)}&timeout=2000`) };
  } catch ({ message }) {
    return { placeError: `The replicas cannot be shown. ${sentence(message)}` };
  }
}

/**
 * Replaces the siblings `shown` with `value`. Returns null, or the reason why nothing was written. The lookup may be
 * hours old, and a write with its context would bring back a value that has since been replaced or deleted. So the key
 * is read again, from a quorum of its own replicas.
 */
async function keepOnly(value, key, shown) {
  const { values, context, error } = await readKey(key, "&strict=true");
  if (error) return `Nothing was written, because the key cannot be read. ${error}`;
  const textOf = (siblings) => siblings.map((sibling) => JSON.stringify(sibling)).sort().join();
  if (textOf(values) !== textOf(shown)) {
    return "Nothing was written, because the key has changed since the lookup.";
  }
  const { body, contentType } = bodyOf(value);
  const headers = { "x-denamo-context": context, "content-type": contentType };
  // The time to live stays as it is, in whole seconds.
  const { expiresMs } = value;
  const ttl = expiresMs > 0 ? `&ttl=${Math.max(1, Math.ceil((expiresMs - Date.now()) / 1_000))}` : "";
  await ask(`keys/${queryOf(key)}${ttl}`, { method: "PUT", headers, body });
  return null;
}
