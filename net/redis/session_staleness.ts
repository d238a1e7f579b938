/**
 * Decides when a Redis session is stale, which means that its client may have given up and continued at another node.
 *
 * A session becomes stale by the rules of `actors/kv/staleness.ts`, when its user is changed or removed, when overload
 * leaves it completely unserved, or when it takes too long to finish. Its commands then begin no further step. A
 * command that has not run gets no reply, so that the client can safely send it again. Such a command gets an error
 * only if a later command has run, because the protocol cannot skip a reply.
 */

import { type ClientActivity, Staleness } from "../../actors/kv/staleness.ts";
import type { Stalls } from "../../actors/runtime/stalls.ts";
import type { Connection } from "../../storage/env/environment.ts";
import type { ControlServices } from "./control_client.ts";
import type { RedisReply } from "./datatypes/reply.ts";
import { RequestFailed } from "./store.ts";

/** The parts of a session that {@link SessionStaleness} needs. */
export interface DismissibleSession extends ClientActivity {
  readonly connection: Connection;
  readonly server: ControlServices & { readonly stalls: Stalls };
  /** Whether the session's user has been changed or removed since the login. */
  isRevoked(): boolean;
  /** Begins to close the connection, without losing a reply. */
  finish(): void;
}

export class SessionStaleness {
  readonly #staleness: Staleness;
  #isDismissed = false;
  #hasWarnedOfHangUp = false;
  /** The errors of the commands that were refused as stale since the last reply that was sent. */
  readonly #withheld: RedisReply[] = [];

  constructor(readonly session: DismissibleSession) {
    this.#staleness = new Staleness(session.server.stalls, session.server.options.peers.cutOffs);
  }

  /** Dismissal is separate from the session's phase, because commands outlive a closed connection unless it is stale. */
  get isDismissed(): boolean {
    return this.#isDismissed;
  }

  /** @param writtenKey the stored key that the next step writes; losing the majority of its owners also counts */
  isStale(writtenKey?: Uint8Array): boolean {
    const { session } = this;
    return this.#isDismissed || session.isRevoked() || this.#staleness.isStale(session, writtenKey);
  }

  /** Marks the session as permanently stale, and begins to close it. */
  dismiss(): void {
    this.#isDismissed = true;
    this.session.finish();
  }

  /** Dismisses the session because a command has found it stale. */
  onStale(): void {
    if (this.#isDismissed) return;
    if (this.session.hasHungUp) this.warnOfHangUp();
    this.dismiss();
  }

  /** Returns whether the session is stale. */
  dismissIfStale(writtenKey?: Uint8Array): boolean {
    if (!this.isStale(writtenKey)) return false;
    this.onStale();
    return true;
  }

  /**
   * Dismisses the session after a network partition or a stall of the process, even if it is idle. A subscriber
   * survives a stall. With RESP3 it can also write, so it is dismissed as soon as it sends something.
   */
  sweep(isSubscriber: boolean): void {
    if (this.#staleness.wasCutOff() || (this.#staleness.hasStalled() && !isSubscriber)) this.dismiss();
  }

  /** Holds a reply back if its command was refused as stale before it had any effect. Returns whether it did. */
  withhold(reply: RedisReply): boolean {
    const hasNotRun = reply instanceof RequestFailed && reply.failure.code === "held-up" &&
      !reply.mayHaveWritten;
    if (!hasNotRun || !this.dismissIfStale()) return false;
    this.#withheld.push(reply);
    return true;
  }

  /** Removes and returns the oldest withheld reply. All of them must be sent before any later reply. */
  takeWithheld(): RedisReply | undefined {
    return this.#withheld.shift();
  }

  /** Warns once. The line omits the port, so that the log counts a client's retries as repeats (`counted_log.ts`). */
  warnOfHangUp(): void {
    if (this.#hasWarnedOfHangUp) return;
    this.#hasWarnedOfHangUp = true;
    this.session.server.log.warn(
      "a Redis client has left, so the rest of its command or pipeline is dropped; its timeout may be too short",
      { host: this.session.connection.remote.host },
    );
  }
}
