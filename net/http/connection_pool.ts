/**
 * Decides when the HTTP port starts serving a new connection.
 *
 * The problem: an HTTP client opens a connection for each request in flight, so a load spike arrives as thousands of
 * connections. Each one uses memory, and its TLS handshake costs more than a request. A node that serves them all at
 * once has no time left for requests; its clients time out and reconnect.
 *
 * The naive attempt is a connection limit at which each new connection evicts an idle one. But a connection also looks
 * idle while its request is still in transit, and that request would never be answered.
 *
 * The idea: a new connection waits in a queue without being read, which costs almost nothing. It is admitted when two
 * resources allow it:
 *
 *  1. Memory. Connections get a share of the clients' memory budget. While that share is used up and connections are
 *     waiting, open connections are closed after their next response, which loses no request. The pool evicts idle
 *     connections only if that does not help.
 *  2. Time. While the port has enough requests to keep the node busy, it allows only one handshake for every few
 *     responses. A refusal (503) does not count as a response, and closes its connection. Otherwise the client would
 *     retry at once, and the node would spend its time on refusals.
 *
 * The address with the fewest open connections is admitted first, so that a flood does not delay health checks. Within
 * one address the newest connection is first, because the clients of older ones may have timed out.
 */

import type { MemoryBudget } from "../../actors/runtime/memory_budget.ts";
import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { networkOf } from "../sockets/handshake_limiter.ts";

/** The memory charged for each open connection. It covers the TLS state and one small request. */
export const CONNECTION_BYTES: number = 32 * 1024;
/** The fractions of the memory budget that connections may use: without their buffered input, and including it. */
const CONNECTIONS_SHARE = 1 / 3, BUFFERS_SHARE = 1 / 2;
/**
 * When the connections' share of memory is used up, `SPARE_CONNECTIONS` more are still admitted, but only from
 * addresses that have fewer than `FEW_CONNECTIONS` open.
 */
const SPARE_CONNECTIONS = 16, FEW_CONNECTIONS = 4;
/** At most `TICK_CONNECTIONS` are admitted every `TICK_MS`, so that their handshakes do not stall the node. */
const TICK_CONNECTIONS = 16, TICK_MS = 5;
/** A busy port admits one new connection for every `BUSY_ANSWERS` responses, plus one every `BUSY_TICKS` ticks. */
const BUSY_ANSWERS = 8, BUSY_TICKS = 32;
/** To make room, a connection is evicted only once it has been idle this long, and a new one has waited this long. */
const UNUSED_MS = 1_000;

export interface PooledConnection {
  /** The client's IP address. */
  readonly host: string;
  /** Starts reading from the connection, once the pool has admitted it. */
  begin(): void;
  /** Rejects the connection, because it has waited too long to be admitted. */
  refuse(): void;
  close(): void;
  /** Whether the connection has a request in flight or an open stream. */
  isInUse(): boolean;
}

interface PoolOptions {
  readonly clock: Pick<Clock, "now" | "after" | "afterPoll">;
  /** How long a new connection may wait to be admitted before it is refused. */
  readonly maxWaitMs: number;
  readonly memory: Pick<MemoryBudget, "maxBytes" | "connectionBytes">;
  /** Whether the port is saturated, so that a new connection's handshake would only slow the requests in flight. */
  isBusy(): boolean;
}

export class ConnectionPool {
  /** The waiting connections with the times of their arrival, oldest first. */
  readonly #waiting = new Map<PooledConnection, number>();
  /** The waiting connections, grouped by client address. */
  readonly #queues = new Map<string, PooledConnection[]>();
  /** The admitted connections, each with the earliest time at which it may be evicted as idle. */
  readonly #open = new Map<PooledConnection, number>();
  readonly #openByAddress = new Map<string, number>();
  #sizeBytes = 0;
  /** A token bucket: how many waiting connections may be admitted right now. */
  #credit = TICK_CONNECTIONS;
  #timer: Timer | null = null;

  constructor(readonly options: PoolOptions) {}

  /** Returns the total number of connections, both waiting and open. */
  count(): number {
    return this.#waiting.size + this.#open.size;
  }

  /** Whether a connection should be closed after the response that it is about to send. */
  shouldEnd(isRefusal: boolean): boolean {
    if (isRefusal && this.options.isBusy()) return true;
    return this.#waiting.size > 0 && !this.#hasRoom(0);
  }

  add(connection: PooledConnection): void {
    if (this.#waiting.size >= LIMITS.newcomers) this.#closeWaiting();
    const address = networkOf(connection.host);
    this.#waiting.set(connection, this.options.clock.now());
    if (!this.#queues.get(address)?.push(connection)) this.#queues.set(address, [connection]);
    // If others are already waiting, leave admission to the next tick, so that a flood does not trigger a search of the
    // queues for every arrival.
    if (this.#waiting.size === 1) this.#beginNext();
    this.#planTick();
  }

  /** Forgets a connection. Removing it again does nothing. */
  remove(connection: PooledConnection): void {
    const address = networkOf(connection.host);
    if (this.#open.delete(connection)) this.#countOpen(address, -1);
    if (!this.#waiting.delete(connection)) return;
    const queue = this.#queues.get(address)!;
    queue.splice(queue.lastIndexOf(connection), 1);
    if (queue.length === 0) this.#queues.delete(address);
  }

  onAnswer(connection: PooledConnection, isRefusal: boolean): void {
    if (!isRefusal) this.#earn(1 / BUSY_ANSWERS);
    if (this.#open.delete(connection)) this.#open.set(connection, this.options.clock.now() + UNUSED_MS);
  }

  /**
   * Charges the pool for buffered input that is not yet charged to a request. Returns false if there is no room. A
   * negative size releases bytes.
   */
  tryBuffer(sizeBytes: number): boolean {
    if (sizeBytes > 0 && this.#sizeBytes + sizeBytes > BUFFERS_SHARE * this.options.memory.maxBytes) {
      return false;
    }
    this.#addBytes(sizeBytes);
    return true;
  }

  /** Closes an idle or waiting connection to free a file descriptor. Returns false if all connections are in use. */
  closeOne(): boolean {
    return this.#closeUnused(Infinity) || this.#closeWaiting();
  }

  close(): void {
    this.#timer?.cancel();
    for (const connection of [...this.#waiting.keys(), ...this.#open.keys()]) this.#close(connection);
  }

  /**
   * Schedules the next tick to run after the event loop has polled its sockets. A busy loop can run timers without
   * polling, and the handshakes admitted by many ticks would then all arrive at once.
   */
  #planTick(): void {
    const { clock } = this.options;
    this.#timer ??= clock.after(TICK_MS, () => {
      if (clock.afterPoll) clock.afterPoll(() => this.#tick());
      else this.#tick();
    });
  }

  #tick(): void {
    const { clock, maxWaitMs, isBusy } = this.options;
    for (const [connection, since] of this.#waiting) {
      if (clock.now() - since < maxWaitMs) break;
      this.remove(connection);
      connection.refuse();
    }
    this.#earn(isBusy() ? 1 / BUSY_TICKS : TICK_CONNECTIONS);
    while (this.#beginNext());
    this.#timer = null;
    if (this.#waiting.size > 0) this.#planTick();
  }

  #earn(connections: number): void {
    this.#credit = Math.min(this.#credit + connections, TICK_CONNECTIONS);
  }

  /** Admits the next waiting connection. Returns false if none can be admitted now. */
  #beginNext(): boolean {
    if (this.#waiting.size === 0 || this.#credit < 1) return false;
    const now = this.options.clock.now();
    const address = this.#queues.keys().reduce((a, b) => this.#openAt(b) < this.#openAt(a) ? b : a);
    while (!this.#hasRoom(this.#openAt(address) < FEW_CONNECTIONS ? SPARE_CONNECTIONS : 0)) {
      if (now - this.#waiting.values().next().value! < UNUSED_MS || !this.#closeUnused(now)) return false;
    }
    const connection = this.#queues.get(address)!.at(-1)!;
    this.remove(connection);
    this.#credit--;
    this.#open.set(connection, now + LIMITS.handshakeMs);
    this.#countOpen(address, 1);
    connection.begin();
    return true;
  }

  #hasRoom(spare: number): boolean {
    const { maxBytes } = this.options.memory;
    const count = this.#open.size + 1 - spare;
    return count <= LIMITS.connections && count * CONNECTION_BYTES <= CONNECTIONS_SHARE * maxBytes &&
      this.#sizeBytes + (1 - spare) * CONNECTION_BYTES <= BUFFERS_SHARE * maxBytes;
  }

  #openAt(address: string): number {
    return this.#openByAddress.get(address) ?? 0;
  }

  #countOpen(address: string, change: 1 | -1): void {
    this.#openByAddress.set(address, this.#openAt(address) + change);
    if (this.#openAt(address) === 0) this.#openByAddress.delete(address);
    this.#addBytes(change * CONNECTION_BYTES);
  }

  #addBytes(sizeBytes: number): void {
    this.#sizeBytes += sizeBytes;
    this.options.memory.connectionBytes = this.#sizeBytes;
  }

  #closeUnused(now: number): boolean {
    for (const [connection, unusedAt] of this.#open) {
      if (unusedAt > now || connection.isInUse()) continue;
      this.#close(connection);
      return true;
    }
    return false;
  }

  /** Closes the oldest connection of the longest queue. */
  #closeWaiting(): boolean {
    if (this.#waiting.size === 0) return false;
    this.#close(this.#queues.values().reduce((a, b) => b.length > a.length ? b : a)[0]!);
    return true;
  }

  #close(connection: PooledConnection): void {
    this.remove(connection);
    connection.close();
  }
}
