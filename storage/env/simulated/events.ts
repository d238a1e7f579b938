/**
 * The event heap: everything that happens in a simulation is an event here, and events run one at a time.
 *
 * Events are ordered by the time when they are due, and then by the order in which they were scheduled. Nothing else
 * affects the order: neither the iteration order of a map nor a real clock. So the history of a whole cluster depends
 * only on its seed. The trace hash, a running checksum over all events, verifies this: two runs with the same seed must
 * end with the same hash.
 *
 * An event belongs to a process, or to none (events of the network and of the test harness). Events of a process that
 * has ended are dropped. Events of a paused process are held until it resumes. Events of a slow process wait until it
 * has finished the earlier ones.
 */

import { BinaryHeap } from "@std/data-structures/binary-heap";
import type { Timer } from "../environment.ts";
import { Outside } from "./outside.ts";
import type { SimulatedRandom } from "./random.ts";

/** One process of a node: from its start until it exits, is killed or loses power. */
export class Process {
  /** False once the process has exited. It never becomes true again. */
  alive = true;
  /** Whether the process is paused, so that its events wait. */
  paused = false;
  /** The events that wait until the paused process resumes. */
  held: Scheduled[] = [];
  /** How long each event keeps the process busy. */
  busyMs = 0;
  /** The time until which the process is busy. */
  busyUntil = 0;
  /** The simulated time up to which the process has been computing, if a test simulates CPU time with `Events.work`. */
  workedUntil = 0;

  /** Create a process. `start` is 1 for the node's first process, and grows by 1 with each restart. */
  constructor(readonly node: string, readonly start: number) {}
}

/** A scheduled event. */
export interface Scheduled {
  /** The time when the event is due. */
  at: number;
  /** Orders events that are due at the same time. */
  sequence: number;
  /** The process that the event belongs to, if there is one. */
  readonly owner: Process | null;
  /** Describes the event in the list of recent events that {@link Events.trace} returns. */
  readonly label: string;
  /** The code to run; null once the event is cancelled. */
  task: (() => void) | null;
}

/** If this many events run while simulated time stands still, the code is probably in an endless loop. */
const STANDSTILL = 100_000;
const TRACE_LINES = 100;

/** The methods of `BinaryHeap` that are used here. Its package has no types. */
interface EventHeap {
  push(event: Scheduled): void;
  peek(): Scheduled | undefined;
  pop(): Scheduled | undefined;
  toArray(): Scheduled[];
}

export class Events {
  /** The true time since the simulation began. Nodes see only their own clocks. */
  now = 0;
  count = 0;
  /** The process whose code has run last. */
  #running: Process | null = null;
  /** Checksum over the times, nodes and labels of all events so far. */
  traceHash = 0;
  /** How often each kind of fault was injected. */
  readonly injected: Map<string, number> = new Map();
  readonly outside: Outside = new Outside();

  readonly #heap: EventHeap = new BinaryHeap(compareEvents);
  /** The latest events, in a ring buffer. They become text only on request, because formatting a time is slow. */
  readonly #trace: { readonly at: number; readonly node: string; readonly label: string }[] = [];
  #sequence = 0;
  #sinceAdvance = 0;

  /** Returns one line of text for each of the most recent events, oldest first. */
  trace(): readonly string[] {
    const oldest = this.count % TRACE_LINES;
    return [...this.#trace.slice(oldest), ...this.#trace.slice(0, oldest)]
      .map(({ at, node, label }) => `${at} ${node} ${label}`);
  }

  /** Run `task` after a delay. `label` is the text of the event in the trace. */
  schedule(delayMs: number, owner: Process | null, label: string, task: () => void): Timer {
    return this.scheduleAt(this.timeAfter(delayMs), owner, label, task);
  }

  /** The time at which a delay ends. It begins after the CPU time that the running code has used so far. */
  timeAfter(delayMs: number): number {
    return this.now + ((delayMs > 0 ? delayMs : 0) + this.aheadMs(this.#running));
  }

  /** Run `task` at the time `at`, which must not be in the past. */
  scheduleAt(at: number, owner: Process | null, label: string, task: () => void): Timer {
    this.outside.onUse();
    const event: Scheduled = { at, sequence: this.#sequence++, owner, label, task };
    this.#heap.push(event);
    return {
      cancel: () => {
        event.task = null;
      },
    };
  }

  /** Run `task` as soon as the process `owner` is neither paused nor busy. Drops the task if the process has ended. */
  wake(owner: Process, label: string, task: () => void): void {
    if (!owner.alive) return;
    const isBusy = owner.busyMs > 0 || this.now < owner.workedUntil;
    if (isBusy && !owner.paused) {
      this.schedule(0, owner, label, task);
      return;
    }
    if (!owner.paused) {
      this.#running = owner;
      return task();
    }
    owner.held.push({ at: this.now, sequence: this.#sequence++, owner, label, task });
  }

  /**
   * Simulates `durationMs` of CPU time in the running code. The clock of its process runs ahead, and events that the
   * code schedules are delayed accordingly.
   */
  work(durationMs: number, process: Process = this.#running!): void {
    process.workedUntil = Math.max(this.now, process.workedUntil) + durationMs;
    process.busyUntil = process.workedUntil;
  }

  /** How far {@link Events.work} has advanced a process's clock beyond the simulation's global time. */
  aheadMs(process: Process | null): number {
    return process === null ? 0 : Math.max(0, process.workedUntil - this.now);
  }

  resume(process: Process): void {
    process.paused = false;
    for (const event of process.held.splice(0)) {
      event.at = this.now;
      event.sequence = this.#sequence++;
      this.#heap.push(event);
    }
  }

  inject(kind: string): void {
    this.injected.set(kind, (this.injected.get(kind) ?? 0) + 1);
  }

  /** Decide at random whether a fault occurs now, and count it if it does. `rate` is its probability. */
  occurs(kind: string, random: SimulatedRandom, rate: number): boolean {
    const occurs = random.chance(rate);
    if (occurs) this.inject(kind);
    return occurs;
  }

  /** When the next event is due; null if there is none. */
  nextAt(): number | null {
    for (;;) {
      const event = this.#heap.peek();
      if (!event) return null;
      if (event.task && event.owner?.alive !== false) return event.at;
      this.#heap.pop();
    }
  }

  /** Whether a live process on a machine that `isMeant` accepts has a scheduled event. */
  isAwaited(isMeant: (machine: string) => boolean): boolean {
    return this.#heap.toArray().some(({ owner, task }) =>
      task !== null && owner?.alive === true && isMeant(owner.node)
    );
  }

  /** Run the next event. Call this only when all microtasks of the last event have run. */
  step(): void {
    if (this.nextAt() === null) return;
    const event = this.#heap.pop()!;
    if (event.at > this.now) this.#sinceAdvance = 0;
    else if (++this.#sinceAdvance > STANDSTILL) {
      throw new Error(
        `the simulation is stuck in a loop at ${this.now} ms; last events: ${
          this.trace().slice(-5).join("; ")
        }`,
      );
    }
    this.now = event.at;
    const { owner } = event;
    if (owner?.paused) {
      owner.held.push(event);
      return;
    }
    if (owner !== null && (owner.busyMs > 0 || this.now < owner.workedUntil)) {
      if (this.now < owner.busyUntil) {
        event.at = owner.busyUntil;
        return this.#heap.push(event);
      }
      owner.busyUntil = this.now + owner.busyMs;
    }
    this.#running = owner;
    this.#record(event);
    event.task?.();
  }

  #record({ at, owner, label }: Scheduled): void {
    const node = owner?.node ?? "-";
    this.traceHash = hash(label, hash(node, hashTime(at, this.traceHash)));
    this.#trace[this.count++ % TRACE_LINES] = { at, node, label };
  }
}

/** No two events have the same sequence number, so the order does not depend on how the heap works. */
function compareEvents(a: Scheduled, b: Scheduled): number {
  return a.at === b.at ? a.sequence - b.sequence : a.at - b.at;
}

const FNV_PRIME = 0x01000193;
const timeBytes = new DataView(new ArrayBuffer(8));

/** Extend the hash `before` with the eight bytes of a time. */
function hashTime(at: number, before: number): number {
  timeBytes.setFloat64(0, at);
  let hash = before;
  for (let i = 0; i < 8; i++) hash = Math.imul(hash ^ timeBytes.getUint8(i), FNV_PRIME);
  return hash;
}

/** Extend the hash `before` with a text (FNV-1a, by Fowler, Noll and Vo). It must be fast: it runs for each event. */
function hash(text: string, before: number): number {
  let hash = before;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), FNV_PRIME);
  return hash >>> 0;
}
