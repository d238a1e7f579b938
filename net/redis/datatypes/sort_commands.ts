/** The Redis commands SORT and SORT_RO. */

import { compareBytes } from "../../../storage/util/bytes.ts";
import { type Arguments, parseDouble, parseInteger, SYNTAX_ERROR, word } from "./arguments.ts";
import { compareScored, sortingUnits } from "../../../storage/collections/collections.ts";
import { type DataCommands, KEY } from "./command.ts";
import { VIEW_UNITS } from "../../../storage/collections/entries.ts";
import type { KeySpace, KeyState } from "./key_space.ts";
import { type RedisReply, ReplyError, Unsupported } from "./reply.ts";

const STAR = 42;
/** The number of arguments that each option takes. */
const OPTIONS = new Map(Object.entries({ asc: 0, desc: 0, alpha: 0, limit: 2, store: 1, by: 1, get: 1 }));

/** Returns each option with its arguments. The name is "" if the option is unknown or incomplete. */
function* optionsOf(words: Arguments): Generator<readonly [name: string, given: Arguments]> {
  for (let at = 0; at < words.length;) {
    const name = word(words[at++]);
    const count = OPTIONS.get(name) ?? 0;
    const given = words.slice(at, at + count);
    at += count;
    yield [given.length === OPTIONS.get(name) ? name : "", given];
  }
}

function elementsOf(key: KeyState, willSort: boolean): Uint8Array[] {
  const { entries } = key.collection(key.type === "set" || key.type === "zset" ? key.type : "list");
  if (willSort) key.space.spend(VIEW_UNITS * entries.length + sortingUnits(entries));
  return key.type === "zset" ? key.collection("zset").slice().map(({ member }) => member) : entries.slice();
}

function sorted(elements: Uint8Array[], isAlpha: boolean): Uint8Array[] {
  if (isAlpha) return elements.sort(compareBytes);
  const invalid = "ERR One or more scores can't be converted into double";
  return elements.map((member) => ({ member, score: member.length === 0 ? 0 : parseDouble(member, invalid) }))
    .sort(compareScored).map(({ member }) => member);
}

function sort(space: KeySpace, [source, ...words]: Arguments, mayStore: boolean): RedisReply {
  let [isDescending, isAlpha, keepsOrder, offset, count] = [false, false, false, 0, -1];
  let destination: Uint8Array | undefined;
  /** For each GET: whether it is `#`, the element itself. Any other pattern without `*` finds nothing. */
  const columns: boolean[] = [];
  for (const [name, given] of optionsOf(words)) {
    if (name === "asc" || name === "desc") isDescending = name === "desc";
    else if (name === "alpha") isAlpha = true;
    else if (name === "limit") {
      [offset, count] = [Math.max(0, parseInteger(given[0])), parseInteger(given[1])];
    } else if (name === "store" && mayStore) destination = given[0];
    else if (name !== "by" && name !== "get") throw new ReplyError(SYNTAX_ERROR);
    else if (given[0]!.includes(STAR)) {
      const reason = "denamo must know all keys of a command before running it";
      throw new Unsupported(
        `ERR ${name.toUpperCase()} with a pattern for other keys is not supported: ${reason}`,
      );
    } else if (name === "by") keepsOrder = true;
    else columns.push(word(given[0]) === "#");
  }
  const key = space.key(source!);
  const all = keepsOrder ? elementsOf(key, false) : sorted(elementsOf(key, true), isAlpha);
  if (isDescending) all.reverse();
  const page = all.slice(offset, count < 0 ? undefined : offset + count);
  space.spend(6 * page.length * columns.length);
  const rows = columns.length === 0
    ? page
    : page.flatMap((element) => columns.map((isShown) => isShown ? element : null));
  if (destination === undefined) return rows;
  const [stored, empty] = [space.key(destination), new Uint8Array(0)];
  stored.overwrite(null);
  stored.collection("list").entries.splice(0, 0, rows.map((row) => row ?? empty));
  return rows.length;
}

export const SORT_COMMANDS: DataCommands = {
  sort: {
    arity: -2,
    keys: KEY,
    findDestination: (words) =>
      optionsOf(words.slice(2)).toArray().findLast(([name]) => name === "store")?.[1][0],
    isWrite: true,
    destination: 0,
    summary: "Sorts a list or a set. Options: ALPHA, DESC, LIMIT, STORE, and BY and GET without `*`.",
    run: (space, words) => sort(space, words, true),
  },
  sort_ro: {
    arity: -2,
    keys: KEY,
    summary: "Like SORT, without STORE.",
    run: (space, words) => sort(space, words, false),
  },
};
