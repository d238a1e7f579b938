/**
 * Reads all keys for `denamo export`. It streams them, and then reads again those that transactions have written
 * meanwhile, so that the export has each transaction wholly or not at all (`actors/dynamo/transaction/notes.ts`).
 */

import { followNotes, Rereader } from "../../actors/kv/rereader.ts";
import { LOCKS_DATABASE, readStoredKey } from "../../actors/dynamo/object/stored_key.ts";
import { partitionOf } from "../../actors/dynamo/ring/ring.ts";
import { ALL_DATABASES } from "../../actors/messages/listing_protocol.ts";
import type { NotesAnswer, NotesRequest } from "../../actors/messages/notes_protocol.ts";
import type { GetResult } from "../../net/client/results.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import type { Context } from "./command.ts";
import {
  append,
  type ExportedName,
  type ExportFormat,
  type ExportOutput,
  type ExportTotals,
} from "./exported.ts";
import { inOrder, MAX_AT_ONCE, requestsFor } from "./in_order.ts";
import { isRequestFailure, type NodeClient, refusal } from "./node_client.ts";
import { counted, size } from "./paint.ts";
import { Progress } from "./progress.ts";
import { REQUEST, TIMEOUT_MS, withRetries } from "./with_retries.ts";

const TORN = "the export may contain only a part of a transaction";
const RISKS = {
  pipe:
    "transactions have changed keys during the export, and lines on standard output cannot be taken back, " +
    `so ${TORN}; export again with denamo export FILE`,
  busy: `transactions have changed keys faster than the export could read them again, so ${TORN}; ` +
    "export again when fewer are running, or take a backup",
  gap:
    `several members have restarted, changed or failed to answer during the export, so ${TORN}; export again`,
  older: `a member still runs 0.3.0, which cannot say what transactions have changed, so ${TORN}; ` +
    "export again after the upgrade",
};

export class KeyExport {
  readonly #totals: ExportTotals = { keys: 0, values: 0, sizeBytes: 0 };
  readonly #progress: Progress;
  /** Whether any key that was read may have been written by a transaction. */
  #hasMetBallot = false;

  constructor(
    readonly client: NodeClient,
    readonly prefix: string,
    readonly format: ExportFormat,
    readonly context: Context,
    readonly environment: Environment,
    readonly output: ExportOutput,
  ) {
    this.#progress = new Progress(context.terminal);
  }

  /** Exports all keys with the prefix. `risk` says why the export may show a part of a transaction. */
  async run(): Promise<{ readonly totals: ExportTotals; readonly risk: string | null }> {
    try {
      return { totals: this.#totals, risk: await this.#export() };
    } finally {
      this.#progress.clear();
    }
  }

  async #export(): Promise<string | null> {
    const first = await this.#takeMarks();
    if (first === null || first.olderMembers.length > 0) {
      await this.#stream(false);
      return RISKS.older;
    }
    const source = followNotes(first, (request) =>
      this.#askForNotes(request).catch((error) => {
        if (!isRequestFailure(error)) throw error;
        return { ok: false };
      }));
    const rereader = new Rereader(this.environment, source);
    await rereader.during(this.#stream(true));
    return this.context.terminal.abandoned ? null : await this.#revise(rereader);
  }

  /** Returns null if the node runs 0.3.0, and so refuses the request. */
  async #takeMarks(): Promise<NotesAnswer | null> {
    const ask = () => withRetries(this.environment, () => this.#askForNotes({ position: null }));
    try {
      const first = await ask();
      if (first.covers === "all" || first.olderMembers.length > 0) return first;
      // Too few owners answer. The listing waits until they are back, or fails.
      await this.#listNames(true).next();
      return await ask();
    } catch (error) {
      if (isRequestFailure(error) && error.code === "bad-request") return null;
      throw error;
    }
  }

  async #askForNotes(request: Pick<NotesRequest, "position" | "pause">): Promise<NotesAnswer> {
    const answer = await this.client.admin("notes", { prefix: encodeUtf8(this.prefix), ...request });
    if (!answer.ok) throw refusal(answer.code, answer.message);
    return answer;
  }

  async #stream(isUnproved: boolean): Promise<void> {
    const totals = this.#totals;
    const { owners: { length: partitions } } = await this.client.admin("ring", {});
    for await (const { name, found } of this.#read(this.#listNames(isUnproved))) {
      // A key without values was deleted meanwhile, or has expired.
      const formatted = found.values.length === 0 ? null : this.format.format(name, found);
      if (formatted === null) continue;
      append(this.output, totals, formatted);
      // Keys are listed partition by partition, so this key's partition shows the progress. The progress restarts from
      // zero for Redis databases 1 to 15, which are listed together, and again for the locks.
      const done = partitionOf(name.key, partitions) / partitions;
      this.#progress.show(done, `${counted(totals.keys, "key")}, ${size(totals.sizeBytes)}`);
    }
  }

  async #revise(rereader: Rereader): Promise<string | null> {
    const revision = this.format.revise(this.output, this.#totals);
    const readAgain = async (keys: readonly Uint8Array[]): Promise<void> => {
      let done = 0;
      for await (const { name, found } of this.#read(keys.map((key) => readStoredKey(key)!))) {
        revision!.replace(name, found);
        this.#progress.show(++done / keys.length, `reading ${counted(keys.length, "changed key")} again`);
      }
    };
    const end = await rereader.finish(readAgain, {
      patienceMs: TIMEOUT_MS,
      ...!revision && { maxPasses: 0 },
    });
    await revision?.finish((done) => this.#progress.show(done, "removing superseded lines"));
    if (end === "busy") return revision ? RISKS.busy : RISKS.pipe;
    return end === "gap" && (this.#hasMetBallot || rereader.hasMetNotes) ? RISKS.gap : null;
  }

  async *#read(
    names: AsyncIterable<ExportedName> | Iterable<ExportedName>,
  ): AsyncGenerator<{ readonly name: ExportedName; readonly found: GetResult }, void> {
    const read = async (name: ExportedName) => {
      const options = { ...REQUEST, ...this.format.readOptions, database: name.database ?? 0 };
      return { name, found: await withRetries(this.environment, () => this.client.get(name.key, options)) };
    };
    // A value's size is unknown until it is read. So start with one read at a time, and adapt the concurrency to the
    // sizes of recent values.
    let weight = MAX_AT_ONCE;
    for await (const key of inOrder(names, MAX_AT_ONCE, read, () => weight)) {
      if (this.context.terminal.abandoned) return;
      const length = key.found.values.reduce((sum, value) => sum + value.length, 0);
      weight = Math.max(requestsFor({ length }), weight >> 1);
      this.#hasMetBallot ||= key.found.hasBallot && key.name.database !== LOCKS_DATABASE;
      yield key;
    }
  }

  async *#listNames(isUnproved: boolean): AsyncGenerator<ExportedName, void> {
    const { client, prefix, format } = this;
    const fields = {
      ...format.readOptions.linearizable && { consistency: "complete" as const },
      ...isUnproved && { isUnproved },
    };
    for (const database of [...ALL_DATABASES, LOCKS_DATABASE]) {
      yield* client.listed({ prefix, database, timeoutMs: TIMEOUT_MS }, fields);
    }
  }
}
