/** The replies to `sampleCalls` and `top`: the hottest keys, tags and users of one member, and of the cluster. */

import { LIMITS } from "../../storage/util/limits.ts";
import { type Infer, integer, list, optional, real, record, text } from "../../storage/util/schema.ts";

/** How long a node counts calls for one sample. */
export const SAMPLE_MS = 2_000;
/** How long a client waits for the reply to `top`. The node waits half as long for the other members. */
export const TOP_TIMEOUT_MS = 10_000;
/**
 * How many rows a member reports for each table. This exceeds the number displayed, because the rows of all members are
 * summed before the top ones are chosen.
 */
export const MEMBER_ROWS = 128;

/** The load during a sample. */
export type TopRates = {
  readonly callsPerS: number;
  /** The bytes of keys and values received and sent; for Redis, of commands and replies. */
  readonly bytesPerS: number;
  /** The calls that were rejected or failed. They are included in `callsPerS`. */
  readonly failedPerS: number;
};

/** The load of one key, tag or user. The rates are lower bounds. */
export type TopRow = TopRates & {
  /** Printable ASCII: other bytes and the backslash are written as `\xNN`. */
  readonly name: string;
  /** The Redis database of a key, or 16 for a lock. Absent if it is 0. */
  readonly database?: number;
};

/** A slow call from the last ten minutes. Its strings are printable ASCII. */
export type SlowCall = {
  /** The address of the member that has recorded it. */
  readonly member: string;
  /** Why the call was slow: `blocking`, `large` or `waiting` (`actors/kv/slow_log.ts`). */
  readonly cause: string;
  readonly durationMs: number;
  /** The time since the call finished. */
  readonly ageMs: number;
  readonly command: string;
  readonly key?: string;
  readonly user?: string;
};

/** Response to `top`. Each table has the top rows by calls and by bytes, and is sorted by calls. */
export type TopReport = {
  /** The number of members, including those that did not respond. */
  readonly members: number;
  /** The addresses of the members that have not responded. The calls of their clients are missing. */
  readonly silent: readonly string[];
  readonly total: TopRates;
  readonly keys: readonly TopRow[];
  readonly tags: readonly TopRow[];
  readonly users: readonly TopRow[];
  readonly slowest: readonly SlowCall[];
};

const figure = real(0, Number.MAX_VALUE);
const name = text(4 * LIMITS.keyBytes);
const rates = { callsPerS: figure, bytesPerS: figure, failedPerS: figure };
const rows = list(record({ name, database: optional(integer(1)), ...rates }), MEMBER_ROWS);
const slowCall = record({
  cause: name,
  durationMs: figure,
  ageMs: figure,
  command: name,
  key: optional(name),
  user: optional(name),
});

export const memberTopSchema = record({
  total: record(rates),
  keys: rows,
  tags: rows,
  users: rows,
  slowest: list(slowCall, MEMBER_ROWS),
});

export type MemberTop = Infer<typeof memberTopSchema>;

/** Picks at most `count` rows, alternating between the most calls and the most bytes. The result is sorted by calls. */
export function hottestRows(rows: readonly TopRow[], count: number): TopRow[] {
  const byCalls = rows.toSorted((a, b) => b.callsPerS - a.callsPerS || b.bytesPerS - a.bytesPerS);
  const chosen = takeInTurn([byCalls, byCalls.toSorted((a, b) => b.bytesPerS - a.bytesPerS)], count);
  return byCalls.filter((row) => chosen.has(row));
}

/**
 * Picks at most `count` of the slowest calls, taking from each cause in turn, so that calls that were merely delayed do
 * not crowd out the call that delayed them.
 */
export function slowestCalls<T extends Pick<SlowCall, "cause" | "durationMs">>(
  calls: readonly T[],
  count: number,
): T[] {
  const sorted = calls.toSorted((a, b) => b.durationMs - a.durationMs);
  const chosen = takeInTurn([...Map.groupBy(sorted, ({ cause }) => cause).values()], count);
  return sorted.filter((call) => chosen.has(call));
}

function takeInTurn<T>(lists: readonly (readonly T[])[], count: number): Set<T> {
  const chosen = new Set<T>();
  for (let rank = 0; rank < count; rank++) {
    for (const list of lists) if (rank < list.length && chosen.size < count) chosen.add(list[rank]!);
  }
  return chosen;
}
