/**
 * Decides when the HTTP port begins to serve a new connection.
 *
 * The problem: an HTTP client opens a connection for each request in flight. So a peak arrives as thousands of
 * connections. Each takes memory, and its TLS handshake costs more than a request. A node that serves them all at once
 * has no time left for requests; its clients give up, and connect again.
 *
 * The naive attempt is a limit at which each new connection closes an unused one. But a connection also seems unused
 * while its request is on the way, and that request never gets an answer.
 *
 * The idea: a new connection waits, unread, which costs almost nothing. It begins when two things allow that:
 *
 *  1. Memory. The connections have a share of the clients' budget. While it is spent and others wait, a connection
 *     ends with its answer, which loses no request. Only if that does not help, the pool closes unused connections.
 *  2. Time. While the port has enough requests to keep the node busy, a handshake must be earned by several answers.
 *     A refusal earns nothing, and ends its connection. Otherwise its client would ask again at once, and the node
 *     would spend its time on refusals.
 *
 * The address with the fewest connections goes first, so a flood does not hold up health checks. Within an address the
 * newest connection goes first, because the clients of older ones may have given up.
 */

import type { MemoryBudget } from "../../actors/runtime/memory_budget.ts";
import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { networkOf } from "../sockets/handshake_limiter.ts";

/** The memory of a connection with TLS and a small request. */
export const CONNECTION_BYTES: number = 32 * 1024;
/** The share of the budget for the connections alone, and together with their buffered input. */
const CONNECTIONS_SHARE = 1 / 3, BUFFERS_SHARE = 1 / 2;
/** Beyond the share there is room for this many connections, of addresses that have fewer than `FEW_CONNECTIONS`. */
const SPARE_CONNECTIONS = 16, FEW_CONNECTIONS = 4;
/** At most this many connections begin in one tick, so that their handshakes do not stall the node. */
const TICK_CONNECTIONS = 16, TICK_MS = 5;
/** At a busy port, a connection costs this many answers, or this many ticks. */
const BUSY_ANSWERS = 8, BUSY_TICKS = 32;
/** An unused connection is closed only if it has rested this long, and others have waited this long. */
const UNUSED_MS = 1_000;

export interface PooledConnection {
  /** The client's IP address. */
  readonly host: string;
  /** Begins to read. */
  begin(): void;
  /** Sends the client away, because the connection has waited too long. */
  refuse(): void;
  close(): void;
  /** Whether a request or a stream is under way. */
  isInUse(): boolean;
}

interface PoolOptions {
  readonly clock: Pick<Clock, "now" | "after" | "afterPoll">;
  /** How long a connection may wait. */
  readonly maxWaitMs: number;
  readonly memory: Pick<MemoryBudget, "maxBytes" | "connectionBytes">;
  /** Whether a new connection would only take time from the requests that the port has. */
  isBusy(): boolean;
}

export class ConnectionPool {
  /** The waiting connections with the times of their arrival, oldest first. */
  readonly #waiting = new Map<PooledConnection, number>();
  /** The same connections by their addresses. */
  readonly #queues = new Map<string, PooledConnection[]>();
  /** The connections that have begun, each with the time from which it may count as unused. */
  readonly #open = new Map<PooledConnection, number>();
  readonly #openByAddress = new Map<string, number>();
  #sizeBytes = 0;
  /** How many connections may begin now. */
  #credit = TICK_CONNECTIONS;
  #timer: Timer | null = null;

  constructor(readonly options: PoolOptions) {}

  /** The waiting and the open connections. */
  count(): number {
    return this.#waiting.size + this.#open.size;
  }

  /** Whether a connection should end with its answer. */
  shouldEnd(isRefusal: boolean): boolean {
    if (isRefusal && this.options.isBusy()) return true;
    return this.#waiting.size > 0 && !this.#hasRoom(0);
  }

  add(connection: PooledConnection): void {
    if (this.#waiting.size >= LIMITS.newcomers) this.#closeWaiting();
    const address = networkOf(connection.host);
    this.#waiting.set(connection, this.options.clock.now());
    if (!this.#queues.get(address)?.push(connection)) this.#queues.set(address, [connection]);
    // Behind others it waits for the tick, so that a flood does not make the pool search for each arrival.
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

  /** Counts input that no request has paid for. Returns false if there is no room. A negative size gives bytes back. */
  tryBuffer(sizeBytes: number): boolean {
    if (sizeBytes > 0 && this.#sizeBytes + sizeBytes > BUFFERS_SHARE * this.options.memory.maxBytes) {
      return false;
    }
    this.#addBytes(sizeBytes);
    return true;
  }

  /** Frees a file descriptor at once. Returns false if all connections are in use. */
  closeOne(): boolean {
    return this.#closeUnused(Infinity) || this.#closeWaiting();
  }

  close(): void {
    this.#timer?.cancel();
    for (const connection of [...this.#waiting.keys(), ...this.#open.keys()]) this.#close(connection);
  }

  /** A busy event loop runs timers without reading its sockets. The handshakes of many ticks would come at once. */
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

  /** Returns false if no connection can begin now. */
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
