import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { partitionOf } from "../../actors/dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { KEYSPACE } from "./keyspace_commands.ts";
import type { Session } from "./session.ts";

/** Returns what DBSIZE says about a cluster with so many keys, and how many pages it has listed. */
async function sizeOf(count: number) {
  const partitions = 256;
  const keys = Array.from({ length: count }, (_, i) => encodeUtf8(`key ${i}`))
    .map((key) => ({ key, partition: partitionOf(storedKeyOf(key), partitions) }))
    .sort((a, b) => a.partition - b.partition);
  let pages = 0;
  const kv = {
    list(_user: null, { most }: { most: number }) {
      const listed = keys.slice(pages * most, ++pages * most);
      const next = keys[pages * most - 1];
      return Promise.resolve({
        ok: true,
        keys: listed,
        next: next ? { partition: next.partition, after: next.key } : null,
      });
    },
  };
  const client = { server: { kv, options: { ring: () => ({ partitions }) } }, user: null };
  const size = Number(await KEYSPACE["dbsize"]!.run(client as unknown as Session, []));
  return { size, pages };
}

Deno.test("DBSIZE is exact for few keys, and an estimate that takes bounded work for many", async () => {
  assertEquals((await sizeOf(0)).size, 0);
  assertEquals((await sizeOf(5_500)).size, 5_500);
  const { size, pages } = await sizeOf(200_000);
  assert(Math.abs(size / 200_000 - 1) < 0.05 && pages < 15, `${size} keys after ${pages} pages`);
});
