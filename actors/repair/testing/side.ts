/**
 * A replica for tests of exchanges: a storage engine in memory and its hash trees, without a node.
 *
 * @module
 */

import { Sender } from "../../replica_store/sender.ts";
import { AskError, type Body, type Reply } from "../../runtime/messages.ts";
import { encodeUtf8, equalBytes } from "../../../storage/util/bytes.ts";
import { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { fake } from "../../runtime/testing/fake.ts";
import { assert } from "../../../storage/util/testing/assert.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { createVersion } from "../../dynamo/object/object.ts";
import { merge } from "../../dynamo/object/merge.ts";
import { decodeObject, encodeObject } from "../../dynamo/object/codec.ts";
import type { EncodedObject } from "../../dynamo/object/ids.ts";
import { LocalRecords } from "../../replica_store/local_records.ts";
import { Records } from "../../replica_store/records.ts";
import type { MergeAnswer, TreeProtocol } from "../../messages/tree_protocol.ts";
import { Trees } from "../../replica_store/trees.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { openMemoryEngine } from "../../../storage/memory/engine.ts";
import type { Side } from "../exchange.ts";

/** The error of a request that a replica has not answered. */
export const NO_ANSWER = new AskError("timeout", { node: "n", actor: "replica_store" }, "treeKeys");

/** A replica that answers the messages of an exchange. */
export class TestSide implements Side {
  /** The hash trees. */
  readonly trees: Trees;
  /** The storage engine. */
  readonly engine: Engine;
  /** The kinds of all messages that arrived. */
  readonly asked: string[] = [];
  /** Called for every message before it is answered. */
  onAsk: (kind: string) => void | Promise<void> = () => {};

  private constructor(engine: Engine, leafKeys?: number) {
    const { clock, log } = fake().environment;
    const records = new Records(engine, log, clock);
    this.engine = engine;
    this.trees = new Trees({
      leafKeys,
      records,
      wake: () => {},
      onMet: () => true,
      local: new LocalRecords(records),
    });
  }

  /** Creates a replica, empty or with the data of an engine. */
  static async open(engine?: Engine, leafKeys?: number): Promise<TestSide> {
    const environment = new Simulation({ seed: 1 }).environment("n");
    const options = { ...environment, directory: "d", persist: false, sync: "always" as const };
    return new TestSide(engine ?? await openMemoryEngine(options), leafKeys);
  }

  /** Merges an object into the one that is stored for a key. */
  write(partition: number, key: Uint8Array, object: EncodedObject): void {
    const before = this.read(partition, key);
    const after = before === null ? object : encodeObject(merge(decodeObject(before), decodeObject(object)));
    if (before !== null && equalBytes(before, after)) return;
    void this.trees.write([{ partition, key, before, record: after }]);
  }

  /** The object stored for a key. Null if there is none. */
  read(partition: number, key: Uint8Array): EncodedObject | null {
    return this.engine.get(partition, key) as EncodedObject | null;
  }

  /** Rebuilds the hash trees until all are complete. */
  rebuildTrees(): void {
    while (this.trees.rebuildSlice() === "more");
  }

  /** See {@link Side}. */
  async ask<K extends keyof TreeProtocol & string>(
    kind: K,
    body: Body<TreeProtocol, K>,
  ): Promise<Reply<TreeProtocol, K>> {
    this.asked.push(kind);
    await this.onAsk(kind);
    const { trees } = this;
    const answers: { readonly [K in keyof TreeProtocol]: (body: TreeProtocol[K][0]) => unknown } = {
      treeRoots: ({ partitions }) => ({
        ok: true,
        digests: partitions.map((partition) => trees.root(partition)),
      }),
      treeChunks: (partitionRange) => trees.chunks(partitionRange, partitionRange.limit),
      treeDigests: ({ partition, cuts }) => trees.digests(partition, cuts),
      listPartitions: () => assert(false, "an exchange lists no keys for clients"),
      treeKeys: (partitionRange) => new Sender(trees).keys(partitionRange, 0),
      treeObjects: ({ partition, keys }) => trees.objects(partition, keys, 0),
      treeMerge: ({ partition, entries }): MergeAnswer => {
        for (const { key, object } of entries) this.write(partition, key, object);
        return "taken";
      },
      rebuildSlice: () => trees.rebuildSlice(),
    };
    return await answers[kind](body as never) as Reply<TreeProtocol, K>;
  }
}

/** Creates an object with one version. Equal arguments give equal objects. */
export function objectOf(actor: number, counter: number, text = `${actor} ${counter}`): EncodedObject {
  const value = encodeUtf8(text);
  const outcome = createVersion(null, {
    context: [],
    value,
    crc32c: crc32c(value),
    requestId: `${actor}${`${counter}`.padStart(16, "0")}`.padStart(32, "0"),
    wallMs: 1,
    dot: { writerId: `${actor}`.padStart(32, "0"), counter },
  });
  assert(outcome.ok);
  return encodeObject(outcome.object).slice();
}
