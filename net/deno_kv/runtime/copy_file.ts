import type { DatabaseSync } from "node:sqlite";
import type { Client } from "../../api/client_mod.ts";
import { CommitQueue } from "../database/commit_queue.ts";
import { MUTATION } from "../database/messages.ts";
import { openDatabase, type OpenKvOptions } from "./open_database.ts";

/** Options of `copyKvFile`. */
export interface CopyKvFileOptions extends OpenKvOptions {
  /** Called after every thousand keys, and at the end. Default: writes a line to standard error. */
  readonly onProgress?: (copied: number, total: number) => void;
}

/** A row of the table in which Deno keeps the keys of a local database. */
type KvRow = { k: Uint8Array; v: Uint8Array; v_encoding: number; expiration_ms: number };

/** How many keys are written at a time. */
const WRITERS = 64;
const PROGRESS_KEYS = 1_000;
const UNEXPIRED = "from kv where expiration_ms < 0 or expiration_ms > ?";

/**
 * Copy the file of a local Deno KV into a database of a cluster, with its expiry times, and return the number of keys.
 * The copies get new versionstamps. It overwrites keys that exist, and deletes none, so it can be repeated after an
 * error. If the file has queued messages or a key that is too long, it rejects before it writes anything.
 */
export async function copyKvFile(
  path: string,
  cluster: string | readonly string[] | Client,
  { onProgress = showProgress, ...options }: CopyKvFileOptions = {},
): Promise<number> {
  await using stack = new AsyncDisposableStack();
  // `list` does not show when a key expires, so read the SQLite file itself.
  const { DatabaseSync } = await import("node:sqlite");
  const file = stack.adopt(new DatabaseSync(path, { readOnly: true }), (file) => file.close());
  const database = await openDatabase(stack, cluster, options);
  file.exec("begin"); // all queries see one state of the file
  const nowMs = Date.now();
  const total = countKeys(file, nowMs, database.layout.maxKeyBytes);
  const rows = file.prepare(`select k, v, v_encoding, expiration_ms ${UNEXPIRED}`).iterate(nowMs);
  const commits = new CommitQueue(database);
  const errors: unknown[] = [];
  let copied = 0;

  async function copyRows(): Promise<void> {
    while (errors.length === 0) {
      const row = rows.next().value as KvRow | null;
      if (!row) return;
      const expiresAtMs = Math.max(0, row.expiration_ms);
      const mutation = { type: MUTATION.set, key: row.k, data: row.v, encoding: row.v_encoding, expiresAtMs };
      await commits.commit({ checks: [], mutations: [mutation] });
      copied++;
      if (copied % PROGRESS_KEYS === 0 && copied < total) onProgress(copied, total);
    }
  }

  await Promise.all(Array.from({ length: WRITERS }, () => copyRows().catch((error) => errors.push(error))));
  if (errors.length > 0) throw errors[0];
  onProgress(copied, total);
  return copied;
}

/** @throws {Error} if the file has something that the database cannot hold */
function countKeys(file: DatabaseSync, nowMs: number, maxKeyBytes: number): number {
  const count = (from: string, ...values: number[]) =>
    file.prepare(`select count(*) as n ${from}`).get(...values)!.n as number;
  const messages = count("from queue") + count("from queue_running");
  if (messages > 0) {
    throw new Error(`the file has ${messages} queued messages, and denamo has no queues; process them first`);
  }
  const tooLong = count("from kv where length(k) > ?", maxKeyBytes);
  if (tooLong > 0) {
    throw new Error(
      `the file has ${tooLong} keys of more than ${maxKeyBytes} bytes, which is denamo's limit`,
    );
  }
  return count(UNEXPIRED, nowMs);
}

function showProgress(copied: number, total: number): void {
  Deno.stderr.writeSync(new TextEncoder().encode(`copied ${copied} of ${total} keys\n`));
}
