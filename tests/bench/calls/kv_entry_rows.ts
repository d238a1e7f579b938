/** The same programs for Deno KV, on a local database and on denamo's entry for them. */

import { openKv } from "../../../net/deno_kv/runtime/mod.ts";
import type { Client } from "../../../net/client/client.ts";
import { chunksOf, expectCount, type Row, type Rows, type RowScene, times, VALUE } from "./rows.ts";

const DOCUMENTS = 1_000;

function documentKey(index: number): Deno.KvKey {
  return ["documents", index % DOCUMENTS];
}

/** Writes the documents, unless an earlier row has done so. */
async function fill(kv: Deno.Kv): Promise<void> {
  if ((await kv.get(documentKey(DOCUMENTS - 1))).value !== null) return;
  for (const keys of chunksOf(times(DOCUMENTS, documentKey), 100)) {
    await Promise.all(keys.map((key) => kv.set(key, VALUE)));
  }
}

async function update(kv: Deno.Kv, index: number): Promise<void> {
  const entry = await kv.get(documentKey(index));
  const { ok } = await kv.atomic().check(entry).set(entry.key, VALUE).commit();
  if (!ok) throw new Error("the check has failed");
}

async function readPage(kv: Deno.Kv, limit: number): Promise<unknown> {
  return expectCount(limit, await Array.fromAsync(kv.list({ prefix: ["documents"] }, { limit })));
}

const CALLS: Record<string, (kv: Deno.Kv, scene: RowScene) => Promise<unknown>> = {
  "Deno.Kv get": (kv, { n }) => kv.get(documentKey(n)),
  "Deno.Kv page of 10": (kv) => readPage(kv, 10),
  "Deno.Kv page of 100": (kv) => readPage(kv, 100),
  "Deno.Kv set": (kv, { n }) => kv.set(documentKey(n), VALUE),
  "Deno.Kv get and checked commit": (kv, { n }) => update(kv, n),
  "Deno.Kv hot sum, 100 at once": (kv) =>
    Promise.all(times(100, () => kv.atomic().sum(["hits"], 1n).commit())),
  "Deno.Kv updates, 1,000 at once": (kv) => Promise.all(times(DOCUMENTS, (index) => update(kv, index))),
};

function rowsOf<C>(open: (subject: C, scene: RowScene) => Deno.Kv | Promise<Deno.Kv>): Rows<C> {
  let kv: Deno.Kv;
  const begin: Row<C>["begin"] = async (subject, scene) => {
    kv = await open(subject, scene);
    await fill(kv);
  };
  const rowOf = (name: string): Row<C> => ({ begin, measure: (_, scene) => CALLS[name]!(kv, scene) });
  return Object.fromEntries(Object.keys(CALLS).map((name) => [name, rowOf(name)]));
}

export const LOCAL_ENTRY_ROWS: Rows<Deno.Kv> = rowsOf((kv) => kv);
export const CLUSTER_ENTRY_ROWS: Rows<Client> = rowsOf(async ({ address }, { stack }) =>
  stack.use(await openKv(address))
);
