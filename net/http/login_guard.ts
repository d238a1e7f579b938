/**
 * Limits an HTTP connection until its client has logged in.
 *
 * A user's request may have large headers and a large body, and many requests may wait on one connection. An
 * unauthenticated client gets a few KiB, a few seconds, and one answer. That is enough for a probe, for the metrics, or
 * for a login.
 *
 * The guard limits the bytes that reach the parser (`parser_feed.ts`). If the headers are still incomplete at that
 * limit, it refuses the client.
 */

import type { IncomingMessage } from "node:http";
import type { Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { RealClock } from "../../storage/env/real/clock.ts";

/** The most that a client may send before its login. It leaves room for a long key, and for a browser's cookies. */
const UNAUTHENTICATED_BYTES = 16 * 1024;
/** The parser gets the bytes in chunks of this size, so that it stops soon after the socket was closed. */
const CHUNK_BYTES = 1024;
/** How often the guard checks whether the client has exceeded the byte limit or the time limit for logging in. */
const POLL_MS = 100;
/** How long the socket stays open so that an unauthenticated client that is still sending can read the response. */
const LINGER_MS = 1_000;

const TOO_LARGE = new Error(
  `the headers of a connection's first request may have at most ${UNAUTHENTICATED_BYTES} bytes`,
);
const TOO_LATE = Object.assign(new Error("the client did not log in before the timeout"), {
  code: "ERR_HTTP_REQUEST_TIMEOUT",
});

const clock = new RealClock();

/** A client goes from `anonymous` either to `logged-in`, or to `answered` and perhaps `lingering`. */
type LoginPhase =
  | "anonymous"
  | "logged-in"
  /** The client has received the single response that it is allowed without logging in. */
  | "answered"
  /** The connection stays open only so that the unauthenticated client can read its response. */
  | "lingering";

export class LoginGuard {
  #phase: LoginPhase = "anonymous";
  #timer: Timer;
  /** How many more bytes the parser may get before the login. */
  #leftBytes = UNAUTHENTICATED_BYTES;
  /** Whether reading has stopped. */
  #isStopped = false;
  /** Whether the headers of a request have arrived. */
  #hasRequest = false;

  /** @param refuse sends an error to the client, if that is possible. The socket is closed afterwards. */
  constructor(readonly socket: IncomingMessage["socket"], refuse: (error: Error) => void) {
    const deadline = clock.now() + LIMITS.handshakeMs;
    const poll = () => {
      let error: Error | null = null;
      // A login may have to wait until the node has synchronized its users. The body stays unread meanwhile.
      const awaitsLogin = this.#hasRequest && this.#phase === "anonymous";
      if (this.#isStopped && !awaitsLogin) error = TOO_LARGE;
      else if (clock.now() >= deadline) error = TOO_LATE;
      if (error !== null) refuse(error);
      this.#timer = clock.after(POLL_MS, error === null ? poll : () => socket.destroy());
    };
    this.#timer = clock.after(POLL_MS, poll);
    socket.once("close", () => this.#timer.cancel());
  }

  get phase(): LoginPhase {
    return this.#phase;
  }

  /** Whether an unauthenticated client has received its single allowed response, and the connection is closing. */
  get isAnswered(): boolean {
    return this.#phase === "answered" || this.#phase === "lingering";
  }

  onAnswer(): void {
    if (this.#phase === "anonymous") this.#phase = "answered";
  }

  /** Read nothing more, and close the connection soon. Resolves when it is closed. */
  linger(): Promise<void> {
    this.#phase = "lingering";
    this.#leftBytes = 0;
    this.#timer.cancel();
    this.#timer = clock.after(LINGER_MS, () => this.socket.destroy());
    return new Promise((resolve) => this.socket.once("close", resolve));
  }

  /** Called when the headers of a request have arrived. Its body has to wait for the login, unless it is tiny. */
  onRequest(): void {
    this.#hasRequest = true;
    this.#leftBytes = Math.min(this.#leftBytes, CHUNK_BYTES);
  }

  onLogin(): void {
    this.#phase = "logged-in";
    this.#timer.cancel();
  }

  /** Returns how many of `wantedBytes` the parser may get now, and counts them as used. */
  allow(wantedBytes: number): number {
    if (this.#phase === "logged-in") return wantedBytes;
    const count = Math.min(wantedBytes, this.#leftBytes, CHUNK_BYTES);
    this.#leftBytes -= count;
    if (count === 0) this.#isStopped = true;
    return count;
  }
}
