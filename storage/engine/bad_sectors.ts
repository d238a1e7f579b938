/**
 * Turns a sector that stays unreadable into ordinary damage.
 *
 * The problem: a bad sector and a failing volume both answer a read with EIO. A bad sector never recovers, so the node
 * must give up its records and fetch them from the other owners. A volume comes back with all its data, so the node
 * must give up nothing, however long that takes. The volumes of all owners may be failing together.
 *
 * The naive attempts: give up after some time, or if another read succeeds. But an outage may last for an hour, the
 * page cache answers reads without the volume, and a flaky volume fails only some reads.
 *
 * The idea: sample pages from all over the data directory, and read these witnesses past the page cache. Then read the
 * failed page and the witnesses in turns. The page is bad only if it fails all 8 times while all 72 reads of witnesses
 * succeed. A volume that fails at random, at whatever rate, does that less than once in 10^11 tests. In every other
 * case the read fails with `io`, for which no caller discards anything.
 *
 * A bad page then reads as a filler. That fails the checksum of whatever was there, so each kind of file takes the path
 * that it takes for a flipped bit. The filler is not zeros, because zeros look like the end of a log.
 *
 * `Disk.fetch` just fails. It decides nothing, and its callers read the bytes again in place.
 *
 * @module
 */

import { type Disk, DiskError, type DiskFile, type Environment, PAGE_BYTES } from "../env/environment.ts";
import { diskWith, fileWith } from "../env/wrapped_disk.ts";
import { encodeUtf8 } from "../util/bytes.ts";

/** Repeats at every multiple of its length in a bad page. */
const FILLER = encodeUtf8("BADSECTR");
/** Only files with checksums may get the filler. */
const DATA_FILE = /\d{10}\.(log|sst|hint)$/;
/** A page is bad after so many failures in a row. */
const ROUNDS = 8;
/** The sample has pages of the failed file, and of other files. */
const SAMPLE = { ownPages: 8, files: 12, pagesPerFile: 2 };
/** If more of the sample than this share is unreadable, a part of the volume may be away. */
const MAX_FAILED_SHARE = 1 / 4;
/** A test blocks the event loop. So after a test without a verdict, failed reads just fail for this long. */
const RETEST_MS = 1_000;
/** For this long, a bad page that fails again needs no new test. */
const VERDICT_MS = 10_000;

type Surroundings = Pick<Environment, "disk" | "clock" | "log">;

/** A page of a file that is open for direct reads. */
interface WitnessPage {
  readonly file: DiskFile;
  readonly page: number;
}

/** Returns a disk on which the bad sectors of data files read as a filler. The files below `root` are the witnesses. */
export function fillBadSectors(environment: Surroundings, root: string): Disk {
  const { disk } = environment;
  const sectors = new BadSectors(environment, root);
  return diskWith(disk, {
    open(path, options) {
      const file = disk.open(path, options);
      if (options?.direct || !DATA_FILE.test(path)) return file;
      return fileWith(file, {
        read(into, position) {
          try {
            return file.read(into, position);
          } catch (error) {
            const count = isIoError(error) ? sectors.readAround(file, into, position) : null;
            if (count === null) throw error;
            return count;
          }
        },
      });
    },
  });
}

/** Whether a part of `bytes` comes from a bad page. `offset` is their position in the file, a multiple of 8. */
export function hasFiller(bytes: Uint8Array, offset: number): boolean {
  for (let at = 0; at < bytes.length; at += PAGE_BYTES - (offset + at) % PAGE_BYTES) {
    if (FILLER.every((byte, i) => bytes[at + i] === byte)) return true;
  }
  return false;
}

class BadSectors {
  /** Until when each page counts as bad. The keys are open files, because a path may get a new file. */
  readonly #verdicts = new WeakMap<DiskFile, Map<number, number>>();
  #retestAt = -Infinity;

  constructor(readonly environment: Surroundings, readonly root: string) {}

  /** Repeats a failed read page by page. Returns the number of bytes, or null if the volume may be at fault. */
  readAround(file: DiskFile, into: Uint8Array, position: number): number | null {
    const { clock, log } = this.environment;
    const end = Math.min(position + into.length, file.size());
    if (end <= position || clock.now() < this.#retestAt) return null;
    const rangeOf = (page: number) =>
      [Math.max(position, page * PAGE_BYTES), Math.min(end, (page + 1) * PAGE_BYTES)] as const;
    const fails = (page: number) => {
      const [from, to] = rangeOf(page);
      return !canRead(file, into.subarray(from - position, to - position), from);
    };
    const first = Math.floor(position / PAGE_BYTES);
    const pages = Array.from({ length: Math.ceil(end / PAGE_BYTES) - first }, (_, i) => first + i);
    const verdicts = this.#verdicts.get(file) ?? new Map<number, number>();
    const isKnown = (page: number) => clock.now() < (verdicts.get(page) ?? -Infinity);
    let bad = pages.some(isKnown) ? pages.filter(fails) : pages;
    if (!bad.every(isKnown)) {
      const found = this.#test(file.path, bad, fails);
      if (found === null) {
        this.#retestAt = clock.now() + RETEST_MS;
        return null;
      }
      bad = found;
      for (const page of bad) {
        const fields = { path: file.path, offset: page * PAGE_BYTES };
        if (!verdicts.has(page)) log.error("a sector stays unreadable, and counts as damage", fields);
        this.#verdicts.set(file, verdicts.set(page, clock.now() + VERDICT_MS));
      }
    }
    for (const [from, to] of bad.map(rangeOf)) {
      for (let at = from; at < to; at++) into[at - position] = FILLER[at % FILLER.length]!;
    }
    return end - position;
  }

  /** Returns those of `pages` that always fail while the volume works. Null unless witnesses show that it works. */
  #test(path: string, pages: number[], fails: (page: number) => boolean): number[] | null {
    using files = new DisposableStack();
    const bytes = new Uint8Array(PAGE_BYTES);
    const answers = ({ file, page }: WitnessPage) => canRead(file, bytes, page * PAGE_BYTES);
    const sample = this.#sample(path, files);
    const witnesses: WitnessPage[] = [];
    let spareFailures = Math.ceil(MAX_FAILED_SHARE * sample.length);
    for (const one of sample) {
      if (answers(one)) witnesses.push(one);
      else if (--spareFailures < 0) return null;
    }
    if (witnesses.length === 0) return null;
    for (let round = 1, next = 0; round <= ROUNDS; round++) {
      pages = pages.filter(fails);
      if (pages.length === 0) break;
      // The turns differ in length, so that a volume that fails every nth read cannot keep step with them.
      for (let i = 0; i < 2 * round; i++) if (!answers(witnesses[next++ % witnesses.length]!)) return null;
    }
    return pages;
  }

  /** Opens pages on the device of `path`, and adds their files to `files`. Repeated tests get the same sample. */
  #sample(path: string, files: DisposableStack): WitnessPage[] {
    const { disk } = this.environment;
    const pagesOf = (other: string, count: number) =>
      ifAccessible(() => {
        const file = files.use(disk.open(other, { direct: { deviceOf: path } }));
        return spread(Math.ceil(file.size() / PAGE_BYTES), count).map((page) => ({ file, page }));
      });
    try {
      const others = listDataFiles(disk, this.root).filter((other) => other !== path);
      return [
        ...pagesOf(path, SAMPLE.ownPages),
        ...spread(others.length, SAMPLE.files).flatMap((i) => pagesOf(others[i]!, SAMPLE.pagesPerFile)),
      ];
    } catch (error) {
      if (error instanceof DiskError) return [];
      throw error;
    }
  }
}

function isIoError(error: unknown): boolean {
  return error instanceof DiskError && error.code === "io";
}

/** @throws {DiskError} if the read fails with another code than `io` */
function canRead(file: DiskFile, into: Uint8Array, position: number): boolean {
  try {
    return file.read(into, position) > 0;
  } catch (error) {
    if (isIoError(error)) return false;
    throw error;
  }
}

/** Returns nothing for a path that is not there for us, such as `lost+found` or a file on another device. */
function ifAccessible<T>(look: () => T[]): T[] {
  try {
    return look();
  } catch (error) {
    if (error instanceof DiskError && ["not-found", "denied", "unsupported"].includes(error.code)) return [];
    throw error;
  }
}

function listDataFiles(disk: Disk, directory: string): string[] {
  return ifAccessible(() => disk.list(directory)).flatMap((name) =>
    DATA_FILE.test(name) ? [`${directory}/${name}`] : listDataFiles(disk, `${directory}/${name}`)
  );
}

/** Returns at most `count` evenly spaced numbers below `limit`. */
function spread(limit: number, count: number): number[] {
  const length = Math.min(limit, count);
  return Array.from({ length }, (_, i) => Math.floor((i + 0.5) * limit / length));
}
