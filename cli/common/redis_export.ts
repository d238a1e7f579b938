/**
 * The format of `denamo export --format redis`: commands in the Redis protocol, for `redis-cli --pipe`.
 *
 *     SELECT 0
 *     SET user:1 ann
 *     DEL scores
 *     ZADD scores 1.5 ann inf bob
 *     PEXPIREAT scores 1767225600000
 *
 * Redis 6.2 understands all of these commands. The expiry time is absolute, so a slow transfer does not
 * extend it. A large collection is added with several commands, and `PEXPIREAT` comes after the last one.
 * Otherwise the key could expire between two of them, and the second would create it again without a TTL.
 */

import { LOCKS_DATABASE } from "../../actors/dynamo/object/stored_key.ts";
import type { GetResult } from "../../net/client/results.ts";
import { bulk, Double, type RedisReply, ReplyWriter } from "../../net/redis/datatypes/reply.ts";
import { fieldAt, SCORE_BYTES, scoreIn, valueAt } from "../../storage/collections/collections.ts";
import { Entries } from "../../storage/collections/entries.ts";
import { type CollectionType, redisTypeOf } from "../../storage/collections/key_value.ts";
import { findFormatError } from "../../storage/collections/readable.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { shownBytes } from "../../storage/util/shown_bytes.ts";
import { CommandError } from "./command.ts";
import type {
  ExportedName,
  ExportFormat,
  ExportOutput,
  ExportRevision,
  ExportTotals,
  FormattedKey,
} from "./exported.ts";

/** The most members that one command adds. Redis 6.2 rejects a command with over a million arguments. */
export const PIECE_MEMBERS = 1_000;

const ADD_COMMANDS = { hash: "HSET", set: "SADD", zset: "ZADD", list: "RPUSH" } as const;

/** Formats the keys of one export. The results must be written in order, because a `SELECT` applies to later keys. */
export class RedisExport implements ExportFormat {
  /** Read linearizably, as the Redis port does. A plain read could return the value of an atomic change that failed. */
  readonly readOptions = { linearizable: true };
  /**
   * Counts what the export omits because Redis cannot represent it: siblings that lost to a concurrent write, and the
   * locks of the native client.
   */
  readonly leftOut = { siblings: 0, locks: 0 };
  /** The database of the last `SELECT`. Null at first, because `redis-cli -n` may have selected any database. */
  #selected: number | null = null;

  /** Returns the commands that replace a key in Redis. @throws {CommandError} if its collection is not valid */
  format({ key, database = 0 }: ExportedName, found: GetResult): FormattedKey | null {
    if (database === LOCKS_DATABASE) {
      this.leftOut.locks++;
      return null;
    }
    const { winner, isDeleted } = found.ranking;
    if (isDeleted) {
      this.leftOut.siblings += found.values.length;
      return null;
    }
    this.leftOut.siblings += found.values.length - 1;

    const value = found.values[winner]!;
    const type = redisTypeOf({ contentType: found.contentTypes[winner] ?? "" });
    const expiresMs = found.expiresMs[winner];
    const writer = this.#beginIn(database);
    if (type === "string") writer.write([bulk("SET"), key, value]);
    else {
      checkCollection({ key, database }, type, value);
      writeCollection(writer, key, type, value);
    }
    if (expiresMs !== null) writer.write([bulk("PEXPIREAT"), key, bulk(`${expiresMs}`)]);
    return { content: writer.result, values: 1 };
  }

  /** The commands of a changed key are appended, because they replace or delete what its earlier ones have written. */
  revise(output: ExportOutput, totals: ExportTotals): ExportRevision {
    const updated = new Set<string>();
    return {
      replace: (name, found) => {
        const { key, database = 0 } = name;
        if (database === LOCKS_DATABASE) return;
        const content = (found.exists ? this.format(name, found)?.content : undefined) ??
          this.#delete(key, database);
        output.write(content);
        totals.sizeBytes += content.length;
        totals.updatedKeys = updated.add(`${database} ${decodeLatin1(key)}`).size;
      },
      finish: () => Promise.resolve(),
    };
  }

  #delete(key: Uint8Array, database: number): Uint8Array {
    const writer = this.#beginIn(database);
    writer.write([bulk("DEL"), key]);
    return writer.result;
  }

  #beginIn(database: number): ReplyWriter {
    const writer = new ReplyWriter(); // a command has the same encoding as an array in a reply
    if (database !== this.#selected) writer.write([bulk("SELECT"), bulk(`${database}`)]);
    this.#selected = database;
    return writer;
  }
}

function checkCollection({ key, database }: ExportedName, type: CollectionType, value: Uint8Array): void {
  const formatError = findFormatError(type, value);
  if (formatError === null) return;
  const name = JSON.stringify({ database, ...shownBytes("key", key) });
  throw new CommandError(`the ${type} ${name} is not valid: ${formatError}; delete it, and export again`);
}

function writeCollection(
  writer: ReplyWriter,
  key: Uint8Array,
  type: CollectionType,
  value: Uint8Array,
): void {
  const entries = Entries.decode(value)!;
  writer.write([bulk("DEL"), key]);
  for (let from = 0; from < entries.length; from += PIECE_MEMBERS) {
    const piece = entries.slice(from, Math.min(from + PIECE_MEMBERS, entries.length));
    const members = piece.flatMap((entry) => argumentsOf(type, entry));
    writer.write([bulk(ADD_COMMANDS[type]), key, ...members]);
  }
}

/** Returns the arguments that add one entry of a collection. */
function argumentsOf(type: CollectionType, entry: Uint8Array): RedisReply[] {
  switch (type) {
    case "hash":
      return [entry.subarray(fieldAt(entry, 0), valueAt(entry, 0)), entry.subarray(valueAt(entry, 0))];
    case "zset":
      return [new Double(scoreIn(entry, 0)), entry.subarray(SCORE_BYTES)];
    case "set":
    case "list":
      return [entry];
  }
}
