/**
 * Checks, at the moment of each acknowledgement, that the acknowledged write really is durable.
 *
 * The naive approach is to cut the power now and then, and to look for missing writes afterwards. That detects a
 * premature acknowledgement only if the power fails within the next millisecond. Instead, this module compares every
 * acknowledgement with the contents of the simulated disks, whether the power fails or not:
 *
 * - Once a storage engine reports a record as durable, the disk must hold that record, in one file and fully synced,
 *   until another record replaces it.
 * - When a client receives the acknowledgement of a write, at least W nodes must have reported a record with its value
 *   as durable. If each machine is a zone, these nodes must be on W different machines.
 *
 * The checker searches the disks for the exact bytes of a record, so engines must not compress records.
 */

import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import type { SimulatedDisk } from "../../../storage/env/simulated/disk.ts";
import type { Change, Engine } from "../../../storage/engine/engine.ts";
import { isLocal } from "../../../storage/engine/local.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import type { Violation } from "./checkers.ts";
import { type ClientOperation, describe } from "./history.ts";

/** A place on a disk where some bytes were found. */
interface Found {
  /** The path of the file. */
  readonly path: string;
  /** The position in the file, in bytes. */
  readonly position: number;
}

/** Identifies one store of a node, and where it keeps its files. */
interface Place {
  /** Returns the simulated disk that holds the store's files, or null if there is none. */
  readonly disk: () => SimulatedDisk | null;
  /** The directory of the store on the disk. */
  readonly directory: string;
  /** The index of the node. */
  readonly index: number;
}

/** The most recent record that a store wrote for a key. */
interface Kept {
  readonly key: string;
  readonly record: Uint8Array;
  isDurable: boolean;
  /** Where the previous check found the record on the disk. The next check looks there first. */
  found: Found | null;
}

/** Watches the stores of all nodes, and checks their acknowledgements. */
export class Durability {
  /** One violation for each acknowledgement of data that was not durable. */
  readonly violations: Violation[] = [];
  /** All records that were ever durable, by key and node. */
  readonly #records = new Map<string, Map<number, Uint8Array[]>>();
  /** The stores of all nodes, by directory and node. */
  readonly #places = new Map<string, Place>();
  readonly #members: number;

  /**
   * @param members the number of members, which limits how many copies a write can have
   * @param hosts the host of each node; if given, several copies on the same host count as one
   */
  constructor(members: number, readonly hosts: readonly string[] = []) {
    this.#members = members;
  }

  /** Wraps a storage engine, so that the disk is checked whenever the engine reports a write as durable. */
  watch(engine: Engine, place: Place): Engine {
    this.#places.set(`${place.directory} ${place.index}`, place);
    const newest = new Map<string, Kept>();
    const write = (changes: readonly Change[]) => {
      const durable = engine.write(changes);
      const written = changes.flatMap(({ partition, key, record }): Kept[] => {
        if (isLocal(partition)) return [];
        const name = `${partition} ${decodeUtf8(key)}`;
        newest.delete(name);
        if (record === null) return [];
        const kept = { key: decodeUtf8(key), record, isDurable: false, found: null };
        newest.set(name, kept);
        return [kept];
      });
      durable.then(() => {
        for (const kept of written) this.#onDurable(kept, place);
        this.#check(newest, place);
      }, () => {});
      return durable;
    };
    return withChanges(engine, { write });
  }

  #onDurable(kept: Kept, { index }: Place): void {
    kept.isDurable = true;
    const nodes = this.#records.get(kept.key) ?? new Map<number, Uint8Array[]>();
    this.#records.set(kept.key, nodes.set(index, [...nodes.get(index) ?? [], kept.record]));
  }

  /** Check that the disk holds every record that is durable and was not replaced. */
  #check(newest: Map<string, Kept>, { disk, directory, index }: Place): void {
    const device = disk();
    if (device === null) return;
    const files = device.durableFiles(directory);
    for (const [name, kept] of newest) {
      const { key, record, isDurable } = kept;
      if (!isDurable) continue;
      kept.found = find(files, record, kept.found);
      if (kept.found !== null) continue;
      const detail = `node${index + 1}: ${record.length} bytes of ${key} in ${directory}`;
      this.violations.push({ sentence: 1, checker: "a durable record is not on the disk", detail, key });
      newest.delete(name); // report each missing record only once
    }
  }

  /** Checks that a write which was just acknowledged is durable on W machines. `operations` lists all calls so far. */
  onAcknowledged(operation: ClientOperation, operations: readonly ClientOperation[]): void {
    const { key, value } = operation;
    const quorum = Math.min(operation.quorum, this.#members);
    if (value === null || operations.some((other) => mayReplace(other, operation))) return;
    const bytes = encodeUtf8(value);
    const nodes = [...this.#records.get(key) ?? []];
    const copies = new Set(
      nodes.filter(([, records]) => records.some((record) => lastIndexOfBytes(record, bytes) >= 0)).map((
        [index],
      ) => this.hosts[index] ?? index),
    );
    if (copies.size >= quorum) return;
    // Also search the disks: a write that was in flight during a power cut may be durable although its engine never
    // reported that.
    for (const { disk, directory, index } of this.#places.values()) {
      if (find(disk()?.durableFiles(directory) ?? new Map(), bytes)) copies.add(this.hosts[index] ?? index);
    }
    if (copies.size >= quorum) return;
    const detail = `${describe(operation)}: durable on ${copies.size} machines of ${quorum}`;
    this.violations.push({
      sentence: 1,
      checker: "a write was acknowledged before it was durable",
      detail,
      key,
    });
  }
}

/**
 * Whether `other` may have replaced the given write while that write was still on its way to the replicas. In that case
 * the replicas need not store the replaced value.
 */
function mayReplace(other: ClientOperation, { id, key, startMs }: ClientOperation): boolean {
  const isOver = other.outcome === "ok" || other.outcome === "failed";
  return other.id !== id && other.key === key && other.kind !== "get" &&
    (other.context !== null || other.asked > 0) && !(isOver && other.endMs <= startMs);
}

/** Finds a file that contains `bytes`. `last` is the result of an earlier search, and is tried first. */
function find(
  files: ReadonlyMap<string, Uint8Array>,
  bytes: Uint8Array,
  last: Found | null = null,
): Found | null {
  const before = last && files.get(last.path);
  if (before && standsAt(before, bytes, last.position)) return last;
  for (const path of [...files.keys()].sort().reverse()) {
    const position = lastIndexOfBytes(files.get(path)!, bytes);
    if (position >= 0) return { path, position };
  }
  return null;
}

/** The last position of `part` in `whole`; -1 if it does not occur. */
function lastIndexOfBytes(whole: Uint8Array, part: Uint8Array): number {
  const [first] = part;
  if (first === undefined) return whole.length;
  for (let at = whole.length - part.length; at >= 0; at--) {
    at = whole.lastIndexOf(first, at);
    if (at < 0 || standsAt(whole, part, at)) return at;
  }
  return -1;
}

function standsAt(whole: Uint8Array, part: Uint8Array, at: number): boolean {
  let same = 0;
  while (same < part.length && whole[at + same] === part[same]) same++;
  return same === part.length;
}
