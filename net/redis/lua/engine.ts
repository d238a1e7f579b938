/**
 * Runs the Lua scripts of Redis clients. `machine.ts` has the interpreter, `sandbox.ts` the globals of a script, and
 * `metering.ts` the limit on its work.
 *
 * The first script of a process loads the interpreter. All nodes of a process share it, because a script runs without a
 * pause and leaves nothing behind. Because no state is kept, a script is also recompiled for each run.
 */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { KeySpace, type ScriptRunner, StepAborted } from "../datatypes/key_space.ts";
import { type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { StepWriter } from "../datatypes/step.ts";
import { lineReply, popReply } from "./conversions.ts";
import { ScriptRandom } from "./numbers.ts";
import { type RunningScript, sha1Hex } from "./redis_library.ts";
import { buildSandbox } from "./sandbox.ts";
import { LuaStack, REGISTRY } from "./stack.ts";

/** The work units charged to every script for restoring the interpreter's memory. */
const START_WORK = 1_000;
/** The index of the error handler on the Lua stack that every script starts with. */
const HANDLER = 1;
/** The accepted shebang flags. Only `no-writes` has an effect; the others are ignored. */
const FLAGS = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

let sandbox: ReturnType<typeof buildSandbox> | undefined;
let running: RunningScript | undefined;

/** Runs a script. If it fails with a Lua error or a command error, its earlier writes are kept, as in Redis. */
export const runScript: ScriptRunner = ({ source, keys, parameters, isReadOnly }, space) => {
  return withCompiled(source, space, (lua, flags) => {
    const hasNoWrites = flags?.includes("no-writes") ?? false;
    if (isReadOnly && flags !== null && !hasNoWrites) {
      return new ReplyError("ERR Can not execute a script with write flag using *_ro command.");
    }
    lua.pushEntry(REGISTRY, "globals");
    for (const [name, words] of [["KEYS", keys], ["ARGV", parameters]] as const) {
      lua.push(name);
      lua.pushList(words, (word) => lua.push(word));
      lua.setField();
    }
    lua.pop();
    const random = new ScriptRandom(() => space.random(2 ** 32));
    running = { space, isReadOnly: isReadOnly || hasNoWrites, random, writer: new StepWriter(space) };
    const isDone = lua.c.lua_pcall(lua.state, 0, 1, HANDLER) === 0;
    return isDone ? popReply(lua, running.writer.protocol) : describeError(lua, sha1Hex(source));
  });
};

/** Compiles a script without running it. Returns its error, or why compiling was stopped; otherwise null. */
export function checkScript(source: Uint8Array, maxWork: number): ReplyError | StepAborted | null {
  const space = new KeySpace({ keys: [], nowMs: null, seed: 0, mayWrite: false, maxWork });
  try {
    return withCompiled(source, space, () => null);
  } catch (error) {
    if (error instanceof StepAborted) return error;
    throw error;
  }
}

/**
 * Compiles a script, and calls `use` with it on top of the Lua stack. `flags` are those of its `#!lua` line, if any.
 */
function withCompiled<T>(
  source: Uint8Array,
  space: KeySpace,
  use: (lua: LuaStack, flags: readonly string[] | null) => T,
): T | ReplyError {
  space.spend(START_WORK + source.length);
  sandbox ??= load();
  const { machine, state } = sandbox;
  const task = () => {
    const lua = new LuaStack(machine, state);
    const text = decodeLatin1(source);
    const flags = parseShebang(text);
    if (flags instanceof ReplyError) return flags;
    const code = flags === null ? text : text.slice(text.indexOf("\n"));
    if (lua.compile(code, "@user_script")) return use(lua, flags);
    return new ReplyError(`ERR Error compiling script (new function): ${lua.text(-1)}`);
  };
  try {
    return machine.run(space, task);
  } finally {
    running = undefined;
  }
}

function load(): ReturnType<typeof buildSandbox> {
  try {
    return buildSandbox(() => running!);
  } catch (error) {
    throw new StepAborted("internal", `this node cannot load Lua, so it runs no scripts: ${error}`);
  }
}

/** Returns the flags of a first line such as `#!lua flags=no-writes`; null if the script has no such line. */
function parseShebang(text: string): readonly string[] | null | ReplyError {
  if (!text.startsWith("#!")) return null;
  const end = text.indexOf("\n");
  if (end < 0 || end > LIMITS.keyBytes) return new ReplyError("ERR Invalid script shebang");
  const [engine, ...options] = text.slice(0, end).trim().split(/\s+/);
  if (engine !== "#!lua") return new ReplyError(`ERR Unexpected engine in script shebang: ${engine}`);
  const option = options.find((candidate) => !candidate.startsWith("flags="));
  if (option !== undefined) return new ReplyError(`ERR Unknown lua shebang option: ${option}`);
  const flags = options.flatMap((option) =>
    option === "flags=" ? [] : option.slice("flags=".length).split(",")
  );
  const flag = flags.find((candidate) => !FLAGS.includes(candidate));
  return flag === undefined ? flags : new ReplyError(`ERR Unexpected flag in script shebang: ${flag}`);
}

/** Converts the error on top of the stack to a reply. The error is a table, unless the error handler itself failed. */
function describeError(lua: LuaStack, sha: string): RedisReply {
  const error = lua.top;
  const textOnTop = () => ["string", "number"].includes(lua.type(-1)) ? lua.text(-1) : undefined;
  if (lua.type(error) !== "table") {
    return lineReply(
      `-ERR Error running script ${sha}, ${(textOnTop() ?? "execution failure").slice(0, 100)}`,
    );
  }
  const [message, file, line] = ["err", "source", "line"].map((name) => {
    lua.pushEntry(error, name);
    return textOnTop();
  });
  const place = file === undefined || line === undefined ? "" : ` script: ${sha}, on ${file}:${line}.`;
  return lineReply(`-${message ?? "ERR unknown error"}${place}`);
}
