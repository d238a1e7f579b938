/** Naive solutions that several experiments use: nodes that repair nothing, and nodes that trust their clocks. */

import { ReadQuorum } from "../../../actors/dynamo/quorum/read_quorum.ts";
import { compareDots } from "../../../actors/dynamo/object/version_vector.ts";
import { decodeObject, encodeObject } from "../../../actors/dynamo/object/codec.ts";
import type { StoredObject } from "../../../actors/dynamo/object/object.ts";
import { choice } from "../../common/kinds.ts";
import { type Flag, optional } from "../../common/flags.ts";
import { VersionCreator } from "../../../actors/replica_store/version_creator.ts";
import type { Change } from "../../../storage/engine/engine.ts";
import { isLocal } from "../../../storage/engine/local.ts";
import { openEngine } from "../../../storage/open.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import { replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import type { Solution } from "./lab.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";

/** How the nodes of a solution differ from denamo. */
type Changes = Pick<Solution, "internals" | "substitute">;

/** Reads find old copies, but do not repair them. */
function skipReadRepair(): void {
  replaceMethod(ReadQuorum.prototype, "repairs", () => () => []);
}

/** Nothing repairs old copies. */
export const NO_REPAIR: Changes = {
  substitute() {
    skipReadRepair();
    stopAntiEntropy();
  },
};

const SWITCHES = {
  "read-repair": { substitute: skipReadRepair },
  "anti-entropy": { substitute: stopAntiEntropy },
  repair: NO_REPAIR,
} as const;

/** A mechanism that can be switched off. */
export type Mechanism = keyof typeof SWITCHES;

/** The setting `--without`. */
export const WITHOUT: Flag<Mechanism | undefined> = optional(
  choice("read-repair", "anti-entropy", "repair"),
  "Disable read repair, anti-entropy, or both (repair)",
);

/** The changes that switch this mechanism off. */
export function without(mechanism: Mechanism | undefined): Changes {
  return mechanism === undefined ? {} : SWITCHES[mechanism];
}

/** The time at which an object was written, by the clock of the node that accepted the write. */
function timeOf({ siblings }: StoredObject): number {
  return Math.max(...siblings.map(({ wallMs }) => wallMs));
}

/** Returns the object with the later timestamp. Ties are broken by the dots, so that all nodes make the same choice. */
function latest(a: StoredObject, b: StoredObject): StoredObject {
  const order = timeOf(b) - timeOf(a) || compareDots(b.siblings[0]!.dot, a.siblings[0]!.dot);
  return order > 0 ? b : a;
}

/** Makes reads return only the reply with the latest timestamp (last write wins). */
function readLatestReply(): void {
  const replies = new WeakMap<ReadQuorum, StoredObject>();
  replaceMethod(ReadQuorum.prototype, "add", (add) =>
    function (this: ReadQuorum, replica, answer) {
      add.call(this, replica, answer);
      if (!answer.ok || answer.object === null) return;
      const object = decodeObject(answer.object);
      replies.set(this, latest(replies.get(this) ?? object, object));
    });
  replaceMethod(ReadQuorum.prototype, "response", () =>
    function (this: ReadQuorum) {
      return replies.get(this) ?? null;
    });
}

/**
 * Makes stores create each version as if its key were new, ignoring the writer's context, and timestamp it with the
 * node's own clock. (Normally denamo uses the cluster's clock, and keeps each timestamp later than those of older
 * versions.)
 */
function ignoreOlderVersions(): void {
  replaceMethod(
    VersionCreator.prototype,
    "create",
    (create) =>
      function (this: VersionCreator, body, storage) {
        Object.assign(this.options, { wallMs: () => this.options.clock.wall() });
        const unaware = { ...body, context: null, afterMs: undefined };
        return create.call(this, unaware, { ...storage, read: () => null });
      },
  );
}

/**
 * Opens a last-write-wins engine: of the stored and the incoming values, it keeps the one with the latest timestamp.
 */
const openKeepingLatest: typeof openEngine = async (name, options) => {
  const engine = await openEngine(name, options);
  const keepLatest = (change: Change): Change => {
    if (change.record === null || isLocal(change.partition)) return change;
    const held = engine.get(change.partition, change.key) ?? change.record;
    const values = [held, change.record].flatMap((record) => decodeObject(record).siblings);
    const objects = values.map((sibling): StoredObject => ({ vector: [sibling.dot], siblings: [sibling] }));
    return { ...change, record: encodeObject(objects.reduce(latest)) };
  };
  return withChanges(engine, { write: (changes) => engine.write(changes.map(keepLatest)) });
};

/** Replicas keep only the value with the latest time. Nothing is repaired. */
export const LATEST_TIME: Changes = {
  internals: opening("data", openKeepingLatest),
  substitute() {
    skipReadRepair();
    stopAntiEntropy();
    readLatestReply();
    ignoreOlderVersions();
  },
};
