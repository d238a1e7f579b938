/**
 * Runs the commands of a pipeline that have waited for the same key. They try it as one step, which reads and rewrites
 * the value only once.
 *
 * A node serves nobody else during a step, and the number of commands says little about its length: a PFADD costs as
 * much as dozens of HSETs, and the cost of an LREM depends on the list. But the client has not asked for atomicity. So
 * the step ends early, with the command that brings its work to `LIMITS.sliceWork`, and the rest form the next step.
 *
 * A step that is refused is divided. Each part is answered before the next one runs, so large replies do not pile up.
 */

import type { Failure } from "../../actors/dynamo/quorum/failure.ts";
import type { CommandClient } from "./command_client.ts";
import { runOnKey } from "./data_commands.ts";
import type { RedisReply } from "./datatypes/reply.ts";
import type { CommandCall } from "./resp_command.ts";
import { inSlice } from "./scheduling.ts";
import { RequestFailed } from "./store.ts";

/** After these refusals a shorter step may succeed. After others, each command runs on its own. */
const TOO_LONG: readonly Failure["code"][] = ["too-much-work", "too-much-memory", "too-large"];
/** A step that is too long is divided into this many. A refusal can cost as much as the longest step. */
const PARTS = 8;
/** A step gets this many times the commands that the last one has run. More would mostly be encoded in vain. */
const GROWTH = 2;

export interface SharedCall {
  readonly call: CommandCall;
  /** Only its first call counts. */
  answer(reply: RedisReply): void;
}

/** A client whose commands wait while it leaves its replies unread. */
export interface ReadingClient extends CommandClient {
  readonly isClosed: boolean;
  /** Runs `work` as soon as the client has read enough of its replies. */
  whenRead<T>(work: () => T | Promise<T>): T | Promise<T>;
}

/** Answers the calls in their order. If it rejects, its error is the reply to the remaining calls. */
export async function runTogether(client: ReadingClient, calls: readonly SharedCall[]): Promise<void> {
  let maxCalls = calls.length;
  let lastCount = calls.length;
  for (let at = 0; at < calls.length;) {
    const count = Math.min(maxCalls, GROWTH * lastCount);
    const part = calls.slice(at, at + count);
    try {
      // A part that the port itself refuses waits for nothing, so only the slice interrupts a run of them.
      const run = () => inSlice(client, () => runPart(client, part));
      const replies = await client.whenRead(run);
      if (replies !== null) part.length = replies.length;
      part.forEach(({ answer }, index) => answer(replies?.[index] ?? null));
    } catch (error) {
      // The leader has repeated an overloaded step for as long as a command may wait.
      if (!(error instanceof RequestFailed) || isOverloaded(error.failure)) throw error;
      if (part.length > 1 && error.failure.definite) {
        maxCalls = TOO_LONG.includes(error.failure.code) ? Math.ceil(part.length / PARTS) : 1;
        continue;
      }
      for (const { answer } of part) answer(error);
    }
    lastCount = part.length;
    at += part.length;
    if (at < calls.length) await undefined; // the pipeline takes these replies, so that they count as unread
  }
}

/** Returns null if the client has left, and the commands only read. */
function runPart(client: ReadingClient, part: readonly SharedCall[]): ReturnType<typeof runOnKey> | null {
  if (client.isClosed && !part.some(({ call }) => call.command.isWrite)) return null;
  const commands = part.map(({ call }) => call.words);
  return runOnKey(client, part[0]!.call.keys[0]!, commands, { mayEndEarly: part.length > 1 });
}

function isOverloaded({ code, definite }: Failure): boolean {
  return code === "overloaded" && definite;
}
