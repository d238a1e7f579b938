/** Tests the validation of reads by their witnesses. `tests/models/` checks that the rule is serializable. */

import { Messenger } from "../../../actors/coordinator/common/messenger.ts";
import { Attempt } from "../../../actors/dynamo/transaction/attempt.ts";
import * as receiptModule from "../../../actors/dynamo/transaction/receipt.ts";
import type { Client } from "../../../net/client/client.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { onStage, type Stage } from "../helpers/stage.ts";

const LINEARIZABLE = { linearizable: true, timeoutMs: 30_000 };

for (const [nodes, majority] of [[1, 1], [3, 2], [5, 2]] as const) {
  Deno.test(`a snapshot reads a small unchanged key once, and a large one twice, on ${nodes} nodes`, async () => {
    using _scope = replacementScope();
    let reads = 0;
    replaceMethod(Messenger.prototype, "read", (original) =>
      function (this: Messenger, node, read) {
        reads++;
        return original.call(this, node, read);
      });
    await onStage({ nodes }, async ({ cluster, sleep }) => {
      const client = await cluster.connect();
      const keys = Array.from({ length: 300 }, (_, at) => `key ${at}`);
      await client.setMany(keys.slice(2).map((key) => [key, key]), LINEARIZABLE);
      await sleep(1_000);
      reads = 0;
      const found = await client.getMany(keys, LINEARIZABLE);
      assertEquals(found.slice(2).map((result) => result.text()), keys.slice(2));
      assertEquals(reads, majority * keys.length);

      // The record is a little larger than its value.
      const limit = receiptModule.MAX_CONFIRMED_BYTES;
      for (const [sizeBytes, rounds] of [[limit - 512, 1], [limit, 2]] as const) {
        await client.set("sized", "x".repeat(sizeBytes), LINEARIZABLE);
        await sleep(1_000);
        reads = 0;
        await client.getMany(["sized", "absent"], LINEARIZABLE);
        assertEquals(reads, majority * (rounds + 1), `a value of ${sizeBytes} bytes`);
      }
    });
  });
}

type Meanwhile = (client: Client, stage: Stage) => unknown;

/** Returns the key `a` from a snapshot whose validation begins only after `meanwhile`. */
async function readAcross(meanwhile: Meanwhile, first: { ttlMs?: number } | null = { ttlMs: 3_000 }) {
  using _scope = replacementScope();
  let [isReached, isReleased] = [false, false];
  replaceMethod(Attempt.prototype, "validate", (original) =>
    function* (this: Attempt) {
      isReached = true;
      while (!isReleased) yield* this.host.pause(0);
      return yield* original.call(this);
    });
  let texts;
  await onStage({ nodes: 3 }, async (stage) => {
    const client = await stage.cluster.connect({ to: [0] });
    if (first) await client.set("a", "old", { ...LINEARIZABLE, ...first });
    await stage.sleep(100);
    const reading = client.getMany(["a", "b"], LINEARIZABLE);
    await stage.until(() => isReached);
    await meanwhile(await stage.cluster.connect(), stage);
    isReleased = true;
    texts = (await reading)[0]!.texts();
  });
  return texts;
}

const write: Meanwhile = (client) => client.set("a", "new", LINEARIZABLE);
/** Waits until `a` has expired, but not until the expirer has deleted it. */
const expire: Meanwhile = (_client, { sleep }) => sleep(3_000);

Deno.test("validation notices a key that is overwritten, created or expired", async () => {
  assertEquals(await readAcross(write), ["new"]);
  assertEquals(await readAcross(write, null), ["new"]);
  assertEquals(await readAcross(expire), []);
});

Deno.test("validation outlasts the death of a witness", async () => {
  for (const witness of [1, 2]) {
    assertEquals(await readAcross((_client, { cluster }) => cluster.kill(witness), {}), ["old"]);
  }
});

testWithSubstitutes("planted bug is caught: a witness confirms any record", async () => {
  substitute(receiptModule, () => ({ matches: () => true }));
  assertEquals(await readAcross(write), ["old"]);
});

testWithSubstitutes("planted bug is caught: a receipt outlives its value", async () => {
  substitute(receiptModule, () => ({ findFirstExpiry: () => Infinity }));
  assertEquals(await readAcross(expire), ["old"]);
});
