/** Turns the stored bytes and the ring into a picture of the cluster, with the product's own functions. */

import { digestOf } from "../../../../actors/dynamo/merkle/digest.ts";
import { objectHash } from "../../../../actors/dynamo/object/hash.ts";
import { includes } from "../../../../actors/dynamo/object/merge.ts";
import type { Sibling, StoredObject } from "../../../../actors/dynamo/object/object.ts";
import type { Dot } from "../../../../actors/dynamo/object/version_vector.ts";
import { fallbacksOf } from "../../../../actors/dynamo/ring/preference_list.ts";
import { decodeUtf8, encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { isRewriteMarker } from "../../lab/markers.ts";
import type { ClusterSnapshot, CopySnapshot, MerkleBranch } from "./views.ts";
import { partitionOfKey, type PlaygroundWorld } from "./world.ts";

/** The levels of a drawn hash tree below its root. */
export const TREE_DEPTH = 2;

export function takeSnapshot(world: PlaygroundWorld, key: string): ClusterSnapshot {
  const { ring, names } = world;
  const partition = partitionOfKey(key);
  const owners = world.ownersOf(partition);
  const stores = world.nodes.map((name) => {
    const observer = world.observer(name);
    return {
      name,
      records: observer.records(partition),
      object: observer.object(key),
      hints: observer.hints(key),
    };
  });
  const objects = world.objectsOf(key);
  const keys = [...new Set([key, ...stores.flatMap(({ records }) => [...records.keys()])])].sort();
  return {
    atMs: world.simulation.now(),
    key,
    partition,
    owners,
    fallbacks: fallbacksOf(ring, partition).map((id) => names.get(id)!),
    ring: world.tiles,
    nodes: stores.map(({ name, records, object, hints }) => ({
      name,
      state: world.stateOf(name),
      isCutOff: world.cutOff.has(name),
      doubt: world.observer(name).doubt(partition),
      copy: object && describeCopy(object, names),
      isStale: owners.includes(name) && objects.some((other) => object === null || !includes(object, other)),
      hints: hints.map(({ target, object }) => ({ target, ...describeCopy(object, names) })),
      tree: owners.includes(name) ? buildTree(keys, records, TREE_DEPTH) : null,
      actors: world.observer(name).actors(),
    })),
  };
}

export function versionIdOf({ dot: { writerId, counter } }: Pick<Sibling, "dot">): string {
  return `${writerId}:${counter}`;
}

function describeCopy({ siblings, vector }: StoredObject, names: ReadonlyMap<string, string>): CopySnapshot {
  // A writer id that belongs to no store is a retry marker, which a resent write leaves in the version vector.
  const describeDot = ({ writerId, counter }: Dot) => `${names.get(writerId) ?? "retry"}:${counter}`;
  return {
    siblings: siblings.map(({ tombstone, value, dot }) => ({
      value: tombstone ? null : decodeUtf8(value),
      id: versionIdOf({ dot }),
      dot: describeDot(dot),
    })),
    vector: vector.filter((dot) => !isRewriteMarker(dot)).map(describeDot).sort(),
  };
}

/**
 * Builds a Merkle tree for display. It uses the same digests as anti-entropy, but smaller key ranges: a real leaf
 * covers about 32 keys.
 */
function buildTree(keys: string[], records: ReadonlyMap<string, Uint8Array>, depth: number): MerkleBranch {
  const { low } = digestOf(
    keys.filter((text) => records.has(text)).map((text) => {
      const key = encodeUtf8(text);
      return { key, hash: objectHash(key, records.get(text)!) };
    }),
  );
  const middle = Math.ceil(keys.length / 2);
  const halves = depth > 0 && keys.length > 1 ? [keys.slice(0, middle), keys.slice(middle)] : [];
  const hash = (low >>> 0).toString(16).padStart(8, "0");
  return { hash, keys, children: halves.map((half) => buildTree(half, records, depth - 1)) };
}
