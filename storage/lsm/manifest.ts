/**
 * The manifest: the durable record of the store's current version, which is a list of tables.
 *
 * It is a journal of edits, which turn one version into the next. An edit is one record, so a crash cannot divide it.
 * Each edit is written twice, so that it survives a bad sector. Edits are numbered, so only one copy is applied. When
 * the manifest has grown too long, the current version is written as one edit that needs no earlier edits, and the
 * earlier edits are removed.
 *
 * If an edit in the middle were skipped, the list of tables would be wrong, and removed keys could come back. So if
 * both copies of such an edit are damaged, the store is not opened, and nothing is changed. But if the last edits are
 * missing, the manifest just describes an earlier version. The store can be opened with this version if all its files
 * still exist, and `open.ts` checks that.
 *
 * @module
 */

import { LIMITS } from "../util/limits.ts";
import { sleep } from "../env/sleep.ts";
import { EngineError, isTransient } from "../engine/engine.ts";
import { adviseRestore, checkFormat } from "../engine/files.ts";
import { type Journal, openJournal } from "../journal/journal.ts";
import type { JournalRecord } from "../journal/options.ts";
import { decodeEdit, EDIT_VERSION, editVersion, encodeEdit } from "./edit_codec.ts";
import type { AllOptions } from "./options.ts";
import { type Edit, LsmVersion, type VersionChanges } from "./version.ts";

const EDIT_RECORD = 1;
/** The type of the 4 KiB padding record between the two copies of an edit, so one bad sector cannot hit both. */
const SPACER_RECORD = 2;
const SPACER = new Uint8Array(4096).fill(0xff);

class ManifestReplay {
  version: LsmVersion | null = null;
  /** Number of the last edit before the first missing edit; null if no edit is missing. */
  gapAfter: number | null = null;

  take({ payload, type }: JournalRecord): boolean {
    if (type === SPACER_RECORD) return true;
    if (type !== EDIT_RECORD) return false;
    checkFormat("the manifest", editVersion(payload), EDIT_VERSION);
    const edit = decodeEdit(payload);
    if (edit === null) return false;
    const last = this.version?.edit.number ?? 0;
    if (edit.number <= last) return true; // this is the second copy of the last edit
    if (edit.isSnapshot) {
      this.version = new LsmVersion(edit, null);
      this.gapAfter = null;
    } else if (edit.number === last + 1) this.version = new LsmVersion(edit, this.version);
    else this.gapAfter ??= last;
    return true;
  }
}

/** Whether the first of a segment's records describes the whole store, so that no earlier segment is needed. */
function beginsWithSnapshot([record]: Iterable<JournalRecord>): boolean {
  if (record?.type !== EDIT_RECORD || editVersion(record.payload) !== EDIT_VERSION) return false;
  return decodeEdit(record.payload)?.isSnapshot ?? false;
}

/**
 * Open the manifest, or create it with the edit `first`. Calls `inspect` with the current version (null for a new
 * store) before changing anything; `inspect` may throw to abort. @throws {EngineError} `corrupt` if edits are missing
 */
export async function openManifest(
  options: AllOptions,
  inspect: (version: LsmVersion | null) => void,
  first: () => Edit,
): Promise<Manifest> {
  const { disk, clock, random, log } = options;
  const directory = manifestDirectory(options.directory);
  const replay = new ManifestReplay();
  const onReplayed = () => {
    if (replay.gapAfter !== null) {
      throw new EngineError(
        "corrupt",
        `${directory}: edits after number ${replay.gapAfter} are missing, so the list of SSTables is unknown; ` +
          `nothing was changed. ${adviseRestore(options)}`,
      );
    }
    inspect(replay.version);
  };
  const journal = await openJournal(
    { disk, clock, random, log, directory, sync: "always", onReplayed, supersedes: beginsWithSnapshot },
    (record) => replay.take(record),
  );
  if (replay.version !== null) return new Manifest(options, journal, replay.version);
  try {
    const edit = first();
    await appendEdit(journal, edit);
    return new Manifest(options, journal, new LsmVersion(edit, null));
  } catch (error) {
    await journal.close().catch(() => {});
    throw error;
  }
}

/** Append both copies of an edit. Resolves when they are durable. */
function appendEdit(journal: Journal, edit: Edit): Promise<void> {
  const bytes = encodeEdit(edit);
  journal.append(EDIT_RECORD, [bytes]);
  journal.append(SPACER_RECORD, [SPACER]);
  return journal.append(EDIT_RECORD, [bytes]);
}

/** An upper estimate of the disk space that a commit of these new tables takes in the manifest. */
export function commitBytes(added: Edit["added"]): number {
  let editBytes = 512;
  for (const { table: { first, last, contents } } of added) {
    editBytes += 64 + first.length + last.length + 32 * contents.length;
  }
  return 2 * editBytes + SPACER.length;
}

export class Manifest {
  readonly #options: AllOptions;
  /** Resolves when all commits so far have ended. */
  #committing: Promise<void> = Promise.resolve();
  #nextFile: number;
  /** Size of the journal just after it was last rewritten. */
  #wholeBytes = 0;
  /** If set, a commit that finds the disk full calls this and waits for space. If null, the commit fails. */
  onFull: ((error: EngineError) => void) | null = null;

  constructor(options: AllOptions, readonly journal: Journal, public version: LsmVersion) {
    this.#options = options;
    this.#nextFile = version.edit.nextFile;
  }

  nextFile(): number {
    return this.#nextFile++;
  }

  /**
   * Write changes to the manifest. When they are durable, the changed version becomes the current one, and `onChanged`
   * is called at once.
   *
   * @throws {EngineError} rejects with `poisoned`, `closed`, `full` or `exhausted`; then it is unknown whether the next
   * process will find the old version or the new one
   */
  commit(changes: VersionChanges, onChanged: () => void = () => {}): Promise<void> {
    const committed = this.#committing.then(() => this.#commit(changes, onChanged));
    this.#committing = committed.catch(() => {});
    return committed;
  }

  async #commit(changes: VersionChanges, onChanged: () => void): Promise<void> {
    const next = this.version.after({ ...changes, nextFile: this.#nextFile });
    await this.#append(next.edit);
    this.version = next;
    onChanged();
    const { journal } = this;
    if (journal.sizeBytes > Math.max(this.#options.manifestBytes, 4 * this.#wholeBytes)) {
      await this.#rewrite();
    }
  }

  /** Replace all edits by one that describes the whole current version. */
  async #rewrite(): Promise<void> {
    const { journal } = this;
    const whole = this.version.asSnapshot(this.version.edit.number + 1);
    journal.seal();
    await this.#append(whole);
    this.version = new LsmVersion(whole, null);
    try {
      await journal.removeBefore(journal.segment);
    } catch (error) {
      this.#options.log.warn("old manifest files could not be removed yet", { reason: String(error) });
    }
    this.#wholeBytes = journal.sizeBytes;
  }

  async #append(edit: Edit): Promise<void> {
    let durable = appendEdit(this.journal, edit);
    for (;;) {
      try {
        return await durable;
      } catch (error) {
        if (!isTransient(error) || this.onFull === null) throw error;
        // Do not append the edit again: the journal has kept it, and writes it when the disk has space.
        this.onFull(error);
        await sleep(this.#options.clock, LIMITS.fullProbeMs);
        durable = this.journal.sync();
      }
    }
  }
}

export function manifestDirectory(directory: string): string {
  return `${directory}/manifest`;
}
