/** The samples and events that the page has collected. They outlast a restart of the node. Has no side effects. */

import { clock } from "./words.js";

/** The charts go back this far, even if the page is open for longer. */
const PAST_MS = 10 * 3_600_000;
/** The charts have a gap between two samples that are further apart. A node takes one at least every ten seconds. */
const GAP_MS = 20_000;
const NO_RATES = { reads: null, writes: null, failures: null, repairs: null };

export const NO_HISTORY = { clusterId: null, samples: [], news: [] };

/**
 * Adds an overview to the history. `past` is the node's own history, which it sends when the page connects, and
 * otherwise null. It only fills the time since the page's last sample, because a restarted node knows less than the page.
 */
export function extendHistory(history, overview, past) {
  const { clusterId, sample: { atMs: nowMs } } = overview;
  const isEarlier = ({ atMs }) => atMs < nowMs && atMs > nowMs - PAST_MS;
  const known = clusterId === history.clusterId ? history : NO_HISTORY;
  const samples = known.samples.filter(isEarlier);
  const lastMs = samples.at(-1)?.atMs ?? -Infinity;
  const isMissed = ({ atMs }) => atMs > lastMs && atMs > nowMs - PAST_MS && atMs <= nowMs;
  const news = known.news.filter(({ atMs }) => atMs <= nowMs && atMs > nowMs - PAST_MS);
  const recordedSinceMs = past?.samples[0]?.atMs ?? nowMs;
  const isInterrupted = past !== null && samples.length > 0 && recordedSinceMs > lastMs;
  if (isInterrupted) {
    const text = `the page is connected again, but its node has no record of the time since ${clock(lastMs)}`;
    news.push({ atMs: recordedSinceMs, kind: "member", isGood: null, text });
  }
  for (const event of [...past?.news.filter(isMissed) ?? [], ...overview.news]) {
    // The node's history may already contain the events of this overview.
    if (!news.some(({ atMs, text }) => atMs === event.atMs && text === event.text)) news.push(event);
  }
  for (const sample of [...past?.samples.filter(isMissed).filter(isEarlier) ?? [], overview.sample]) {
    const beforeMs = samples.at(-1)?.atMs ?? sample.atMs;
    const followsInterruption = isInterrupted && beforeMs === lastMs;
    if (followsInterruption || sample.atMs - beforeMs > GAP_MS) {
      samples.push({ ...NO_RATES, atMs: (beforeMs + sample.atMs) / 2, p99Ms: null, hints: null });
    }
    samples.push(sample.partial?.counted === 0 ? withoutRates(sample) : sample);
  }
  return { clusterId, samples, news };
}

/** Marks the rates of a sample as unknown. A node sends zeros for them until its members have reported twice. */
function withoutRates(sample) {
  const members = { ...sample.members };
  for (const [ordinal, [, p99Ms, hints]] of Object.entries(members)) {
    members[ordinal] = [null, p99Ms, hints, null];
  }
  return { ...sample, ...NO_RATES, members: sample.members && members };
}
