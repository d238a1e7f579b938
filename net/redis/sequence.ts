/**
 * Makes the commands of a pipeline take effect in the order in which they were sent, as in Redis.
 *
 * The problem: applications rely on that order. After `HSET job:7 …; LPUSH jobs 7`, a consumer expects to find the
 * record. But the two keys have different leaders, and either may be faster.
 *
 * The naive attempt: read a command only when the previous one has its reply. Filling a collection then rewrites it for
 * every member, and a bulk load outlasts its client's timeout.
 *
 * The idea: let the next commands wait here, where they can be compared with their neighbours. Consecutive commands on
 * one key take one turn together, and become one atomic step (`shared_step.ts`). A turn begins when all earlier ones
 * have ended, unless it belongs to a bulk load (`bulk_load.ts`).
 */

import { equalBytes } from "../../storage/util/bytes.ts";
import { isBulk } from "./bulk_load.ts";
import { sharedKeyOf, stepKeyOf } from "./data_commands.ts";
import type { RedisReply } from "./datatypes/reply.ts";
import { MAX_KEYS } from "./gather.ts";
import type { CommandCall } from "./resp_command.ts";
import type { SharedCall } from "./shared_step.ts";

/** Starts commands. It keeps the order of each key and `{tag}` (`task_order.ts`), also within a bulk load. */
export interface Starter {
  start(call: CommandCall): RedisReply | Promise<RedisReply>;
  /** Starts commands on one key as a shared step, which answers them in order. */
  share(key: Uint8Array, calls: readonly SharedCall[]): void;
  /** Whether the command would join a step that has been started, but still waits for its key. */
  canJoin(call: CommandCall): boolean;
}

/** Consecutive commands of one name. */
interface Run {
  readonly command: CommandCall["command"];
  length: number;
}

interface QueuedCall extends SharedCall {
  readonly reply: Promise<RedisReply>;
  answer(reply: RedisReply | Promise<RedisReply>): void;
  readonly run: Run;
  /** The length of the run up to and including this command. */
  readonly position: number;
}

/** One command, or consecutive commands on one key. */
type Turn = QueuedCall[];

export class Sequence {
  readonly #waiting: Turn[] = [];
  /** The run of the command that was added last. */
  #lastRun: Run | null = null;
  /** The run to which all running commands belong; null if they have different names. */
  #runningRun: Run | null = null;
  #runningTurns = 0;
  #runningKeys = 0;

  constructor(readonly starter: Starter) {}

  /** Whether the command would probably share a step with an earlier one. */
  wouldShareStep(call: CommandCall): boolean {
    if (this.#findTurnToJoin(call) !== null) return true;
    return call.command === this.#lastRun?.command && this.starter.canJoin(call);
  }

  /**
   * Runs a command in its turn, and returns its reply.
   *
   * @param command the command that the client has named, which differs from that of `call` for an EVALSHA
   */
  add(call: CommandCall, command: CommandCall["command"]): Promise<RedisReply> {
    if (this.#lastRun?.command !== command) this.#lastRun = { command, length: 0 };
    const run = this.#lastRun;
    run.length++;
    const { promise: reply, resolve: answer } = Promise.withResolvers<RedisReply>();
    const queued: QueuedCall = { call, reply, answer, run, position: run.length };
    const turn = this.#findTurnToJoin(call);
    if (turn === null) this.#waiting.push([queued]);
    else turn.push(queued);
    this.#advance();
    return reply;
  }

  /**
   * A GET joins no turn, because it is faster on its own. But other commands join it, so that a session's `GET; EXPIRE`
   * needs only one step.
   */
  #findTurnToJoin(call: CommandCall): Turn | null {
    const last = this.#waiting.at(-1);
    if (last === undefined) return null;
    const key = sharedKeyOf(call);
    const lastKey = dataKeyOf(last[0]!.call);
    return key !== null && lastKey !== null && equalBytes(key, lastKey) ? last : null;
  }

  #advance(): void {
    while (this.#waiting.length > 0) {
      const turn = this.#waiting[0]!;
      if (this.#runningTurns > 0 && !this.#mayOverlap(turn)) return;
      this.#waiting.shift();
      this.#begin(turn);
    }
  }

  #mayOverlap(turn: Turn): boolean {
    const { run, position } = turn.at(-1)!;
    if (run !== this.#runningRun || !isBulk(run.length - position)) return false;
    return this.#runningKeys + this.#keyCountOf(turn) <= MAX_KEYS;
  }

  /** The number of values that a turn loads. */
  #keyCountOf(turn: Turn): number {
    const { call } = turn[0]!;
    return this.starter.canJoin(call) ? 0 : call.keys.length;
  }

  #begin(turn: Turn): void {
    const first = turn[0]!;
    const last = turn.at(-1)!;
    const keyCount = this.#keyCountOf(turn);
    this.#runningRun = first.run === last.run ? first.run : null;
    this.#runningTurns++;
    this.#runningKeys += keyCount;
    const end = (): void => {
      this.#runningTurns--;
      this.#runningKeys -= keyCount;
      this.#advance();
    };
    last.reply.then(end, end);
    if (turn.length === 1) first.answer(this.starter.start(first.call));
    else this.starter.share(first.call.keys[0]!, turn);
  }
}

/** Returns the key of a command that is a pure function of one key; otherwise null. */
function dataKeyOf(call: CommandCall): Uint8Array | null {
  return call.command.isData ? stepKeyOf(call) : null;
}
