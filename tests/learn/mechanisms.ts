/** Naive solutions that several experiments use: nodes that repair nothing, and nodes that trust their clocks. */

import { ReadQuorum } from "../../actors/dynamo/quorum/read_quorum.ts";
import { compareDots } from "../../actors/dynamo/object/version_vector.ts";
import { decodeObject } from "../../actors/dynamo/object/codec.ts";
import { createVersion, type StoredObject } from "../../actors/dynamo/object/object.ts";
import { choice } from "../../cli/common/kinds.ts";
import { type Flag, optional } from "../../cli/common/flags.ts";
import { substituteMethod } from "../../storage/util/testing/substitute.ts";
import type { Solution } from "./lab.ts";

/** How the nodes of a solution differ from denamo. */
type Changes = Pick<Solution, "cores" | "substitute">;

/** Reads find old copies, but do not repair them. */
function skipReadRepair(): void {
  substituteMethod(ReadQuorum.prototype, "repairs", () => () => []);
}

/** Nodes do not compare their copies. */
const NO_ANTI_ENTROPY = { cores: { antiEntropy: { choosePartners: () => [] } } };

/** Nothing repairs old copies. */
export const NO_REPAIR: Changes = { ...NO_ANTI_ENTROPY, substitute: skipReadRepair };

const SWITCHES = {
  "read-repair": { substitute: skipReadRepair },
  "anti-entropy": NO_ANTI_ENTROPY,
  repair: NO_REPAIR,
} as const;

/** A mechanism that can be switched off. */
export type Mechanism = keyof typeof SWITCHES;

/** The setting `--without`. */
export const WITHOUT: Flag<Mechanism | undefined> = optional(
  choice("read-repair", "anti-entropy", "repair"),
  "Switch off read repair, anti-entropy, or both (repair)",
);

/** The changes that switch this mechanism off. */
export function without(mechanism: Mechanism | undefined): Changes {
  return mechanism === undefined ? {} : SWITCHES[mechanism];
}

/** The time at which an object was written, by the clock of the node that took the write. */
function timeOf({ siblings }: StoredObject): number {
  return Math.max(...siblings.map(({ wallMs }) => wallMs));
}

/** The object with the later time. If both have the same time, their dots decide, so that all nodes choose alike. */
function latest(a: StoredObject, b: StoredObject): StoredObject {
  const order = timeOf(b) - timeOf(a) || compareDots(b.siblings[0]!.dot, a.siblings[0]!.dot);
  return order > 0 ? b : a;
}

/** Reads return the answer with the latest time. */
function readLatestReply(): void {
  const replies = new WeakMap<ReadQuorum, StoredObject>();
  substituteMethod(ReadQuorum.prototype, "add", (add) =>
    function (this: ReadQuorum, replica, answer) {
      add.call(this, replica, answer);
      if (!answer.ok || answer.object === null) return;
      const object = decodeObject(answer.object);
      replies.set(this, latest(replies.get(this) ?? object, object));
    });
  substituteMethod(ReadQuorum.prototype, "response", () =>
    function (this: ReadQuorum) {
      return replies.get(this) ?? null;
    });
}

/**
 * Replaces the value of a key if the new one has a later time, whatever its writer has seen. The new version gets the
 * time on the node's clock. (denamo takes care that this time is later than the times of older versions.)
 */
function overwrite(...[local, write]: Parameters<typeof createVersion>): ReturnType<typeof createVersion> {
  const created = createVersion(local, { ...write, context: local?.vector ?? [] });
  if (!created.ok) return created;
  const siblings = created.object.siblings.map((one) => ({ ...one, wallMs: write.wallMs }));
  const object = { ...created.object, siblings };
  return { ...created, object: local === null ? object : latest(local, object) };
}

/** Replicas keep only the value with the latest time. Nothing is repaired. */
export const LATEST_TIME: Changes = {
  cores: { ...NO_ANTI_ENTROPY.cores, replicaStore: { merge: latest, createVersion: overwrite } },
  substitute() {
    skipReadRepair();
    readLatestReply();
  },
};
