/** Functions that the commands for hashes, sets and sorted sets share. */

import {
  type Arguments,
  type Commands,
  KEY,
  parseInteger,
  parseScanOptions,
  type RedisCommand,
  SYNTAX_ERROR,
  word,
} from "./resp_command.ts";
import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import { Collection, type CollectionItem, type CollectionType } from "./collection.ts";
import { gather, MOST_KEYS } from "./gather.ts";
import { matches } from "./glob.ts";
import { TaskOrder } from "./task_order.ts";
import { bulk, type RedisReply, ReplyError } from "./reply.ts";
import type { Session } from "./session.ts";
import { inSteps } from "./store.ts";

/** A command whose first argument is the key of a collection. */
export interface CollectionCommand extends Pick<RedisCommand, "arity" | "isWrite" | "summary"> {
  /** Whether the command reads the whole collection. */
  readonly readsAll?: boolean;
  /** Run the command. `parameters` are the arguments after the key. */
  run(collection: Collection, parameters: Arguments, client: Session): RedisReply | Promise<RedisReply>;
}

/** How many keys a read of a whole collection counts as, towards a connection's limit of {@link MOST_KEYS} keys. */
const ALL_ITEMS = MOST_KEYS / 4;
/** The maximum number of results of a command such as SRANDMEMBER with a negative count, which allows duplicates. */
const MOST_RANDOM = 1_000_000;

/** Make the table of commands for one type of collections. */
export function commandsFor(type: CollectionType, commands: Record<string, CollectionCommand>): Commands {
  return Object.fromEntries(
    Object.entries(commands).map(([name, { readsAll, run, ...command }]) => {
      const start = (client: Session, [key, ...parameters]: Arguments) =>
        run(new Collection(client, key!, type), parameters, client);
      const keyCount = ({ length }: Arguments) => readsAll ? ALL_ITEMS : length - 1;
      return [name, { ...command, keys: KEY, keyCount, run: command.isWrite ? inSteps(start) : start }];
    }),
  );
}

/** Run a task for each entry, concurrently. Tasks for entries with the same name run one after the other. */
export function each<T, R>(
  entries: readonly T[],
  nameOf: (entry: T) => Uint8Array,
  task: (entry: T) => Promise<R>,
): Promise<readonly R[]> {
  const order = new TaskOrder();
  return gather(entries, (entry) => order.run([nameOf(entry)], () => task(entry)));
}

/** Returns pairs as a reply: a list of pairs or, in version 2 of the protocol, one flat list. */
export function pairs(client: Session, items: readonly (readonly RedisReply[])[]): RedisReply {
  return client.protocol === 3 ? items : items.flat();
}

/** Read the optional count of a command such as SPOP. Returns null if the client has given none. */
export function parseCount([given, ...rest]: Arguments): number | null {
  if (rest.length > 0) throw new ReplyError(SYNTAX_ERROR);
  if (given === undefined) return null;
  const count = parseInteger(given);
  if (count < 0) throw new ReplyError("ERR value is out of range, must be positive");
  return count;
}

export function writing(arity: number, summary: string, run: CollectionCommand["run"]): CollectionCommand {
  return { arity, isWrite: true, summary, run };
}

export function counting(summary: string): CollectionCommand {
  return { arity: 2, readsAll: true, summary, run: (collection) => collection.count() };
}

/** Make the command that reads one item of a collection. `shown` turns the item into the reply. */
export function reading(
  summary: string,
  shown: (item: SiblingValue | null) => RedisReply,
): CollectionCommand {
  return { arity: 3, summary, run: async (collection, [name]) => shown(await collection.get(name!)) };
}

/** Make the command that reads several items of a collection. `shown` turns an item into its part of the reply. */
export function readingSome(
  summary: string,
  shown: (item: SiblingValue | null) => RedisReply,
): CollectionCommand {
  const run = (collection: Collection, names: Arguments) =>
    gather(names, async (name) => shown(await collection.get(name)));
  return { arity: -3, summary, run };
}

export function readingAll(
  summary: string,
  shown: (items: readonly CollectionItem[]) => RedisReply,
): CollectionCommand {
  return { arity: 2, readsAll: true, summary, run: async (collection) => shown(await collection.all()) };
}

export function deleting(summary: string): CollectionCommand {
  return writing(-3, summary, async (collection, names) => {
    const existed = await each(names, (name) => name, (name) => collection.delete(name));
    const count = existed.filter(Boolean).length;
    if (count === 0) await collection.checkType();
    return count;
  });
}

/** Make the command that lists a collection a page at a time. `shown` turns an item into its part of the reply. */
export function scanning(
  summary: string,
  shown: (item: CollectionItem) => readonly RedisReply[],
): CollectionCommand {
  return {
    arity: -3,
    summary,
    async run(collection, parameters, { server: { cursors }, user }) {
      const { cursor, pattern, most } = parseScanOptions(parameters, ["match", "count"]);
      const userName = user?.name ?? null;
      const place = await cursors.placeOf(cursor, userName);
      const { items, next } = await collection.page(place?.after ?? null, most);
      if (cursor === 0 && items.length === 0 && next === null) await collection.checkType();
      const following = next === null ? 0 : cursors.cursorOf({ partition: 0, after: next }, userName);
      const found = items.filter(({ name }) => matches(pattern, name));
      return [bulk(String(following)), found.flatMap(shown)];
    },
  };
}

/** Make a command such as HRANDFIELD, which returns random items. `option` names the flag that adds their values. */
export function choosing(
  summary: string,
  option: string | null = null,
  shown: (item: CollectionItem) => RedisReply = ({ value }) => value,
): CollectionCommand {
  return {
    arity: -2,
    readsAll: true,
    summary,
    async run(collection, [countText, given, ...rest], client) {
      const { random } = client.server.environment;
      if (rest.length > 0 || given !== undefined && word(given) !== option) {
        throw new ReplyError(SYNTAX_ERROR);
      }
      const count = countText === undefined ? 1 : parseInteger(countText);
      if (count < -MOST_RANDOM) throw new ReplyError("ERR value is out of range");
      const items = await collection.all();
      const chosen = count < 0 && items.length > 0
        ? Array.from({ length: -count }, () => items[random.integer(items.length)]!)
        : shuffled(items, client).slice(0, Math.max(count, 0));
      if (countText === undefined) return chosen[0]?.name ?? null;
      if (given === undefined) return await gather(chosen, ({ name }) => name);
      return pairs(client, await gather(chosen, (item) => [item.name, shown(item)]));
    },
  };
}

export function shuffled(
  items: readonly CollectionItem[],
  { server: { environment: { random } } }: Session,
): CollectionItem[] {
  const order = [...items];
  for (let left = order.length; left > 1; left--) {
    const at = random.integer(left);
    [order[at], order[left - 1]] = [order[left - 1]!, order[at]!];
  }
  return order;
}

/**
 * Delete up to `count` of the given items in order, and return the deleted items. Items that another client has deleted
 * first are skipped. If an error occurs after some deletions, returns the items deleted so far instead of throwing.
 */
export async function taken<T extends CollectionItem>(
  collection: Collection,
  items: readonly T[],
  count: number,
): Promise<readonly T[]> {
  const own = new Set<T>();
  for (let at = 0; at < items.length && own.size < count;) {
    const some = items.slice(at, at += count - own.size);
    try {
      await gather(some, async (item) => {
        if (await collection.take(item.name)) own.add(item);
      });
    } catch (error) {
      if (own.size === 0) throw error;
      break;
    }
  }
  return items.filter((item) => own.has(item));
}
