/** Remembers a cluster's recent measurements and events, for the dashboard. */

import { messageOf, type Overview, type ReportedProblem, type Sample } from "../messages/overview.ts";

export interface News {
  /** When the event happened, by the wall clock, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** `membership`: a join or leave. `member`: a member fails, returns or restarts. `problem`: any other problem. */
  readonly kind: "membership" | "member" | "problem";
  /** True for a good event, false for a bad one; null if the event is neither. */
  readonly isGood: boolean | null;
  readonly text: string;
}

const MAX_NEWS = 500;

/** A cluster's recent measurements (such as request rates) and events (such as a join): two lists, oldest first. */
export class RecentHistory {
  readonly samples: Sample[] = [];
  readonly news: News[] = [];
  #last: Overview | null = null;

  constructor(readonly maxSamples: number) {}

  add(overview: Overview): readonly News[] {
    const news = this.#last === null ? [] : changesBetween(this.#last, overview);
    append(this.samples, [overview.sample], this.maxSamples);
    append(this.news, news, MAX_NEWS);
    this.#last = overview;
    return news;
  }
}

function append<T>(list: T[], more: readonly T[], limit: number): void {
  list.push(...more);
  // Removing the first entries of an array shifts all other entries. So trim the list rarely, by many entries at once.
  if (list.length > 1.1 * limit) list.splice(0, list.length - limit);
}

type UndatedNews = Omit<News, "atMs">;

function changesBetween(before: Overview, now: Overview): News[] {
  const { atMs } = now.sample;
  return [...membership(before, now), ...members(before, now), ...problems(before, now)]
    .map((news) => ({ atMs, ...news }));
}

function membership(before: Overview, now: Overview): UndatedNews[] {
  const found: UndatedNews[] = [];
  const tell = (text: string) => void found.push({ kind: "membership", isGood: null, text });
  const nameOf = (id: string) =>
    [...now.members, ...before.members].find((member) => member.id === id)?.address ?? id;
  const { change } = now;
  const describe = ({ joining, leaving, isGone }: NonNullable<typeof change>) =>
    joining.length === 0
      ? leaving.map((id) => `${nameOf(id)} ${isGone ? "is removed" : "leaves"}`)
      : joining.map((id, at) =>
        `${nameOf(id)} ${leaving[at] ? `takes the place of ${nameOf(leaving[at])}` : "joins"}`
      );
  // More members can be added to a replacement while it runs, so skip those that have already been reported.
  const told = before.change !== null && before.change.since === change?.since
    ? describe(before.change).length
    : 0;
  const untold = change === null ? [] : describe(change).slice(told);
  if (untold.length > 2) tell(`${untold[0]}, in one change with ${untold.length - 1} other members`);
  else untold.forEach(tell);
  if (before.change !== null && change === null) {
    tell(`the membership change is complete: ${now.members.length} members`);
  } else if (before.change === null && change === null) {
    for (const { address, isStaged } of others(now, before)) {
      tell(`${address} is a ${isStaged ? "staged " : ""}member now`);
    }
    for (const { address } of others(before, now)) tell(`${address} is no longer a member`);
  }
  return found;
}

function others(overview: Overview, other: Overview): Overview["members"] {
  const ids = new Set(other.members.map(({ id }) => id));
  return overview.members.filter(({ id }) => !ids.has(id));
}

function members(before: Overview, now: Overview): UndatedNews[] {
  const earlier = new Map(before.members.map((member) => [member.id, member]));
  return now.members.flatMap((member): UndatedNews[] => {
    const { id, address, liveness, summary } = member;
    const old = earlier.get(id);
    if (old === undefined) return [];
    if (liveness !== old.liveness) {
      const isGood = liveness === "alive";
      const state = isGood ? "is alive again" : liveness === "down" ? "is down" : "does not answer";
      return [{ kind: "member", isGood, text: `${address} ${state}` }];
    }
    const isRestarted = summary !== null && old.summary !== null && summary.uptimeMs < old.summary.uptimeMs;
    return isRestarted ? [{ kind: "member", isGood: null, text: `${address} was restarted` }] : [];
  });
}

function problems(before: Overview, now: Overview): UndatedNews[] {
  const [earlier, current] = [before.problems.filter(isNews), now.problems.filter(isNews)];
  const begun = onlyIn(current, earlier).map((problem) => messageOf(problem, now));
  // A problem also disappears if the members that had it no longer report. Nobody knows then whether it is solved.
  const silent = new Set(now.members.filter(({ summary }) => summary === null).map(({ address }) => address));
  const solved = onlyIn(earlier, current).filter(({ by }) => !by.every((address) => silent.has(address))).map(
    (problem) => `solved: ${messageOf(problem, before)}`,
  );
  const tell = (isGood: boolean) => (text: string): UndatedNews => ({ kind: "problem", isGood, text });
  return [...begun.map(tell(false)), ...solved.map(tell(true))];
}

/** The codes of problems that are not recorded as events, because member and membership events say the same. */
const KNOWN: readonly string[] = ["member-down", "change-waits"];
/**
 * Problems that nodes have briefly while they start or form a cluster. They are recorded as events only if they last
 * for `STARTING_MS`.
 */
const STARTING: readonly string[] = [
  "not-joined",
  "no-quorum",
  "no-majority",
  "under-replicated",
  "catching-up",
];
const STARTING_MS = 5_000;

function isNews({ code, forMs }: ReportedProblem): boolean {
  return !KNOWN.includes(code) && (forMs >= STARTING_MS || !STARTING.includes(code));
}

/** Returns the problems that are in `some` but not in `others`. Compares by code and member, not by message. */
function onlyIn(some: readonly ReportedProblem[], others: readonly ReportedProblem[]): ReportedProblem[] {
  const keyOf = ({ code, member }: ReportedProblem) => `${code} ${member}`;
  const known = new Set(others.map(keyOf));
  return some.filter((problem) => !known.has(keyOf(problem)));
}
