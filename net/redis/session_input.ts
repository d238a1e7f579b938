import type { Connection } from "../../storage/env/environment.ts";
import { CommandReader } from "./command_reader.ts";
import { ReadAhead } from "./read_ahead.ts";

/** All sessions read the input that they discard into this buffer. */
const DISCARDED = new Uint8Array(16 * 1024);

type InputState =
  /** Commands have arrived, or the rest of a pipeline is on its way. */
  | "flowing"
  /** A command waits for its turn. Further input stays in the socket, which slows the client down. */
  | "paused"
  /** All commands that the client has sent have begun. */
  | "between-pipelines"
  /** The client has left, or only waits for its replies. */
  | "ended";

/** Reads the socket of a session into the buffer of its parser. */
export class SessionInput {
  readonly reader = new CommandReader();
  #state: InputState = "flowing";
  /** Null unless a recent command has watched for a hang-up. */
  #readAhead: ReadAhead | null = null;
  /** The size of the last read's buffer. If the read has filled it, the socket may have more. */
  #spaceBytes = 0;
  #hasFilledSpace = false;

  constructor(readonly connection: Pick<Connection, "read">) {}

  get state(): InputState {
    return this.#state;
  }

  /** Notes that the parser has no complete command left. */
  onExhausted(): void {
    if (!this.#hasFilledSpace && this.reader.isEmpty) this.#state = "between-pipelines";
  }

  /** Resolves to the number of bytes, or to null at the end of the input. Pass that to {@link SessionInput.onRead}. */
  read(purpose: "parse" | "discard", maxBytes?: number): Promise<number | null> {
    const space = purpose === "parse" ? this.reader.space() : DISCARDED;
    this.#spaceBytes = space.length;
    return (this.#readAhead ?? this.connection).read(
      maxBytes === undefined ? space : space.subarray(0, maxBytes),
    );
  }

  onRead(count: number | null): void {
    this.#state = count === null ? "ended" : "flowing";
    this.#hasFilledSpace = count === this.#spaceBytes;
  }

  pause(): void {
    this.#state = "paused";
    this.#readAhead?.start();
  }

  resume(): void {
    this.#state = "flowing";
  }

  /** Returns a function that tells whether the input has ended, even while it is paused. */
  watchForEnd(): () => boolean {
    const readAhead = this.#readAhead ??= new ReadAhead(this.connection);
    if (this.#state === "paused") readAhead.start();
    return () => readAhead.hasEnded || this.#state === "ended";
  }

  /** Call this when no command runs, so that none watches for the end. */
  stopWatching(): void {
    if (this.#readAhead?.isEmpty) this.#readAhead = null;
  }
}
