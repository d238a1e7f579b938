/**
 * A very simple engine: a Map and a journal. It shows that a journal is all that an engine needs. It can also have
 * bugs, which the conformance suite must find.
 *
 * @module
 */

import { compareBytes, equalBytes, fromHex, toHex } from "../util/bytes.ts";
import type { Disk } from "../env/environment.ts";
import { LIMITS } from "../util/limits.ts";
import {
  type Change,
  type Engine,
  EngineError,
  type Entry,
  HEAD_BYTES,
  type ScanOptions,
  type ScanPage,
} from "../engine/engine.ts";
import { type Journal, openJournal } from "../journal/journal.ts";
import type { EngineLocation, EngineSubject } from "./subject.ts";

/** A bug of the engine, or none. */
export type EngineBug =
  | "none"
  | "acknowledges writes before the sync"
  | "loses a record while cleaning"
  | "removes old files before their copies are durable"
  | "forgets to write removals"
  | "loses the store id while cleaning"
  | "creates a new store id at every start"
  | "splits batches of writes"
  | "accepts writes after a failed sync"
  | "acknowledges writes on a full disk"
  | "never recovers from a full disk"
  | "treats a failed read as a missing key"
  | "restores keys that are removed during a compaction"
  | "never removes dead records"
  | "restarts a scan whose last key was removed"
  | "mixes two states in one page of a scan"
  | "counts removed keys"
  | "shares its files with a copy"
  | "never syncs a copy";

/** The engine with one bug, for the conformance suite. */
export function naiveEngine(bug: EngineBug): EngineSubject {
  return {
    name: bug === "none" ? "naive engine" : `naive (${bug})`,
    files: { segment: /\.seg(\.tmp)?$/ },
    async open(place: EngineLocation) {
      const sync = bug === "acknowledges writes before the sync" ? "never" : "always";
      const keys = new Map<string, Uint8Array>();
      let id = "";
      const journal = await openJournal({ ...place, sync, segmentBytes: 2048 }, ({ type, payload }) => {
        if (type === STORE_ID_RECORD) {
          id = toHex(payload);
          return true;
        }
        const text = new TextDecoder().decode(payload);
        for (const [name, hex] of JSON.parse(text)) apply(keys, name, hex);
        return true;
      });
      if (id === "" || bug === "creates a new store id at every start") {
        id = toHex(place.random.bytes(16));
        journal.append(STORE_ID_RECORD, [fromHex(id)!]);
        await journal.sync().catch(async (error) => {
          await journal.close().catch(() => {});
          throw error;
        });
      }
      return new NaiveEngine(id, journal, keys, bug, place);
    },
  };
}

const STORE_ID_RECORD = 2;

type Named = readonly [name: string, hex: string | null];

function apply(keys: Map<string, Uint8Array>, name: string, hex: string | null): void {
  if (hex === null) keys.delete(name);
  else keys.set(name, fromHex(hex)!);
}

function readWhole(disk: Disk, path: string): Uint8Array {
  const file = disk.open(path);
  const bytes = new Uint8Array(file.size());
  file.read(bytes, 0);
  return bytes;
}

class NaiveEngine implements Engine {
  readonly damageAtOpen;
  #cleaning: Promise<void> | null = null;
  #closed = false;
  #wasFull = false;
  #removed = 0;

  constructor(
    readonly storeId: string,
    readonly journal: Journal,
    readonly keys: Map<string, Uint8Array>,
    readonly bug: EngineBug,
    readonly place: EngineLocation,
  ) {
    this.damageAtOpen = journal.damageAtOpen;
  }

  write(changes: readonly Change[]): Promise<void> {
    this.#check();
    for (const { partition, key } of changes) {
      const isKey = key.length > 0 && key.length <= LIMITS.storedKeyBytes;
      if (!isKey || partition < 0 || partition > 65535) throw new RangeError("out of bounds");
    }
    return this.#write(changes.map((change) => {
      return [`${change.partition}/${toHex(change.key)}`, change.record && toHex(change.record)] as const;
    }));
  }

  #write(named: readonly Named[]): Promise<void> {
    const { bug } = this;
    const written = bug === "forgets to write removals" ? named.filter(([, hex]) => hex !== null) : named;
    let durable: Promise<void> = Promise.resolve();
    if (bug === "splits batches of writes") { for (const entry of written) durable = this.#append([entry]); }
    else durable = this.#append(written);
    for (const [name, hex] of named) apply(this.keys, name, hex);
    this.#removed += named.filter(([, hex]) => hex === null).length;
    const isLong = this.journal.sizeBytes > 8192 && bug !== "never removes dead records";
    if (isLong) this.#cleaning ??= this.#clean().finally(() => this.#cleaning = null);
    if (bug === "never recovers from a full disk") durable.catch(() => this.#wasFull = true);
    if (bug !== "acknowledges writes on a full disk") return durable;
    return durable.catch((error) => {
      if (error.code !== "full") throw error;
    });
  }

  #append(named: readonly Named[]): Promise<void> {
    if (this.bug === "accepts writes after a failed sync" && this.journal.refusal) return Promise.resolve();
    if (this.bug === "never recovers from a full disk" && this.#wasFull) {
      throw new EngineError("full", "full: once and for all");
    }
    return this.journal.append(1, [new TextEncoder().encode(JSON.stringify(named))]);
  }

  async #clean(): Promise<void> {
    try {
      this.journal.seal();
      this.#append([]);
      const first = this.journal.segment;
      if (this.bug !== "loses the store id while cleaning") {
        this.journal.append(STORE_ID_RECORD, [fromHex(this.storeId)!]);
      }
      let count = 0;
      const names = [...this.keys.keys()];
      const records = new Map(this.keys);
      const restoresRemoved = this.bug === "restores keys that are removed during a compaction";
      if (restoresRemoved) await this.journal.sync();
      for (const name of names) {
        if (this.bug === "loses a record while cleaning" && ++count % 5 === 0) continue;
        const current = (restoresRemoved ? records : this.keys).get(name);
        if (current) this.#append([[name, toHex(current)]]);
      }
      if (this.bug !== "removes old files before their copies are durable") await this.journal.sync();
      await this.journal.removeBefore(first);
    } catch {
      // The journal refuses appends. All old records are still there.
    }
  }

  get(partition: number, key: Uint8Array): Uint8Array | null {
    this.#check();
    if (this.bug === "treats a failed read as a missing key" && !this.#reads()) return null;
    return this.keys.get(`${partition}/${toHex(key)}`) ?? null;
  }

  /** Whether the disk can be read. */
  #reads(): boolean {
    const { disk, directory } = this.place;
    try {
      disk.open(`${directory}/lock`).read(new Uint8Array(1), 0);
      return true;
    } catch {
      return false;
    }
  }

  whyFailing(): null {
    return null;
  }

  reclaim(): Promise<void> {
    return Promise.resolve();
  }

  scan(options: ScanOptions): ScanPage {
    this.#check();
    const entries = this.#entries(options.partition);
    if (this.bug !== "mixes two states in one page of a scan") return this.#page(entries, options);
    // Stands for a scan that continues after a prefetch. Histories await such scans (`prefetching.ts`).
    return Promise.resolve().then(() => {
      const later = this.#entries(options.partition);
      return this.#page([...entries.slice(0, 2), ...later.slice(2)], options);
    }) as unknown as ScanPage;
  }

  #page(
    held: readonly Entry[],
    { after, upTo, reverse, headsOnly, limit, limitBytes }: ScanOptions,
  ): ScanPage {
    const compare = (a: Uint8Array, b: Uint8Array) => reverse ? compareBytes(b, a) : compareBytes(a, b);
    const all = (reverse ? held.toReversed() : held).filter(({ key }) => !upTo || compare(key, upTo) <= 0)
      .map(({ key, record }) => ({ key, record: headsOnly ? record.subarray(0, HEAD_BYTES) : record }));
    const isThere = this.bug === "restarts a scan whose last key was removed";
    const at = isThere && after
      ? 1 + all.findIndex(({ key }) => equalBytes(key, after))
      : all.filter(({ key }) => after && compare(key, after) <= 0).length;
    const entries: Entry[] = [];
    let sizeBytes = 0;
    for (const entry of all.slice(at, at + limit)) {
      sizeBytes += entry.key.length + entry.record.length;
      if (entries.length > 0 && sizeBytes > limitBytes) break;
      entries.push(entry);
    }
    return { entries, done: at + entries.length === all.length };
  }

  #entries(partition: number): Entry[] {
    const entries: Entry[] = [];
    for (const [name, record] of this.keys) {
      const [p, hex] = name.split("/");
      if (Number(p) === partition) entries.push({ key: fromHex(hex!)!, record });
    }
    return entries.sort((a, b) => compareBytes(a.key, b.key));
  }

  partitions(): number[] {
    this.#check();
    return [...new Set([...this.keys.keys()].map((name) => parseInt(name)))].sort((a, b) => a - b);
  }

  count(partition: number): number {
    this.#check();
    const removed = this.bug === "counts removed keys" ? this.#removed : 0;
    return this.#entries(partition).length + removed;
  }

  async dropPartition(partition: number): Promise<void> {
    await this.write(this.#entries(partition).map(({ key }) => ({ partition, key, record: null })));
  }

  async sync(): Promise<void> {
    this.#check();
    await this.journal.sync();
  }

  async compact(onProgress: (fraction: number) => void = () => {}): Promise<void> {
    this.#check();
    await this.#cleaning;
    if (this.bug !== "never removes dead records") {
      await (this.#cleaning = this.#clean().finally(() => this.#cleaning = null));
    }
    onProgress(1);
  }

  stats() {
    let liveBytes = 0;
    for (const [name, record] of this.keys) liveBytes += name.split("/")[1]!.length / 2 + record.length;
    return {
      engine: "naive",
      keys: this.keys.size,
      liveBytes,
      diskBytes: this.journal.sizeBytes,
      deadBytes: 0,
      files: this.journal.files,
      isThrottled: false,
      compactionDebtBytes: 0,
      damagedFiles: 0,
      writesPerSync: this.journal.recordsPerSync,
      refusing: this.journal.refusal?.message ?? null,
    };
  }

  async verify(onProgress?: (fraction: number) => void) {
    this.#check();
    return await this.journal.verify(onProgress);
  }

  async copyTo(directory: string, onProgress?: (fraction: number) => void): Promise<void> {
    this.#check();
    const { disk } = this.place;
    const shared = this.bug === "shares its files with a copy";
    if (!shared && this.bug !== "never syncs a copy") {
      return await this.journal.copyTo(directory, onProgress);
    }
    if (disk.exists(directory)) throw new EngineError("io", "exists");
    disk.makeDirectory(directory);
    for (const name of disk.list(this.place.directory)) {
      const [from, to] = [`${this.place.directory}/${name}`, `${directory}/${name}`];
      if (shared) disk.link(from, to);
      else disk.open(to, { write: true, create: true }).write(readWhole(disk, from), 0);
    }
    onProgress?.(1);
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#cleaning;
    await this.journal.close();
  }

  #check(): void {
    if (this.#closed) throw new EngineError("closed", "closed");
  }
}
