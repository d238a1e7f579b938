/** EVAL and EVAL_RO. The Redis port rewrites EVALSHA as EVAL, so that a key's leader needs no script cache. */

import { type Arguments, parseInteger } from "./arguments.ts";
import type { DataCommand, DataCommands } from "./command.ts";
import { type KeySpace, StepAborted } from "./key_space.ts";
import { ReplyError } from "./reply.ts";

function evaluating(summary: string, isReadOnly: boolean): DataCommand {
  const run = (space: KeySpace, [source, given, ...words]: Arguments) => {
    const count = parseInteger(given);
    if (count > words.length) throw new ReplyError("ERR Number of keys can't be greater than number of args");
    if (count < 0) throw new ReplyError("ERR Number of keys can't be negative");
    const { runScript } = space.setting;
    if (runScript === undefined) throw new StepAborted("unavailable", "this node cannot run scripts");
    return runScript({
      source: source!,
      keys: words.slice(0, count),
      parameters: words.slice(count),
      isReadOnly,
    }, space);
  };
  return { arity: -3, keyCountAt: 2, isWrite: !isReadOnly, isScript: true, mayDelete: true, summary, run };
}

export const SCRIPT_COMMANDS: DataCommands = {
  eval: evaluating("Runs a Lua script atomically.", false),
  eval_ro: evaluating("Like EVAL, for a script that only reads.", true),
};
