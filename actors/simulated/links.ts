/**
 * Carries data from one machine to another: late, not at all, twice, or out of order.
 *
 * While a network partition cuts the path from one machine to another, data on this path is held, as with TCP. When the
 * partition ends, the data is delivered in order. By then the requests that needed the data have usually timed out.
 *
 * Loss, duplicates and reordering affect whole units: the data of one `write` call. A real TCP connection does not have
 * these faults. They simulate messages that get lost because a connection breaks, a buffer is full or a peer restarts.
 */

import type { Events } from "./events.ts";
import type { SimulatedRandom } from "./random.ts";

/** The faults on the way from one machine to another. Rates are the probabilities for the data of each `write` call. */
export class LinkFaults {
  /** The shortest time that data takes. */
  delayMinMs = 0.05;
  /** The longest time that data takes if it is not slow. */
  delayMaxMs = 0.5;
  /** The probability that data is slow. Later data of the same connection has to wait for it. */
  slowRate = 0;
  /** The longest additional delay of slow data. */
  slowMs = 0;
  /** The probability that data never arrives. */
  lossRate = 0;
  /** The probability that data arrives twice. */
  duplicateRate = 0;
  /** The probability that data is overtaken by later data. */
  reorderRate = 0;
  /** The probability that the connection breaks instead of carrying the data. */
  resetRate = 0;
}

/** Kinds of packets. The first five open or end a connection. Data is in order (`unit`), lost, late or repeated. */
export type Travelling =
  | ("connect" | "welcome" | "refuse" | "end" | "reset")
  | ("unit" | "lost" | "stray" | "again");

/** One message between two machines, as an observer sees it. Its times do not depend on the machines' clocks. */
export type SeenMessage = {
  readonly connection: number;
  readonly from: string;
  /** The receiving machine. If no machine has the requested host name, this is the host name. */
  readonly to: string;
  readonly what: Travelling;
  /** Do not change these bytes: the receiver reads the same array. */
  readonly bytes: Uint8Array;
  readonly sentMs: number;
  /** When the message arrived, or would have arrived if it was not lost. Infinity before that time. */
  arrivedMs: number;
  held: boolean;
};

/** One direction of one connection. Its data arrives in order. */
export interface Lane {
  readonly connection: number;
  readonly from: string;
  readonly to: string;
  readonly link: Link;
  /** When the last message arrives. The next one never arrives earlier. */
  lastArrival: number;
}

/** The path from one machine to another. */
interface Link {
  /** The faults of this link only. Null if it has the same faults as all others. */
  faults: LinkFaults | null;
  cut: boolean;
  /** Messages that wait until the network partition between the two machines ends. */
  readonly held: (() => void)[];
  readonly random: SimulatedRandom;
}

export interface Detail {
  readonly label: string;
  readonly bytes: Uint8Array;
}

export const NO_DETAIL: Detail = { label: "", bytes: new Uint8Array(0) };

export class Links {
  /** The faults of all links without settings of their own. They do not affect data from a machine to itself. */
  readonly faults: LinkFaults = new LinkFaults();

  /** Maps each sending machine to its links, by receiving machine. */
  readonly #links = new Map<string, Map<string, Link>>();

  constructor(
    readonly events: Events,
    readonly random: SimulatedRandom,
    readonly onMessage: ((message: SeenMessage) => void) | null,
  ) {}

  own(from: string, to: string): LinkFaults {
    return this.#link(from, to).faults ??= { ...this.faults };
  }

  lane(connection: number, from: string, to: string): Lane {
    return { connection, from, to, link: this.#link(from, to), lastArrival: 0 };
  }

  cut(from: string, to: string): void {
    if (from !== to) this.#link(from, to).cut = true;
  }

  /** End the network partition in this direction. The data that was held during the partition arrives now. */
  mend(from: string, to: string): void {
    const link = this.#link(from, to);
    if (!link.cut) return;
    link.cut = false;
    this.events.schedule(0, null, `mend ${from}>${to}`, () => {
      if (!link.cut) { for (const task of link.held.splice(0)) task(); }
    });
  }

  heal(): void {
    Object.assign(this.faults, new LinkFaults());
    for (const [from, links] of this.#links) {
      for (const [to, link] of links) {
        if (link.faults) Object.assign(link.faults, new LinkFaults());
        this.mend(from, to);
      }
    }
  }

  /** Run `task` when the message arrives, after all earlier messages in the same direction of the connection. */
  travel(lane: Lane, what: Travelling, task: () => void, detail: Detail = NO_DETAIL): void {
    const arrival = Math.max(lane.lastArrival, this.events.now + this.#delayMs(lane));
    lane.lastArrival = arrival;
    this.#arrive(lane, arrival, what, task, detail);
  }

  /** Send a message that arrives late and out of order. */
  stray(lane: Lane, what: Travelling, task: () => void, detail: Detail): void {
    const delayMs = this.#delayMs(lane) + lane.link.random.between(0, 20);
    this.#arrive(lane, this.events.now + delayMs, what, task, detail);
  }

  #arrive(lane: Lane, arrival: number, what: Travelling, task: () => void, detail: Detail): void {
    const { connection, from, to, link } = lane;
    const seen = this.#see(lane, what, detail);
    const arrive = () => {
      if (seen) seen.arrivedMs = this.events.now;
      task();
    };
    const label = `${from}>${to} #${connection} ${what}${detail.label}`;
    this.events.schedule(arrival - this.events.now, null, label, () => {
      if (!link.cut && link.held.length === 0) return arrive();
      link.held.push(arrive);
      if (seen) seen.held = true;
    });
  }

  /** Report a message to the observer, which must not change what happens in the simulation. */
  #see({ connection, from, to }: Lane, what: Travelling, { bytes }: Detail): SeenMessage | null {
    if (this.onMessage === null) return null;
    const sentMs = this.events.now;
    const seen = { connection, from, to, what, bytes, sentMs, arrivedMs: Infinity, held: false };
    this.onMessage(seen);
    return seen;
  }

  #delayMs({ link: { faults, random } }: Lane): number {
    const { delayMinMs, delayMaxMs, slowRate, slowMs } = faults ?? this.faults;
    const delayMs = random.between(delayMinMs, delayMaxMs);
    if (!random.chance(slowRate)) return delayMs;
    this.events.inject("delay");
    return delayMs + random.between(0, slowMs);
  }

  #link(from: string, to: string): Link {
    let links = this.#links.get(from);
    if (!links) this.#links.set(from, links = new Map());
    let link = links.get(to);
    if (!link) {
      const faults = from === to ? new LinkFaults() : null;
      link = { faults, cut: false, held: [], random: this.random.fork(`link/${from}>${to}`) };
      links.set(to, link);
    }
    return link;
  }
}
