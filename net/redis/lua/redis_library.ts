/** The library `redis`, through which a script runs commands. The texts of its errors are those of Redis 7. */

import { createHash } from "node:crypto";
import { LIMITS } from "../../../storage/util/limits.ts";
import { type Arguments, word, wrongArity } from "../datatypes/arguments.ts";
import { fitsArity } from "../datatypes/command.ts";
import { type KeySpace, needsTransaction, StepAborted } from "../datatypes/key_space.ts";
import { bulk, type RedisReply, ReplyError, Unsupported } from "../datatypes/reply.ts";
import { SCRIPT_COMMANDS } from "../datatypes/script_commands.ts";
import { findDataCommand, runCommand, type StepWriter } from "../datatypes/step.ts";
import { pushReply, toArgument } from "./conversions.ts";
import type { ScriptRandom } from "./numbers.ts";
import type { HostLibrary, LuaStack } from "./stack.ts";
import { runsOnlyInRedis } from "./unavailable_commands.ts";

/** The state of the script that is currently running. */
export interface RunningScript {
  readonly space: KeySpace;
  readonly isReadOnly: boolean;
  readonly random: ScriptRandom;
  /** Encodes the replies to the script's commands, in the protocol version that the script has chosen. */
  readonly writer: StepWriter;
}

/** The fuel (`metering.ts`) charged per command, in addition to the work that the command itself charges. */
const COMMAND_FUEL = 500;
const UNKNOWN_COMMAND = "Unknown Redis command called from script";
const REPLICATE_ALL = 3;

/** Returns the SHA-1 digest in hexadecimal, which is how Redis identifies a script. */
export function sha1Hex(bytes: Uint8Array): string {
  return createHash("sha1").update(bytes).digest("hex");
}

export function redisLibrary(running: () => RunningScript): HostLibrary {
  const isOneString = (lua: LuaStack) => lua.top === 1 && lua.type(1) === "string";
  return {
    call: (lua) => callCommand(lua, running(), true),
    pcall: (lua) => callCommand(lua, running(), false),
    error_reply(lua) {
      const text = isOneString(lua) ? lua.text(1).replace(/^-/, "") : "ERR wrong number or type of arguments";
      return pushError(lua, text.includes(" ") ? text : `ERR ${text}`);
    },
    status_reply(lua) {
      if (!isOneString(lua)) return pushError(lua, "ERR wrong number or type of arguments");
      lua.pushRecord("ok", () => lua.pushCopy(1));
      return 1;
    },
    sha1hex(lua) {
      if (lua.top !== 1) raiseError(lua, "wrong number of arguments");
      lua.machine.burn(2_000);
      return lua.result(sha1Hex(["string", "number"].includes(lua.type(1)) ? lua.bytes(1) : bulk("")));
    },
    // Checks the arguments but discards the message, because clients may not write to a node's log.
    log(lua) {
      if (lua.top < 2) raiseError(lua, "redis.log() requires two arguments or more.");
      if (!lua.c.lua_isnumber(lua.state, 1)) raiseError(lua, "First argument must be a number (log level).");
      if (!(lua.number(1) > -1 && lua.number(1) < 4)) raiseError(lua, "Invalid debug level.");
      return 0;
    },
    setresp(lua) {
      if (lua.top !== 1) raiseError(lua, "redis.setresp() requires one argument.");
      const version = lua.c.lua_tonumber(lua.state, 1);
      if (version !== 2 && version !== 3) raiseError(lua, "RESP version must be 2 or 3.");
      running().writer.protocol = version;
      return 0;
    },
    replicate_commands: (lua) => lua.result(true),
    set_repl(lua) {
      if (lua.c.lua_tonumber(lua.state, 1) === REPLICATE_ALL) return 0;
      throw new StepAborted("bad-request", "redis.set_repl supports only REPL_ALL; nothing was changed");
    },
  };
}

function pushError(lua: LuaStack, message: string): number {
  lua.pushRecord("err", () => lua.push(message));
  return 1;
}

function raiseError(lua: LuaStack, message: string): never {
  pushError(lua, `ERR ${message}`);
  return lua.raise();
}

function callCommand(lua: LuaStack, script: RunningScript, raisesErrors: boolean): number {
  lua.machine.burn(COMMAND_FUEL);
  const words = Array.from({ length: lua.top }, (_, index) => toArgument(lua, index + 1));
  const { space, writer } = script;
  const reply = lua.machine.runOutside(space, () => {
    const reply = words.every((argument) => argument !== null)
      ? answer(script, words)
      : new ReplyError("ERR Lua redis lib command arguments must be strings or integers");
    writer.clear();
    if (reply !== undefined) writer.write(reply);
    return reply;
  });
  if (reply === undefined) {
    const name = word(words[0]!);
    if (!raisesErrors && !runsOnlyInRedis(name)) return pushError(lua, `ERR ${UNKNOWN_COMMAND}`);
    abort(`${UNKNOWN_COMMAND}: a script can use only commands that name their keys, and not '${name}'`);
  }
  if (reply instanceof Unsupported) abort(reply.message.slice("ERR ".length));
  pushReply(lua, writer.result);
  return raisesErrors && reply instanceof ReplyError ? lua.raise() : 1;
}

/**
 * Undoes the whole script, because of a command that may succeed in Redis. The script's author would expect neither
 * that the script stops halfway, nor that it continues without the command's result.
 */
function abort(reason: string): never {
  throw new StepAborted("bad-request", `${reason}; nothing was changed`);
}

/** Runs a command for a script, and returns its reply; undefined if the command is not available in scripts. */
function answer({ space, isReadOnly }: RunningScript, words: Arguments): RedisReply | undefined {
  if (words.length === 0) {
    return new ReplyError("ERR Please specify at least one argument for this redis lib call");
  }
  if (words.some(({ length }) => length > LIMITS.valueBytes)) {
    const message = `an argument in the script has more than ${LIMITS.valueBytes} bytes; nothing was changed`;
    throw new StepAborted("too-large", message);
  }
  const name = word(words[0]);
  const keyless = Object.hasOwn(KEYLESS, name) ? KEYLESS[name]! : undefined;
  const command = keyless ?? findDataCommand(words);
  if (command === undefined) return undefined;
  if (!fitsArity({ summary: "", ...command }, words)) {
    return new ReplyError("ERR Wrong number of args calling Redis command from script");
  }
  if (Object.hasOwn(SCRIPT_COMMANDS, name)) {
    return new ReplyError("ERR This Redis command is not allowed from script");
  }
  if (isReadOnly && command.isWrite) {
    return new ReplyError("ERR Write commands are not allowed from read-only scripts.");
  }
  return keyless === undefined ? runCommand(space, words) : keyless.run(space, words);
}

/** The keyless commands that are available in scripts. */
const KEYLESS: Readonly<
  Record<string, { arity: number; isWrite?: true; run(space: KeySpace, words: Arguments): RedisReply }>
> = {
  time: {
    arity: 1,
    run: ({ nowMs }) => [Math.floor(nowMs / 1000), nowMs % 1000 * 1000].map((part) => bulk(String(part))),
  },
  ping: { arity: -1, run: (_, words) => words.length > 2 ? wrongArity("ping") : words[1] ?? "PONG" },
  echo: { arity: 2, run: (_, words) => words[1]! },
  publish: { arity: 3, isWrite: true, run: (space, words) => publish(space, words, false) },
  spublish: { arity: 3, isWrite: true, run: (space, words) => publish(space, words, true) },
};

function publish(space: KeySpace, [_name, channel, payload]: Arguments, isSharded: boolean): RedisReply {
  const { guard } = space.setting;
  if (guard === undefined) throw needsTransaction();
  space.spend(channel!.length + payload!.length);
  try {
    return guard.publish(channel!.slice(), payload!.slice(), isSharded);
  } catch (error) {
    if (error instanceof ReplyError) return error;
    throw error;
  }
}
