import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import type { Collection } from "./collection.ts";
import {
  choosing,
  commandsFor,
  counting,
  deleting,
  each,
  reading,
  readingAll,
  readingSome,
  scanning,
  writing,
} from "./collection_commands.ts";
import { type Arguments, type Commands, int64Argument } from "./resp_command.ts";
import { latin1 } from "./command_reader.ts";
import { type RedisReply, ReplyError } from "./reply.ts";

/** The error reply if an increment yields no 64-bit integer, for example after a concurrent HINCRBYFLOAT. */
const NO_INTEGER = "ERR the field was incremented, but the result is not a 64-bit integer";

async function write(command: string, hash: Collection, words: Arguments): Promise<number> {
  if (words.length % 2 > 0) throw new ReplyError(`ERR wrong number of arguments for '${command}' command`);
  const places = Array.from({ length: words.length / 2 }, (_, index) => 2 * index);
  const written = await each(places, (at) => words[at]!, (at) => hash.set(words[at]!, words[at + 1]!));
  return written.filter(({ old }) => old === null).length;
}

const valueOf = (field: SiblingValue | null) => field?.value ?? null;

export const HASHES: Commands = commandsFor("hash", {
  hset: writing(-4, "Writes fields of a hash. Returns how many of them are new.", (hash, words) => {
    return write("hset", hash, words);
  }),
  hmset: writing(-4, "Like HSET, but returns OK.", async (hash, words) => {
    await write("hmset", hash, words);
    return "OK";
  }),
  hsetnx: writing(4, "Writes a field if it does not exist.", async (hash, [name, value]) => {
    return Number((await hash.set(name!, value!, "absent")).isWritten);
  }),
  hget: reading("Returns the value of a field.", valueOf),
  hmget: readingSome("Returns the values of several fields.", valueOf),
  hstrlen: reading("Returns the size of the value of a field.", (field) => field?.value.length ?? 0),
  hexists: reading("Returns whether a field exists.", (field) => Number(field !== null)),
  hgetall: readingAll(
    "Returns all fields with their values.",
    (fields) => new Map<RedisReply, RedisReply>(fields.map(({ name, value }) => [name, value])),
  ),
  hkeys: readingAll("Returns the names of all fields.", (fields) => fields.map(({ name }) => name)),
  hvals: readingAll("Returns the values of all fields.", (fields) => fields.map(({ value }) => value)),
  hlen: counting("Counts the fields. It reads them all, so it takes time."),
  hdel: deleting("Deletes fields. Returns how many of them existed."),
  hincrby: writing(
    4,
    "Adds a whole number to a field. No increment is lost.",
    async (hash, [name, amount]) =>
      int64Argument(await hash.add(name!, String(int64Argument(amount)), true), NO_INTEGER),
  ),
  hincrbyfloat: writing(
    4,
    "Adds a number with a fraction to a field. No increment is lost.",
    (hash, [name, amount]) => hash.add(name!, latin1(amount!), false),
  ),
  hscan: scanning(
    "Returns some fields with their values, and a cursor for the next call. Options: MATCH, COUNT.",
    (field) => [field.name, field.value],
  ),
  hrandfield: choosing("Returns random fields. Options: a number of fields, WITHVALUES.", "withvalues"),
});
