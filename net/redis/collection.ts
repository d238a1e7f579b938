/**
 * How the commands of the Redis port read and write collections: hashes, sets and sorted sets.
 *
 * Each field of a hash, and each member of a set, is an item: a value that is stored under its own internal key
 * (`actors/dynamo/object/stored_key.ts`). So concurrent updates of different items do not conflict. The value of an
 * item is the value of the field in a hash, the score as text in a sorted set, and empty in a set. A collection exists
 * while it has an item.
 *
 * All items of a collection expire at the same time: a new item gets the expiry time of an existing one.
 */

import { type AtomicChange, type Expiry, expiryOf } from "../../actors/dynamo/atomic/change.ts";
import { type ListedItems, MOST_LISTED } from "../../actors/messages/listing_protocol.ts";
import { winningValue } from "../../actors/dynamo/object/conflicts.ts";
import { parseInt64, parseUnits } from "../../actors/dynamo/atomic/decimal.ts";
import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import { ITEM_TYPES, itemKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { ARGUMENT_OVERHEAD_BYTES, latin1 } from "./command_reader.ts";
import { ReplyError } from "./reply.ts";
import type { Session } from "./session.ts";
import { read, replace, unwrap, written } from "./store.ts";

/** Maps each collection type to the type tag of its stored items. The type `items` is used by `client.items()`. */
const COLLECTION_TYPES = {
  items: ITEM_TYPES.items,
  hash: ITEM_TYPES.hash,
  set: ITEM_TYPES.set,
  zset: ITEM_TYPES.sortedSet,
} as const;

export type CollectionType = keyof typeof COLLECTION_TYPES;

export const TYPE_NAMES = Object.keys(COLLECTION_TYPES) as CollectionType[];

/** An item of a collection, with its value. If concurrent writes left several values, this is the latest one. */
export interface CollectionItem extends SiblingValue {
  readonly name: Uint8Array;
  /** The causal context of the read that returned this item. {@link Collection.remove} needs it. */
  readonly context: Uint8Array;
}

/**
 * The condition under which an item is written, for example only if it does not exist yet: see {@link AtomicChange}.
 */
export type Condition = (AtomicChange & { kind: "set" })["when"];

/** The error of Redis for a command that does not fit the type of the key. */
export const WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value";

/** Each page that {@link Collection.pages} reads may have this many times as many items as the page before. */
const GROWTH = 8;
const ZERO_IF_ABSENT = { kind: "set", value: encodeUtf8("0"), when: "absent", keepsExpiry: false } as const;
const NO_BYTES = new Uint8Array(0);

/** A handle for the hash, set or sorted set under one key. The key need not exist. */
export class Collection {
  /** The expiry time that new items of this collection get. Undefined until the first new item is written. */
  #expiry: Promise<Expiry> | undefined;

  constructor(readonly client: Session, readonly key: Uint8Array, readonly type: CollectionType) {}

  async get(name: Uint8Array): Promise<SiblingValue | null> {
    const { values, winner = 0 } = await this.#read(name);
    return values[winner] ?? null; // a write of an item wins against a concurrent delete
  }

  /** Write an item if the condition `when` holds. Returns the old value. Throws if the key has another Redis type. */
  async set(
    name: Uint8Array,
    value: Uint8Array,
    when: Condition = "always",
  ): Promise<{ readonly old: Uint8Array | null; readonly isWritten: boolean }> {
    const present = await this.get(name);
    const old = present?.value ?? null;
    if (when === (old === null ? "present" : "absent")) return { old, isWritten: false };
    const expiry = present === null ? await this.#expiryOfNew() : expiryOf(present);
    if (when !== "always") {
      const changed = await this.#change(name, { kind: "set", value, when, keepsExpiry: false, ...expiry });
      return { old: changed.answer, isWritten: changed.isWritten };
    }
    await this.write(name, value, expiry);
    return { old, isWritten: true };
  }

  /** Write an item of the collection without a condition, and set when it expires. */
  async write(name: Uint8Array, value: Uint8Array, expiry: Expiry): Promise<void> {
    await replace(this.client, this.#storedOf(name), value, expiry);
  }

  /** Add `amount` to the number in an item. Returns the sum. With `isWhole`, both numbers must be 64-bit integers. */
  async add(name: Uint8Array, amount: string, isWhole = false): Promise<Uint8Array> {
    if (!isWhole && parseUnits(amount) === null) throw new ReplyError("ERR value is not a valid float");
    const present = await this.get(name);
    if (present === null) {
      // An increment cannot set an expiry time. So first create the item with the value 0 and the collection's expiry.
      const expiry = await this.#expiryOfNew();
      if (expiry.expiresMs !== undefined) await this.#change(name, { ...ZERO_IF_ABSENT, ...expiry });
    } else if ((isWhole ? parseInt64 : parseUnits)(latin1(present.value)) === null) {
      if (this.type === "zset") return present.value; // infinity stays infinity, whatever is added
      throw new ReplyError(`ERR ${this.type} value is not ${isWhole ? "an integer" : "a float"}`);
    }
    return (await this.#change(name, { kind: "increment", amount, isWhole })).answer!;
  }

  /** Delete an item of the collection. Returns whether it existed. A concurrent write survives the delete. */
  async delete(name: Uint8Array): Promise<boolean> {
    const { values, context } = await this.#read(name);
    if (values.length > 0) await this.remove({ name, context });
    return values.length > 0;
  }

  /** Delete the values of an item that a read has returned. Values that were written after the read stay. */
  async remove({ name, context }: Pick<CollectionItem, "name" | "context">): Promise<void> {
    const { server, user } = this.client;
    await written(this.client, server.kv.putAsync(user, this.#storedOf(name), null, { context }));
  }

  /** Delete an item. Among concurrent calls for one item, only one returns true. */
  async take(name: Uint8Array): Promise<boolean> {
    return (await this.#change(name, { kind: "delete" })).isWritten;
  }

  async expire(name: Uint8Array, change: AtomicChange & { kind: "expire" }): Promise<boolean> {
    return (await this.#change(name, change)).isWritten;
  }

  /** Read the first item; null if the collection does not exist. */
  async #first(): Promise<CollectionItem | null> {
    for await (const [item] of this.pages(1)) if (item !== undefined) return item;
    return null;
  }

  /** Read the whole collection. Throws if it is too large, or if the key holds only data of another Redis type. */
  async all(): Promise<readonly CollectionItem[]> {
    const all: CollectionItem[] = [];
    let sizeBytes = 0;
    for await (const items of this.pages()) {
      for (const item of items) {
        all.push(item);
        sizeBytes += item.name.length + item.value.length + ARGUMENT_OVERHEAD_BYTES;
      }
      if (sizeBytes > LIMITS.clientOutputMaxBytes) {
        throw new ReplyError(
          `ERR the ${this.type} is too large to read at once; use HSCAN, SSCAN or ZSCAN`,
        );
      }
    }
    if (all.length === 0) await this.checkType();
    return all;
  }

  /** Count the items of the collection. Throws if there are none and the key has a value of another type. */
  async count(): Promise<number> {
    let count = 0;
    for await (const items of this.pages()) count += items.length;
    if (count === 0) await this.checkType();
    return count;
  }

  /** Read the collection page by page, sorted by item name. The page size starts at `most`, and then grows. */
  async *pages(most: number = MOST_LISTED): AsyncGenerator<readonly CollectionItem[], void> {
    for (let from: Uint8Array | null = NO_BYTES; from !== null; most *= GROWTH) {
      const page: ItemPage = await this.page(from, most);
      yield page.items;
      from = page.next;
    }
  }

  /** Read a page of the collection that begins with the item `from` or, if `from` is null, with the first item. */
  async page(from: Uint8Array | null, most: number = MOST_LISTED): Promise<ItemPage> {
    const { server, user } = this.client;
    const type = COLLECTION_TYPES[this.type];
    const request = { key: this.key, type, from, to: null, most, timeoutMs: LIMITS.defaultDeadlineMs };
    const listed: ListedItems = unwrap(await server.kv.items(user, request));
    const items = listed.items.map((listed) => (
      { name: listed.item, context: listed.context, ...winningValue(listed)! }
    ));
    return { items, next: listed.next };
  }

  /** Throws a {@link ReplyError} if the key holds only data of another Redis type. */
  async checkType(): Promise<void> {
    await this.#findExpiry();
  }

  #expiryOfNew(): Promise<Expiry> {
    return this.#expiry ??= this.#findExpiry();
  }

  /** Returns when the items of the collection expire. Throws like {@link Collection.checkType}. */
  async #findExpiry(): Promise<Expiry> {
    const item = await firstItem(this.client, this.key);
    if (item?.type === this.type) return expiryOf(item);
    const own = item && await this.#first();
    if (own !== null) return expiryOf(own);
    if (item !== null || await read(this.client, this.key) !== null) throw new ReplyError(WRONG_TYPE);
    return {};
  }

  #storedOf(name: Uint8Array): Uint8Array {
    return itemKeyOf(this.key, COLLECTION_TYPES[this.type], name);
  }

  async #read(name: Uint8Array) {
    const { server, user } = this.client;
    return unwrap(await server.kv.getAsync(user, this.#storedOf(name)));
  }

  #change(name: Uint8Array, change: AtomicChange) {
    const { server, user } = this.client;
    return written(this.client, server.kv.change(user, this.#storedOf(name), change));
  }
}

interface ItemPage {
  readonly items: readonly CollectionItem[];
  /** The name of the item with which the next page begins; null if there are no more items. */
  readonly next: Uint8Array | null;
}

/** Returns the first item in any collection of a key; null if the key has no items. */
export async function firstItem(
  { server, user }: Session,
  key: Uint8Array,
): Promise<SiblingValue & { readonly type: CollectionType } | null> {
  const request = { key, timeoutMs: LIMITS.defaultDeadlineMs };
  const { item } = unwrap(await server.kv.firstItem(user, request));
  return item && { ...winningValue(item)!, type: typeOf(item.type) };
}

export function typeOf(itemType: number): CollectionType {
  return TYPE_NAMES.find((name) => COLLECTION_TYPES[name] === itemType)!;
}
