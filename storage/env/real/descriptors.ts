/**
 * Reserves file descriptors for files and for members of the cluster.
 *
 * A process may have only a limited number of files and sockets open. Idle clients can use up all of them. Then the
 * store cannot open the file that the next write needs, and a member that restarts cannot connect.
 *
 * So a process that listens keeps some descriptors in reserve: they are open on `/dev/null`. If a call fails because no
 * descriptor is left, a reserved one is closed, and the call is made again. Only the most important calls may use the
 * whole reserve. Descriptors that become free go back to the reserve. While the reserve is not full, a port that
 * already has a few clients admits a new one only by closing an idle client of any port.
 *
 * One descriptor stays free even if sockets have used up their share of the reserve, because the next connection may
 * come from a cluster member. So each port must itself limit the connections that it keeps. No socket gets the last
 * tenth of the reserve.
 */

import { closeSync, openSync } from "node:fs";
import type { PortClients } from "../environment.ts";
import { errorName } from "./system_calls.ts";

/** How many file descriptors are reserved. This is enough for a compaction, which may read fifty tables at once. */
const HELD = 160;

/** For each kind of system call: the fraction of the reserved file descriptors that it must leave for other kinds. */
const LEFT = {
  /**
   * Sockets may use only 20 % of the reserved descriptors. That is enough to connect to members, and to accept a
   * client's connection just to refuse the client.
   */
  socket: 0.8,
  /** Opening a file for reading must leave 20 % of the reserved file descriptors, so that writes can still proceed. */
  read: 0.2,
  /**
   * Freeing a descriptor for the next incoming connection must leave 10 % of the reserve, so that writes can still
   * proceed.
   */
  free: 0.1,
  /** Opening a file to write, lock or sync it may use all spare file descriptors: no call is more important. */
  write: 0,
} as const;

/**
 * Each port may keep this many clients even when descriptors run out, so that a connection flood on another port cannot
 * lock out operators or health checks.
 */
const MIN_CLIENTS = 4;

export class SpareDescriptors {
  /** Whether the process has ever run out of descriptors. */
  wasNeeded = false;
  readonly #held: number[] = [];
  /** The target number of reserved file descriptors. It is 0 while the process has no listener. */
  #wanted = 0;
  /** Maps each open listener to its clients; null until the listener registers them with `share`. */
  readonly #ports = new Map<object, PortClients | null>();

  /**
   * Call this when a listener starts. The first call fills the reserve. If the process runs out of descriptors before
   * the reserve is full, half of the reserved descriptors are closed again, for other files and sockets.
   */
  acquire(listener: object): void {
    if (this.#ports.set(listener, null).size > 1) return;
    this.#wanted = HELD;
    this.refill();
    if (this.#held.length === HELD) return;
    this.#wanted = this.#held.length >> 1;
    this.#giveUpTo(this.#wanted);
  }

  /** Call this when a listener is closed. When no listener is left, all reserved descriptors are closed. */
  release(listener: object): void {
    this.#ports.delete(listener);
    if (this.#ports.size > 0) return;
    this.#wanted = 0;
    this.#giveUpTo(0);
  }

  /** See `Listener.share`. */
  share(listener: object, own: PortClients): () => boolean {
    this.#ports.set(listener, own);
    return () =>
      own.count() < MIN_CLIENTS || own.closeOne() ||
      this.#ports.values().some((port) =>
        port && port !== own && port.count() > MIN_CLIENTS && port.closeOne()
      );
  }

  /** Make a call that needs a file descriptor. If none is left, close a reserved one and make the call again. */
  use<T>(kind: keyof typeof LEFT, call: () => T): T {
    for (;;) {
      try {
        return call();
      } catch (error) {
        if (!this.#giveUp(kind, error)) throw error;
      }
    }
  }

  /** Like {@link SpareDescriptors.use}, for an asynchronous call on sockets. */
  async useForSocket<T>(call: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (this.#giveUp("socket", error)) continue;
        if (isOut(error)) this.keepOneFree(); // so that the next attempt finds a free descriptor
        throw error;
      }
    }
  }

  /**
   * Make sure that a file descriptor is free for the next socket. Returns false if sockets have already used their
   * share of the reserve. The caller must then close another connection.
   */
  keepOneFree(): boolean {
    try {
      this.use("free", () => closeSync(openSync("/dev/null", "r")));
    } catch (error) {
      return !isOut(error); // opening /dev/null may be forbidden
    }
    this.refill();
    return this.#held.length >= this.#wanted * LEFT.socket;
  }

  /** How many file descriptors the reserve lacks. One descriptor stays free on purpose, and is not counted. */
  get missing(): number {
    this.refill();
    return Math.max(0, this.#wanted - this.#held.length - 1);
  }

  /**
   * If `error` says that no descriptor is left, close a reserved one, so that the failed call can be made again.
   * Returns false for any other error, or if calls of this `kind` have used up their share of the reserve.
   */
  #giveUp(kind: keyof typeof LEFT, error: unknown): boolean {
    if (!isOut(error) || this.#held.length <= this.#wanted * LEFT[kind]) return false;
    closeSync(this.#held.pop()!);
    this.wasNeeded = true;
    return true;
  }

  /** Fill up the reserve after a file or socket was closed, but leave one descriptor free for the next connection. */
  refill(): void {
    if (this.#held.length >= this.#wanted) return;
    try {
      while (this.#held.length <= this.#wanted) this.#held.push(openSync("/dev/null", "r"));
    } catch {
      // Keep the reserve as it is: no descriptor is left, or this process may not open /dev/null.
    }
    if (this.#held.length > this.#wanted * LEFT.free) closeSync(this.#held.pop()!);
  }

  #giveUpTo(count: number): void {
    while (this.#held.length > count) closeSync(this.#held.pop()!);
  }
}

function isOut(error: unknown): boolean {
  return ["EMFILE", "ENFILE"].includes(errorName(error));
}

/** The reserved file descriptors of this process. */
export const spareDescriptors: SpareDescriptors = new SpareDescriptors();
