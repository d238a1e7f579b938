import { LIMITS } from "../../../storage/util/limits.ts";
import { ProtocolError } from "../protocol/command_reader.ts";

/** Limits the bytes and the time that a client may use before it logs in. */
export class LoginAllowance {
  /** When the connection is closed unless the client has logged in, on the monotonic clock. */
  readonly deadline: number;
  #inputBytes: number = LIMITS.handshakeBytes;
  #outputBytes: number = LIMITS.handshakeBytes;

  constructor(now: number) {
    this.deadline = now + LIMITS.handshakeMs;
  }

  /** How many more bytes the client may send before it logs in. */
  get inputBytes(): number {
    return this.#inputBytes;
  }

  onInput(sizeBytes: number): void {
    this.#inputBytes -= sizeBytes;
  }

  onOutput(sizeBytes: number): void {
    this.#outputBytes -= sizeBytes;
  }

  /** @throws {ProtocolError} if the client has used up its allowance of input (`read`) or output (`reply`) */
  check(step: "read" | "reply"): void {
    if ((step === "read" ? this.#inputBytes : this.#outputBytes) > 0) return;
    throw new ProtocolError("an unauthenticated client may not send so much data; log in first");
  }
}
