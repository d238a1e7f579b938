/**
 * A key contains a string or a collection. If one client writes a string while another one writes a collection under
 * the same key, both stay. The key then counts as a string, and DEL deletes both.
 */

import { equalBytes } from "../../storage/util/bytes.ts";
import { type AtomicChange, expiryOf } from "../../actors/dynamo/atomic/change.ts";
import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import { winningValue } from "../../actors/dynamo/object/conflicts.ts";
import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { Collection, type CollectionItem, type CollectionType, firstItem, TYPE_NAMES } from "./collection.ts";
import { gather } from "./gather.ts";
import { ReplyError } from "./reply.ts";
import type { Session } from "./session.ts";
import { change, read, remove, unwrap } from "./store.ts";

const CHANGED_MEANWHILE =
  "ERR the key changed during the rename; its earlier value was copied, and it was not deleted";

/** The type of a key, as the command TYPE names it, and when the key expires. */
export interface KeyDescription extends Pick<SiblingValue, "expiresMs"> {
  readonly type: "string" | CollectionType;
}

/** Returns the type and the expiry time of a key; null if the key does not exist. */
export async function find(client: Session, key: Uint8Array): Promise<KeyDescription | null> {
  const string = await read(client, key);
  return string === null ? await firstItem(client, key) : { type: "string", ...expiryOf(string) };
}

/** Run a task for each item in the collections of a key. Returns whether at least one task has returned true. */
async function someItem(
  client: Session,
  key: Uint8Array,
  task: (item: CollectionItem, collection: Collection) => Promise<boolean>,
): Promise<boolean> {
  if (await firstItem(client, key) === null) return false;
  let isAny = false;
  for (const type of TYPE_NAMES) {
    const collection = new Collection(client, key, type);
    for await (const items of collection.pages()) {
      const answers = await gather(items, (item) => task(item, collection));
      isAny ||= answers.includes(true);
    }
  }
  return isAny;
}

const removeItems = (client: Session, key: Uint8Array) =>
  someItem(client, key, async (item, collection) => {
    await collection.remove(item);
    return true;
  });

export async function removeKey(client: Session, key: Uint8Array): Promise<boolean> {
  return (await gather([remove, removeItems], (removed) => removed(client, key))).includes(true);
}

/** Change when a key expires. Returns false if the key does not exist, or the condition in `expire` does not hold. */
export async function expireKey(
  client: Session,
  key: Uint8Array,
  expire: AtomicChange & { kind: "expire" },
): Promise<boolean> {
  const { answer, isWritten } = await change(client, key, expire);
  const isString = answer !== null;
  return isString ? isWritten : await someItem(client, key, ({ name }, items) => items.expire(name, expire));
}

/**
 * Copy a key with its expiry, and with `moves` delete it afterwards. Returns null if `from` is missing, and false if
 * `to` exists and `replaces` is false.
 *
 * @throws {ReplyError} if another client has changed the string `from` before it could be deleted
 */
export async function copyKey(
  client: Session,
  from: Uint8Array,
  to: Uint8Array,
  { replaces, moves }: { readonly replaces: boolean; readonly moves: boolean },
): Promise<boolean | null> {
  const { server: { kv }, user } = client;
  const found = unwrap(await kv.getAsync(user, storedKeyOf(from)));
  const string = winningValue(found);
  if (string === null && await firstItem(client, from) === null) return null;
  if (!replaces && await find(client, to) !== null) return false;
  if (equalBytes(from, to)) return true;
  if (string === null) {
    await removeKey(client, to);
    const isCopied = await someItem(client, from, async (item, { type }) => {
      await new Collection(client, to, type).write(item.name, item.value, expiryOf(item));
      return true;
    });
    if (!isCopied) return false;
  } else {
    const { isWritten } = await change(client, to, {
      kind: "set",
      value: string.value,
      when: replaces ? "always" : "absent",
      keepsExpiry: false,
      ...expiryOf(string),
      ...(string.contentType !== undefined && { contentType: string.contentType }),
    });
    if (!isWritten) return false;
    await removeItems(client, to);
    // Delete only the version that was copied. A write that has come since would otherwise be lost.
    const remove = { kind: "compareAndSet", value: null, context: found.context } as const;
    if (moves && !(await change(client, from, remove)).isWritten) throw new ReplyError(CHANGED_MEANWHILE);
  }
  if (moves) await removeItems(client, from);
  return true;
}
