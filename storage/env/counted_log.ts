/**
 * A log that writes only a few lines for an event that happens again and again.
 *
 * A node that fails at something every second would write 86,400 lines a day and hide everything else in the log. So a
 * repeated line is only counted. At the end of a period, one line says how often the event happened: `cannot reach peer
 * (again 40 times in 1 min)`. While the event keeps recurring, the periods get longer. If it does not happen for a
 * whole period, the next line is written in full again.
 *
 * Lines with the same message may have different fields: for example, one line for each peer that cannot be reached.
 * Each different line is written, but at most {@link MAX_VARIANTS} of them in one period. Lines with the fields
 * `audit: "action"` and `outcome: "ok"` record what administrators did. They are always written.
 */

import { createLog, type Level, showable } from "./create_log.ts";
import type { Clock, Log, LogFields, Timer } from "./environment.ts";

/** The length of the first counting period. At the end of a period, one line says how often a message was repeated. */
const PERIOD_MS = 60_000;
const LONGEST_PERIOD_MS = 3_600_000;
/** How many lines with the same message but different fields are written in one period. */
const MAX_VARIANTS = 20;
/** The maximum number of distinct log messages whose repetitions are counted. */
const MAX_MESSAGES = 500;

/** The count of one repeated message. */
interface Repeated {
  beganAt: number;
  periodMs: number;
  /** Maps each set of fields (as text) to how often the message was repeated with these fields in this period. */
  variants: Map<string, number>;
  /** How many lines were counted and not written in this period. */
  skipped: number;
  /** The last line that was counted and not written. */
  last: { readonly level: Level; readonly fields: LogFields };
}

export interface CountedLogOptions {
  /** The log to write to. */
  readonly log: Log;
  /** The clock that times the periods in which repeated log lines are counted. */
  readonly clock: Clock;
  /** Write repeated lines too, instead of counting them. This helps to find a bug. Default false. */
  readonly isVerbose?: boolean;
}

/**
 * Counts repeated lines instead of writing them. A node closes this log when it stops.
 *
 * @example
 * ```ts
 * import { CountedLog } from "./counted_log.ts";
 * import { realEnvironment } from "../../net/sockets/real_environment.ts";
 *
 * const log = new CountedLog(realEnvironment({ node: "n1" }));
 * for (let tries = 0; tries < 1000; tries++) log.info("cannot reach peer", { peer: "n2" }); // one line
 * log.close(); // and one more: cannot reach peer (again 999 times in 1 min) peer=n2
 * ```
 */
export class CountedLog implements Log {
  readonly #log = createLog((level, message, fields) => this.#write(level, message, fields));
  readonly debug = this.#log.debug;
  readonly info = this.#log.info;
  readonly warn = this.#log.warn;
  readonly error = this.#log.error;
  /** Returns a log that adds fields to every line. The new log shares its counts with this log. */
  readonly with = this.#log.with;
  /** Maps each recent log message to its counts. The entries are ordered by when their message was last logged. */
  readonly #events = new Map<string, Repeated>();
  #timer: Timer | null = null;
  #isClosed = false;

  constructor(readonly options: CountedLogOptions) {}

  /** Log how often each message was repeated so far. From now on, write every line instead of counting it. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#timer = null;
    for (const [message, event] of this.#events) this.#writeCount(message, event);
    this.#events.clear();
  }

  #write(level: Level, message: string, fields: LogFields): void {
    const { log, isVerbose } = this.options;
    const mustWrite = this.#isClosed || level === "debug" || isDone(fields) ||
      this.#count(level, message, fields);
    if (mustWrite || isVerbose) log[level](message, fields);
  }

  /** Count a line. Returns true if the line must also be written. */
  #count(level: Level, message: string, fields: LogFields): boolean {
    const now = this.options.clock.now();
    let event = this.#events.get(message);
    if (event === undefined || (event.skipped === 0 && now >= event.beganAt + event.periodMs)) {
      event = { beganAt: now, periodMs: PERIOD_MS, variants: new Map(), skipped: 0, last: { level, fields } };
    }
    this.#events.delete(message);
    this.#events.set(message, event);
    if (this.#events.size > MAX_MESSAGES) this.#forgetOldest();
    const variant = formatFields(fields);
    const times = event.variants.get(variant);
    if (times === undefined && event.variants.size < MAX_VARIANTS) {
      event.variants.set(variant, 0);
      return true;
    }
    if (times !== undefined) event.variants.set(variant, times + 1);
    event.skipped++;
    event.last = { level, fields };
    this.#timer ??= this.options.clock.after(event.beganAt + event.periodMs - now, () => this.#endPeriods());
    return false;
  }

  #forgetOldest(): void {
    const [message, event] = this.#events.entries().next().value!;
    this.#writeCount(message, event);
    this.#events.delete(message);
  }

  /** Write the count of each message whose period is over. Set a timer for the end of the next period. */
  #endPeriods(): void {
    const now = this.options.clock.now();
    let nextMs = Infinity;
    for (const [message, event] of this.#events) {
      if (event.skipped === 0) continue;
      if (now >= event.beganAt + event.periodMs) {
        this.#writeCount(message, event);
        const repeated = [...event.variants].filter(([, times]) => times > 0);
        event.variants = new Map(repeated.map(([variant]) => [variant, 0]));
        event.periodMs = Math.min(2 * event.periodMs, LONGEST_PERIOD_MS);
        event.beganAt = now;
        event.skipped = 0;
      } else nextMs = Math.min(nextMs, event.beganAt + event.periodMs - now);
    }
    this.#timer = nextMs === Infinity ? null : this.options.clock.after(nextMs, () => this.#endPeriods());
  }

  #writeCount(message: string, { skipped, beganAt, last: { level, fields } }: Repeated): void {
    if (skipped === 0 || this.options.isVerbose) return;
    const minutes = Math.max(1, Math.round((this.options.clock.now() - beganAt) / 60_000));
    const times = skipped === 1 ? "once" : `${skipped} times`;
    this.options.log[level](`${message} (again ${times} in ${minutes} min)`, fields);
  }
}

/** Whether a line records a successful action of an administrator. */
function isDone({ audit, outcome }: LogFields): boolean {
  return audit === "action" && outcome === "ok";
}

/** The fields as text. Equal fields give equal text. */
function formatFields(fields: LogFields): string {
  try {
    return JSON.stringify(fields, showable);
  } catch {
    return ""; // fields with circular references cannot become text, so they all count as equal
  }
}
