/**
 * A disk that lets a program write, but changes nothing on the real disk.
 *
 * A tool that checks a store must not repair it. But the code that opens a store does repair it: for example, it cuts
 * off incomplete records and copies damaged files. Separate code that only reads could have bugs that the nodes do not
 * have. So the tool opens the store with the normal code, but on this disk. When the code changes a file, the file is
 * copied to memory and changed there (copy on write, as in an overlay file system). Locks are real, so that no other
 * process changes the store in the meantime.
 */

import { type Disk, DiskError, type DiskFile, type Lock, type OpenOptions } from "./environment.ts";
import {
  type FileTree,
  GrowingBytes,
  listDirectory,
  parentOf,
  TreeDisk,
  type TreeEntry,
} from "./tree_disk.ts";

/** A disk that keeps all changes in memory. The disk `below` does not change. */
export class OverlayDisk extends TreeDisk<Draft> {
  constructor(readonly below: Disk) {
    super(new OverlayTree(below));
  }

  override open(path: string, options: OpenOptions = {}): DiskFile {
    return options.direct ? this.below.open(path, options) : super.open(path, options);
  }

  override async syncDirectory(directory: string): Promise<void> {
    await Promise.resolve(this.directoryAt(directory)); // there is nothing to make durable
  }

  /** See {@link Disk.lock}. If the lock file does not exist, it is created in memory only. */
  override lock(path: string): Lock {
    try {
      if (this.below.exists(path)) return this.below.lock(path, true);
    } catch (error) {
      // No other process can write to a read-only disk, so the lock is not needed.
      if (!(error instanceof DiskError) || error.code !== "read-only") throw error;
    }
    this.makeDirectory(parentOf(this.normalize(path)));
    this.open(path, { write: true, create: true }).close();
    return { release: () => {} };
  }

  /** Normalize a path but keep its leading slash, so that an absolute path stays absolute on the real disk. */
  protected override normalize(path: string): string {
    return (path.startsWith("/") ? "/" : "") + super.normalize(path);
  }

  protected override createFile(): Draft {
    return { changed: new GrowingBytes(), below: null, birthMs: null };
  }

  protected override openFile(path: string, file: Draft, isWritable: boolean): DiskFile {
    const below = file.below === null ? null : this.below.open(file.below);
    return new OverlayFile(path, file, below, isWritable);
  }
}

/** The files and directories of the real disk, with the changes that were made in memory. */
class OverlayTree implements FileTree<Draft> {
  /** Maps paths to the files and directories that are known in memory. The path of a removed file maps to null. */
  readonly #known = new Map<string, TreeEntry<Draft> | null>();

  constructor(readonly below: Disk) {}

  get(path: string): TreeEntry<Draft> | undefined {
    const known = this.#known.get(path);
    if (known !== undefined) return known ?? undefined;
    if (path === "" || path === "/") return "directory";
    if (!this.below.exists(path)) return undefined;
    if (listDirectory(this.below, path) !== null) return "directory";
    const file = { changed: null, below: path, birthMs: this.below.birthMs(path) };
    this.#known.set(path, file);
    return file;
  }

  list(directory: string): string[] {
    const names = new Set(listDirectory(this.below, directory || "."));
    for (const [path, entry] of this.#known) {
      if (parentOf(path) !== directory) continue;
      const name = path.slice(path.lastIndexOf("/") + 1);
      if (entry === null) names.delete(name);
      else names.add(name);
    }
    return [...names].sort();
  }

  set(path: string, entry: TreeEntry<Draft>): void {
    this.#known.set(path, entry);
  }

  delete(path: string): void {
    this.#known.set(path, null);
  }

  rename(from: string, to: string, file: Draft): void {
    this.delete(from);
    this.set(to, file);
  }
}

/** A file whose contents can be changed in memory. */
interface Draft {
  /** The changed contents. Null if the contents of the file on the real disk have not been changed. */
  changed: GrowingBytes | null;
  /** The path of the file on the real disk. Null if the file exists only in memory. */
  readonly below: string | null;
  readonly birthMs: number | null;
}

/** An open file whose changes are kept in memory, and never reach the real disk. */
class OverlayFile implements DiskFile {
  #isOpen = true;

  constructor(
    readonly path: string,
    readonly draft: Draft,
    /** The open file on the real disk. Null if the file exists only in memory. */
    readonly below: DiskFile | null,
    readonly isWritable: boolean,
  ) {}

  size(): number {
    this.#check();
    return this.draft.changed?.size ?? this.below!.size();
  }

  read(into: Uint8Array, position: number): number {
    this.#check();
    if (this.draft.changed === null) return this.below!.read(into, position);
    const bytes = this.draft.changed.view().subarray(position, position + into.length);
    into.set(bytes);
    return bytes.length;
  }

  hasBadPage(start: number, end: number): boolean {
    return this.below?.hasBadPage?.(start, end) ?? false;
  }

  write(bytes: Uint8Array, position: number): void {
    this.#edit().write(position, bytes);
  }

  truncate(sizeBytes: number): void {
    this.#edit().resize(sizeBytes);
  }

  async sync(): Promise<void> {
    await Promise.resolve();
    this.#check();
  }

  close(): void {
    this.#isOpen = false;
    this.below?.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #check(): void {
    if (!this.#isOpen) throw new DiskError("io", this.path, "the file is closed");
  }

  /** Return the contents, so that the caller can change them. The first call copies them to memory. */
  #edit(): GrowingBytes {
    this.#check();
    if (!this.isWritable) throw new DiskError("io", this.path, "the file is open for reading only");
    if (this.draft.changed === null) {
      const bytes = new Uint8Array(this.size());
      this.read(bytes, 0);
      this.draft.changed = new GrowingBytes();
      this.draft.changed.write(0, bytes);
    }
    return this.draft.changed;
  }
}
