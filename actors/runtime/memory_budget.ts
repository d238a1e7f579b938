/**
 * The memory of a node's clients: their requests, replies and published messages, at all ports.
 *
 * The problem: limits per connection multiply with the connections. But one plain pool can stop for good. Twenty MGETs
 * each hold a part of their values and wait for the rest, or a client holds the pool and never reads its replies.
 *
 * The idea: each connection has an account, and each request has a hold on it. A request takes its bytes before its
 * body or its value is read, and waits if there is no room. Three rules make every wait end:
 *
 *  1. The more a connection holds, the less of the common part it may fill. So a greedy connection leaves room for the
 *     first large request of another, and large requests leave room for small ones. Waiting accounts take turns,
 *     but small ones go first, in the order of their sizes.
 *  2. The rest of the budget is a reserve for one request at a time, whose account has waited longest. This request
 *     waits for no other, so it can always finish (Dijkstra's banker). A request that outgrows the reserve is refused.
 *  3. A client that keeps its bytes, because it hardly sends or reads, is disconnected once others wait.
 *
 * Published messages cannot wait. They borrow from the reserve, and the Redis port drops them when it is full. Traffic
 * between nodes does not use this budget, so clients cannot hold up replication.
 *
 * Subscriptions and HTTP connections may stay for days, so no request waits for their bytes. Their ports keep them
 * within a share of the budget, and they leave less room for messages. So does the input that the Redis port reads
 * ahead (`net/redis/read_ahead.ts`): it is freed only when its own commands run, so they must not wait for it.
 */

import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** A connection may always hold this much. */
const FREE_BYTES = 8 * 1024;
/** A connection counts as small up to this size. */
const SMALL_BYTES = 128 * 1024;
/** The common part of the budget. Small connections may fill all of it. */
const COMMON_SHARE = 6 / 16;
/** The shares that may be filled by the first large request of a connection, and by further ones. */
const FIRST_SHARE = 5 / 16, FURTHER_SHARE = 3 / 16;
/** A connection that holds at most the first of these shares may fill the second. So a batch passes huge ones. */
const MODEST_HELD_SHARE = 1 / 32, MODEST_SHARE = 4 / 16;
/** These shares stop growing at this budget. More large calls would only wait in the coordinator, and fail. */
const MAX_LARGE_BUDGET_BYTES = 96 * 1024 * 1024;

/** The share for input that is read ahead. */
const READ_AHEAD_SHARE = 6 / 16;

/** How often the budget looks for slow clients. It counts checks, not time, so a stall of the node blames nobody. */
const CHECK_MS = 250;
/** A client is slow if it moves less than `MIN_MOVED_BYTES` during this many checks. */
const SLOW_CHECKS = 8;
const MIN_MOVED_BYTES = 512 * 1024;
/** A client that has waited for its bytes has had time to send. It is slow if it moves nothing in this many checks. */
const SILENT_CHECKS = 2;
/** A client is also slow if it keeps the reserve for this many checks, however much it sends. */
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

/** The connection of an account. */
export interface AccountOwner {
  /** {@link MemoryBudget.forget} ends all accounts of a port. */
  readonly port: object;
  /** Closes the connection of a slow client. */
  disconnect(): void;
  /** False if the reply of a request must wait for an earlier one, so that it cannot finish alone. Default true. */
  isNext?(hold: MemoryReservation): boolean;
}

/** How a wait for bytes ends. `too-large`: the request can never fit. `closed`: the client has left. */
export type MemoryGrant = "granted" | "too-large" | "closed";

/** A request's wait for bytes. */
export interface MemoryWait {
  readonly hold: MemoryReservation;
  readonly sizeBytes: number;
  readonly onEnd: (grant: MemoryGrant) => void;
}

export class MemoryBudget {
  /** The size of the reserve, and so the limit of one request with its reply. */
  readonly maxRequestBytes: number;
  /** The bytes of the subscriptions of the Redis port. */
  subscriptionBytes = 0;
  /** The bytes of the connections of the HTTP port. */
  connectionBytes = 0;
  /** The bytes of the input that the Redis port has read ahead. */
  readAheadBytes = 0;
  readonly #accounts = new Set<MemoryAccount>();
  /** The waits of each account. The account whose last grant is longest ago comes first. */
  readonly #waits = new Map<MemoryAccount, MemoryWait[]>();
  /** The request that has the reserve. */
  #finisher: MemoryReservation | null = null;
  #finisherChecks = 0;
  #accountBytes = 0;
  #messageBytes = 0;
  #refused = 0;
  /** Whether the last round of grants has left a wait without room. New large requests must not overtake it. */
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

  /** Takes back all bytes of a port whose actor stops, because its requests will never end. */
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

  /** Whether the common part has room for further bytes of an account. */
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

  /** Ends a wait whose time is over. Its callback is not called. */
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
    // A port may use the hold again for its next request, which must not inherit the reserve.
    if (hold.sizeBytes === 0 && hold.account.unreadBytes > SMALL_BYTES) return false;
    return hold.sizeBytes + sizeBytes + this.#messageBytes <= this.maxRequestBytes;
  }

  /** Whether a request has ended, and its reply is sent or fits the common part. */
  #hasFinished({ sizeBytes, account }: MemoryReservation): boolean {
    if (Math.min(sizeBytes, account.sizeBytes) > 0) return false;
    return account.unreadBytes <= SMALL_BYTES || this.#accountBytes <= FIRST_SHARE * this.#largeBudgetBytes;
  }

  /** The grants come later, so that no callback runs in another client's request, and many releases share them. */
  #planGrants(): void {
    if (this.#finisher !== null && this.#hasFinished(this.#finisher)) this.#finisher = null;
    if (this.#waits.size > 0) this.#grantTimer ??= this.clock.after(0, () => this.#grantWaiting());
  }

  #grantWaiting(): void {
    this.#grantTimer = null;
    this.#grantSmallest();
    // An account that got a grant moves to the end of the map, where this loop meets it again.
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

  /** Returns null if the request must wait on. */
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

/** The bytes of one connection: those of its requests, and its unread replies. */
export class MemoryAccount {
  sizeBytes = 0;
  unreadBytes = 0;
  isClosed = false;
  /** The port sets this while it waits for the rest of a request that has its bytes. */
  isReceiving = false;
  /** The port adds the bytes that the client sends or reads. */
  movedBytes = 0;
  /** How many checks in a row have found the client in the way of others, without enough moved bytes. */
  slowChecks = 0;
  /** Whether the client has moved nothing since a check found it waiting for bytes. */
  isSilentSinceWait = false;
  #outputBytes = 0;
  #readAheadBytes = 0;
  #isForgotten = false;

  constructor(readonly budget: MemoryBudget, readonly owner: AccountOwner) {}

  /** Whether the client keeps up with its replies. Otherwise no large read begins for it. */
  get isReading(): boolean {
    return this.unreadBytes < LIMITS.clientOutputBytes;
  }

  /** Whether the unread replies may keep all requests waiting. With that many, a request does not get the reserve. */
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

  /** Gives back up to `maxBytes` of these bytes. */
  releaseReadAhead(maxBytes = Infinity): void {
    const sizeBytes = Math.min(maxBytes, this.#readAheadBytes);
    this.#readAheadBytes -= sizeBytes;
    this.budget.readAheadBytes -= sizeBytes;
  }

  hasRoom(sizeBytes: number): boolean {
    return this.budget.hasRoom(this, sizeBytes);
  }

  /** Counts the output that the socket has not taken. `sharedBytes` of it are published messages, which count once. */
  setUnread(unreadBytes: number, sharedBytes = 0): void {
    if (this.isClosed) return;
    this.unreadBytes = unreadBytes;
    this.add(unreadBytes - sharedBytes - this.#outputBytes);
    this.#outputBytes = unreadBytes - sharedBytes;
  }

  add(sizeBytes: number): void {
    if (!this.#isForgotten) this.budget.add(this, sizeBytes);
  }

  /** Ends all waits, and drops the output. Requests in flight keep their bytes until they end. */
  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.unreadBytes = 0;
    this.releaseReadAhead();
    this.budget.onClose(this);
    this.add(-this.#outputBytes);
  }

  /** Closes the account, and gives back the bytes of its requests, too. */
  forget(): void {
    this.close();
    this.add(-this.sizeBytes);
    this.#isForgotten = true;
  }
}

/** The bytes of one request and of its reply, until the port writes the reply. */
export class MemoryReservation {
  sizeBytes = 0;
  /** The calls that have bytes and no outcome yet. They may give bytes back, so the request is not refused before. */
  callsInFlight = 0;

  constructor(readonly account: MemoryAccount) {}

  /** Takes further bytes if that needs no waiting. A negative size gives bytes back. */
  tryTake(sizeBytes: number): boolean {
    if (sizeBytes > 0 && !this.account.budget.mayTakeAtOnce(this, sizeBytes)) return false;
    this.add(sizeBytes);
    return true;
  }

  /** Waits for further bytes. Returns null if it has called `onEnd` at once. */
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
