/** The Redis commands for hashes. */

import { type Arguments, int64Argument, wrongArity } from "./arguments.ts";
import { fieldAt, valueAt } from "../../../storage/collections/collections.ts";
import { countIf, type DataCommands, deletes, reads, writes } from "./command.ts";
import type { KeyState } from "./key_space.ts";
import { drawingPairs, type RowFormat, rowsReply, scanning } from "./members.ts";
import { bulk, ReplyError } from "./reply.ts";
import { addDecimals, addInteger, DECIMAL_UNITS, parseDecimal } from "./string_commands.ts";

const hashOf = (key: KeyState) => key.collection("hash");

const FIELD: RowFormat = {
  width: 1,
  write: (writer, bytes, from) => writer.part(bytes, fieldAt(bytes, from), valueAt(bytes, from)),
};
const VALUE: RowFormat = {
  width: 1,
  write: (writer, bytes, from, to) => writer.part(bytes, valueAt(bytes, from), to),
};
const FIELD_AND_VALUE: RowFormat = {
  width: 2,
  write(writer, bytes, from, to) {
    FIELD.write(writer, bytes, from, to);
    VALUE.write(writer, bytes, from, to);
  },
};

/** Returns how many of the fields are new. */
function setFields(command: string, key: KeyState, words: Arguments): number {
  if (words.length % 2 > 0) throw wrongArity(command);
  const hash = hashOf(key);
  let added = 0;
  for (let at = 0; at < words.length; at += 2) added += Number(hash.set(words[at]!, words[at + 1]!));
  return added;
}

export const HASH_COMMANDS: DataCommands = {
  hset: writes(-4, "Writes fields of a hash. Returns how many of them are new.", (key, words) => {
    return setFields("hset", key, words);
  }),
  hmset: writes(-4, "Like HSET, but returns OK.", (key, words) => {
    setFields("hmset", key, words);
    return "OK";
  }),
  hsetnx: writes(4, "Writes a field if it does not exist.", (key, [field, value]) => {
    return Number(hashOf(key).get(field!) === null && hashOf(key).set(field!, value!));
  }),
  hget: reads(3, "Returns the value of a field.", (key, [field]) => hashOf(key).get(field!)),
  hmget: reads(-3, "Returns the values of several fields.", (key, fields) => {
    return fields.map((field) => hashOf(key).get(field));
  }),
  hstrlen: reads(3, "Returns the size of the value of a field.", (key, [field]) => {
    return hashOf(key).get(field!)?.length ?? 0;
  }),
  hexists: reads(
    3,
    "Returns whether a field exists.",
    (key, [field]) => Number(hashOf(key).get(field!) !== null),
  ),
  hgetall: reads(2, "Returns all fields with their values.", (key) => {
    return rowsReply("%", hashOf(key).entries, FIELD_AND_VALUE);
  }),
  hkeys: reads(2, "Returns the names of all fields.", (key) => rowsReply("*", hashOf(key).entries, FIELD)),
  hvals: reads(2, "Returns the values of all fields.", (key) => rowsReply("*", hashOf(key).entries, VALUE)),
  hlen: reads(2, "Counts the fields.", (key) => hashOf(key).entries.length),
  hdel: deletes(-3, "Deletes fields. Returns how many of them existed.", (key, fields) => {
    const hash = hashOf(key);
    return countIf(fields, (field) => hash.delete(field));
  }),
  hincrby: writes(4, "Adds a 64-bit integer to a field.", (key, [field, given]) => {
    const amount = int64Argument(given);
    const sum = addInteger(hashOf(key).get(field!), amount, "ERR hash value is not an integer");
    hashOf(key).set(field!, bulk(String(sum)));
    return sum;
  }),
  hincrbyfloat: writes(4, "Adds a decimal number to a field.", (key, [field, given]) => {
    key.space.spend(DECIMAL_UNITS);
    const amount = parseDecimal(given!);
    if (amount === null) throw new ReplyError("ERR value is NaN or Infinity");
    const sum = addDecimals(parseDecimal(hashOf(key).get(field!), "ERR hash value is not a float"), amount);
    hashOf(key).set(field!, sum);
    return sum;
  }),
  hscan: scanning("Returns all fields with their values.", "hash", FIELD_AND_VALUE, (bytes, from) => {
    return bytes.subarray(fieldAt(bytes, from), valueAt(bytes, from));
  }),
  hrandfield: drawingPairs(
    "Returns random fields. Options: a number of fields, WITHVALUES.",
    "hash",
    "withvalues",
    (key, index) => hashOf(key).at(index),
  ),
};
