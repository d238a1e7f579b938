/**
 * Turns replies into Lua values and back, by the rules of Redis
 * (https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion).
 */

import { Buffer } from "node:buffer";
import { decodeLatin1, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { StepAborted } from "../datatypes/key_space.ts";
import { ByProtocol, Double, EncodedReply, type RedisReply } from "../datatypes/reply.ts";
import { toInt64 } from "./numbers.ts";
import { type LuaStack, REGISTRY } from "./stack.ts";

/**
 * The maximum nesting depth of tables in a script's result. Deeper nesting, as in a cyclic table, aborts the script.
 */
const MAX_LEVELS = 200;
/** The fuel (`metering.ts`) charged for encoding and decoding one element of a reply. */
const ELEMENT_FUEL = 100;
const CR = 13, LF = 10, SPACE = 32;

/** Decodes a reply, which is encoded in the script's chosen protocol version, and pushes it onto the Lua stack. */
export function pushReply(lua: LuaStack, encoded: Uint8Array): void {
  let at = 0;
  const pushNext = (): void => {
    lua.machine.burn(ELEMENT_FUEL);
    const end = encoded.indexOf(CR, at);
    const [type, line] = [String.fromCharCode(encoded[at]!), decodeLatin1(encoded.subarray(at + 1, end))];
    const number = Number(line.replace("inf", "Infinity"));
    at = end + 2;
    if (type === "+" || type === "-") lua.pushRecord(type === "+" ? "ok" : "err", () => lua.push(line));
    else if (type === ":" || type === "_") lua.push(type === ":" ? number : null);
    else if (type === ",") lua.pushRecord("double", () => lua.push(number));
    else if (number < 0) lua.push(false);
    else if (type === "$") {
      lua.push(encoded.subarray(at, at + number));
      at += number + 2;
    } else if (type === "*") pushEntries(number, type);
    else lua.pushRecord(type === "%" ? "map" : "set", () => pushEntries(number, type));
  };
  const pushEntries = (count: number, type: string) => {
    lua.pushTable();
    for (let position = 1; position <= count; position++) {
      pushNext();
      if (type === "%") pushNext();
      else if (type === "~") lua.push(true);
      if (type === "*") lua.setItem(position);
      else lua.setField();
    }
  };
  pushNext();
}

/** Returns an argument of `redis.call` as bytes; null if it is neither a string nor a number. */
export function toArgument(lua: LuaStack, index: number): Uint8Array | null {
  const type = lua.type(index);
  if (type !== "number") return type === "string" ? lua.bytes(index) : null;
  lua.machine.burn(2 * ELEMENT_FUEL);
  const number = lua.number(index);
  if (Number.isSafeInteger(number) && number !== 0) return encodeUtf8(String(number));
  // Format with 17 digits, because Lua's default conversion would keep only 14.
  lua.reserve();
  lua.pushEntry(REGISTRY, "format");
  lua.push("%.17g");
  lua.pushCopy(index);
  lua.c.lua_call(lua.state, 2, 1);
  const bytes = lua.bytes(-1);
  lua.pop();
  return bytes;
}

/** Returns a reply of one line, such as an error. `line` begins with the character for its type. */
export function lineReply(line: string): EncodedReply {
  const bytes = Buffer.from(`${line.split("\0", 1)[0]}\r\n`, "latin1");
  for (let at = 0; at < bytes.length - 2; at++) if (bytes[at] === CR || bytes[at] === LF) bytes[at] = SPACE;
  return new EncodedReply(bytes);
}

/**
 * Pops the top value of the Lua stack, and converts it to a reply. `protocol` is the version that the script has
 * chosen.
 *
 * @throws {StepAborted} if the value is nested too deeply
 */
export function popReply(lua: LuaStack, protocol: 2 | 3, level = 1): RedisReply {
  const index = lua.top;
  const type = lua.type(index);
  let reply: RedisReply = null;
  if (type === "string") reply = lua.bytes(index);
  else if (type === "number") reply = toInt64(lua.number(index));
  else if (type === "table") reply = tableReply(lua, protocol, level);
  else if (type === "boolean") {
    const isTrue = lua.boolean(index);
    if (protocol === 3) reply = new ByProtocol(Number(isTrue), lineReply(isTrue ? "#t" : "#f"));
    else if (isTrue) reply = 1;
  }
  lua.c.lua_settop(lua.state, index - 1);
  return reply;
}

/** Converts the table on top of the Lua stack to a reply. May leave extra values on the stack. */
function tableReply(lua: LuaStack, protocol: 2 | 3, level: number): RedisReply {
  if (level > MAX_LEVELS) {
    const message = `the result of the script has more than ${MAX_LEVELS} levels; nothing was changed`;
    throw new StepAborted("too-much-memory", message);
  }
  lua.machine.burn(2 * ELEMENT_FUEL);
  const table = lua.top;
  lua.reserve();
  const has = (name: string, type: string) => {
    if (lua.pushEntry(table, name) === type) return true;
    lua.pop();
    return false;
  };
  const replyAt = (index: number) => {
    lua.pushCopy(index);
    return popReply(lua, protocol, level + 1);
  };
  if (has("err", "string")) return lineReply(`-${lua.text(-1).replace(/(?<![\r\n])[\r\n]+$/, "")}`);
  if (has("ok", "string")) return lineReply(`+${lua.text(-1)}`);
  if (has("double", "number")) return new Double(lua.number(-1));
  if (has("big_number", "string")) {
    const { bytes } = lineReply(`(${lua.text(-1)}`);
    return new ByProtocol(bytes.subarray(1, -2), new EncodedReply(bytes));
  }
  if (has("verbatim_string", "table")) {
    const inner = lua.top;
    if (lua.pushEntry(inner, "format") === "string" && lua.pushEntry(inner, "string") === "string") {
      const text = `${lua.text(-2).padEnd(3).slice(0, 3)}:${lua.text(-1)}`;
      return new ByProtocol(
        lua.bytes(-1),
        new EncodedReply(Buffer.from(`=${text.length}\r\n${text}\r\n`, "latin1")),
      );
    }
  }
  const items: RedisReply[] = [];
  const isMap = has("map", "table");
  if (isMap || has("set", "table")) {
    lua.forEach(lua.top, (key, value) => {
      items.push(replyAt(key));
      if (isMap) items.push(replyAt(value));
    });
    return new ByProtocol(items, lineReply(isMap ? `%${items.length / 2}` : `~${items.length}`), items);
  }
  while (lua.pushEntry(table, items.length + 1) !== "nil") items.push(popReply(lua, protocol, level + 1));
  return items;
}
