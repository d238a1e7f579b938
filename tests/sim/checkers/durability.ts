/**
 * Checks at the moment of each acknowledgement whether it is true.
 *
 * Naive attempt: cut the power now and then, and look for missing writes afterwards. If a write was acknowledged
 * too early, this shows it only if the power fails within the next millisecond. Instead, this module compares every
 * acknowledgement with the contents of the simulated disks, whether the power fails or not:
 *
 * - When an engine says that a record is durable, the disk must hold it until another record replaces it: in one
 *   file, and completely synced.
 * - When a client hears that its write was acknowledged, at least W nodes must have said that a record with its
 *   value is durable. If each machine is a zone, these nodes must be on W machines.
 *
 * The disks are searched for the exact bytes of a record. So engines must not compress them.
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

/** A store of a node. */
interface Place {
  /** The disk of the store. */
  readonly disk: () => SimulatedDisk | null;
  /** The directory of the store on the disk. */
  readonly directory: string;
  /** The index of the node. */
  readonly index: number;
}

/** The last write of a key in a store. */
interface Kept {
  readonly key: string;
  readonly record: Uint8Array;
  isDurable: boolean;
  /** The place of the record on the disk at the last check. */
  found: Found | null;
}

/** Watches the stores of all nodes, and checks their acknowledgements. */
export class Durability {
  /** The acknowledgements that were not true. */
  readonly violations: Violation[] = [];
  /** All records that were ever durable, by key and node. */
  readonly #records = new Map<string, Map<number, Uint8Array[]>>();
  /** The stores of all nodes, by directory and node. */
  readonly #places = new Map<string, Place>();
  readonly #members: number;

  /**
   * @param members the number of members: no write can have more copies
   * @param hosts the host of each node, if the copies on one host count as one
   */
  constructor(members: number, readonly hosts: readonly string[] = []) {
    this.#members = members;
  }

  /** Return an engine that does the same and is watched from now on. */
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
      newest.delete(name); // report it only once
    }
  }

  /** Check a write that a client was told has succeeded. `operations`: all calls of clients so far. */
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
    // A write that was under way during a power cut may have reached the disk all the same (1800801279).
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

/** Whether another write may have replaced this one before it reached all replicas. Then they need not store it. */
function mayReplace(other: ClientOperation, { id, key, startMs }: ClientOperation): boolean {
  const isOver = other.outcome === "ok" || other.outcome === "failed";
  return other.id !== id && other.key === key && other.kind !== "get" &&
    (other.context !== null || other.asked > 0) && !(isOver && other.endMs <= startMs);
}

/** Find a file with these bytes. `last`: an earlier result, which is tried first. */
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
