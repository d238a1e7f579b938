/** Each kind of a store's background work meets a bug, and the failures that it must outlast. */

import { type Engine, EngineError } from "../../storage/engine/engine.ts";
import { DiskError } from "../../storage/env/environment.ts";
import { ENGINES } from "../../storage/testing/engines.ts";
import { simulatedWorld } from "../../storage/testing/worlds.ts";
import { ifExpected } from "../../storage/util/expected.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { TestSide } from "../repair/testing/side.ts";
import { fake } from "../runtime/testing/fake.ts";
import { KeptHints } from "./kept_hints.ts";
import { KEY, objectOf, type StoreStage, storeStage } from "./testing/store_stage.ts";
import { salvaging } from "./testing/salvaging.ts";

const BUG = new TypeError("planted");
const ERRORS = [BUG, new EngineError("corrupt", "planted"), new DiskError("io", "d", "planted")];
const ASK = { timeoutMs: 1_000 };
const HERE = { partition: 0, epoch: 1 };
const HELD = [{ partition: 0, key: KEY, record: objectOf("v") }];
const OTHERS = ["b0".repeat(16), "c0".repeat(16)];

/** The method of the engine that fails, and what makes the store call it. */
const WORK: Record<string, [keyof Engine | "salvage", (stage: StoreStage) => unknown]> = {
  "the tree rebuild": ["scan", (stage) => stage.advance(1_000)],
  "listing keys for a repair": [
    "scan",
    ({ store }) => store.ask("treeKeys", { ...HERE, after: null, upTo: null }, ASK),
  ],
  "hashing tombstones": ["sync", ({ store }) => store.ask("hashes", { ...HERE, keys: [KEY] }, ASK)],
  "dropping a partition that has moved": [
    "dropPartition",
    (stage) => stage.ring(2, { owners: [[1, 2], [0, 1, 2], [0, 1, 2], [0, 1, 2]] }),
  ],
  "dropping an outdated copy": [
    "dropPartition",
    ({ store }) => store.tell("resolve", { partition: 3, isRebuilt: true }),
  ],
  "rewriting damaged files": ["salvage", ({ store }) => store.tell("salvage", {})],
};

for (const [name, [method, begin]] of Object.entries(WORK)) {
  Deno.test(`replica store: a bug in ${name} crashes the actor, and damage or a disk error does not`, async () => {
    for (const error of ERRORS) {
      const stage = await storeStage({ others: OTHERS, held: HELD, outdated: [3] });
      const fail = () => {
        if (method === "scan") throw error;
        return Promise.reject(error);
      };
      Object.assign(stage.engine(), method === "salvage" ? salvaging({ salvage: fail }) : { [method]: fail });
      await Promise.resolve(begin(stage)).catch(ifExpected(null));
      await stage.advance(0);
      assertEquals(stage.lines.some((line) => line.includes("actor crashed")), error === BUG, error.name);
      await stage.stop();
    }
  });
}

Deno.test("hint store: a bug in counting hints is thrown, and damage or a disk error is not", async () => {
  for (const error of ERRORS) {
    const engine = {
      partitions: () => [0],
      scan() {
        throw error;
      },
    } as unknown as Engine;
    const hints = new KeptHints(engine, fake().environment.log, () => {});
    assertEquals(await hints.count().then(() => false, () => true), error === BUG);
  }
});

Deno.test("replica store: no engine throws for a peer's longest bounds, reversed bounds or garbage in a record", async () => {
  const cuts = [
    null,
    Uint8Array.of(0),
    ...[0, 255].map((byte) => new Uint8Array(LIMITS.storedKeyBytes).fill(byte)),
  ];
  for (const subject of Object.values(ENGINES)) {
    const world = simulatedWorld(1);
    const engine = await world.settle(subject.open(world.place()));
    await world.settle(
      engine.write([...HELD, { partition: 0, key: Uint8Array.of(1), record: Uint8Array.of(9) }]),
    );
    await world.settle(engine.compact());
    const side = await TestSide.open(engine);
    for (const after of cuts) {
      for (const upTo of cuts) {
        const page = await world.settle(
          side.ask("treeKeys", { ...HERE, after, upTo, limit: Number.MAX_SAFE_INTEGER }),
        );
        assertEquals(page.ok, true, subject.name);
      }
    }
    await world.settle(engine.close());
  }
});
