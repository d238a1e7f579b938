/**
 * `tests/fixtures/deno_kv.jsonl` is an export of a database that 0.4.0 has written. It never changes: if this test
 * fails, mend the product.
 */

import { fileURLToPath } from "node:url";
import { openKv } from "../../../net/deno_kv/runtime/mod.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { denamo, ROOT } from "../helpers/harness.ts";

/** A first part of each type, and a value of each encoding, in Deno's order. */
const ENTRIES: [Deno.KvKey, unknown][] = [
  [[Uint8Array.of(0, 0x7d, 0xff), "bytes"], Uint8Array.of(1, 2, 3)],
  [["users"], null],
  [["users", 1n], { name: "Ann", joined: new Date(0), tags: new Set(["a"]) }],
  [["users\0", "{}"], "é"],
  [[-(2n ** 70n), 0], 1],
  [[-256n, 0], 2],
  [[0n, 0], 3],
  [[125n, 0], 4],
  [[2n ** 70n, 0], 5],
  [[1.5, true], 6n],
  [[false], new Deno.KvU64(2n ** 63n + 1n)],
  [[true, false], undefined],
];
const STAMP = "1a2ff72af2a0338ec42c";

Deno.test("a database in the stored layout of 0.4.0 can be read and changed", async () => {
  await using cluster = await Cluster.inProcess({ nodes: 1, node: { partitions: 8 } });
  const fixture = fileURLToPath(new URL("tests/fixtures/deno_kv.jsonl", ROOT));
  const imported = await denamo(["import", fixture, "-p", cluster.addresses[0]!.split(":")[1]!]);
  assertEquals(imported.code, 0, imported.err);
  await using kv = await openKv(cluster.addresses, { database: "shop" });
  const expected = ENTRIES.map(([key, value]) => Deno.inspect({ key, value, versionstamp: STAMP }));
  assertEquals(await Array.fromAsync(kv.list({ prefix: [] }), (entry) => Deno.inspect(entry)), expected);
  assertEquals(await Promise.all(ENTRIES.map(async ([key]) => Deno.inspect(await kv.get(key)))), expected);
  const result = await kv.atomic().check({ key: ["users", 1n], versionstamp: STAMP }).sum([false], 1n)
    .commit();
  assert(result.ok && result.versionstamp > STAMP);
  assertEquals((await kv.get<Deno.KvU64>([false])).value?.value, 2n ** 63n + 2n);
});
