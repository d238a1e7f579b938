/**
 * One end of a simulated connection. Like a kernel, it buffers the bytes that have arrived.
 *
 * TCP does not preserve the boundaries of writes, so a read returns a random part of the bytes that have arrived. A
 * write waits while the peer has not read enough of the earlier bytes.
 */

import { crc32c } from "../../util/crc32c.ts";
import { type Connection, type Endpoint, NetworkError } from "../environment.ts";
import type { Events, Process } from "./events.ts";
import type { PacketFlow, PacketKind, PacketPayload, SimulatedLinks } from "./links.ts";

/** How many bytes one end of a connection may write before the other end has read any of them. */
const WINDOW_BYTES = 256 * 1024;

interface Chunk {
  bytes: Uint8Array;
  /** Flow-control credit that the sender gets back when this chunk is read: its length, or 0 for a duplicate. */
  credit: number;
}

/** A blocked call of `read` or `write`. `bytes` is the buffer that was passed to the call. */
interface BlockedCall<Result> extends PromiseWithResolvers<Result> {
  readonly bytes: Uint8Array;
}

interface StreamParts {
  readonly process: Process;
  readonly remote: Endpoint;
  readonly flow: PacketFlow;
  /** Whether all bytes arrive once and in order. */
  readonly isOrdered: boolean;
  readonly links: SimulatedLinks;
  readonly events: Events;
  readonly onEnd: (stream: SimulatedStream) => void;
}

/** A promise that never settles: the result of calls by a process that has ended. */
export function never<T>(): Promise<T> {
  return new Promise(() => {});
}

export class SimulatedStream implements Connection {
  readonly remote: Endpoint;
  readonly process: Process;

  #peer: SimulatedStream | null = null;
  #chunks: Chunk[] = [];
  #readers: BlockedCall<number | null>[] = [];
  #writers: BlockedCall<number>[] = [];
  #inFlightBytes = 0;
  #ended = false; // true when the peer has closed its end
  #closed = false; // true when this end is closed
  #broken: NetworkError | null = null;
  /** The state of the connection's mapping in a simulated NAT. Both ends of the connection share this object. */
  #mapping: { usedAt: number; isForgotten: boolean };

  constructor(readonly parts: StreamParts) {
    this.remote = parts.remote;
    this.process = parts.process;
    this.#mapping = { usedAt: parts.events.now, isForgotten: false };
  }

  static join(a: SimulatedStream, b: SimulatedStream): void {
    a.#peer = b;
    b.#peer = a;
    b.#mapping = a.#mapping;
  }

  get isReset(): boolean {
    return this.#broken !== null;
  }

  read(into: Uint8Array): Promise<number | null> {
    if (!this.process.alive) return never();
    const call = { bytes: into, ...Promise.withResolvers<number | null>() };
    this.#readers.push(call);
    this.#serveReaders();
    return call.promise;
  }

  write(bytes: Uint8Array): Promise<number> {
    if (!this.process.alive) return never();
    const call = { bytes, ...Promise.withResolvers<number>() };
    this.#writers.push(call);
    this.#serveWriters();
    return call.promise;
  }

  closeWrite(): void {
    if (!this.#closed && this.process.alive) this.#send("end", () => this.#peer?.onEnd());
  }

  close(): void {
    if (this.#closed || !this.process.alive) return;
    this.#finish();
    this.#send("end", () => this.#peer?.onEnd());
    this.#serveReaders();
    this.#serveWriters();
  }

  /** Abort the connection with a TCP reset, for example because this end's process died. The peer gets an error. */
  abort(): void {
    if (this.#closed) return;
    this.#finish();
    this.#send("reset", () => this.#peer?.onReset());
  }

  /** Called when the peer has closed its end. The bytes that have arrived can still be read. */
  onEnd(): void {
    this.#ended = true;
    this.#wake();
  }

  /** Called when the connection was reset. Pending and later calls fail. */
  onReset(): void {
    if (this.#closed || this.#broken) return;
    this.#broken = new NetworkError("reset", "connection reset by peer");
    if (!this.#ended) this.#drop();
    this.parts.onEnd(this);
    this.#wake();
  }

  onUnit(chunk: Chunk): void {
    if (this.#closed || !this.process.alive) {
      this.#send("reset", () => this.#peer?.onReset());
    } else if (!this.#ended && !this.#broken) {
      this.#chunks.push(chunk);
      this.#wake();
    }
  }

  #finish(): void {
    this.#closed = true;
    this.#drop();
    this.parts.onEnd(this);
  }

  #drop(): void {
    for (const { credit } of this.#chunks.splice(0)) this.#peer?.onCredit(credit);
  }

  #wake(): void {
    if (this.#readers.length + this.#writers.length === 0) return;
    this.parts.events.wake(this.process, "stream", () => {
      this.#serveReaders();
      this.#serveWriters();
    });
  }

  #serveReaders(): void {
    while (this.#readers.length > 0) {
      const reader = this.#readers[0]!;
      if (this.#closed) reader.resolve(null);
      else if (this.#chunks.length > 0) reader.resolve(this.#take(reader.bytes));
      else if (this.#ended) reader.resolve(null);
      else if (this.#broken) reader.reject(this.#broken);
      else return;
      this.#readers.shift();
    }
  }

  /** Move a random number of the bytes that have arrived into `into`. */
  #take(into: Uint8Array): number {
    const { random } = this.parts.flow.link;
    const waiting = this.#chunks.reduce((sum, { bytes }) => sum + bytes.length, 0);
    const max = Math.min(waiting, into.length);
    const count = max > 1 && random.chance(0.5) ? 1 + random.integer(max) : max;
    let credit = 0;
    for (let done = 0; done < count;) {
      const chunk = this.#chunks[0]!;
      const part = chunk.bytes.subarray(0, count - done);
      into.set(part, done);
      done += part.length;
      chunk.bytes = chunk.bytes.subarray(part.length);
      const paid = Math.min(chunk.credit, part.length);
      chunk.credit -= paid;
      credit += paid;
      if (chunk.bytes.length === 0) this.#chunks.shift();
    }
    this.#peer?.onCredit(credit);
    return count;
  }

  /** Called when the peer has read `credit` bytes, so that this end may write more. */
  onCredit(credit: number): void {
    this.#inFlightBytes -= credit;
    if (credit === 0 || this.#writers.length === 0) return;
    // Resume blocked writers in a separate event, so that their code does not run inside the reader's call.
    const { events, flow } = this.parts;
    events.schedule(0, this.process, `window ${flow.connection}`, () => this.#serveWriters());
  }

  #serveWriters(): void {
    while (this.#writers.length > 0) {
      const room = WINDOW_BYTES - this.#inFlightBytes;
      const mustWait = room <= 0 && this.#writers[0]!.bytes.length > 0;
      if (mustWait && !this.#closed && !this.#broken) return;
      const writer = this.#writers.shift()!;
      if (this.#closed) writer.reject(new NetworkError("closed", "the connection is closed"));
      else if (this.#broken) writer.reject(this.#broken);
      else {
        const unit = new Uint8Array(writer.bytes.subarray(0, room)); // a copy, because the caller may change its bytes
        writer.resolve(unit.length);
        if (unit.length > 0) this.#transmit(unit);
      }
    }
  }

  #transmit(bytes: Uint8Array): void {
    const { links, flow, events, isOrdered } = this.parts;
    const { random, faults } = flow.link;
    const { lossRate, duplicateRate, reorderRate, resetRate } = faults ?? links.faults;
    const credit = bytes.length;
    const unit = { label: ` ${credit} ${crc32c(bytes)}`, bytes };
    this.#inFlightBytes += credit;
    if (events.occurs("connection-reset", random, resetRate)) {
      this.#send("reset", () => this.#peer?.onReset());
      return this.onReset();
    }
    const arrive = () => this.#peer?.onUnit({ bytes, credit });
    if (isOrdered || !this.#passesNat()) return this.#send("unit", arrive, unit);
    if (events.occurs("message-loss", random, lossRate)) {
      return this.#send("lost", () => this.onCredit(credit), unit);
    }
    if (events.occurs("message-reordering", random, reorderRate)) {
      links.sendOutOfOrder(flow, "stray", arrive, unit);
    } else this.#send("unit", arrive, unit);
    if (events.occurs("message-duplication", random, duplicateRate)) {
      links.sendOutOfOrder(flow, "again", () => this.#peer?.onUnit({ bytes, credit: 0 }), unit);
    }
  }

  #send(what: PacketKind, task: () => void, payload?: PacketPayload): void {
    const { links, flow } = this.parts;
    if (this.#passesNat()) links.sendInOrder(flow, what, task, payload);
    else if (this.#natTimeoutMs === 0) {
      links.sendInOrder(flow, "reset", () => {
        this.onReset();
        this.#peer?.onReset();
      });
    } else if (payload) links.sendInOrder(flow, "lost", () => {}, payload);
  }

  get #natTimeoutMs(): number {
    return (this.parts.flow.link.faults ?? this.parts.links.faults).natTimeoutMs;
  }

  #passesNat(): boolean {
    const mapping = this.#mapping, { now } = this.parts.events;
    mapping.isForgotten ||= this.#natTimeoutMs > 0 && now - mapping.usedAt > this.#natTimeoutMs;
    mapping.usedAt = now;
    return !mapping.isForgotten;
  }
}
