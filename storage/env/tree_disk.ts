/**
 * The base class of all in-memory disks. File names work as in POSIX: a file may have several names (hard links), and
 * an open file can still be used after all its names have been removed.
 */

import {
  type Disk,
  DiskError,
  type DiskFile,
  type DiskSpace,
  type Lock,
  type OpenOptions,
} from "./environment.ts";

/** The file or directory that a path leads to. */
export type TreeEntry<File> = File | "directory";

/** All files and directories of a disk, by path. Paths are normalized. */
export interface FileTree<File> {
  get(path: string): TreeEntry<File> | undefined;
  /** The sorted names in a directory. */
  list(directory: string): string[];
  set(path: string, entry: TreeEntry<File>): void;
  delete(path: string): void;
  /** Rename a file. An existing file at the path `to` is unlinked, as in POSIX. */
  rename(from: string, to: string, file: File): void;
}

/** The directory that contains `path`. */
export function parentOf(path: string): string {
  const slash = path.lastIndexOf("/");
  return slash === 0 ? "/" : path.slice(0, Math.max(0, slash));
}

/** Returns the names in a directory; null if it does not exist or is not a directory. */
export function listDirectory(disk: Disk, directory: string): string[] | null {
  try {
    return disk.list(directory);
  } catch (error) {
    if (error instanceof DiskError && error.code === "not-found") return null;
    throw error;
  }
}

const HAS_EMPTY_PART = /^\.?\/|\/\.?\/|\/\.?$|^\.$/;

/** Remove leading, doubled and trailing slashes from a path, and parts that are only a dot. */
export function normalize(path: string): string {
  if (!HAS_EMPTY_PART.test(path)) return path;
  return path.split("/").filter((part) => part !== "" && part !== ".").join("/");
}

/** A disk that finds its files in a {@link FileTree}. */
export abstract class TreeDisk<File extends { readonly birthMs: number | null }> implements Disk {
  constructor(protected readonly tree: FileTree<File>) {}

  abstract syncDirectory(directory: string): Promise<void>;
  abstract lock(path: string): Lock;
  protected abstract createFile(): File;
  protected abstract openFile(path: string, file: File, isWritable: boolean): DiskFile;

  /** Called before each operation. A subclass may throw here, so that the operation fails. */
  protected begin(_operation: keyof Disk, _path: string): void {}

  /** Called before a directory is created, and before a file is opened for writing. A subclass may throw here. */
  protected beginChange(_path: string): void {}

  protected normalize(path: string): string {
    return normalize(path);
  }

  open(path: string, options: OpenOptions = {}): DiskFile {
    this.begin("open", path);
    return this.openFile(path, this.fileAt(path, options), options.write ?? false);
  }

  isSlow(): boolean {
    return false;
  }

  prefetch(path: string, into: Uint8Array, position: number): Promise<number> {
    return new Promise((resolve) => {
      using file = this.open(path);
      resolve(file.read(into, position));
    });
  }

  list(directory: string): string[] {
    this.begin("list", directory);
    return this.tree.list(this.directoryAt(directory));
  }

  exists(path: string): boolean {
    this.begin("exists", path);
    return this.tree.get(this.normalize(path)) !== undefined;
  }

  space(_directory: string): DiskSpace | null {
    return null;
  }

  birthMs(path: string): number | null {
    this.begin("birthMs", path);
    const entry = this.#entryAt(path);
    return entry === "directory" ? null : entry.birthMs;
  }

  rename(from: string, to: string): void {
    this.begin("rename", from);
    const entry = this.#entryAt(from);
    const target = this.#placeAt(to);
    const replaced = this.tree.get(target);
    if (entry === "directory") throw new DiskError("io", from, "this disk cannot rename directories");
    if (replaced === "directory") throw new DiskError("io", to, "is a directory");
    // As POSIX demands, nothing happens if both names refer to the same file.
    if (replaced !== entry) this.tree.rename(this.normalize(from), target, entry);
  }

  link(from: string, to: string): void {
    this.begin("link", from);
    const entry = this.#entryAt(from);
    const target = this.#placeAt(to);
    if (entry === "directory") throw new DiskError("denied", from, "is a directory");
    if (this.tree.get(target)) throw new DiskError("exists", to, "the name is taken");
    this.tree.set(target, entry);
  }

  remove(path: string): void {
    this.begin("remove", path);
    const target = this.normalize(path);
    if (this.#entryAt(path) === "directory" && this.tree.list(target).length > 0) {
      throw new DiskError("io", path, "the directory is not empty");
    }
    this.tree.delete(target);
  }

  removeInBackground(path: string): Promise<void> {
    return Promise.try(() => this.remove(path));
  }

  makeDirectory(path: string): void {
    this.begin("makeDirectory", path);
    const target = this.normalize(path);
    const make = (directory: string) => {
      const entry = this.tree.get(directory);
      if (entry === "directory") return;
      if (entry) {
        throw new DiskError(directory === target ? "exists" : "not-found", path, `${directory} is a file`);
      }
      make(parentOf(directory));
      this.beginChange(path);
      this.tree.set(directory, "directory");
    };
    make(target);
  }

  /** Find or create the file to open. */
  protected fileAt(path: string, options: OpenOptions): File {
    const target = this.#placeAt(path);
    const entry = this.tree.get(target);
    if (entry && options.create && options.createNew) throw new DiskError("exists", path, "file exists");
    if (entry === "directory") throw new DiskError("io", path, "is a directory");
    if (options.write && (entry || options.create)) this.beginChange(path);
    if (entry) return entry;
    if (!options.create) throw new DiskError("not-found", path, "no such file or directory");
    const file = this.createFile();
    this.tree.set(target, file);
    return file;
  }

  /** Normalize the path of a directory. Throws if there is no directory at this path. */
  protected directoryAt(path: string): string {
    if (this.#entryAt(path) !== "directory") throw new DiskError("not-found", path, "not a directory");
    return this.normalize(path);
  }

  #entryAt(path: string): TreeEntry<File> {
    const entry = this.tree.get(this.normalize(path));
    if (!entry) throw new DiskError("not-found", path, "no such file or directory");
    return entry;
  }

  /** Normalize a path. Throws if the directory that contains it does not exist. */
  #placeAt(path: string): string {
    const target = this.normalize(path);
    this.directoryAt(parentOf(target));
    return target;
  }
}

/** Bytes that can be written at any position. Bytes that were never written are zero. */
export class GrowingBytes {
  /** The size of the contents in bytes. */
  size = 0;
  #bytes = new Uint8Array(0);

  /** Returns the contents. The array is valid only until the next change. */
  view(): Uint8Array {
    return this.#bytes.subarray(0, this.size);
  }

  /** Write a copy of `bytes` at `position`. As in POSIX, an empty write does not extend the contents. */
  write(position: number, bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    this.resize(Math.max(this.size, position + bytes.length));
    this.#bytes.set(bytes, position);
  }

  /** Change the size: remove bytes at the end, or append zeros. */
  resize(sizeBytes: number): void {
    if (sizeBytes > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(sizeBytes, 2 * this.#bytes.length));
      grown.set(this.#bytes);
      this.#bytes = grown;
    } else if (sizeBytes < this.size) this.#bytes.fill(0, sizeBytes, this.size);
    this.size = sizeBytes;
  }
}

export function sizeOf(disk: Disk, path: string): number {
  using file = disk.open(path);
  return file.size();
}
