/** A graph of which events must come before which others. It finds a cycle as soon as an edge closes one. */

/** An event that takes effect at one instant between these times. */
export interface Timed {
  readonly startMs: number;
  readonly endMs: number;
}

/** One step of a cycle: why `from` must come before the event of the next step. */
export interface Dependency<Event> {
  readonly from: Event;
  readonly reason: string;
}

const REAL_TIME = "ended before the start of";

/** Begins with the order of real time: an event that has ended comes before every event that begins later. */
export class Dependencies<Event extends Timed> {
  /** The first cycle, or null. Once there is one, the graph accepts no more edges. */
  cycle: readonly Dependency<Event>[] | null = null;
  /** How many edges have added to what the graph implies. */
  edgeCount = 0;
  readonly #indexes: ReadonlyMap<Event, number>;
  /** The transitive closure: `#reaches[a][b]` is 1 if there is a path from event `a` to event `b`. */
  readonly #reaches: readonly Uint8Array[];
  /** The reasons of the edges besides those of real time. */
  readonly #reasons = new Map<Event, Map<Event, string>>();

  constructor(readonly events: readonly Event[]) {
    this.#indexes = new Map(events.map((event, index) => [event, index]));
    this.#reaches = events.map((from) => Uint8Array.from(events, (to) => Number(endsBefore(from, to))));
  }

  isBefore(from: Event, to: Event): boolean {
    return this.#reaches[this.#indexes.get(from)!]![this.#indexes.get(to)!] === 1;
  }

  /** Records that `from` comes before `to`. `reason` is a phrase that fits between their descriptions. */
  add(from: Event, reason: string, to: Event): void {
    if (this.cycle !== null || from === to || this.isBefore(from, to)) return;
    if (this.isBefore(to, from)) {
      this.cycle = [{ from, reason }, ...this.#findPath(to, from)];
      return;
    }
    this.edgeCount++;
    this.#reasons.getOrInsertComputed(from, () => new Map()).set(to, reason);
    const [first, second] = [this.#indexes.get(from)!, this.#indexes.get(to)!];
    const later = this.#reaches[second]!.with(second, 1);
    for (const [index, row] of this.#reaches.entries()) {
      if (row[second] === 1 || index !== first && row[first] === 0) continue;
      for (let at = 0; at < row.length; at++) row[at]! |= later[at]!;
    }
  }

  /** Returns a shortest path. One must exist. */
  #findPath(start: Event, goal: Event): Dependency<Event>[] {
    const paths = new Map<Event, Dependency<Event>[]>([[start, []]]);
    for (const [from, path] of paths) {
      for (const to of this.events) {
        const reason = endsBefore(from, to) ? REAL_TIME : this.#reasons.get(from)?.get(to);
        if (reason !== undefined && !paths.has(to)) paths.set(to, [...path, { from, reason }]);
      }
    }
    return paths.get(goal)!;
  }
}

function endsBefore(from: Timed, to: Timed): boolean {
  return from !== to && from.endMs <= to.startMs;
}
