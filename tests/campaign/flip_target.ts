/** A target: the files of a store in which bits are flipped, and what was written to the store. */

import { fromHex } from "../../storage/util/bytes.ts";
import { type Damage, EngineError } from "../../storage/engine/engine.ts";
import type { Files } from "./memory_disk.ts";

/** The contents of a store that is opened from some files. */
export interface StoreContents {
  /** Why the store did not open, null when it did. */
  readonly refusal: EngineError | null;
  /** The id of the store. */
  readonly id: string | null;
  /** What opening reported. */
  readonly damageAtOpen: readonly Damage[];
  /** The value of each name that was ever written, or that a scan has found. */
  readonly values: ReadonlyMap<string, Uint8Array | null | EngineError>;
  /** What verifying reported. */
  readonly damage: readonly Damage[];
  /** Number of logged warnings and errors. */
  readonly warnings: number;
}

/** What was written to a store. */
export class Truth {
  /** By name, all values that were ever written. The last one is the present value. */
  readonly written: Map<string, (Uint8Array | null)[]> = new Map();
  /** The names in the last write. */
  last: ReadonlySet<string> = new Set();

  #places: { readonly name: string; readonly partition: number; readonly key: Uint8Array }[] | null = null;

  /** The partitions and keys that the names stand for. Only for engines. */
  places(): readonly { readonly name: string; readonly partition: number; readonly key: Uint8Array }[] {
    return this.#places ??= [...this.written.keys()].map((name) => {
      const [partition, hex] = name.split("/");
      return { name, partition: Number(partition), key: fromHex(hex!)! };
    });
  }

  /** Note one write and its changes. */
  write(changes: readonly (readonly [name: string, value: Uint8Array | null])[]): void {
    for (const [name, value] of changes) this.written.set(name, [...this.written.get(name) ?? [null], value]);
    this.last = new Set(changes.map(([name]) => name));
  }
}

/** The files of a store, one of which gets flipped bits. */
export interface FlipTarget {
  /** The engine and the kind of file. */
  readonly name: string;
  /** All files of the store. */
  readonly files: Files;
  /** The path of the file in which bits are flipped. */
  readonly path: string;
  /** The data that was written to the store. */
  readonly truth: Truth;
  /** Open a store from these files, and read everything in it. The files stay unchanged. */
  inspect(files: Files, truth: Truth): Promise<StoreContents>;
}

/** The path of the largest file of a kind. */
export function largest(files: Files, kind: RegExp): string {
  const paths = [...files.keys()].filter((path) => kind.test(path) && files.get(path));
  return paths.sort((a, b) => files.get(b)!.length - files.get(a)!.length)[0]!;
}

/** The result for a store that did not open. */
export function refused(error: unknown, warnings: number): StoreContents {
  if (!(error instanceof EngineError)) throw error;
  return { refusal: error, id: null, damageAtOpen: [], values: new Map(), damage: [], warnings };
}
