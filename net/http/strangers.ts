/**
 * Limits an HTTP connection until its client has logged in.
 *
 * A user's request may have large headers and a large body, and many requests may wait on one connection. A stranger
 * gets a few KiB, a few seconds, and one answer. That is enough for a probe, for the metrics, or for a login.
 */

import type { IncomingMessage } from "node:http";
import type { Timer } from "../../actors/runtime/environment.ts";
import { LIMITS } from "../../actors/runtime/limits.ts";
import { RealClock } from "../../actors/runtime/real/clock.ts";

/** The most that a client may send before its login. It leaves room for a long key, and for a browser's cookies. */
const STRANGER_BYTES = 16 * 1024;
/** How often a stranger's bytes are counted. The parser of `node:http` reads the socket itself, without events. */
const LOOK_MS = 100;
/** How long a stranger who is still sending a body has to read the answer. */
const LINGER_MS = 1_000;

const TOO_LARGE = new Error(
  `the headers of a connection's first request may have at most ${STRANGER_BYTES} bytes`,
);
const TOO_LATE = Object.assign(new Error("no login in time"), { code: "ERR_HTTP_REQUEST_TIMEOUT" });

const clock = new RealClock();

export class Stranger {
  isLoggedIn = false;
  /** Whether the client has got its one answer without logging in. */
  isAnswered = false;
  /** Whether the connection stays open only so that the client can read that answer. */
  isLingering = false;
  #timer: Timer;

  /** @param refuse sends an error to the client, if that is possible. The socket is closed afterwards. */
  constructor(readonly socket: IncomingMessage["socket"], refuse: (error: Error) => void) {
    const deadline = clock.now() + LIMITS.handshakeMs;
    const look = () => {
      const error = socket.bytesRead > STRANGER_BYTES ? TOO_LARGE : clock.now() >= deadline ? TOO_LATE : null;
      if (error !== null) refuse(error);
      this.#timer = clock.after(LOOK_MS, error === null ? look : () => socket.destroy());
    };
    this.#timer = clock.after(LOOK_MS, look);
    socket.once("close", () => this.#timer.cancel());
  }

  /** Read nothing more, and close the connection soon. Resolves when it is closed. */
  linger(): Promise<void> {
    this.isLingering = true;
    this.socket.pause();
    this.#timer.cancel();
    this.#timer = clock.after(LINGER_MS, () => this.socket.destroy());
    return new Promise((resolve) => this.socket.once("close", resolve));
  }

  onLogin(): void {
    this.isLoggedIn = true;
    this.#timer.cancel();
  }
}
