/**
 * A page whose keys can be read again one by one: those that a transaction holds, and those that one has changed since
 * the owners listed them. Reading the whole range again would not do, because a busy key may never be free.
 */

import { compareBytes, decodeLatin1 } from "../../storage/util/bytes.ts";
import { ifExpected } from "../../storage/util/expected.ts";
import { LEADER_GRACE_MS, TICK_MS } from "../calls/timeouts.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import type { NoteScope } from "../dynamo/transaction/notes.ts";
import { sizeOfValues } from "../kv/kv_request.ts";
import { definiteFailure, type GetSuccess } from "../messages/coordinator_protocol.ts";
import type { NodeContext } from "../messages/directory.ts";
import { LIST_PAGE_BYTES } from "../messages/listing_protocol.ts";
import { first, type KeyBatch } from "./key_pages.ts";

/** How many keys are read at once. It limits the memory for their values. */
const KEYS_AT_ONCE = 32;

const NO_ANSWER = definiteFailure(
  "unavailable",
  "a key that a transaction holds could not be read; try again",
);

export type Keyed = { readonly key: Uint8Array };

/** What the owners have listed. All keys are in their stored form. */
export interface ScannedPage<Entry extends Keyed> {
  /** In the order of the listing. */
  readonly entries: readonly Entry[];
  /** The keys of which only their leaders can tell whether they exist. They are not among `entries`. */
  readonly undecided: readonly Uint8Array[];
  /** The maximum number of entries. */
  readonly limit: number;
  /** Whether the entries have values, so that their size limits the page. */
  readonly hasValues: boolean;
  /** When the reads of single keys fail, on the monotonic clock. */
  readonly deadline: number;
  /** Contains all keys of the page, and perhaps others. */
  readonly scope: NoteScope;
  /** Whether a key of the scope would be in this page if it existed. */
  includes(key: Uint8Array): boolean;
  /** The order of the listing. Default: ascending keys. */
  readonly compare?: (a: Uint8Array, b: Uint8Array) => number;
  /** Returns null if the key does not exist for this listing. */
  toEntry(key: Uint8Array, found: Omit<GetSuccess, "ok">): Entry | null;
}

export class PageDraft<Entry extends Keyed> {
  /** Set if a key could not be read. */
  failure: Failure | null = null;
  /** The keys that have been read again. Null stands for one that does not exist. */
  readonly #reread = new Map<string, Entry | null>();
  /** The last key of the page, if new keys have filled it early. */
  #end: Uint8Array | null = null;
  readonly #compare: (a: Uint8Array, b: Uint8Array) => number;

  constructor(
    readonly context: Pick<NodeContext, "ref" | "environment">,
    readonly scanned: ScannedPage<Entry>,
  ) {
    this.#compare = scanned.compare ?? compareBytes;
  }

  includes(key: Uint8Array): boolean {
    return this.scanned.includes(key) && (this.#end === null || this.#compare(key, this.#end) <= 0);
  }

  /** Reads keys at their leaders, which wait for the transactions that hold them. */
  async read(keys: readonly Uint8Array[]): Promise<void> {
    const { limit, hasValues, toEntry } = this.scanned;
    const unread = keys.filter((key) => this.includes(key)).sort(this.#compare);
    let [count, sizeBytes] = [0, 0];
    while (unread.length > 0) {
      const some = unread.splice(0, KEYS_AT_ONCE);
      for (const [at, outcome] of (await Promise.all(some.map((key) => this.#readKey(key)))).entries()) {
        if (!outcome.ok) {
          this.failure = outcome;
          return;
        }
        const { ok: _ok, ...found } = outcome;
        const entry = toEntry(some[at]!, found);
        this.#reread.set(decodeLatin1(some[at]!), entry);
        if (entry !== null) count++;
        if (hasValues) sizeBytes += sizeOfValues(found);
      }
      if (unread.length > 0 && (count >= limit || sizeBytes >= LIST_PAGE_BYTES)) {
        this.#end = some.at(-1)!;
        return;
      }
    }
  }

  /** Returns the entries. `next` is null unless the page now ends earlier than the owners' lists. */
  finish(): KeyBatch<Entry> {
    const { entries, limit } = this.scanned;
    if (this.#reread.size === 0) return { keys: entries, next: null };
    const kept = entries.filter(({ key }) => !this.#reread.has(decodeLatin1(key)));
    const keys = [...kept, ...this.#reread.values().filter((entry) => entry !== null)]
      .filter(({ key }) => this.includes(key))
      .sort((a, b) => this.#compare(a.key, b.key));
    return first({ keys, next: this.#end }, limit);
  }

  #readKey(key: Uint8Array): Promise<GetSuccess | Failure> {
    const { context, scanned: { deadline } } = this;
    const timeoutMs = Math.max(0, deadline - context.environment.clock.now()) + LEADER_GRACE_MS + 2 * TICK_MS;
    return context.ref("coordinator").ask("readHeld", { key, deadline }, { timeoutMs }).catch(
      ifExpected(NO_ANSWER),
    );
  }
}
