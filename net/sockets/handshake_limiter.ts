/**
 * Limits how many connections may be in their TLS handshake.
 *
 * Anybody who can reach the port can begin a handshake, which costs a node about a millisecond. Without a limit,
 * attackers could use up all of the node's time. With one limit for all addresses together, attackers could keep
 * everybody else from connecting. So each address has a limit of its own. A failed handshake counts towards this
 * limit for a while, so an address with many failures has to wait.
 *
 * Connections beyond the limit wait, and the newest of them begins its handshake first. So an honest client that has
 * the same address as an attacker does not wait behind all the older connections of the attacker.
 */

import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** A connection whose other side has not yet proved who it is. */
export interface PendingHandshake {
  readonly host: string;
  /** Called when the handshake may begin. */
  begin(): void;
  /** Close this connection, to make room for another one. This must call {@link HandshakeLimiter.remove}. */
  close(): void;
}

interface AddressQueue {
  /** The connections whose handshake has not begun, oldest first. */
  readonly waiting: PendingHandshake[];
  readonly begun: Set<PendingHandshake>;
  /** For each recent failed handshake, the time when it stops counting towards the address's limit. Ascending. */
  readonly failedUntil: number[];
  timer: Timer | null;
}

/** All connections whose other side has not yet proved who it is. */
export class HandshakeLimiter {
  readonly #origins = new Map<string, AddressQueue>();
  #count = 0;

  constructor(readonly clock: Pick<Clock, "now" | "after">) {}

  get count(): number {
    return this.#count;
  }

  /** Add a new connection. Its handshake begins now, or later if its address has too many handshakes under way. */
  add(newcomer: PendingHandshake): void {
    if (this.#count >= LIMITS.newcomers) this.makeRoom();
    const name = networkOf(newcomer.host);
    const origin = this.#origins.get(name) ??
      { waiting: [], begun: new Set<PendingHandshake>(), failedUntil: [], timer: null };
    this.#origins.set(name, origin);
    origin.waiting.push(newcomer);
    this.#count++;
    this.#beginNext(name, origin);
  }

  /** Remove a connection whose handshake has ended, or which was closed. Removing it again does nothing. */
  remove(newcomer: PendingHandshake, hasFailed: boolean): void {
    const name = networkOf(newcomer.host);
    const origin = this.#origins.get(name);
    if (!origin) return;
    if (origin.begun.delete(newcomer)) {
      if (hasFailed) origin.failedUntil.push(this.clock.now() + LIMITS.failedHandshakeMs);
    } else {
      const at = origin.waiting.indexOf(newcomer);
      if (at < 0) return;
      origin.waiting.splice(at, 1);
    }
    this.#count--;
    this.#beginNext(name, origin);
  }

  /**
   * Evict one connection of the IP address that has the most connections. Choose its oldest connection that still waits
   * for a handshake, or else its oldest running handshake. Returns false if there are no connections.
   */
  makeRoom(): boolean {
    let largest: AddressQueue | null = null;
    for (const origin of this.#origins.values()) {
      if (largest === null || sizeOf(origin) > sizeOf(largest)) largest = origin;
    }
    const slowest = largest?.waiting[0] ?? largest?.begun.values().next().value;
    slowest?.close();
    return slowest !== undefined;
  }

  close(): void {
    while (this.makeRoom());
    for (const { timer } of this.#origins.values()) timer?.cancel();
    this.#origins.clear();
  }

  /** Start an address's queued handshakes, up to its limit. The newest go first: older clients may have given up. */
  #beginNext(name: string, origin: AddressQueue): void {
    const { waiting, begun, failedUntil } = origin;
    const now = this.clock.now();
    while (failedUntil.length > 0 && failedUntil[0]! <= now) failedUntil.shift();
    while (waiting.length > 0 && begun.size + failedUntil.length < LIMITS.handshakesPerAddress) {
      const next = waiting.pop()!;
      begun.add(next);
      next.begin();
    }
    if (failedUntil.length > 0) {
      origin.timer ??= this.clock.after(failedUntil[0]! - now, () => {
        origin.timer = null;
        this.#beginNext(name, origin);
      });
    } else if (sizeOf(origin) === 0) this.#origins.delete(name);
  }
}

function sizeOf({ waiting, begun }: AddressQueue): number {
  return waiting.length + begun.size;
}

/** The key for per-address limits: the IPv4 address, or the IPv6 /64 prefix, since one host may own a whole /64. */
export function networkOf(host: string): string {
  if (!host.includes(":")) return host;
  if (host.includes(".")) return host.slice(host.lastIndexOf(":") + 1); // an IPv4 address in IPv6 notation
  const [left, right] = host.split("::").map((part) => part === "" ? [] : part.split(":"));
  const zeros = right ? Array(8 - left!.length - right.length).fill("0") : [];
  return [...left!, ...zeros, ...right ?? []].slice(0, 4).join(":");
}
