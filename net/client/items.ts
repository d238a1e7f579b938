import type { ItemsRequest, ListedItem, ListedItems } from "../../actors/messages/listing_protocol.ts";
import { itemKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { afterPrefix, compareBytes } from "../../storage/util/bytes.ts";
import {
  type Bytes,
  type CallOptions,
  type DeleteManyOptions,
  type DeleteOptions,
  type GetOptions,
  type PutOptions,
  type RangeOptions,
  type SetOptions,
  toBytes,
  toKeyText,
  type UpdateOptions,
  type Updater,
} from "./client_options.ts";
import { type ClientFailure, DenamoError, type Outcome, unwrap } from "./errors.ts";
import { readOptions, readUpdateOptions, refuse } from "./read_options.ts";
import { GetResult, type Written, written } from "./found.ts";
import type { GetSuccess, PutSuccess } from "../../actors/messages/coordinator_protocol.ts";
import type { KeyWrite, WriteOptions } from "./request_builder.ts";
import { encodeValue, type Value } from "./values.ts";

/**
 * The methods that `Items` calls on the class in `retrier.ts`. This interface keeps that class out of the public API.
 */
interface ItemRequests {
  get(key: Uint8Array, options: GetOptions): Promise<Outcome<GetSuccess>>;
  write(key: Uint8Array, value: Uint8Array | null, options: WriteOptions): Promise<Outcome<PutSuccess>>;
  writeMany(writes: readonly KeyWrite[], options: CallOptions): Promise<Outcome<PutSuccess>[]>;
  update<T>(key: Uint8Array, change: Updater<T>, options: UpdateOptions<T>): Promise<Outcome<PutSuccess>>;
  items(
    request: Omit<ItemsRequest, "timeoutMs">,
    options: CallOptions,
  ): Promise<Outcome<ListedItems>>;
}

/** An item that {@link Items.range} has found: its name, and what a `get` would return. */
export class Item<T = unknown> extends GetResult<T> {
  /** The name of the item, as text in the way of `Client.keys`. */
  readonly item: string;

  /** @ignore */
  constructor({ item, ...found }: ListedItem) {
    super(found);
    this.item = toKeyText(item);
  }
}

/**
 * The items of one key: named values, sorted by name. `Client.items` returns this object. Each item is written on its
 * own, so a key can have any number of items. The key can also have a value, which does not depend on the items.
 *
 * @example
 * ```ts
 * import { Cluster } from "../api/testing_mod.ts"; // @denamo/denamo/testing
 * import { assertEquals } from "@std/assert";
 *
 * await using cluster = await Cluster.inProcess({ nodes: 1 });
 * await using client = await cluster.connect();
 * const visits = client.items("visits:ann");
 * for (const day of ["2026-01-30", "2026-02-01", "2026-02-14"]) await visits.set(day, "1");
 *
 * const february: string[] = [];
 * for await (const { item } of visits.range({ prefix: "2026-02" })) february.push(item);
 * assertEquals(february, ["2026-02-01", "2026-02-14"]);
 * ```
 */
export class Items {
  readonly #retrier: ItemRequests;
  readonly #key: Uint8Array;

  /** @ignore */
  constructor(retrier: ItemRequests, key: Uint8Array) {
    this.#retrier = retrier;
    this.#key = key;
  }

  /** Read an item; see `Client.get`. */
  async get<T = unknown>(item: Bytes, options: GetOptions = {}): Promise<GetResult<T>> {
    options = readOptions("get", options);
    return new GetResult(unwrap(await this.#retrier.get(this.#storedOf(item, options), options)));
  }

  /** Write the value with the name `item` under this key. It replaces earlier writes, as `Client.set` does. */
  async set(item: Bytes, value: Value, options: SetOptions = {}): Promise<Written> {
    options = readOptions("set", options);
    const { bytes, contentType } = encodeValue(value, options.contentType);
    const requestOptions = { ...options, contentType, replace: true };
    return written(await this.#retrier.write(this.#storedOf(item, options), bytes, requestOptions));
  }

  /** Write an item and resolve siblings yourself; see `Client.put`. */
  async put(item: Bytes, value: Value, options: PutOptions = {}): Promise<Written> {
    options = readOptions("put", options);
    const { bytes, contentType } = encodeValue(value, options.contentType);
    const requestOptions = { ...options, contentType };
    return written(await this.#retrier.write(this.#storedOf(item, options), bytes, requestOptions));
  }

  /** Delete an item; see `Client.delete`. */
  async delete(item: Bytes, options: DeleteOptions = {}): Promise<Written> {
    options = readOptions("delete", options);
    const requestOptions = options.context ? options : { ...options, replace: true };
    return written(await this.#retrier.write(this.#storedOf(item, options), null, requestOptions));
  }

  /** Read an item, and write what `change` makes of its value; see `Client.update`. */
  async update<T>(item: Bytes, change: Updater<T>, options: UpdateOptions<T>): Promise<Written> {
    options = readUpdateOptions(change, options);
    return written(await this.#retrier.update(this.#storedOf(item, {}), change, options));
  }

  /**
   * Delete all items, and return their number. It lists them, and deletes the values that it has seen. So it is not
   * atomic, and a write that is made during the call may survive. If it fails, some items may be deleted: repeat it.
   */
  async clear(options: DeleteManyOptions = {}): Promise<number> {
    options = readOptions("clear", options);
    let deleted = 0;
    const fail = (failure: ClientFailure, definite = true) =>
      new DenamoError({ ...failure, definite: definite && deleted === 0 });
    // The call goes from the last item down to the present first one. So it ends even if writers keep adding at an end.
    let from: Uint8Array | undefined;
    for await (const page of this.#pages({ ...options, limit: 1 })) {
      if (!page.ok) throw fail(page);
      from = page.items[0]?.item;
    }
    if (from === undefined) return 0;
    for await (const page of this.#pages({ ...options, from, reverse: true })) {
      if (!page.ok) throw fail(page);
      const writes = page.items.map(({ item, context }) => (
        { key: itemKeyOf(this.#key, item), value: null, options: { ...options, context } }
      ));
      const failures = (await this.#retrier.writeMany(writes, options)).filter((outcome) => !outcome.ok);
      deleted += writes.length - failures.length;
      if (failures.length > 0) throw fail(failures[0]!, failures.every(({ definite }) => definite));
    }
    return deleted;
  }

  /** List items by name. An item that exists during the whole loop is returned exactly once. */
  range<T = unknown>(options: RangeOptions = {}): AsyncIterableIterator<Item<T>> {
    return this.#range(readOptions("range", options));
  }

  async *#range<T>(options: RangeOptions): AsyncIterableIterator<Item<T>> {
    for await (const page of this.#pages(options)) {
      for (const item of unwrap(page).items) yield new Item<T>(item);
    }
  }

  /** Yields the pages of a range. A failure is the last page. */
  async *#pages(options: RangeOptions): AsyncIterableIterator<Outcome<ListedItems>> {
    const { reverse, limit = Infinity } = options;
    const prefix = toBytes(options.prefix ?? "");
    let [from, to] = [toBytes(options.from ?? ""), options.to === undefined ? null : toBytes(options.to)];
    const end = afterPrefix(prefix);
    if (compareBytes(from, prefix) < 0) from = prefix;
    if (to === null || end !== null && compareBytes(end, to) < 0) to = end;
    // Expired items can fill a page. So each further request asks for more items.
    for (let left = limit, most = limit; left > 0 && (to === null || compareBytes(from, to) < 0); most *= 4) {
      const request = { key: this.#key, from, to, most, ...reverse && { reverse } };
      const page: Outcome<ListedItems> = await this.#retrier.items(request, options);
      yield page.ok ? { ...page, items: page.items.slice(0, left) } : page;
      if (!page.ok || page.next === null) return;
      left -= page.items.length;
      if (reverse) to = page.next;
      else from = page.next;
    }
  }

  #storedOf(item: Bytes, { database = 0 }: GetOptions | SetOptions): Uint8Array {
    if (database !== 0) refuse("only the keys of database 0 have items");
    return itemKeyOf(this.#key, toBytes(item));
  }
}
