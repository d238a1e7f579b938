/** A compare-and-set with a forged context shares a batch with honest changes. Only its own caller may fail. */

import { decodeSeen, encodeContext } from "../../../actors/dynamo/object/context.ts";
import type { Dot, VersionVector } from "../../../actors/dynamo/object/version_vector.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { failureOf, machine, onStage, others } from "../stage.ts";

const FINAL = { linearizable: true };
const FAR = 1_000_000;

/** How to forge a vector, and the code with which its caller fails. */
const FORGERIES: Record<string, [forge: (vector: VersionVector, lead: Dot) => VersionVector, code: string]> =
  {
    "a version that the lead never issued": [
      (vector, lead) => vector.map((dot) => dot.writerId === lead.writerId ? { ...dot, counter: FAR } : dot),
      "bad-context",
    ],
    "versions that the other owners never issued": [
      (vector, lead) => vector.map((dot) => dot.writerId === lead.writerId ? dot : { ...dot, counter: FAR }),
      "timeout",
    ],
    "more writers than a key may have": [
      (vector) => [
        ...others(LIMITS.newVectorEntries).map((n) => ({
          writerId: `${n + 1}`.padStart(32, "0"),
          counter: 1,
        })),
        ...vector,
      ],
      "too-large",
    ],
  };

for (const [name, [forge, code]] of Object.entries(FORGERIES)) {
  Deno.test(`a compare-and-set whose context names ${name} fails alone`, () =>
    onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
      for (const index of others(3)) await (await cluster.connect({ to: [index] })).set("k", "0");
      const [forger, writer, honest] = await Promise.all(others(3).map(() => cluster.connect({ to: [0] })));
      await honest!.increment("k");
      const [key, clusterId] = [encodeUtf8("k"), forger!.clusterId!];
      const seen = decodeSeen((await forger!.get("k", FINAL)).context, key, clusterId)!;
      assertEquals(seen.vector.length, 3);
      const context = encodeContext(
        { vector: forge(seen.vector, seen.own!), isAbsent: true },
        key,
        clusterId,
      );
      // The delete waits for slow disks. So the changes that arrive meanwhile form one batch.
      for (const index of others(3)) {
        Object.assign(world.disk(machine(index)).faults, { syncMinMs: 100, syncMaxMs: 100 });
      }
      const deleted = writer!.compareAndSet("k", null, await writer!.get("k", FINAL));
      await sleep(20);
      const forged = failureOf(forger!.compareAndSet("k", "0", { context }));
      await sleep(20);
      const sums = await Promise.all(others(3).map(() => honest!.increment("k")));
      assertEquals([sums.sort(), (await forged).code], [[1, 2, 3], code]);
      assertEquals((await deleted).isWritten, true);
    }));
}
