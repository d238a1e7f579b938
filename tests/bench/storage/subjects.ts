/**
 * The stores that `deno task bench storage` compares, behind one small interface: denamo's engines, LevelDB and
 * SQLite.
 */

import { DatabaseSync } from "node:sqlite";
import { realEnvironment } from "../../../net/sockets/real_environment.ts";
import { writePatiently } from "../../../storage/testing/patient_write.ts";
import type { Engine, Entry } from "../../../storage/engine/engine.ts";
import { RealClock } from "../../../storage/env/real/clock.ts";
import { openEngine } from "../../../storage/open.ts";
import { counted } from "../../../storage/testing/counted.ts";

/** A key and its value. */
export type Pair = readonly [key: Uint8Array, value: Uint8Array];

/** A store to measure. */
export interface Subject {
  /** Write all pairs or none. They are synced if the store was opened so. */
  write(pairs: readonly Pair[]): Promise<unknown> | void;
  /** Write one pair, at the same time as others. */
  put(pair: Pair): Promise<unknown>;
  /** The length of a value; null when the key is missing. */
  get(key: Uint8Array): number | null;
  /** Read everything. Returns the number of keys. */
  scan(): Promise<number>;
  /** Close the store. */
  close(): Promise<void>;
  /** More figures, by name. */
  notes(): Record<string, number>;
}

/** The names of the stores. */
export const SUBJECTS = ["memory", "bitcask", "lsm", "classic-level", "sqlite"] as const;

/** One of {@link SUBJECTS}. */
export type SubjectName = typeof SUBJECTS[number];

/** Open a store in a directory. @param synced whether each write is synced before it ends */
export async function openSubject(name: SubjectName, directory: string, synced: boolean): Promise<Subject> {
  if (name === "classic-level") return await openLevel(directory, synced);
  if (name === "sqlite") return openSqlite(directory, synced);
  const environment = realEnvironment({ node: "bench", logLevel: "error" });
  const sync = synced ? "always" as const : "never" as const;
  const use = counted(environment.disk, /manifest/);
  return new EngineSubject(await openEngine(name, { ...environment, directory, sync }), use);
}

const PAGE = { limit: 1000, limitBytes: 4 * 1024 * 1024 };
const PARTITIONS = 256;

/** The partition of a key: its last byte, because most keys are random. */
function partitionOf(key: Uint8Array): number {
  return key[key.length - 1]! % PARTITIONS;
}

class EngineSubject implements Subject {
  readonly #engine: Engine;
  readonly #clock = new RealClock();
  readonly #use: ReturnType<typeof counted>;
  /** Bytes of all keys and values that were written. */
  #userBytes = 0;
  #gets = 0;
  /** Reads from the disk that `get` has caused. */
  #reads = 0;

  constructor(engine: Engine, use: ReturnType<typeof counted>) {
    this.#engine = engine;
    this.#use = use;
  }

  write(pairs: readonly Pair[]): Promise<void> {
    for (const [key, value] of pairs) this.#userBytes += key.length + value.length;
    return writePatiently(
      this.#engine,
      this.#clock,
      pairs.map(([key, record]) => ({ partition: partitionOf(key), key, record })),
    );
  }

  put(pair: Pair): Promise<void> {
    return this.write([pair]);
  }

  get(key: Uint8Array): number | null {
    const before = this.#use.reads;
    const record = this.#engine.get(partitionOf(key), key);
    this.#reads += this.#use.reads - before;
    this.#gets++;
    if (record instanceof Promise) throw new Error("a read that waits");
    return record?.length ?? null;
  }

  async scan(): Promise<number> {
    let keys = 0;
    for (const partition of this.#engine.partitions()) {
      let last: Entry | undefined;
      for (;;) {
        const page = await this.#engine.scan({ partition, ...PAGE, ...(last && { after: last.key }) });
        keys += page.entries.length;
        last = page.entries.at(-1);
        if (page.done) break;
      }
    }
    return keys;
  }

  async close(): Promise<void> {
    await this.#engine.close();
  }

  notes(): Record<string, number> {
    const { engine, diskBytes, liveBytes } = this.#engine.stats();
    const notes = { diskBytes, space: diskBytes / liveBytes };
    if (engine !== "lsm") return notes;
    const write = this.#use.writtenBytes / this.#userBytes;
    return {
      ...notes,
      ...(this.#userBytes && { write }),
      ...(this.#gets && { read: this.#reads / this.#gets }),
    };
  }
}

async function openLevel(directory: string, sync: boolean): Promise<Subject> {
  // This is native code, so only the process that measures it loads it.
  const { ClassicLevel } = await import("classic-level");
  const level = new ClassicLevel<Uint8Array, Uint8Array>(directory, {
    keyEncoding: "view",
    valueEncoding: "view",
  });
  await level.open();
  return {
    write: (pairs) => level.batch(pairs.map(([key, value]) => ({ type: "put", key, value })), { sync }),
    put: ([key, value]) => level.put(key, value, { sync }),
    get: (key) => level.getSync(key)?.length ?? null,
    async scan() {
      const iterator = level.iterator();
      let keys = 0;
      for (;;) {
        const page = await iterator.nextv(PAGE.limit);
        if (page.length === 0) break;
        keys += page.length;
      }
      await iterator.close();
      return keys;
    },
    close: () => level.close(),
    notes: () => ({}),
  };
}

function openSqlite(directory: string, synced: boolean): Subject {
  Deno.mkdirSync(directory, { recursive: true });
  const base = new DatabaseSync(`${directory}/base.sqlite`);
  base.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = ${synced ? "FULL" : "OFF"}`);
  base.exec("CREATE TABLE IF NOT EXISTS pairs (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID");
  const insert = base.prepare("INSERT OR REPLACE INTO pairs VALUES (?, ?)");
  const select = base.prepare("SELECT value FROM pairs WHERE key = ?");
  const all = base.prepare("SELECT key, value FROM pairs ORDER BY key");
  const write = (pairs: readonly Pair[]) => {
    base.exec("BEGIN");
    for (const [key, value] of pairs) insert.run(key, value);
    base.exec("COMMIT");
  };
  return {
    write,
    put: (pair) => Promise.resolve(write([pair])),
    get: (key) => (select.get(key) as { value: Uint8Array } | undefined)?.value.length ?? null,
    scan: () => {
      let keys = 0;
      for (const _ of all.iterate()) keys++;
      return Promise.resolve(keys);
    },
    close: () => Promise.resolve(base.close()),
    notes: () => ({}),
  };
}
