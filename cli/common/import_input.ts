/**
 * Reads the input of `denamo import`, and checks a file before anything is written.
 *
 * If several lines have the same key, the last one wins. Usually it is enough to write them in order. But a line whose
 * values have expired writes nothing, and with `--if-absent` no line replaces another, so the earlier lines of such a
 * key must be left out. Remembering every key would take too much memory. So one more pass over the file, which runs
 * only if it has such lines, remembers the keys in a Bloom filter, and keeps only those that may have occurred before.
 * A false positive costs a little memory, and leaves out no line.
 */

import { LOCKS_DATABASE, storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { hashKey } from "../../storage/keys/key_table.ts";
import { buildFilter, emptyFilter, filterHash, mayHold } from "../../storage/lsm/bloom.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { SchemaError } from "../../storage/util/schema.ts";
import { CommandError, EXIT, reasonOf } from "./command.ts";
import { type ExportedKey, readLine } from "./exported.ts";
import { LINE_FORM, parseObject } from "./import_formats.ts";
import { counted } from "./paint.ts";
import { Progress } from "./progress.ts";
import type { Terminal } from "./terminal.ts";
import type { Lines } from "./text_files.ts";

export interface ImportOptions {
  /** How many lines to skip at the beginning. */
  readonly skip: number;
  readonly ifAbsent: boolean;
  /** When the import began, in Unix milliseconds. Every pass over the input judges expiry at this time. */
  readonly beganMs: number;
}

export interface InputLine {
  /** The first line is 1. */
  readonly number: number;
  /** The number of characters. */
  readonly length: number;
  /** Null if there is nothing to write: the line is blank, or a later line takes its place. */
  readonly content: ExportedKey | null;
}

/** For some keys, by {@link idOf}: the number of a line that takes the place of all earlier lines with this key. */
type Successors = ReadonlyMap<string, number>;

/** Returns a text that differs for every key in every database. */
export function idOf({ key, database }: ExportedKey): string {
  return decodeLatin1(storedKeyOf(key, database));
}

/** Returns the values and deletes of a line that had not expired when the import began. */
export function unexpired({ values }: ExportedKey, { beganMs }: ImportOptions): ExportedKey["values"] {
  return values.filter(({ expiresMs }) => expiresMs === null || expiresMs > beganMs);
}

/** One pass over the input. Iteration throws a {@link CommandError} that names the first invalid line. */
export class ImportInput implements AsyncIterable<InputLine> {
  constructor(readonly lines: Lines, readonly skip: number, readonly successors: Successors | null = null) {}

  /** How much of a file has been read, from 0 to 1. Always 0 for a pipe. */
  get share(): number {
    return this.lines.readBytes / (this.lines.sizeBytes ?? Infinity);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<InputLine, void> {
    let number = 0;
    try {
      for await (const text of this.lines) {
        number++;
        if (number > this.skip) yield { number, length: text.length, content: this.#parse(number, text) };
      }
    } catch (error) {
      if (error instanceof CommandError || error instanceof TypeError) throw new CommandError(error);
      throw new CommandError(`cannot read line ${number + 1}: ${reasonOf(error)}`);
    }
    if (number < this.skip) {
      throw new CommandError(
        `--skip is ${this.skip}, but the input has only ${counted(number, "line")}`,
        EXIT.usage,
      );
    }
  }

  #parse(number: number, text: string): ExportedKey | null {
    const trimmed = text.trim(); // also drops a byte order mark, which concatenated files have in the middle
    if (trimmed === "") return null;
    try {
      const content = readLine(parseObject(trimmed));
      const successor = this.successors?.get(idOf(content)) ?? number;
      return successor > number ? null : content;
    } catch (error) {
      const advice = error instanceof SchemaError ? `; ${LINE_FORM}` : "";
      throw new CommandError(`line ${number}: ${reasonOf(error)}${advice}`);
    }
  }
}

/** Opens the input. Checks a whole file first, so that an invalid line leaves the cluster unchanged. */
export async function openInput(
  terminal: Terminal,
  path: string,
  options: ImportOptions,
): Promise<ImportInput> {
  const open = (successors: Successors | null = null): ImportInput =>
    new ImportInput(terminal.readLines(path), options.skip, successors);
  const input = open();
  if (input.lines.sizeBytes === null) return input;
  let keyCount = 0;
  let needsSuccessors = false;
  await visitKeys(terminal, input, "checked", (content) => {
    keyCount++;
    needsSuccessors ||= !replacesEarlierLines(content, options);
  });
  return open(needsSuccessors ? await findSuccessors(terminal, open(), keyCount, options) : null);
}

/** Whether writing this line after other lines with its key has the same result as writing only this line. */
function replacesEarlierLines(content: ExportedKey, options: ImportOptions): boolean {
  if (options.ifAbsent) return false;
  // A lock does not expire, and its highest token must win in any order.
  return content.database === LOCKS_DATABASE ||
    unexpired(content, options).some(({ value }) => value !== null);
}

async function findSuccessors(
  terminal: Terminal,
  input: ImportInput,
  keyCount: number,
  options: ImportOptions,
): Promise<Successors> {
  const seen = emptyFilter(keyCount);
  const successors = new Map<string, number>();
  await visitKeys(terminal, input, "searched for repeated keys in", (content, number) => {
    const hash = filterHash(content.database, hashKey(content.key));
    if (!mayHold(seen, hash)) buildFilter([hash], seen);
    else if (!replacesEarlierLines(content, options)) successors.set(idOf(content), number);
  });
  return successors;
}

/** Calls `visit` for each key of a file, and shows the progress as `action` and the number of lines. */
async function visitKeys(
  terminal: Terminal,
  input: ImportInput,
  action: string,
  visit: (content: ExportedKey, number: number) => void,
): Promise<void> {
  const progress = new Progress(terminal);
  try {
    for await (const { number, content } of input) {
      if (content !== null) visit(content, number);
      progress.show(input.share, `${action} ${counted(number, "line")}`);
    }
  } catch (error) {
    const exitCode = error instanceof CommandError ? error.exitCode : EXIT.failed;
    throw new CommandError(`${reasonOf(error)}; nothing was imported`, exitCode);
  } finally {
    progress.clear();
  }
}
