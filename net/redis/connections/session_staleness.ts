/**
 * Decides when a Redis session is stale, which means that its client may have timed out and failed over to another
 * node.
 *
 * A session becomes stale by the rules of `actors/kv/staleness.ts`, when its user is changed or removed, when overload
 * leaves it completely unserved, or when it takes too long to finish. Its commands then start no further reads or
 * writes. A command that has not run gets no reply, so that the client can safely send it again. Such a command gets an
 * error only if a later command has run, because the protocol cannot skip a reply.
 *
 * There are two exceptions:
 *
 * - A session with a WATCH or an open MULTI stays open, and its commands fail until it ends them. Some clients would
 *   otherwise reconnect silently, and run their transaction without the WATCH.
 * - In a cluster of one node, a client has no other node to fail over to, so a stall matters only if the client has
 *   left. That shows only at the end of its input. So after a stall, the session holds its commands back and reads
 *   ahead for the time between two sweeps. It is stale if the input has ended by then.
 */

import { type ClientActivity, Staleness } from "../../../actors/kv/staleness.ts";
import type { Stalls } from "../../../actors/runtime/stalls.ts";
import type { Connection } from "../../../storage/env/environment.ts";
import type { ControlServices } from "../client/control_client.ts";
import type { RedisReply } from "../datatypes/reply.ts";
import { RequestFailed } from "../keys/store.ts";

/** The parts of a session that {@link SessionStaleness} needs. */
export interface DismissibleSession extends ClientActivity {
  readonly connection: Connection;
  readonly server: ControlServices & { readonly stalls: Stalls };
  /** Whether the cluster has only one node. */
  readonly isAlone: boolean;
  /** Whether the session's user has been changed or removed since the login. */
  isRevoked(): boolean;
  /** Begins to close the connection, without losing a reply. */
  finish(): void;
}

export class SessionStaleness {
  readonly #staleness: Staleness;
  #isDismissed = false;
  #sweptAt = -Infinity;
  #hasWarnedOfHangUp = false;
  /**
   * The withheld error replies of commands that were refused because the session is stale, since the last sent reply.
   */
  readonly #withheld: RedisReply[] = [];

  constructor(readonly session: DismissibleSession) {
    this.#staleness = new Staleness(session.server.stalls, session.server.options.peers.cutOffs);
    // A connection that has waited to be accepted during a stall is as old as any other.
    if (session.isAlone && session.server.stalls.isWaking()) this.#staleness.countStallsSince(-Infinity);
  }

  /** Whether commands must wait, because it is not known yet whether the client has left during a stall. */
  get isInDoubt(): boolean {
    return this.session.isAlone && this.#staleness.hasStalled() && !this.#isDismissed;
  }

  /**
   * Whether the session has been marked permanently stale. This is separate from the session's phase, because running
   * commands continue after the connection closes unless the session is stale.
   */
  get isDismissed(): boolean {
    return this.#isDismissed;
  }

  /**
   * Whether the client may have failed over to another node, so that its commands must stop.
   *
   * @param writtenKey the stored key that is about to be written; losing contact with a majority of its owners also
   *   makes the session stale
   */
  isStale(writtenKey?: Uint8Array): boolean {
    const { session } = this;
    return this.#isDismissed || session.isRevoked() || this.#staleness.isStale(session, writtenKey);
  }

  /** Marks the session as permanently stale, and begins to close it. */
  dismiss(): void {
    this.#isDismissed = true;
    this.session.finish();
  }

  /** Called when a command finds the session stale. Marks it permanently stale, and begins to close it. */
  onStale(): void {
    if (this.#isDismissed) return;
    if (this.session.hasHungUp) this.warnOfHangUp();
    this.dismiss();
  }

  /** Begins to close the session if it is stale, and returns whether it is. */
  dismissIfStale(writtenKey?: Uint8Array): boolean {
    if (!this.isStale(writtenKey)) return false;
    this.onStale();
    return true;
  }

  /**
   * Closes the session as stale after a network partition or a stall of the process, even if it is idle. A subscriber
   * stays connected after a stall, but a RESP3 subscriber can also write, so it is closed as soon as it sends anything.
   */
  sweep(isSubscriber: boolean): void {
    if (this.isInDoubt && !this.dismissIfStale()) this.#staleness.countStallsSince(this.#sweptAt);
    this.#sweptAt = this.session.server.stalls.tick();
    const mayHaveFailedOver = this.#staleness.hasStalled() && !isSubscriber && !this.session.isAlone;
    if (this.#staleness.wasCutOff() || mayHaveFailedOver) this.dismiss();
  }

  /**
   * Withholds a reply if its command had no effect and was refused because the session is stale or closing. Returns
   * true if so.
   */
  withhold(reply: RedisReply, isClosing: boolean): boolean {
    const hasNotRun = reply instanceof RequestFailed && reply.failure.code === "held-up" &&
      !reply.mayHaveWritten;
    if (!hasNotRun) return false;
    if (!isClosing && !this.dismissIfStale()) return false;
    this.#withheld.push(reply);
    return true;
  }

  /** Removes and returns the oldest withheld reply. All of them must be sent before any later reply. */
  takeWithheld(): RedisReply | undefined {
    return this.#withheld.shift();
  }

  /**
   * Warns, once per session, that the client disconnected with commands pending. The message omits the client's port,
   * so that the log counts its retries as repeats (`counted_log.ts`).
   */
  warnOfHangUp(): void {
    if (this.#hasWarnedOfHangUp) return;
    this.#hasWarnedOfHangUp = true;
    this.session.server.log.warn(
      "a Redis client has left, so the rest of its command or pipeline is dropped; its timeout may be too short",
      { host: this.session.connection.remote.host },
    );
  }
}
