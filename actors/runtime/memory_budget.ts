/**
 * Limits the memory that a node uses for its clients' requests, replies and published messages, across all ports.
 *
 * The problem: per-connection limits do not bound the total, which grows with the number of connections. But a single
 * shared pool can deadlock. Twenty MGETs each hold a part of their values and wait for the rest, or a client holds the
 * whole pool and never reads its replies.
 *
 * The idea: each connection has an account, and each request has a reservation (a hold) on that account. A request
 * reserves memory before its body or its value is read, and waits if there is no room. The budget is split into a
 * common part and a reserve, and three rules ensure that every wait ends:
 *
 *  1. The more a connection holds, the less of the common part it may fill. So a greedy connection leaves room for the
 *     first large request of another, and large requests leave room for small ones. Waiting accounts take turns,
 *     but small accounts go first, starting with the one that asks for the least memory.
 *  2. The reserve is given to one request at a time, from the account that has waited longest. This request waits for
 *     no other, so it can always finish (Dijkstra's banker's algorithm). A request that outgrows the reserve is
 *     refused.
 *  3. A client that holds on to memory, because it sends or reads too slowly, is disconnected once others are waiting.
 *
 * Published messages cannot wait. They borrow from the reserve, and the Redis port drops them when it is full. Traffic
 * between nodes does not use this budget, so clients cannot hold up replication.
 *
 * Subscriptions and HTTP connections may stay open for days, so no request waits for their memory. Their ports cap them
 * at a share of the budget, and they reduce the room for published messages. The same applies to input that the Redis
 * port reads ahead (`net/redis/connections/read_ahead.ts`): it is freed only when the commands in it run, so those
 * commands must not wait for it.
 */

import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** A connection may always use this much memory, even if the budget is exhausted. */
const FREE_BYTES = 8 * 1024;
/** A connection that holds at most this much memory counts as small, and is served before larger ones. */
const SMALL_BYTES = 128 * 1024;
/**
 * The fraction of the budget that all requests share (the common part); the rest is the reserve. Small
 * connections may fill the whole common part.
 */
const COMMON_SHARE = 6 / 16;
/**
 * A connection's first large request waits if the memory that all requests use outside the reserve would exceed
 * `FIRST_SHARE` of the budget. For its further large requests, the lower limit `FURTHER_SHARE` applies.
 */
const FIRST_SHARE = 5 / 16, FURTHER_SHARE = 3 / 16;
/**
 * A connection that holds at most `MODEST_HELD_SHARE` of the budget gets `MODEST_SHARE` as its limit, instead of
 * `FURTHER_SHARE`. So a batch of moderate requests can overtake huge ones.
 */
const MODEST_HELD_SHARE = 1 / 32, MODEST_SHARE = 4 / 16;
/**
 * The shares for large requests are computed from at most this budget size. Admitting more large calls would only make
 * them queue in the coordinator, and fail.
 */
const MAX_LARGE_BUDGET_BYTES = 96 * 1024 * 1024;

/** The fraction of the budget for input that the Redis port reads ahead. At this limit, reading ahead stops. */
const READ_AHEAD_SHARE = 6 / 16;

/**
 * The interval between checks for slow clients. Slowness is measured in checks rather than elapsed time, so that a
 * stall of this node does not make clients look slow.
 */
const CHECK_MS = 250;
/** A client that blocks others is disconnected if it transfers less than `MIN_MOVED_BYTES` during this many checks. */
const SLOW_CHECKS = 8;
const MIN_MOVED_BYTES = 512 * 1024;
/**
 * Replaces `SLOW_CHECKS` for a client that has sent nothing since it waited for memory, because that wait already gave
 * it time to send.
 */
const SILENT_CHECKS = 2;
/** A client that blocks others by holding the reserve is disconnected after this many checks, however fast it sends. */
const RESERVE_CHECKS = 60;

/** The use of the memory for requests, replies and published messages. */
export interface MemoryStatus {
  /** The size of the budget. */
  readonly maxBytes: number;
  /** The bytes currently in use. */
  readonly usedBytes: number;
  /** The requests and reads that are currently waiting for memory. */
  readonly waiting: number;
  /** How often a request was denied memory, or a slow client was disconnected. */
  readonly refused: number;
}

/** The client connection to which a memory account belongs. */
export interface AccountOwner {
  /** The listener that accepted the connection. {@link MemoryBudget.forget} uses it to close all of its accounts. */
  readonly port: object;
  /** Closes the connection of a slow client. */
  disconnect(): void;
  /**
   * Whether this request's reply is the next one to be sent. If not, it depends on an earlier request, and cannot
   * finish on its own. Default true.
   */
  isNext?(hold: MemoryReservation): boolean;
}

/** The outcome of waiting for memory. `too-large`: the request can never fit. `closed`: the client has disconnected. */
export type MemoryGrant = "granted" | "too-large" | "closed";

/** A request that is waiting for more memory. */
export interface MemoryWait {
  readonly hold: MemoryReservation;
  readonly sizeBytes: number;
  readonly onEnd: (grant: MemoryGrant) => void;
}

export class MemoryBudget {
  /** The size of the reserve, which is also the most memory that one request and its reply may use. */
  readonly maxRequestBytes: number;
  /** The memory used by subscriptions on the Redis port. */
  subscriptionBytes = 0;
  /** The memory used by open connections on the HTTP port. */
  connectionBytes = 0;
  /** The bytes of the input that the Redis port has read ahead. */
  readAheadBytes = 0;
  readonly #accounts = new Set<MemoryAccount>();
  /** The waiting requests of each account. The account that was granted memory least recently comes first. */
  readonly #waits = new Map<MemoryAccount, MemoryWait[]>();
  /** The one request that may currently use the reserve, so that it can always finish. */
  #finisher: MemoryReservation | null = null;
  #finisherChecks = 0;
  #accountBytes = 0;
  #messageBytes = 0;
  #refused = 0;
  /**
   * Whether requests were still waiting after the last round of grants. If so, new large requests must queue behind
   * them.
   */
  #isContended = false;
  #grantTimer: Timer | null = null;
  #checkTimer: Timer | null = null;

  constructor(readonly clock: Pick<Clock, "after">, readonly maxBytes: number = LIMITS.minRequestsBytes) {
    this.maxRequestBytes = Math.floor(maxBytes * (1 - COMMON_SHARE));
  }

  status(): MemoryStatus {
    return {
      maxBytes: this.maxBytes,
      usedBytes: this.#accountBytes + this.#borrowedBytes,
      waiting: this.#waits.values().reduce((sum, { length }) => sum + length, 0),
      refused: this.#refused,
    };
  }

  open(owner: AccountOwner): MemoryAccount {
    const account = new MemoryAccount(this, owner);
    this.#accounts.add(account);
    return account;
  }

  /** Releases all memory held by a port whose actor is stopping, because its requests will never complete. */
  forget(port: object): void {
    for (const account of this.#accounts) if (account.owner.port === port) account.forget();
  }

  /** Counts the bytes of published messages. A negative size gives bytes back. */
  addMessages(sizeBytes: number): void {
    this.#messageBytes += sizeBytes;
    if (sizeBytes < 0) this.#planGrants();
  }

  get maxSubscriptionBytes(): number {
    return Math.floor(this.maxBytes / 4);
  }

  get hasRoomForMessages(): boolean {
    return this.#borrowedBytes + this.#finisherBytes < this.maxRequestBytes;
  }

  get hasRoomToReadAhead(): boolean {
    return this.readAheadBytes < READ_AHEAD_SHARE * this.maxBytes && this.hasRoomForMessages;
  }

  /** The bytes that are borrowed from the reserve. */
  get #borrowedBytes(): number {
    return this.#messageBytes + this.subscriptionBytes + this.connectionBytes + this.readAheadBytes;
  }

  // --- for accounts and holds ------------------------------------------------------------------------------

  add(account: MemoryAccount, sizeBytes: number): void {
    account.sizeBytes += sizeBytes;
    this.#accountBytes += sizeBytes;
    if (sizeBytes > 0) return;
    if (account.isClosed && account.sizeBytes === 0) this.#accounts.delete(account);
    this.#planGrants();
  }

  /** Whether the shared part of the budget (excluding the reserve) has room for `sizeBytes` more for this account. */
  hasRoom({ sizeBytes: heldBytes }: MemoryAccount, sizeBytes: number): boolean {
    if (heldBytes + sizeBytes <= FREE_BYTES) return true;
    const commonBytes = this.#commonBytes + sizeBytes;
    if (heldBytes + sizeBytes <= SMALL_BYTES) return commonBytes <= COMMON_SHARE * this.maxBytes;
    const isModest = heldBytes + sizeBytes <= MODEST_HELD_SHARE * this.#largeBudgetBytes;
    const furtherShare = isModest ? MODEST_SHARE : FURTHER_SHARE;
    return commonBytes <= (heldBytes <= SMALL_BYTES ? FIRST_SHARE : furtherShare) * this.#largeBudgetBytes;
  }

  mayTakeAtOnce(hold: MemoryReservation, sizeBytes: number): boolean {
    const mustQueue = this.#isContended && hold !== this.#finisher &&
      hold.account.sizeBytes + sizeBytes > SMALL_BYTES;
    return !mustQueue && this.#fits(hold, sizeBytes);
  }

  hasWaits(account: MemoryAccount): boolean {
    return this.#waits.has(account);
  }

  enqueue(wait: MemoryWait): void {
    const { account } = wait.hold;
    if (!this.#waits.get(account)?.push(wait)) this.#waits.set(account, [wait]);
    this.#planGrants();
    this.#checkTimer ??= this.clock.after(CHECK_MS, () => this.#check());
  }

  /** Cancels a wait that has timed out, without calling its callback. */
  giveUp(wait: MemoryWait): void {
    if (this.#remove(wait)) this.#refused++;
    this.#planGrants();
  }

  onClose(account: MemoryAccount): void {
    for (const wait of [...this.#waits.get(account) ?? []]) this.#end(wait, "closed");
  }

  // --- grants ----------------------------------------------------------------------------------------------

  get #finisherBytes(): number {
    const hold = this.#finisher;
    return hold === null ? 0 : Math.min(hold.account.sizeBytes, hold.sizeBytes + hold.account.unreadBytes);
  }

  get #largeBudgetBytes(): number {
    return Math.min(this.maxBytes, MAX_LARGE_BUDGET_BYTES);
  }

  get #commonBytes(): number {
    return this.#accountBytes - this.#finisherBytes;
  }

  #fits(hold: MemoryReservation, sizeBytes: number): boolean {
    if (sizeBytes > SMALL_BYTES && !hold.account.isReading) return false;
    if (hold !== this.#finisher) return this.hasRoom(hold.account, sizeBytes);
    // A port may reuse the reservation for its next request. That request must not inherit the reserve while the
    // previous large reply is still unread.
    if (hold.sizeBytes === 0 && hold.account.unreadBytes > SMALL_BYTES) return false;
    return hold.sizeBytes + sizeBytes + this.#messageBytes <= this.maxRequestBytes;
  }

  /**
   * Whether a request can give up the reserve: it has completed, and its reply is sent or fits into the shared part.
   */
  #hasFinished({ sizeBytes, account }: MemoryReservation): boolean {
    if (Math.min(sizeBytes, account.sizeBytes) > 0) return false;
    return account.unreadBytes <= SMALL_BYTES || this.#accountBytes <= FIRST_SHARE * this.#largeBudgetBytes;
  }

  /**
   * Schedules memory grants for a later turn of the event loop, so that no callback runs inside another client's
   * request, and one pass covers many releases.
   */
  #planGrants(): void {
    if (this.#finisher !== null && this.#hasFinished(this.#finisher)) this.#finisher = null;
    if (this.#waits.size > 0) this.#grantTimer ??= this.clock.after(0, () => this.#grantWaiting());
  }

  #grantWaiting(): void {
    this.#grantTimer = null;
    this.#grantSmallest();
    // An account that gets memory is reinserted at the end of the map, so this loop visits it again.
    for (const [account, waits] of this.#waits) {
      const next = waits.find(({ hold }) => hold === this.#finisher) ??
        waits.find(({ hold }) => account.owner.isNext?.(hold) ?? true);
      const wait = next ?? waits[0]!;
      const grant = this.#decide(wait, next !== undefined && account.unreadBytes <= SMALL_BYTES);
      if (grant === null) continue;
      this.#waits.delete(account);
      this.#waits.set(account, waits);
      this.#end(wait, grant);
    }
    this.#isContended = this.#waits.keys().some(({ isReading }) => isReading);
  }

  #grantSmallest(): void {
    const isDue = ({ hold, sizeBytes }: MemoryWait) =>
      hold.account.sizeBytes + sizeBytes <= SMALL_BYTES && this.#fits(hold, sizeBytes);
    const waits = this.#waits.values().map((waits) => waits[0]!).filter(isDue).toArray();
    waits.sort((a, b) => a.sizeBytes - b.sizeBytes);
    for (const wait of waits) if (isDue(wait)) this.#end(wait, "granted");
  }

  /** Grants or refuses a waiting request, giving it the reserve if necessary. Returns null if it must keep waiting. */
  #decide({ hold, sizeBytes }: MemoryWait, canFinish: boolean): MemoryGrant | null {
    if (hold.sizeBytes + sizeBytes > this.maxRequestBytes) return hold.callsInFlight > 0 ? null : "too-large";
    if (this.#finisher === null && canFinish && !this.#fits(hold, sizeBytes)) {
      this.#finisher = hold;
      this.#finisherChecks = 0;
    }
    return this.#fits(hold, sizeBytes) ? "granted" : null;
  }

  #end(wait: MemoryWait, grant: MemoryGrant): void {
    if (!this.#remove(wait)) return;
    if (grant === "granted") wait.hold.add(wait.sizeBytes);
    if (grant === "too-large") this.#refused++;
    wait.onEnd(grant);
  }

  #remove(wait: MemoryWait): boolean {
    const { account } = wait.hold;
    const waits = this.#waits.get(account);
    if (!waits?.includes(wait)) return false;
    waits.splice(waits.indexOf(wait), 1);
    if (waits.length === 0) this.#waits.delete(account);
    if (this.#waits.size === 0) this.#isContended = false;
    return true;
  }

  // --- slow clients ----------------------------------------------------------------------------------------

  #check(): void {
    const waiting = this.#waits.keys().filter(({ isReading }) => isReading).take(2).toArray();
    const isFull = this.#commonBytes + SMALL_BYTES > COMMON_SHARE * this.maxBytes;
    for (const account of this.#accounts) {
      const hasReserve = account === this.#finisher?.account;
      const heldBytes = Math.max(account.sizeBytes, account.unreadBytes);
      const isInTheWay = !account.isClosed && (account.isReceiving || account.unreadBytes > 0) &&
        (hasReserve || heldBytes > (isFull ? FREE_BYTES : SMALL_BYTES)) &&
        waiting.some((other) => other !== account);
      if (account.movedBytes > 0) account.isSilentSinceWait = false;
      if (this.#waits.has(account) && !account.isReceiving) account.isSilentSinceWait = true;
      if (!isInTheWay || account.movedBytes >= MIN_MOVED_BYTES) {
        account.slowChecks = 0;
        account.movedBytes = 0;
      }
      if (!isInTheWay) continue;
      const maxChecks = account.isReceiving && account.isSilentSinceWait ? SILENT_CHECKS : SLOW_CHECKS;
      account.slowChecks++;
      const isTooSlow = account.slowChecks > maxChecks;
      if (hasReserve && !isTooSlow) this.#finisherChecks++;
      const keepsReserveTooLong = hasReserve && this.#finisherChecks > RESERVE_CHECKS;
      if (isTooSlow || keepsReserveTooLong) {
        this.#refused++;
        account.owner.disconnect();
        account.close();
      }
    }
    this.#checkTimer = this.#waits.size === 0 ? null : this.clock.after(CHECK_MS, () => this.#check());
  }
}

/** Tracks the memory of one connection: its requests, and the replies that the client has not read yet. */
export class MemoryAccount {
  sizeBytes = 0;
  unreadBytes = 0;
  isClosed = false;
  /** Set by the port while it waits for the client to send the rest of a request whose memory is already reserved. */
  isReceiving = false;
  /** The bytes that the client has recently sent or read. The port adds to it, and the slow-client check resets it. */
  movedBytes = 0;
  /** How many consecutive checks have found this client blocking others while transferring too little data. */
  slowChecks = 0;
  /** Whether the client has neither sent nor read anything since a check found it waiting for memory. */
  isSilentSinceWait = false;
  #outputBytes = 0;
  #readAheadBytes = 0;
  #isForgotten = false;

  constructor(readonly budget: MemoryBudget, readonly owner: AccountOwner) {}

  /** Whether the client reads its replies fast enough. If not, its requests are granted no large amounts of memory. */
  get isReading(): boolean {
    return this.unreadBytes < LIMITS.clientOutputBytes;
  }

  /**
   * Whether unread replies may be blocking all of this connection's requests. With more than `SMALL_BYTES` unread, a
   * waiting request cannot get the reserve.
   */
  get isBlockedByReplies(): boolean {
    if (!this.isReading) return true;
    return this.unreadBytes > SMALL_BYTES && this.budget.hasWaits(this);
  }

  /** Takes bytes for input that is read ahead, if there is room. */
  tryReadAhead(sizeBytes: number): boolean {
    if (this.isClosed || !this.budget.hasRoomToReadAhead) return false;
    this.#readAheadBytes += sizeBytes;
    this.budget.readAheadBytes += sizeBytes;
    return true;
  }

  /** Releases up to `maxBytes` of the memory reserved for input that was read ahead. */
  releaseReadAhead(maxBytes = Infinity): void {
    const sizeBytes = Math.min(maxBytes, this.#readAheadBytes);
    this.#readAheadBytes -= sizeBytes;
    this.budget.readAheadBytes -= sizeBytes;
  }

  hasRoom(sizeBytes: number): boolean {
    return this.budget.hasRoom(this, sizeBytes);
  }

  /**
   * Records how much output the socket has not accepted yet. Of this, `sharedBytes` are published messages, which are
   * counted once for all subscribers instead of in this account.
   */
  setUnread(unreadBytes: number, sharedBytes = 0): void {
    if (this.isClosed) return;
    this.unreadBytes = unreadBytes;
    this.add(unreadBytes - sharedBytes - this.#outputBytes);
    this.#outputBytes = unreadBytes - sharedBytes;
  }

  add(sizeBytes: number): void {
    if (!this.#isForgotten) this.budget.add(this, sizeBytes);
  }

  /**
   * Cancels all waits for memory, and releases the unsent output. Requests in flight keep their memory until they
   * complete.
   */
  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.unreadBytes = 0;
    this.releaseReadAhead();
    this.budget.onClose(this);
    this.add(-this.#outputBytes);
  }

  /** Closes the account, and also releases the memory of its requests in flight. */
  forget(): void {
    this.close();
    this.add(-this.sizeBytes);
    this.#isForgotten = true;
  }
}

/** The memory reserved for one request and its reply, until the port writes the reply. */
export class MemoryReservation {
  sizeBytes = 0;
  /**
   * How many of this request's calls hold memory and are still in flight. They may release memory, so the request is
   * not refused as too large until they complete.
   */
  callsInFlight = 0;

  constructor(readonly account: MemoryAccount) {}

  /** Reserves more memory if it is available without waiting. A negative size releases memory. */
  tryTake(sizeBytes: number): boolean {
    if (sizeBytes > 0 && !this.account.budget.mayTakeAtOnce(this, sizeBytes)) return false;
    this.add(sizeBytes);
    return true;
  }

  /**
   * Reserves more memory, waiting if necessary, and calls `onEnd` with the outcome. Returns null if it did not have to
   * wait.
   */
  wait(sizeBytes: number, onEnd: MemoryWait["onEnd"]): MemoryWait | null {
    if (this.tryTake(sizeBytes)) onEnd("granted");
    else if (this.account.isClosed) onEnd("closed");
    else {
      const wait = { hold: this, sizeBytes, onEnd };
      this.account.budget.enqueue(wait);
      return wait;
    }
    return null;
  }

  take(sizeBytes: number): Promise<MemoryGrant> {
    return new Promise((resolve) => this.wait(sizeBytes, resolve));
  }

  /** Counts bytes that are in memory already, even if there is no room. A negative size gives bytes back. */
  add(sizeBytes: number): void {
    this.sizeBytes += sizeBytes;
    this.account.add(sizeBytes);
  }

  resize(sizeBytes: number): void {
    this.add(sizeBytes - this.sizeBytes);
  }
}
