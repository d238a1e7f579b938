/** The calls of the native client, and the same work for Deno KV. The client may be that of any checkout. */

/// <reference lib="deno.unstable" />

import { randomBytes } from "node:crypto";
import type { Client } from "../../../net/client/client.ts";
import { CLUSTER_ENTRY_ROWS, LOCAL_ENTRY_ROWS } from "./kv_entry_rows.ts";
import {
  batchKeys,
  chunksOf,
  expectCount,
  filledKeys,
  idleWatches,
  type Row,
  type Rows,
  type RowScene,
  type Sizes,
  someKey,
  somePrefix,
  TAG,
  times,
  userKey,
  VALUE,
} from "./rows.ts";

/** The most writes that Deno KV takes in one commit, and the most keys in one read. */
const KV_COMMIT = 1_000, KV_READ = 10;
/** A large batch may wait for a compaction. */
const PATIENT = { timeoutMs: 60_000 };

function setAll(client: Client, keys: readonly string[]): Promise<unknown> {
  return client.setMany(keys.map((key) => [key, VALUE]), PATIENT);
}

/** The two accounts of a transfer. Consecutive transfers use different ones. */
function accountsOf({ n }: RowScene): [from: string, to: string] {
  return [`source:${n % 100}`, `target:${n % 100}`];
}

function tenKeys(scene: RowScene): string[] {
  return times(10, (digit) => somePrefix(scene) + digit);
}

export function fillNative(client: Client, sizes: Sizes): Promise<unknown> {
  return setAll(client, filledKeys(sizes));
}

/** Makes a row that lists 20 or 200 values of 400 kB, and deletes them afterwards. */
function largeListing(prefix: string): Row<Client> {
  const keysOf = ({ members }: Sizes) => times(members / 5, (index) => prefix + index);
  return {
    async begin(client, scene) {
      scene.stack.defer(async () => void await client.deleteMany(keysOf(scene), PATIENT));
      for (const key of keysOf(scene)) await client.set(key, randomBytes(400_000), PATIENT);
    },
    measure: async (client, scene) =>
      expectCount(keysOf(scene).length, await Array.fromAsync(client.list({ prefix }), ({ key }) => key)),
  };
}

/** The reads come first, so that the writes leave them no tombstones. */
export const NATIVE_ROWS: Rows<Client> = {
  "ping": (client) => client.ping(),
  "get": (client, scene) => client.get(someKey(scene)),
  "get, linearizable": (client, scene) => client.get(someKey(scene), { linearizable: true }),
  "getMany": (client, { batch }) => client.getMany(times(batch, userKey)),
  "getMany, 10 linearizable": (client, scene) => client.getMany(tenKeys(scene), { linearizable: true }),
  "list 10 with a tag": async (client) =>
    expectCount(10, await Array.fromAsync(client.list({ prefix: TAG, limit: 10 }))),
  "list 10 without a tag": async (client, scene) =>
    expectCount(10, await Array.fromAsync(client.list({ prefix: somePrefix(scene) }))),
  "keys and getMany, 10 without a tag": async (client, scene) =>
    expectCount(10, await client.getMany(await Array.fromAsync(client.keys({ prefix: somePrefix(scene) })))),
  "keys, all": async (client, { keys }) =>
    expectCount(keys, await Array.fromAsync(client.keys({ prefix: "user:" }))),
  "watch, first state": async (client, scene) => {
    for await (const _ of client.watch(someKey(scene))) break;
  },
  "watch, idle for 5 s": idleWatches(({ batch }) => batch, async (client, key, stack) => {
    const states = stack.adopt(client.watch(key), async (states) => void await states.return!());
    await states.next();
    void states.next();
  }),
  "set": (client, scene) => client.set(someKey(scene), VALUE),
  "set, linearizable": (client, { n }) => client.set(`atomic:${n % 100}`, VALUE, { linearizable: true }),
  "put": (client) => client.put(`new:${crypto.randomUUID()}`, VALUE),
  "delete": (client, { n }) => client.delete(`absent:${n}`),
  "increment": (client, { n }) => client.increment(`count:${n % 100}`),
  "update": (client, { n }) => client.update(`cart:${n % 100}`, () => VALUE, { merge: () => VALUE }),
  "updateAtomically": (client, { n }) => client.updateAtomically(`stock:${n % 100}`, () => VALUE),
  "updateAtomically, 1,000 at once": (client) =>
    Promise.all(times(1_000, (index) => client.updateAtomically(`stock:${index}`, () => VALUE, PATIENT))),
  "compareAndSet": (client) => client.compareAndSet(`new:${crypto.randomUUID()}`, VALUE),
  "increment, two keys without a transaction": (client, scene) => {
    const [from, to] = accountsOf(scene);
    return Promise.all([client.increment(from, -1), client.increment(to, 1)]);
  },
  "atomic, transfer by increments": (client, scene) => {
    const [from, to] = accountsOf(scene);
    return client.atomic().increment(from, -1).increment(to, 1).commit();
  },
  "transact, transfer": (client, scene) =>
    client.transact(async (tx) => {
      const [from, to] = accountsOf(scene);
      const [source, target] = await tx.getMany<number>([from, to]);
      tx.set(from, (source!.json() ?? 0) - 1);
      tx.set(to, (target!.json() ?? 0) + 1);
    }),
  "lock": async (client, { n }) => (await client.lock(`lock:${n}`)).release(),
  "setMany": (client, scene) => setAll(client, batchKeys(scene)),
  "deleteMany": {
    reset: (client, scene) => setAll(client, batchKeys(scene)),
    measure: (client, scene) => client.deleteMany(batchKeys(scene), PATIENT),
  },
  "list large values with a tag": largeListing("{large}:"),
  "list large values without a tag": largeListing("large:"),
  ...CLUSTER_ENTRY_ROWS,
};

/** Sets the keys, or deletes them if `value` is null. */
async function commitAll(kv: Deno.Kv, keys: readonly string[], value: string | null): Promise<void> {
  for (const chunk of chunksOf(keys, KV_COMMIT)) {
    const commit = kv.atomic();
    for (const key of chunk) {
      if (value === null) commit.delete([key]);
      else commit.set([key], value);
    }
    await commit.commit();
  }
}

export function fillKv(kv: Deno.Kv, sizes: Sizes): Promise<unknown> {
  return commitAll(kv, filledKeys(sizes), VALUE);
}

/** Lists by a prefix of the text, for which Deno KV needs a range. @throws {Error} unless `count` keys are found */
async function listKv(kv: Deno.Kv, prefix: string, count: number): Promise<unknown> {
  const entries = kv.list({ start: [prefix], end: [`${prefix}~`] }, { limit: count });
  return expectCount(count, await Array.fromAsync(entries));
}

export const KV_ROWS: Rows<Deno.Kv> = {
  "get": (kv, scene) => kv.get([someKey(scene)]),
  "get, linearizable": (kv, scene) => kv.get([someKey(scene)]),
  "getMany": async (kv, { batch }) => {
    for (const keys of chunksOf(times(batch, (index) => [userKey(index)]), KV_READ)) await kv.getMany(keys);
  },
  "getMany, 10 linearizable": (kv, scene) => kv.getMany(tenKeys(scene).map((key) => [key])),
  "list 10 with a tag": (kv) => listKv(kv, TAG, 10),
  "list 10 without a tag": (kv, scene) => listKv(kv, somePrefix(scene), 10),
  "keys and getMany, 10 without a tag": (kv, scene) => listKv(kv, somePrefix(scene), 10),
  "keys, all": (kv, { keys }) => listKv(kv, "user:", keys),
  "watch, first state": async (kv, scene) => {
    for await (const _ of kv.watch([[someKey(scene)]])) break;
  },
  "watch, idle for 5 s": idleWatches(({ batch }) => batch, async (kv, key, stack) => {
    const states = stack.adopt(kv.watch([[key]]).getReader(), (states) => states.cancel());
    await states.read();
    void states.read();
  }),
  "set": (kv, scene) => kv.set([someKey(scene)], VALUE),
  "set, linearizable": (kv, { n }) => kv.set([`atomic:${n % 100}`], VALUE),
  "put": (kv) => kv.set([`new:${crypto.randomUUID()}`], VALUE),
  "delete": (kv, { n }) => kv.delete([`absent:${n}`]),
  "increment": (kv, { n }) => kv.atomic().sum([`count:${n % 100}`], 1n).commit(),
  "update": async (kv, { n }) => kv.set((await kv.get([`cart:${n % 100}`])).key, VALUE),
  "updateAtomically": async (kv, { n }) => {
    const entry = await kv.get([`stock:${n % 100}`]);
    await kv.atomic().check(entry).set(entry.key, VALUE).commit();
  },
  "compareAndSet": (kv) => {
    const key = [`new:${crypto.randomUUID()}`];
    return kv.atomic().check({ key, versionstamp: null }).set(key, VALUE).commit();
  },
  "atomic, transfer by increments": (kv, scene) => {
    const [from, to] = accountsOf(scene);
    // A sum wraps around at 2^64, and cannot be negative. Its keys hold no ordinary numbers, so they need other names.
    return kv.atomic().sum([from, "sum"], 2n ** 64n - 1n).sum([to, "sum"], 1n).commit();
  },
  "transact, transfer": async (kv, scene) => {
    const [from, to] = accountsOf(scene);
    const [source, target] = await kv.getMany<[number, number]>([[from], [to]]);
    await kv.atomic().check(source, target)
      .set(source.key, (source.value ?? 0) - 1).set(target.key, (target.value ?? 0) + 1).commit();
  },
  "setMany": (kv, scene) => commitAll(kv, batchKeys(scene), VALUE),
  "deleteMany": {
    reset: (kv, scene) => commitAll(kv, batchKeys(scene), VALUE),
    measure: (kv, scene) => commitAll(kv, batchKeys(scene), null),
  },
  ...LOCAL_ENTRY_ROWS,
};
