/**
 * Counts the calls of a node's clients by key, tag and user, for `denamo top`.
 *
 * An observer requests a sample, and receives it after the node has counted for `SAMPLE_MS`. Observers that ask in the
 * meantime share that sample. There is thus no subscription to cancel, and neither the memory nor the cost of a call
 * grows with the number of observers.
 *
 * A call is counted when it completes, on the node to which the client sent it. `Kv` counts the native and HTTP calls.
 * The Redis port counts its commands itself, because many commands of a pipeline may share one call of `Kv`.
 */

import type { Clock } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { sizeOfChange } from "../dynamo/atomic/change.ts";
import { readStoredKey } from "../dynamo/object/stored_key.ts";
import { hashTagOf } from "../dynamo/ring/slots.ts";
import {
  hottestRows,
  MEMBER_ROWS,
  type MemberTop,
  SAMPLE_MS,
  type TopRates,
  type TopRow,
} from "../messages/top_protocol.ts";
import type { PendingCall } from "./call_table.ts";
import { type KvClient, type KvOutcome, sizeOfOutcome, sizeOfPart, sizeOfValues } from "./kv_request.ts";
import { escapeLatin1, type SlowLog } from "./slow_log.ts";
import { addTally, type CallTally, SpaceSaving } from "./space_saving.ts";

/**
 * The number of counters in each ranking. A key, tag or user with more than 0.2 % of a node's calls or bytes is
 * guaranteed a counter; less busy ones may be evicted.
 */
const COUNTERS = 512;

export class CallSampler {
  /** The sample that is being collected; null while nobody has requested one. */
  current: CallSample | null = null;
  #result: Promise<MemberTop> | null = null;

  /** Resolves with the current sample once it is complete. Starts a new sample if none is being collected. */
  take(clock: Clock, slow?: SlowLog): Promise<MemberTop> {
    return this.#result ??= this.#count(clock, slow);
  }

  async #count(clock: Clock, slow?: SlowLog): Promise<MemberTop> {
    const sample = new CallSample();
    this.current = sample;
    const startedAt = clock.now();
    await sleep(clock, SAMPLE_MS);
    this.current = null;
    this.#result = null;
    const seconds = Math.max(SAMPLE_MS, clock.now() - startedAt) / 1_000;
    return { ...sample.report(seconds), slowest: slow?.report() ?? [] };
  }
}

export class CallSample {
  /** HTTP requests that may make several `Kv` calls but must count as one. The value is true once it was counted. */
  readonly requests: WeakMap<KvClient, boolean> = new WeakMap();
  readonly #total: CallTally = { calls: 0, bytes: 0, failed: 0 };
  readonly #keys = new Rankings();
  readonly #tags = new Rankings();
  readonly #users = new Rankings();

  /** Counts one `Kv` call. A transaction counts for each of its keys, and a listing for the hash tag of its prefix. */
  addCall({ request, reply: { from }, userName }: PendingCall, outcome: KvOutcome): void {
    const isCounted = from && this.requests.get(from);
    if (from && isCounted === false) this.requests.set(from, true);
    const tally = { calls: isCounted ? 0 : 1, bytes: sizeOfOutcome(outcome), failed: outcome.ok ? 0 : 1 };
    if (request.kind === "change") tally.bytes += sizeOfChange(request.change);
    else if ("value" in request) tally.bytes += request.value?.length ?? 0;
    if ("key" in request) {
      tally.bytes += request.key.length;
      this.#addToStoredKey(request.key, tally);
    } else if (request.kind === "transaction") {
      for (const [at, part] of request.parts.slice(0, LIMITS.transactionKeys).entries()) {
        const [sentBytes, readBytes] = [
          sizeOfPart(part),
          "parts" in outcome ? sizeOfValues(outcome.parts[at]!) : 0,
        ];
        tally.bytes += sentBytes;
        this.#addToStoredKey(part.key, { ...tally, bytes: sentBytes + readBytes });
      }
    } else if (request.kind !== "count") this.#addToTag(request.prefix, tally);
    this.addToUser(userName, tally);
  }

  #addToStoredKey(stored: Uint8Array, tally: CallTally): void {
    const read = readStoredKey(stored);
    this.addToKey(read?.key ?? stored, read?.database ?? 0, tally);
  }

  /** Adds the tally to the user's counters and to the node's total, so it must be called exactly once per call. */
  addToUser(name: string | undefined, tally: CallTally): void {
    addTally(this.#total, tally);
    if (name !== undefined) this.#users.add(name, 0, tally);
  }

  /**
   * Adds the tally to a key and its hash tag. Truncates the key, because a refused call may exceed the key size limit.
   */
  addToKey(key: Uint8Array, database: number, tally: CallTally): void {
    this.#keys.add(decodeLatin1(withinLimit(key)), database, tally);
    this.#addToTag(key, tally);
  }

  #addToTag(key: Uint8Array, tally: CallTally): void {
    const whole = withinLimit(key), tag = hashTagOf(whole);
    if (tag.length < whole.length) this.#tags.add(decodeLatin1(tag), 0, tally);
  }

  report(seconds: number): Omit<MemberTop, "slowest"> {
    return {
      total: ratesOf(this.#total, seconds),
      keys: this.#keys.rows(seconds),
      tags: this.#tags.rows(seconds),
      users: this.#users.rows(seconds),
    };
  }
}

/** Ranks keys, tags or users, both by number of calls and by bytes. */
class Rankings {
  readonly #byCalls = new SpaceSaving(COUNTERS);
  readonly #byBytes = new SpaceSaving(COUNTERS);

  add(name: string, database: number, tally: CallTally): void {
    const id = String.fromCharCode(database) + name;
    this.#byCalls.add(id, tally.calls, tally);
    this.#byBytes.add(id, tally.bytes, tally);
  }

  rows(seconds: number): TopRow[] {
    // If a name is in both rankings, use the larger tally: that ranking has been tracking the name for longer.
    const tallies = new Map(this.#byCalls.tallies);
    for (const [id, tally] of this.#byBytes.tallies) {
      if (tally.bytes > (tallies.get(id)?.bytes ?? 0)) tallies.set(id, tally);
    }
    const rows = Array.from(tallies, ([name, tally]) => ({ name, ...ratesOf(tally, seconds) }));
    return hottestRows(rows, MEMBER_ROWS).map(({ name: id, ...rates }) => {
      const database = id.charCodeAt(0);
      return { name: escapeLatin1(id.slice(1)), ...database > 0 && { database }, ...rates };
    });
  }
}

function withinLimit(key: Uint8Array): Uint8Array {
  return key.length > LIMITS.keyBytes ? key.subarray(0, LIMITS.keyBytes) : key;
}

function ratesOf({ calls, bytes, failed }: CallTally, seconds: number): TopRates {
  return { callsPerS: calls / seconds, bytesPerS: bytes / seconds, failedPerS: failed / seconds };
}
