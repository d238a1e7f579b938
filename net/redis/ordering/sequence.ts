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
 * have ended, unless it belongs to a bulk load (`../keys/bulk_load.ts`). Two shortcuts save time, and no client can
 * observe them:
 *
 * - Consecutive reads run together, and are checked for changes (`overlapped_reads.ts`).
 * - In a cluster of one node, a write's turn ends when it is in the log, so that the next writes share its sync
 *   (`KvChange.onApplied`). Its reply still waits for the sync.
 */

import { equalBytes } from "../../../storage/util/bytes.ts";
import { isBulk } from "../keys/bulk_load.ts";
import { BulkWidth } from "./bulk_width.ts";
import { sharedKeyOf, stepKeyOf } from "../keys/data_commands.ts";
import type { RedisReply } from "../datatypes/reply.ts";
import { MAX_KEYS } from "../client/gather.ts";
import { MAX_WEIGHT, weightOf } from "./command_weight.ts";
import type { CommandCall } from "../client/resp_command.ts";
import type { SharedCall } from "./shared_step.ts";

/** Starts commands. It keeps the order of each key and `{tag}` (`task_order.ts`), also within a bulk load. */
export interface Starter {
  start(call: CommandCall): RedisReply | Promise<RedisReply>;
  /** Starts commands on one key as a shared step, which answers them in order. */
  share(key: Uint8Array, calls: readonly SharedCall[]): void;
  /** Starts commands that each read one key, and answers them as if they had run in order. */
  overlap(reads: readonly SharedCall[]): void;
  /** Whether reads need messages between nodes. If not, reading each key twice would only take longer. */
  readonly hasPeers: boolean;
  /** Whether the command would join a step that has been started, but still waits for its key. */
  canJoin(call: CommandCall): boolean;
  /** The current time in monotonic milliseconds. */
  now(): number;
}

/** Fewer consecutive reads than this run one by one, because overlapping them takes two round trips. */
const MIN_OVERLAPPED_READS = 3;

/** Consecutive commands of one name. */
interface Run {
  readonly command: CommandCall["command"];
  length: number;
  readonly width: BulkWidth;
}

interface QueuedCall extends SharedCall {
  answer(reply: RedisReply | Promise<RedisReply>): void;
  /** Resolves when later commands can no longer overtake this one. */
  readonly ended: Promise<void>;
  /** Resolves when the command has its reply. */
  readonly answered: Promise<void>;
  readonly weight: number;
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
  /** The run to which all running commands belong; null if no other command may overlap with them. */
  #runningRun: Run | null = null;
  #runningTurns = 0;
  /** The weight of the turns that have begun, and have no reply yet. */
  #weight = 0;

  constructor(readonly starter: Starter) {}

  /** The multiple of the connection's usual capacity that the command may use, if it continues a bulk load. */
  widthFor({ command }: CommandCall): number {
    return command === this.#lastRun?.command ? this.#lastRun.width.factor : 1;
  }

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
  add(call: CommandCall, command: CommandCall["command"], sizeBytes: number): Promise<RedisReply> {
    if (this.#lastRun?.command !== command) this.#lastRun = { command, length: 0, width: new BulkWidth() };
    const run = this.#lastRun;
    run.length++;
    const { promise: reply, resolve: answer } = Promise.withResolvers<RedisReply>();
    const { promise: ended, resolve: end } = Promise.withResolvers<void>();
    const answered = reply.then(() => end(), () => end());
    const weight = weightOf(call.keys.length, sizeBytes);
    const queued: QueuedCall = {
      call,
      answer,
      ended,
      answered,
      weight,
      onApplied: end,
      run,
      position: run.length,
    };
    const turn = this.#findTurnToJoin(call);
    if (turn === null) this.#waiting.push([queued]);
    else turn.push(queued);
    this.#advance();
    return reply;
  }

  /** Gives this reply to every command whose turn has not begun, instead of running it. */
  dropWaiting(reply: RedisReply): void {
    for (const { answer } of this.#waiting.splice(0).flat()) answer(reply);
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
      if (!this.#mayBegin(turn)) return;
      const readCount = isInBulk(turn) ? 0 : this.#countReads();
      if (readCount >= MIN_OVERLAPPED_READS) this.#beginReads(this.#waiting.splice(0, readCount).flat());
      else this.#begin(this.#waiting.shift()!);
    }
  }

  /** Returns how many of the next turns are single reads that may run together. */
  #countReads(): number {
    if (!this.starter.hasPeers) return 0;
    const maxCount = Math.min(this.#waiting.length, MAX_KEYS);
    let count = 0;
    while (count < maxCount && isSingleRead(this.#waiting[count]!)) count++;
    return count;
  }

  #mayBegin(turn: Turn): boolean {
    const mayOverlap = turn[0]!.run === this.#runningRun && isInBulk(turn);
    if (this.#runningTurns > 0 && !mayOverlap) return false;
    return this.#weight + this.#weightOf(turn) <= MAX_WEIGHT;
  }

  /** A turn that joins a waiting step loads no further value. */
  #weightOf(turn: Turn): number {
    const { call, weight, run } = turn[0]!;
    return this.starter.canJoin(call) ? 0 : Math.ceil(weight / run.width.factor);
  }

  #begin(turn: Turn): void {
    const { call, answer, run } = turn[0]!;
    const last = turn.at(-1)!;
    this.#track(last, run === last.run ? run : null, this.#weightOf(turn));
    if (call.command.isWrite && isInBulk(turn)) {
      const beganAt = this.starter.now();
      void last.answered.then(() => run.width.onAnswer(this.starter.now() - beganAt));
    }
    if (turn.length === 1 && sharedKeyOf(call) === null) answer(this.starter.start(call));
    else this.starter.share(call.keys[0]!, turn);
  }

  #beginReads(reads: readonly QueuedCall[]): void {
    this.#track(reads.at(-1)!, null, MAX_WEIGHT);
    this.starter.overlap(reads);
  }

  /** Counts a turn as running until its last command has ended, and its weight until that command has its reply. */
  #track(last: QueuedCall, run: Run | null, weight: number): void {
    this.#runningRun = run;
    this.#runningTurns++;
    this.#weight += weight;
    void last.ended.then(() => {
      this.#runningTurns--;
      this.#advance();
    });
    void last.answered.then(() => {
      this.#weight -= weight;
      this.#advance();
    });
  }
}

/** Whether all commands of a turn belong to one run, and are far enough from its end. */
function isInBulk(turn: Turn): boolean {
  const { run, position } = turn.at(-1)!;
  return run === turn[0]!.run && isBulk(run.length - position);
}

function isSingleRead(turn: Turn): boolean {
  const { call } = turn[0]!;
  return turn.length === 1 && !call.command.isWrite && dataKeyOf(call) !== null;
}

/** Returns the key of a command that is a pure function of one key; otherwise null. */
function dataKeyOf(call: CommandCall): Uint8Array | null {
  return call.command.isData ? stepKeyOf(call) : null;
}
