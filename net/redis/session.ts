/**
 * The connection of one Redis client.
 *
 * Clients send many commands without waiting for the replies (a pipeline). Commands with different keys then run side
 * by side, because each takes several messages between nodes. Commands with the same key or `{tag}` run one after the
 * other, and those of one key that had to wait travel as one step. The replies are always sent in the order of the
 * commands. A command that changes the database, the protocol or the user runs alone, so each command has those of its
 * place in the pipeline. With the setting `resp.ordered`, every command runs alone. Without it, reads of different
 * keys of a tag wait only for its writes (`task_order.ts`).
 *
 * A reply waits in memory until the replies to all earlier commands are sent. To limit this memory, the commands under
 * way use at most {@link MAX_KEYS} keys together, and further commands wait. A command with more keys runs alone.
 * Each command takes its bytes from the node's budget before they are read (`actors/runtime/memory_budget.ts`).
 *
 * Until a client has logged in, it gets only an {@link Allowance} of bytes and time.
 *
 * The protocol cannot ask a client to leave, and many clients send their unanswered commands again on a new connection.
 * So when the node sends a client away, each command must either get its reply or not run. The session waits for the
 * end of a pipeline or transaction, and discards all later input. After the last reply it closes only its own
 * direction. `actors/node/drain.ts` says why.
 *
 * After a stall or a cut the session is stale: its client may have gone on at another node. It ends in the same way,
 * but at once, and its commands begin no further step. A command that has not run gets no reply, so the client may send
 * it again. It gets an error only if a later command has run, because the replies cannot skip a command.
 * A subscriber outlasts a stall. With RESP3 it can also write, so it stays only until it sends something.
 * A session is also stale once its user was changed or removed.
 */

import type { User } from "../../actors/admin_rules/users.ts";
import { type Connection, NetworkError } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { STALE } from "../../actors/messages/coordinator_protocol.ts";
import { PIPELINE_MS } from "../../actors/calls/timeouts.ts";
import { MAX_KEYS, replyBytesOf } from "./gather.ts";
import { InFlight } from "../wire/window.ts";
import { CommandReader, ProtocolError } from "./command_reader.ts";
import { CommandRunner, type OnReplySent, sizeOf } from "./command_runner.ts";
import type { ControlClient, ControlServices } from "./control_client.ts";
import type { Slices } from "../../actors/runtime/slices.ts";
import type { Stalls } from "../../actors/runtime/stalls.ts";
import { type RedisReply, ReplyError } from "./datatypes/reply.ts";
import { findCommand } from "./command_table.ts";
import type { Transaction } from "./transaction.ts";
import { TRANSACTIONS } from "./transaction_commands.ts";
import { namedScriptBytes } from "./script_commands.ts";
import { inSubscribersSlice, scheduleCommand, scheduleWrite } from "./scheduling.ts";
import { type MemoryAccount, MemoryHold } from "../../actors/runtime/memory_budget.ts";
import { memoryFailure } from "../../actors/calls/large_calls.ts";
import { equalBytes } from "../../storage/util/bytes.ts";
import { RequestFailed } from "./store.ts";
import { ReplyOutput } from "./output.ts";
import { ReadAhead } from "./read_ahead.ts";
import type { SharedBytes } from "./shared_bytes.ts";
import type { CommandCall } from "./resp_command.ts";
import type { WatchedKey } from "./watched_key.ts";

/** A command that runs, or whose reply waits until earlier replies are sent. `reply` is undefined while it runs. */
interface ReplySlot {
  reply: RedisReply | undefined;
  readonly hold: MemoryHold;
  /** The keys of the command; null if it may use any key. */
  readonly keys: readonly Uint8Array[] | null;
  /** The number of keys that the command uses. All commands under way may use at most {@link MAX_KEYS} together. */
  readonly keyCount: number;
  readonly onSent: OnReplySent;
}

/** What a client may still use before it has to be logged in. */
interface Allowance {
  inBytes: number;
  outBytes: number;
  /** When the connection is closed, on the monotonic clock. */
  readonly deadline: number;
}

/** All sessions read the input that they discard into this buffer. */
const DISCARDED = new Uint8Array(16 * 1024);

/** The parts of the port that a session uses, for its commands and for itself. */
export interface SessionServices extends ControlServices {
  readonly stalls: Stalls;
  readonly subscriberWrites: Slices;
}

export class Session implements ControlClient {
  user: User | null = null;
  database = 0;
  name = "";
  readonly library = new Map<string, string>();
  transaction: Transaction | null = null;
  watched: WatchedKey | null = null;
  isQuitting = false;
  writes = 0;
  readonly runner: CommandRunner = new CommandRunner(this);
  readonly #reader = new CommandReader();
  readonly #output = new ReplyOutput();
  readonly account: MemoryAccount;
  /** The bytes of the command that is arriving, and of the transaction that it belongs to. */
  #incoming: MemoryHold;
  /** Whether there are replies that the client has not read. */
  isFlushing = false;
  #isClosed = false;
  /** How far {@link Session.finish} has come. A session that is `answering` or has `ended` discards its input. */
  #phase: "serving" | "answering" | "ended" = "serving";
  /** When the session stops serving, even within a pipeline. Null until it is asked to finish. */
  #finishBy: number | null = null;
  /** Whether the session has begun all commands that have arrived, and waits for more. */
  #isBetweenPipelines = false;
  /** Whether the client sends no more commands. It has left, or only waits for its replies. */
  #hasInputEnded = false;
  /** Whether a command waits for earlier ones. The session does not read meanwhile. */
  #isAdmitting = false;
  /** Null unless a recent command has watched for a hang-up. */
  #readAhead: ReadAhead | null = null;
  /** Whether the last command was a PUBLISH. */
  #hasPublished = false;
  /** When the client last sent something, or read a part of a reply. */
  #lastActiveAt: number;
  /** When input last arrived while no command was under way. No unanswered command was complete earlier. */
  #inputAt = 0;
  /** How often the node had been cut off when the client connected. */
  readonly #cutOffCount: number;
  readonly #connectedAt: number;
  #isStale = false;
  /** The errors of the stale commands since the last reply. They are sent only if another reply follows. */
  readonly #withheld: RedisReply[] = [];
  /** Null if the client has logged in, or need not log in. */
  #allowance: Allowance | null = null;
  /** The replies that cannot be sent yet, in order. */
  readonly #replies: ReplySlot[] = [];
  readonly #inFlight = new InFlight();
  /** Callbacks that wait until a reply is written or sent, or the connection is closed. */
  #waiters: (() => void)[] = [];

  constructor(readonly id: number, readonly connection: Connection, readonly server: SessionServices) {
    this.#connectedAt = this.#lastActiveAt = server.environment.clock.now();
    this.#cutOffCount = server.options.peers.cutOffs.count;
    this.setUser(null);
    this.account = server.options.memory.open({
      port: server,
      isNext: (hold) => hold === (this.#replies[0]?.hold ?? this.#incoming),
      disconnect: () => {
        server.log.warn("closed a slow client, because others wait for its memory", { remote: this.remote });
        this.close();
      },
    });
    this.#incoming = new MemoryHold(this.account);
  }

  get isLoggedIn(): boolean {
    return !this.server.options.hasUsers || this.user !== null;
  }

  /** Whether the client has used up its time for logging in. */
  get isLoginOverdue(): boolean {
    return this.#allowance !== null && this.server.environment.clock.now() >= this.#allowance.deadline;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  watchForHangUp(): () => boolean {
    const readAhead = this.#readAhead ??= new ReadAhead(this.connection);
    if (this.#isAdmitting) readAhead.start();
    return () => readAhead.hasEnded || this.#hasInputEnded || this.#isClosed;
  }

  get protocol(): 2 | 3 {
    return this.#output.protocol;
  }

  set protocol(version: 2 | 3) {
    this.#output.protocol = version;
  }

  get remote(): string {
    const { host, port } = this.connection.remote;
    return `${host}:${port}`;
  }

  get idleMs(): number {
    return this.#replies.length > 0 ? 0 : this.server.environment.clock.now() - this.#lastActiveAt;
  }

  /** Whether the client waits for a reply. */
  get isBusy(): boolean {
    return this.#replies.length > 0 || this.isFlushing;
  }

  setUser(user: User | null): void {
    this.user = user;
    this.#reader.isTrusted = this.isLoggedIn;
    // Keep a running allowance, so that RESET does not renew it.
    this.#allowance = this.isLoggedIn ? null : this.#allowance ?? {
      inBytes: LIMITS.handshakeBytes,
      outBytes: LIMITS.handshakeBytes,
      deadline: this.server.environment.clock.now() + LIMITS.handshakeMs,
    };
  }

  async run(): Promise<void> {
    try {
      let hasReadAll = true;
      while (!this.#isClosed && !this.isQuitting) {
        const words = this.#phase === "serving" ? this.#reader.next() : null;
        const allowance = this.#allowance;
        if (allowance !== null && (words === null ? allowance.inBytes : allowance.outBytes) <= 0) {
          throw new ProtocolError("an unauthenticated client may not send so much; log in first");
        }
        const commandBytes = words === null
          ? this.#reader.announcedBytes
          : sizeOf(words) + namedScriptBytes(this, words);
        const lackingBytes = commandBytes + (this.transaction?.sizeBytes ?? 0) - this.#incoming.sizeBytes;
        if (!this.#incoming.tryTake(lackingBytes) && !await this.#awaitMemory(lackingBytes)) break;
        if (words === null) {
          this.#isBetweenPipelines = hasReadAll && this.#reader.isEmpty;
          if (this.isFinishing) this.finish();
          const space = this.#phase === "serving" ? this.#reader.space() : DISCARDED;
          this.account.isReceiving = this.#incoming.sizeBytes > 0;
          if (this.#readAhead?.isEmpty && this.#replies.length === 0) this.#readAhead = null;
          const input = this.#readAhead ?? this.connection;
          const count = await input.read(allowance ? space.subarray(0, allowance.inBytes) : space);
          if (this.#isBetweenPipelines) this.runner.redirects = this.server.slots?.redirects;
          this.#isBetweenPipelines = this.account.isReceiving = false;
          hasReadAll = count !== space.length;
          this.#hasInputEnded = count === null;
          if (count === null) break;
          this.account.movedBytes += count;
          this.#lastActiveAt = this.server.environment.clock.now();
          if (this.#replies.length === 0) this.#inputAt = this.#lastActiveAt;
          this.#finishIfStale();
          if (allowance !== null) allowance.inBytes -= count;
          if (this.#phase === "serving") this.#reader.fed(count);
          continue;
        }
        const waiting = this.#admit(words);
        if (!waiting) continue;
        this.#isAdmitting = true;
        this.#readAhead?.start();
        await waiting;
        this.#isAdmitting = false;
      }
      await this.#until(() => !this.isBusy);
    } catch (error) {
      if (error instanceof ProtocolError) {
        this.#answer(new ReplyError(`ERR ${error.message}`), [], 1);
        await this.#until(() => !this.isBusy);
      } else if (!(error instanceof NetworkError)) throw error;
    } finally {
      this.close();
      this.#incoming.resize(0);
    }
  }

  get isFinishing(): boolean {
    return this.#finishBy !== null;
  }

  /** The port calls this several times a second. */
  sweep(): void {
    if (this.#wasCutOff() || this.#hasStalled && !this.#isSubscriber) this.#finishIfStale();
    if (this.isFinishing) this.finish();
    if (!this.isRevoked()) return;
    this.dismiss();
    // The commands that have begun get the time to answer, but the client cannot keep the connection open.
    if (this.server.environment.clock.now() >= this.#finishBy! + LIMITS.defaultDeadlineMs) this.close();
  }

  isRevoked(): boolean {
    return this.user !== null && !this.server.options.access.isCurrent(this.user);
  }

  /**
   * Sends the client away without losing a reply. Call this again and again, until the session is closed.
   *
   * @param hangUpMs how long the client gets to hang up. The default is long, because a cut may hold the replies back.
   */
  finish(hangUpMs: number = LIMITS.idleMs): void {
    const now = this.server.environment.clock.now();
    this.#finishBy ??= now + PIPELINE_MS;
    if (this.#phase === "ended" && this.idleMs >= hangUpMs) this.close();
    const isAtBoundary = this.#isBetweenPipelines && this.transaction === null && this.watched === null;
    if (this.#phase !== "serving" || !this.#isStale && !isAtBoundary && now < this.#finishBy) return;
    this.#phase = "answering";
    void this.#endOutput();
  }

  async #endOutput(): Promise<void> {
    // A command that is just beginning has no slot yet. And a published message may arrive just after a wait.
    do await this.#until(() => !this.isBusy); while (this.isBusy && !this.#isClosed);
    this.#phase = "ended";
    this.connection.closeWrite();
  }

  close(): void {
    this.#isClosed = true;
    this.connection.close();
    this.account.close();
    this.#output.clear();
    this.#wake();
  }

  refuseIfStale(writtenKey?: Uint8Array): void {
    if (this.#finishIfStale(writtenKey)) throw new RequestFailed(STALE);
  }

  isStale(writtenKey?: Uint8Array): boolean {
    return this.#finishIfStale(writtenKey);
  }

  dismiss(): void {
    this.#isStale = true;
    this.finish();
  }

  #wasCutOff(key?: Uint8Array): boolean {
    return this.server.options.peers.cutOffs.wasCutOffSince(this.#cutOffCount, key);
  }

  get #hasStalled(): boolean {
    return this.server.stalls.hasStalledSince(this.#connectedAt);
  }

  get #isSubscriber(): boolean {
    return this.server.subscriptions.countOf(this) > 0;
  }

  #finishIfStale(writtenKey?: Uint8Array): boolean {
    if (this.#isStale) return true;
    const hasGivenUp = (this.#hasInputEnded || this.#isClosed) &&
      this.server.environment.clock.now() - this.#lastActiveAt > LIMITS.defaultDeadlineMs;
    this.#isStale = hasGivenUp || this.isRevoked() || this.#wasCutOff(writtenKey) ||
      this.#hasStalled && !(this.#isSubscriber && this.protocol === 2) ||
      this.server.options.peers.cutOffs.hasHeldUp(this.#inputAt);
    if (this.#isStale) this.finish();
    return this.#isStale;
  }

  holdOf(key?: Uint8Array): MemoryHold {
    // The commands of a key run in their order, so the running one is the first of them without a reply. A command
    // that is just beginning has no slot yet.
    for (const { reply, keys, hold } of this.#replies) {
      if (reply !== undefined) continue;
      if (key === undefined || keys === null || keys.some((one) => equalBytes(one, key))) return hold;
    }
    return this.#incoming;
  }

  // --- commands ---------------------------------------------------------------------------------------------

  /** Returns false if the connection has ended meanwhile. */
  async #awaitMemory(sizeBytes: number): Promise<boolean> {
    const grant = await this.#incoming.take(sizeBytes);
    if (grant === "too-large") throw new ProtocolError(memoryFailure(this.#incoming, grant).message);
    this.#finishIfStale(); // the rest of the command has waited in the socket
    return grant === "granted";
  }

  /** Begins a command. Returns a promise if the command must first wait for earlier ones. */
  #admit(words: Uint8Array[]): Promise<void> | void {
    const call = findCommand(words);
    const ended = call instanceof ReplyError || call.command !== TRANSACTIONS.exec ? null : this.transaction;
    const keys = ended === null ? keysOf(call) : ended.keys();
    const isAlone = this.server.options.isOrdered || keys === null;
    const keyCount = isAlone ? MAX_KEYS : Math.min(Math.max(keys.length, 1), MAX_KEYS);
    // A PUBLISH waits until all earlier commands have ended, unless only other PUBLISH commands are under way.
    const publishes = !(call instanceof ReplyError) && call.command.publishes === true;
    const room = publishes && !this.#hasPublished ? MAX_KEYS : keyCount;
    this.#hasPublished = publishes;
    const begin = () =>
      scheduleCommand(this, words.length + (ended?.wordCount ?? 0), () => {
        if (this.#isClosed || this.#finishIfStale() || this.#phase !== "serving") return;
        const onSent = this.runner.observe(call, words, ended);
        this.#answer(this.runner.take(call, words), keyCount < MAX_KEYS ? keys : null, keyCount, onSent);
      });
    return this.#hasRoom(room) ? begin() : this.#until(() => this.#hasRoom(room)).then(begin);
  }

  /** Runs `work` as soon as the client has read enough of its replies. */
  whenRead<T>(work: () => T | Promise<T>): T | Promise<T> {
    if (this.account.isReading) return work();
    return this.#until(() => this.account.isReading).then(work);
  }

  // --- replies ----------------------------------------------------------------------------------------------

  /** Send a reply after the replies to all earlier commands. Until then, the command keeps its memory and its keys. */
  #answer(
    reply: RedisReply | Promise<RedisReply>,
    keys: ReplySlot["keys"],
    keyCount: number,
    onSent: OnReplySent = () => {},
  ): void {
    if (!(reply instanceof Promise) && this.#replies.length === 0) {
      onSent(reply, this.#send(reply));
      return this.#incoming.resize(this.transaction?.sizeBytes ?? 0);
    }
    // The bytes of a queued command stay with its transaction.
    const fresh = new MemoryHold(this.account);
    const hold = this.transaction === null ? this.#incoming : fresh;
    if (this.transaction === null) this.#incoming = fresh;
    const place: ReplySlot = { reply: undefined, hold, keys, keyCount, onSent };
    this.#inFlight.begin(keyCount);
    this.#replies.push(place);
    const commandBytes = hold.sizeBytes;
    const fill = (reply: RedisReply) => {
      place.reply = reply;
      if (place !== this.#replies[0]) hold.resize(commandBytes + replyBytesOf(reply));
      while (this.#replies[0]?.reply !== undefined) {
        const { reply, hold, keyCount, onSent } = this.#replies.shift()!;
        const replyBytes = this.#send(reply!);
        this.#inFlight.end(replyBytes, keyCount);
        onSent(reply!, replyBytes);
        hold.resize(0);
      }
      this.#wake();
    };
    if (reply instanceof Promise) reply.then(fill, (error) => fill(this.runner.errorReplyOf(error)));
    else fill(reply);
  }

  push(message: RedisReply): void {
    this.#send(message);
  }

  pushShared(parts: readonly SharedBytes[]): void {
    if (this.#isClosed || this.#phase === "ended") return;
    for (const part of parts) this.#output.share(part);
    this.#onOutput();
  }

  /** Whether the next command may begin. False if too many commands are running, or too many replies are unread. */
  #hasRoom(keyCount: number): boolean {
    return !this.#inFlight.isFull(MAX_KEYS + 1 - keyCount, this.unreadBytes);
  }

  get unreadBytes(): number {
    return this.#output.unreadBytes;
  }

  /** Write a reply, to be sent at the end of this turn of the event loop. Returns its size. */
  #send(reply: RedisReply): number {
    if (this.#isClosed || this.#phase === "ended") return 0;
    if (isUnrun(reply) && this.#finishIfStale()) {
      this.#withheld.push(reply);
      return 0;
    }
    const before = this.unreadBytes;
    while (this.#withheld.length > 0) this.#output.write(this.#withheld.shift()!);
    this.#output.write(reply);
    this.#onOutput();
    const sizeBytes = this.unreadBytes - before;
    if (this.#allowance !== null) this.#allowance.outBytes -= sizeBytes;
    return sizeBytes;
  }

  #onOutput(): void {
    this.account.setUnread(this.unreadBytes, this.#output.sharedBytes);
    if (this.isFlushing) return;
    this.isFlushing = true;
    queueMicrotask(() => void this.#flush());
  }

  /** Send all written replies, including those that are written while this function is sending. */
  async #flush(): Promise<void> {
    try {
      while (this.unreadBytes > 0 && !this.#isClosed) {
        await (this.#output.sharedBytes > 0
          ? inSubscribersSlice(this, () => this.#writeNext())
          : this.#writeNext());
        this.#output.sent();
        this.#onOutput();
      }
    } catch (error) {
      if (!(error instanceof NetworkError)) throw error;
      this.close();
    } finally {
      this.isFlushing = false;
      this.#wake();
    }
  }

  async #writeNext(): Promise<void> {
    const bytes = this.#output.take();
    for (let at = 0; at < bytes.length;) {
      const count = await scheduleWrite(this, bytes.subarray(at));
      at += count;
      this.account.movedBytes += count;
      this.#lastActiveAt = this.server.environment.clock.now();
    }
  }

  #wake(): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const waiter of waiters) waiter();
  }

  /** Wait until a condition holds, or the connection is closed. */
  async #until(holds: () => boolean): Promise<void> {
    while (!holds() && !this.#isClosed) await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }
}

/** Whether a command has ended as stale before it had any effect. */
function isUnrun(reply: RedisReply): boolean {
  return reply instanceof RequestFailed && reply.failure.code === "held-up" && !reply.mayHaveWritten;
}

/** Returns the keys that a command uses; null if it runs alone. */
function keysOf(call: CommandCall | ReplyError): ReplySlot["keys"] {
  if (call instanceof ReplyError) return [];
  const { command: { runsAlone, isData, toData }, keys } = call;
  // A script without keys may need memory for its reply, and `holdOf` finds a command only by a key or if it is alone.
  return runsAlone || keys.length === 0 && (isData || toData) ? null : keys;
}
