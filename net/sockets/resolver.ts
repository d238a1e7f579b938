/**
 * Finds the IP addresses of host names.
 *
 * The problem: if the first name server is dead, every look-up takes 5 s, which is longer than the connect timeout.
 *
 * The naive attempt: raise the connect timeout. Then a dead machine is noticed late. And a handshake still fails if it
 * checks a member's new address, because that check must connect within the handshake's own timeout.
 *
 * The idea: a look-up has its own timeout, and callers wait in full only for the first look-up of a name. If a later
 * look-up is slow or fails, they use the cached addresses (RFC 8767). Only the answer that a name does not exist
 * removes its addresses. Concurrent callers share one look-up, because each look-up occupies a thread.
 */

import { lookup } from "node:dns/promises";
import { type Clock, NetworkError, type Timer } from "../../storage/env/environment.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { BoundedMap } from "../../storage/util/bounded_map.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** How long a caller waits for a DNS look-up before it falls back to the host's cached addresses. */
const STALE_AFTER_MS = 200;
/** The cache keeps the addresses of at least this many host names, and forgets those that were looked up earlier. */
const CACHED_NAMES = 4_096;

export function isIpAddress(host: string): boolean {
  return host.includes(":") || /^[\d.]+$/.test(host);
}

export class Resolver {
  readonly #previous = new BoundedMap<string, readonly string[]>(CACHED_NAMES);
  readonly #running = new Map<string, Promise<readonly string[]>>();

  constructor(
    readonly clock: Pick<Clock, "after">,
    readonly lookUp: (host: string) => Promise<readonly string[]>,
  ) {}

  /** Returns all addresses of a host. Rejects with the system's error, or with `timeout`. */
  resolve(host: string): Promise<readonly string[]> {
    if (isIpAddress(host)) return Promise.resolve([host]);
    const previous = this.#previous.get(host);
    let timer: Timer;
    return new Promise<readonly string[]>((resolve, reject) => {
      const giveUp = () => reject(new NetworkError("timeout", `no name server has answered for ${host}`));
      timer = previous
        ? this.clock.after(STALE_AFTER_MS, () => resolve(previous))
        : this.clock.after(LIMITS.lookUpMs, giveUp);
      (this.#running.get(host) ?? this.#begin(host)).then(resolve, reject);
    }).finally(() => timer.cancel());
  }

  #begin(host: string): Promise<readonly string[]> {
    const running = this.lookUp(host).then((addresses) => {
      this.#previous.set(host, addresses);
      return addresses;
    }, (error) => {
      if (error.code === "ENOTFOUND") this.#previous.delete(host);
      return this.#previous.get(host) ?? Promise.reject(error);
    }).finally(() => this.#running.delete(host));
    this.#running.set(host, running);
    return running;
  }
}

/** The resolver of this process. It asks the operating system. */
export const systemResolver: Resolver = new Resolver(
  new RealClock(),
  async (host) => (await lookup(host, { all: true })).map(({ address }) => address),
);
