/**
 * Runs the commands of one connection. The session (`session.ts`) reads each command, decides when it may begin, and
 * sends its reply. In between, this module checks the login, and redirects the command, adds it to a transaction,
 * or hands it to the scheduler (`../ordering/scheduler.ts`).
 */

import { reportBug } from "../../../actors/calls/bugs.ts";
import { type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { causeBySize, commandNames, SLOW_REQUEST_MS } from "../../../actors/kv/slow_log.ts";
import type { OnReplySent } from "../ordering/replies.ts";
import type { PipelineScheduler } from "../ordering/scheduler.ts";
import { refusalWhileListening } from "../commands/pubsub_commands.ts";
import { countRefusals } from "../commands/incompatibilities.ts";
import { movedFor, type Redirects } from "../discovery/slot_map.ts";
import { ARGUMENT_OVERHEAD_BYTES } from "../protocol/command_reader.ts";
import { findCommand } from "../commands/command_table.ts";
import { sampleCommands } from "../commands/sampled_commands.ts";
import { replyBytesOf } from "../client/gather.ts";
import type { ControlClient } from "../client/control_client.ts";
import { endWatch } from "../client/watched_key.ts";
import { word } from "../datatypes/arguments.ts";
import type { Transaction } from "../keys/transaction.ts";
import { ALREADY_SENT } from "../keys/split_transaction.ts";
import { type CommandCall, UnknownCommand } from "../client/resp_command.ts";

const NO_LOGIN = "NOAUTH Authentication required.";
const INTERRUPTED = new ReplyError(
  "ERR this command has not run, because the node was unavailable during a WATCH or MULTI; send UNWATCH or DISCARD, " +
    "and try again",
);

/** The runner passes its session to the commands, and also uses these parts of it. */
interface RunnerSession extends ControlClient {
  transaction: Transaction | null;
}

export class CommandRunner {
  /**
   * In Cluster mode, the redirects as of the start of the pipeline. They stay fixed during it, so that a command cannot
   * overtake an earlier command for the same key that was answered with MOVED.
   */
  #redirects: Redirects | undefined;
  readonly #scheduler: PipelineScheduler;
  readonly #session: RunnerSession;

  constructor(session: RunnerSession, scheduler: PipelineScheduler) {
    this.#session = session;
    this.#scheduler = scheduler;
  }

  onNewPipeline(): void {
    this.#redirects = this.#session.server.slots?.redirects;
  }

  /** Refuses a command, adds it to the open transaction, or starts it. Returns its reply. */
  take(call: CommandCall | ReplyError, words: readonly Uint8Array[]): RedisReply | Promise<RedisReply> {
    const session = this.#session;
    session.server.commandCount++;
    if (call instanceof ReplyError) {
      // Before login, hide the error for an unknown command. It echoes the arguments, which contain a
      // password if the command is a mistyped AUTH.
      const isHidden = !session.isLoggedIn && call instanceof UnknownCommand;
      return this.#reject(words, isHidden ? new ReplyError(NO_LOGIN) : call);
    }
    if (!call.command.isOpen && !session.isLoggedIn) return new ReplyError(NO_LOGIN);
    const refusal = refusalWhileListening(session, call) ?? this.#redirect(call);
    if (refusal !== null) return refusal;
    const isMisplaced = session.transaction !== null && call.command.notInTransaction !== undefined;
    if (call.command.isImmediate && !isMisplaced) return this.#run(call);
    const kept = session.transaction?.copyOf(words) ?? words;
    const meant = call.command.onArrival?.(session, kept) ?? kept;
    const { command } = call;
    if (meant !== words) call = findCommand(meant) as CommandCall;
    if (session.transaction !== null) return session.transaction.add(call, sizeOf(meant));
    // The scheduler has already made these commands wait for all earlier ones that they must not overtake.
    if (command.publishes) return this.#run(call);
    const begun = call;
    // If the client has disconnected by then, a command that only reads is skipped.
    const work = () => session.isClosed && !command.isWrite ? null : this.#run(begun);
    return call.keys.length === 0
      ? session.whenRead(work)
      : this.#scheduler.add(call, command, sizeOf(meant), work);
  }

  /**
   * Like {@link CommandRunner.take}, for a stale session that stays open because of its WATCH or MULTI. Only the
   * commands that end those can succeed, and MULTI, so that an UNWATCH inside it does not end the WATCH too early.
   */
  takeWhileStale(
    call: CommandCall | ReplyError,
    words: readonly Uint8Array[],
  ): RedisReply | Promise<RedisReply> {
    const name = word(words[0]);
    const endsWatch = name === "unwatch" && this.#session.transaction === null;
    const isAllowed = endsWatch || ["multi", "discard", "reset", "quit"].includes(name);
    if (call instanceof ReplyError || !isAllowed) return this.#reject(words, INTERRUPTED);
    try {
      return call.command.run(this.#session, call.parameters);
    } catch (error) {
      return this.errorReplyOf(error);
    }
  }

  /** Answers a rejected command, and breaks the open transaction. As in Redis, a rejected EXEC ends it. */
  #reject(words: readonly Uint8Array[], error: ReplyError): ReplyError {
    const session = this.#session;
    if (session.transaction !== null) session.transaction.isBroken = true;
    if (word(words[0]) !== "exec") return error;
    session.transaction = null;
    endWatch(session);
    return new ReplyError(
      `EXECABORT Transaction discarded because of: ${error.message.replace(/^ERR /, "")}`,
    );
  }

  inKeyOrder(keys: readonly Uint8Array[], work: () => Promise<RedisReply>): Promise<RedisReply> {
    return this.#scheduler.addWork(keys, work);
  }

  /**
   * Starts timing a command. The returned callback samples the command for `denamo top`, and records it if it was slow
   * or refused.
   */
  observe(
    call: CommandCall | ReplyError,
    words: Uint8Array[],
    ended: Transaction | null,
  ): OnReplySent {
    const { environment, options: { metrics } } = this.#session.server;
    // Prefer the slow log's clock, because the actors' clock does not advance while a command is being started.
    const { clock } = metrics.slow?.environment ?? environment;
    const startedAt = clock.now();
    const { database, isLoggedIn, user } = this.#session;
    return (reply, replyBytes) => {
      if (metrics.sampler.current !== null && reply !== ALREADY_SENT) {
        // Ignore the keys of unauthenticated clients, which must not be able to put text on an admin's screen.
        const keys = isLoggedIn && !(call instanceof ReplyError) ? call.keys : [];
        const commands = ended?.calls ?? [{ words, keys }];
        sampleCommands(metrics.sampler.current, { user: user?.name, database }, commands, reply, replyBytes);
      }
      if (this.#session.isLoggedIn) countRefusals(metrics.incompatibilities, words, reply, ended);
      if (call instanceof ReplyError) return;
      const elapsedMs = clock.now() - startedAt;
      if (elapsedMs < SLOW_REQUEST_MS) return;
      const sizeBytes = sizeOf(words) + (ended?.sizeBytes ?? 0) + replyBytes;
      metrics.slow?.addCommand(causeBySize(sizeBytes), elapsedMs, () => ({
        command: commandNames([words]),
        key: (ended?.keys() ?? call.keys)[0],
        user: this.#session.user?.name,
      }));
    };
  }

  sendElement(call: Pick<CommandCall, "words" | "keys">, reply: RedisReply): void {
    const { database, user, server } = this.#session;
    const { sampler, incompatibilities } = server.options.metrics;
    this.#session.sendPart(reply);
    countRefusals(incompatibilities, call.words, reply, null);
    if (sampler.current === null) return;
    sampleCommands(sampler.current, { user: user?.name, database }, [call], reply, replyBytesOf(reply));
  }

  errorReplyOf(error: unknown): ReplyError {
    if (error instanceof ReplyError) return error;
    const { log, options } = this.#session.server;
    return new ReplyError(`ERR ${reportBug(error, log, options.metrics).message}`);
  }

  /**
   * Returns MOVED if the client should send a command to another node. This is decided on arrival, before any effect. A
   * client is never redirected after WATCH, because it would repeat its transaction at the other node without the
   * WATCH.
   */
  #redirect({ keys }: CommandCall): ReplyError | null {
    if (this.#redirects === undefined || keys.length === 0 || this.#session.watched !== null) return null;
    const moved = movedFor(this.#redirects, keys);
    return this.#session.transaction === null ? moved : this.#session.transaction.redirect(moved);
  }

  /** Run a command. An error that it throws becomes an error reply. A promise that it returns may still reject. */
  #run({ command, parameters }: CommandCall): RedisReply | Promise<RedisReply> {
    try {
      this.#session.refuseIfStale();
      return command.run(this.#session, parameters);
    } catch (error) {
      return this.errorReplyOf(error);
    }
  }
}

/** The memory that the words of a command take, in bytes. */
export function sizeOf(words: readonly Uint8Array[]): number {
  let sizeBytes = words.length * ARGUMENT_OVERHEAD_BYTES;
  for (const { length } of words) sizeBytes += length;
  return sizeBytes;
}
