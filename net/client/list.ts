import { validateList } from "../../actors/kv/validate.ts";
import { decodeCursor, encodeCursor } from "../../actors/calls/list_cursor.ts";
import type { ListEntry, ListPage, ListRequest } from "../../actors/messages/listing_protocol.ts";
import { type ListOptions, toBytes, toKeyText } from "./client_options.ts";
import { DenamoError, type Outcome, unwrap } from "./errors.ts";
import { GetResult } from "./results.ts";
import { refuse } from "./read_options.ts";

/** A key that `Client.list` has found, with what a `get` would return. */
export class ListResult<T = unknown> extends GetResult<T> {
  /** The full key, decoded as in `Client.keys`. */
  readonly key: string;
  /** The full key as bytes. */
  readonly keyBytes: Uint8Array;

  /** @ignore */
  constructor({ key, ...found }: ListEntry) {
    super(found);
    this.key = toKeyText(key);
    this.keyBytes = new Uint8Array(key);
  }

  /** Like {@link GetResult.toJSON}, with the key. */
  override toJSON(): { key: string } & ReturnType<GetResult["toJSON"]> {
    return { key: this.key, ...super.toJSON() };
  }
}

/** The entries of `Client.list`. It reads them from the cluster a page at a time. */
export interface ListIterator<T = unknown> extends AsyncIterableIterator<ListResult<T>> {
  /**
   * Pass this as the `cursor` option to resume after the last entry that the loop received, even after a `break` or an
   * error. Undefined once the listing is known to be complete; resuming from the last cursor may yield no entries. An
   * empty string stands for the beginning.
   */
  readonly cursor: string | undefined;
  /** How many pages have been read so far. Only the entries of one page are sure to show whole transactions. */
  readonly pageCount: number;
}

type ReadPage = (request: Omit<ListRequest, "timeoutMs">) => Promise<Outcome<ListPage>>;

/** Begins a listing. @throws {DenamoError} if the prefix, the range or the cursor is not valid */
export function listEntries<T>(options: ListOptions, readPage: ReadPage): ListIterator<T> {
  const { prefix, from, to, reverse = false, database = 0, limit = Infinity } = options;
  // A prefix that is undefined by mistake must not show one user the keys of all others.
  if (prefix === undefined) refuse('list needs the option prefix; to list all keys, pass prefix: ""');
  const range = {
    prefix: toBytes(prefix),
    from: from === undefined ? null : toBytes(from),
    to: to === undefined ? null : toBytes(to),
  };
  let cursor = options.cursor
    ? decodeCursor(options.cursor) ?? refuse("the cursor is not valid; pass one that list() returned")
    : null;
  const failure = validateList({ ...range, cursor });
  if (failure) throw new DenamoError(failure);
  let pageCount = 0;

  async function* iterate(): AsyncIterableIterator<ListResult<T>> {
    // Ask for a larger page with each request, because expired keys can use up a page without yielding any entries.
    for (let left = limit, pageLimit = limit; left > 0; pageLimit *= 4) {
      const { entries, next } = unwrap(
        await readPage({ ...range, cursor, reverse, database, limit: pageLimit }),
      );
      pageCount++;
      for (const entry of entries) {
        if (left-- === 0) return;
        cursor = entry === entries.at(-1) ? next : entry.key;
        yield new ListResult<T>(entry);
      }
      cursor = next;
      if (next === null) return;
    }
  }

  const get = () => {
    if (cursor !== null) return encodeCursor(cursor);
    return pageCount > 0 ? undefined : "";
  };
  return Object.defineProperties(iterate(), {
    cursor: { get },
    pageCount: { get: () => pageCount },
  }) as ListIterator<T>;
}
