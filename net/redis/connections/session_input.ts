import { NetworkError } from "../../../storage/env/environment.ts";
import { CommandReader } from "../protocol/command_reader.ts";
import { type InputOwner, ReadAhead } from "./read_ahead.ts";

/** A scratch buffer, shared by all sessions, for reading input that is discarded. */
const DISCARDED = new Uint8Array(16 * 1024);

type InputState =
  /** Commands have arrived, or the rest of a pipeline is on its way. */
  | "flowing"
  /** A command is waiting for memory or to be scheduled. Further input usually stays in the socket, as backpressure. */
  | "paused"
  /** Every command that the client has sent so far has been started. */
  | "between-pipelines"
  /** The client has closed or half-closed the connection; at most it still waits for replies. */
  | "ended";

/** Reads the socket of a session into the buffer of its parser. */
export class SessionInput {
  readonly reader = new CommandReader();
  #state: InputState = "flowing";
  /** Buffers input while the session is paused. Null unless that was needed recently. */
  #readAhead: ReadAhead | null = null;
  /** The read-ahead buffer that served the last read; null if that read came directly from the connection. */
  #source: ReadAhead | null = null;
  /** The size of the last read's buffer. If the read has filled it, the socket may have more. */
  #spaceBytes = 0;
  #hasFilledSpace = false;
  /** When the bytes of the last read arrived, on the monotonic clock. */
  arrivedAt = 0;

  constructor(readonly owner: InputOwner) {}

  get state(): InputState {
    return this.#state;
  }

  /** Whether the end of the input has arrived, even if earlier input is still buffered. */
  get hasEnded(): boolean {
    return this.#state === "ended" || this.#readAhead?.hasEnded === true;
  }

  /** See {@link ReadAhead.isOutOfMemory}. */
  get isOutOfMemory(): boolean {
    return this.#state === "paused" && this.#readAhead?.isOutOfMemory === true;
  }

  /** Whether input has been read from the socket, and is not yet part of a complete command. */
  get hasUnparsed(): boolean {
    return this.#readAhead?.hasInput === true || !this.reader.isEmpty;
  }

  /** Notes that the parser has no complete command left. */
  onExhausted(): void {
    if (!this.#hasFilledSpace && !this.hasUnparsed) this.#state = "between-pipelines";
  }

  /**
   * Reads input. Resolves to the byte count, or to null at the end of input; pass the result to
   * {@link SessionInput.onRead}.
   */
  read(purpose: "parse" | "discard", maxBytes?: number): Promise<number | null> {
    const space = purpose === "parse" ? this.reader.space() : DISCARDED;
    this.#spaceBytes = space.length;
    this.#source = this.#readAhead?.isEmpty ? null : this.#readAhead;
    return (this.#source ?? this.owner.connection).read(
      maxBytes === undefined ? space : space.subarray(0, maxBytes),
    );
  }

  onRead(count: number | null): void {
    this.#state = count === null ? "ended" : "flowing";
    this.#hasFilledSpace = count === this.#spaceBytes;
    if (count !== null) this.arrivedAt = this.#source?.arrivedAt ?? this.owner.onArrival(count);
  }

  /** Reads and discards all remaining input. Resolves when the input has ended or the connection is closed. */
  async discardRest(): Promise<void> {
    try {
      while (this.#state !== "ended") this.onRead(await this.read("discard"));
    } catch (error) {
      if (!(error instanceof NetworkError)) throw error;
    }
  }

  pause(): void {
    this.#state = "paused";
    this.#readAhead?.start();
  }

  resume(): void {
    this.#state = "flowing";
  }

  /** Keeps reading into a buffer whenever the input is paused, until {@link SessionInput.stopWatching} is called. */
  watch(): void {
    this.#readAhead ??= new ReadAhead(this.owner);
    if (this.#state === "paused") this.#readAhead.start();
  }

  /**
   * Stops reading ahead if the buffer is empty. Call this only when no command is running, because a running command
   * may rely on the read-ahead to detect a disconnect.
   */
  stopWatching(): void {
    if (this.#readAhead?.isEmpty) this.#readAhead = null;
  }
}
