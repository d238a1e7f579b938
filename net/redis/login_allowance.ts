import { LIMITS } from "../../storage/util/limits.ts";
import { ProtocolError } from "./command_reader.ts";

/** The bytes and the time that a client may use before it has logged in. */
export class LoginAllowance {
  /** When the connection is closed, on the monotonic clock. */
  readonly deadline: number;
  #inputBytes: number = LIMITS.handshakeBytes;
  #outputBytes: number = LIMITS.handshakeBytes;

  constructor(now: number) {
    this.deadline = now + LIMITS.handshakeMs;
  }

  /** How much the client may still send. */
  get inputBytes(): number {
    return this.#inputBytes;
  }

  onInput(sizeBytes: number): void {
    this.#inputBytes -= sizeBytes;
  }

  onOutput(sizeBytes: number): void {
    this.#outputBytes -= sizeBytes;
  }

  /** @throws {ProtocolError} if no bytes are left for the session's next step */
  check(step: "read" | "reply"): void {
    if ((step === "read" ? this.#inputBytes : this.#outputBytes) > 0) return;
    throw new ProtocolError("an unauthenticated client may not send so much; log in first");
  }
}
