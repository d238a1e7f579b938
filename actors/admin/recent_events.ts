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
  const gone = others(before, now).map(({ address }) => `${address} is no longer a member`);
  const added = others(now, before).filter(({ id }) => !now.change?.joining.includes(id))
    .map(({ address, isStaged }) => `${address} is a ${isStaged ? "staged " : ""}member now`);
  return [...describeEnd(before, now), ...gone, ...added, ...describeBeginning(before, now)]
    .map((text) => ({ kind: "membership", isGood: null, text }));
}

/** Says whether a membership change was cancelled or completed. The ring records the epoch of the last cancellation. */
function describeEnd({ change, ring, clusterId }: Overview, now: Overview): string[] {
  const { cancelEpoch = 0, members } = now;
  if (clusterId === now.clusterId && cancelEpoch > ring.epoch) {
    const affected = [...change?.leaving ?? [], ...change?.joining ?? []];
    const staying = members.filter(({ id }) => affected.includes(id));
    return [
      "a membership change was cancelled",
      ...staying.map(({ address }) => `${address} is still a member`),
    ];
  }
  // A cancelled change continues until the partitions that have already moved are settled.
  const isComplete = change !== null && change.since !== now.change?.since && cancelEpoch <= change.since;
  return isComplete ? ["the membership change is complete"] : [];
}

function describeBeginning(before: Overview, { change, members }: Overview): string[] {
  if (change === null) return [];
  const nameOf = (id: string) => members.find((member) => member.id === id)?.address ?? id;
  const describe = ({ joining, leaving, isGone }: typeof change) =>
    joining.length === 0
      ? leaving.map((id) =>
        isGone ? `the removal of ${nameOf(id)} has begun` : `${nameOf(id)} has begun to leave`
      )
      : joining.map((id, at) =>
        `${nameOf(id)} has begun to ${leaving[at] ? `replace ${nameOf(leaving[at])}` : "join"}`
      );
  // More members can be added to a replacement while it runs, so skip those that have already been reported.
  const told = before.change?.since === change.since ? describe(before.change).length : 0;
  const untold = describe(change).slice(told);
  return untold.length > 2 ? [`${untold[0]}, in one change with ${untold.length - 1} other members`] : untold;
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
