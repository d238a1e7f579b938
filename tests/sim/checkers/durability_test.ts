/** Tests the checker that compares acknowledged writes with the contents of the simulated disks. */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { Simulation } from "../../../storage/env/simulated/simulation.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { Durability } from "./durability.ts";
import { History } from "./history.ts";

/**
 * Simulates a node that writes a record, syncs it if `isSynced`, and then either reports it as durable or crashes
 * before reporting anything. In both cases the client's write is acknowledged. Returns the names of the violations that
 * the checker finds.
 */
async function acknowledged(says: "durable" | "nothing", isSynced: boolean): Promise<string[]> {
  const simulation = new Simulation({ seed: 1 });
  const { disk } = simulation.environment("n");
  disk.makeDirectory("data");
  const file = disk.open("data/log", { write: true, create: true });
  const record = encodeUtf8("the record of value 1");
  file.write(record, 0);
  if (isSynced) {
    await simulation.complete(
      Promise.all([file.sync(), disk.syncDirectory("data"), disk.syncDirectory(".")]),
    );
  }
  const durability = new Durability(1);
  const write = () => says === "durable" ? Promise.resolve() : new Promise<void>(() => {});
  const place = { disk: () => simulation.disk("n"), directory: "data", index: 0 };
  const engine = durability.watch({ write } as unknown as Engine, place);
  void engine.write([{ partition: 0, key: encodeUtf8("k"), record }]);
  await simulation.runFor(1);
  const history = new History(() => 1);
  const call = { client: "c", kind: "put", key: "k", value: "value 1", quorum: 1, timeoutMs: 1 } as const;
  const operation = history.begin(call);
  history.succeed(operation);
  durability.onAcknowledged(operation, history.operations);
  return durability.violations.map(({ checker }) => checker);
}

Deno.test("durability: an acknowledged write must be on the disk, even if its node died (seed 1800801279)", async () => {
  const [early, missing] = [
    "a write was acknowledged before it was durable",
    "a durable record is not on the disk",
  ];
  assertEquals(await acknowledged("durable", true), []);
  assertEquals(await acknowledged("durable", false), [missing]);
  assertEquals(await acknowledged("nothing", true), []); // the node died, but its disk has the record
  assertEquals(await acknowledged("nothing", false), [early]);
});
