/** The collaborative document of `cli/docs/develop/crdts.md`. */

import type { Client } from "@denamo/denamo/client";
import * as Y from "yjs";

/** Merges the stored edits into `doc`. Call it again to receive the edits of other writers. */
export async function load(client: Client, key: string, doc: Y.Doc) {
  const stored = (await client.get<Uint8Array>(key)).json(Y.mergeUpdates);
  if (stored) Y.applyUpdate(doc, stored);
}

/** Merges the stored edits into `doc`, and stores the result. Repeating it does not repeat any edit. */
export async function save(client: Client, key: string, doc: Y.Doc) {
  await client.update<Uint8Array>(key, (stored) => {
    if (stored) Y.applyUpdate(doc, stored);
    return Y.encodeStateAsUpdate(doc);
  }, { merge: Y.mergeUpdates });
}
