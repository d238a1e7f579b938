/**
 * Runs the Lua scripts of Redis clients. `machine.ts` has the interpreter, `sandbox.ts` the globals of a script, and
 * `metering.ts` the limit on its steps.
 *
 * The first script of a process loads the interpreter. All nodes of a process share it, because a script runs without
 * a pause and leaves nothing behind. For that reason a script is also compiled anew each time.
 */

import type { Clock } from "../../storage/env/environment.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { type ScriptRunner, StepAborted } from "../datatypes/key_space.ts";
import { type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { lineReply, popReply } from "./conversions.ts";
import { ScriptRandom } from "./numbers.ts";
import { FUEL_PER_WORK, type RunningScript, sha1Hex } from "./redis_library.ts";
import { buildSandbox } from "./sandbox.ts";
import { LuaStack, REGISTRY } from "./stack.ts";

/** Every script may use this much fuel, even if the reserve is empty. That takes about a millisecond. */
const SHORT_FUEL = 300_000;
const RESERVE_FUEL = 2 * LIMITS.scriptSteps;
const REFILL_FUEL_PER_MS = LIMITS.scriptSteps / 1_000;
/** The work of restoring the interpreter's memory. */
const START_WORK = 1_000;
/** The index of the error handler on the stack of the image. */
const HANDLER = 1;
/** The other flags of Redis allow a script to run in states that a node does not have. */
const FLAGS = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

let sandbox: ReturnType<typeof buildSandbox> | undefined;
let running: RunningScript | undefined;

/**
 * Runs the scripts of one actor. Each script has a limit, but a pipeline or many clients could still keep the node busy
 * with one long script after the other. So long scripts also share a reserve of steps, which refills while none runs.
 */
export class ScriptEngine {
  #reserve = RESERVE_FUEL;
  #lastEndAt = 0;

  constructor(readonly clock: Pick<Clock, "now">) {}

  /** Runs a script. If it ends with an error of Lua or of a command, its earlier writes stay, as in Redis. */
  readonly run: ScriptRunner = ({ source, keys, parameters, isReadOnly }, space) => {
    space.spend(START_WORK);
    const { workLeft } = space;
    const use = (lua: LuaStack, flags: readonly string[] | null) => {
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
      running = { space, isReadOnly: isReadOnly || hasNoWrites, random, protocol: 2 };
      const isDone = lua.c.lua_pcall(lua.state, 0, 1, HANDLER) === 0;
      return isDone ? popReply(lua, running.protocol) : describeError(lua, sha1Hex(source));
    };
    const { result, usedFuel } = this.#withCompiled(source, workLeft * FUEL_PER_WORK, use);
    // The fuel includes the work of the script's commands, which the key space has counted already.
    space.spend(Math.max(0, usedFuel / FUEL_PER_WORK - (workLeft - space.workLeft)));
    return result;
  };

  /** Compiles a script without running it. Returns its error; null if it has none. */
  check(source: Uint8Array): ReplyError | null {
    try {
      return this.#withCompiled(source, LIMITS.scriptSteps, () => null).result;
    } catch (error) {
      if (!(error instanceof StepAborted)) throw error;
      return new ReplyError(`ERR ${error.message}`);
    }
  }

  /** Calls `use` with the script on top of the stack, and with the flags of its first line, if it has such a line. */
  #withCompiled<T>(
    source: Uint8Array,
    maxFuel: number,
    use: (lua: LuaStack, flags: readonly string[] | null) => T,
  ): { readonly result: T | ReplyError; readonly usedFuel: number } {
    const { machine, state } = sandbox ??= load();
    const task = () => {
      const lua = new LuaStack(machine, state);
      const text = decodeLatin1(source);
      const flags = parseShebang(text);
      if (flags instanceof ReplyError) return flags;
      const code = flags === null ? text : text.slice(text.indexOf("\n"));
      if (lua.compile(code, "@user_script")) return use(lua, flags);
      return new ReplyError(`ERR Error compiling script (new function): ${lua.text(-1)}`);
    };
    const refill = (this.clock.now() - this.#lastEndAt) * REFILL_FUEL_PER_MS;
    this.#reserve = Math.min(RESERVE_FUEL, this.#reserve + refill);
    const fuel = Math.floor(Math.min(maxFuel, SHORT_FUEL + this.#reserve));
    try {
      return { result: machine.run(fuel, task), usedFuel: fuel - machine.fuelLeft };
    } catch (error) {
      if (machine.fuelLeft > 0 || fuel + 1 > maxFuel) throw error;
      const message =
        "long scripts have kept this node busy, so it has stopped this one; nothing was changed";
      throw new StepAborted("too-large", message);
    } finally {
      running = undefined;
      this.#reserve -= Math.max(0, fuel - machine.fuelLeft - SHORT_FUEL);
      this.#lastEndAt = this.clock.now();
    }
  }
}

function load(): ReturnType<typeof buildSandbox> {
  try {
    return buildSandbox(() => running!);
  } catch (error) {
    throw new StepAborted("bad-request", `this node cannot load Lua, so it runs no scripts: ${error}`);
  }
}

/** Returns the flags of a first line such as `#!lua flags=no-writes`; null if the script has no such line. */
function parseShebang(text: string): readonly string[] | null | ReplyError {
  if (!text.startsWith("#!")) return null;
  const end = text.indexOf("\n");
  if (end < 0 || end > LIMITS.keyBytes) return new ReplyError("ERR Invalid script shebang");
  const [engine, ...options] = text.slice(0, end).trim().split(/\s+/);
  if (engine !== "#!lua") return new ReplyError(`ERR Unexpected engine in script shebang: ${engine}`);
  const option = options.find((one) => !one.startsWith("flags="));
  if (option !== undefined) return new ReplyError(`ERR Unknown lua shebang option: ${option}`);
  const flags = options.flatMap((one) => one === "flags=" ? [] : one.slice("flags=".length).split(","));
  const flag = flags.find((one) => !FLAGS.includes(one));
  return flag === undefined ? flags : new ReplyError(`ERR Unexpected flag in script shebang: ${flag}`);
}

/** Returns the reply for the error on top of the stack. It is a table, unless the error handler has failed, too. */
function describeError(lua: LuaStack, sha: string): RedisReply {
  const error = lua.top;
  const textOnTop = () => ["string", "number"].includes(lua.type(-1)) ? lua.text(-1) : undefined;
  if (lua.type(error) !== "table") {
    return lineReply(
      `-ERR Error running script ${sha}, ${(textOnTop() ?? "execution failure").slice(0, 100)}`,
    );
  }
  const [message, file, line] = ["err", "source", "line"].map((
    name,
  ) => (lua.pushEntry(error, name), textOnTop()));
  const place = file === undefined || line === undefined ? "" : ` script: ${sha}, on ${file}:${line}.`;
  return lineReply(`-${message ?? "ERR unknown error"}${place}`);
}
