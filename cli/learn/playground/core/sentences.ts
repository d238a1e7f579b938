/** Produces the narration: what happened and why. A sentence about a failure also says what would have helped. */

import type { ShopperCall } from "./actions.ts";
import {
  type CopySnapshot,
  type Episode,
  type Flight,
  healedIn,
  type Narration,
  ownersIn,
  type ShopperResult,
  valuesOfCopy,
} from "./views.ts";

type Success = Extract<ShopperResult, { ok: true }>;
type Failure = Extract<ShopperResult, { ok: false }>;

/** Formats a list as `a, b and c`. */
export function listed(words: readonly string[]): string {
  return words.length < 2 ? words.join("") : `${words.slice(0, -1).join(", ")} and ${words.at(-1)}`;
}

function quoted(value: string): string {
  return `“${value.length > 40 ? `${value.slice(0, 39)}…` : value}”`;
}

function namesOf(nodes: readonly { name: string }[]): string {
  return listed(nodes.map(({ name }) => name));
}

export function narrateCall(call: ShopperCall, ending: ShopperResult, episode: Episode): Narration {
  if (!ending.ok) return { tone: "bad", text: explainFailure(call, ending, episode) };
  if (call.kind === "get") return narrateRead(call, ending, episode);
  if (call.kind !== "increment") return narrateWrite(call, ending, episode);
  const text = `${call.who} counted up to ${ending.values[0]}: one owner, the leader, ordered the change, ` +
    "and a majority stored it.";
  return { tone: "plain", text };
}

function narrateWrite(
  call: ShopperCall,
  { values, sloppy }: Success,
  { after, controls }: Episode,
): Narration {
  const [written = null] = values;
  const holds = (copy: CopySnapshot | null) => copy?.siblings.some(({ value }) => value === written);
  const owners = ownersIn(after).filter(({ copy }) => holds(copy));
  const fallbacks = after.nodes.filter(({ hints }) => hints.some(holds));
  const did = `${call.who} ${written === null ? `deleted ${quoted(call.key)}` : `wrote ${quoted(written)}`}`;
  if (sloppy) {
    const text =
      `${did}: too few owners answered, so ${namesOf(fallbacks) || "a fallback"} kept it for them ` +
      `as a hint and counted towards W = ${controls.w}, which is a sloppy quorum.`;
    return { tone: "warn", text };
  }
  if (owners.some(({ copy }) => copy!.siblings.length > 1 && valuesOfCopy(copy).length > 0)) {
    return {
      tone: "warn",
      text: `${did} without having seen another write, so the owners keep both, as siblings.`,
    };
  }
  if (owners.length === 0) return { tone: "plain", text: `${did}, which left nothing to store.` };
  const hinted = fallbacks.length > 0
    ? `, and ${namesOf(fallbacks)} kept a hint for an unreachable owner`
    : "";
  const stored = `${namesOf(owners)} stored ${written === null ? "a tombstone" : "it"}`;
  return { tone: "plain", text: `${did}: ${stored}, which is enough for W = ${controls.w}${hinted}.` };
}

function narrateRead(
  { who }: ShopperCall,
  { values, sloppy, isStale }: Success,
  episode: Episode,
): Narration {
  const { r } = episode.controls;
  const did = `${who} read ${
    values.length > 2 ? `${values.length} values` : listed(values.map(quoted)) || "nothing"
  }`;
  const healed = healedIn(episode);
  const repair = isReadRepair(episode) ? `; read repair updated ${listed(healed)}` : "";
  const say = (tone: Narration["tone"], reason: string) => ({ tone, text: `${did}${reason}${repair}.` });
  if (isStale) {
    return say("warn", `, which is stale: R = ${r} was met without any node that has the last write`);
  }
  if (values.length > 1) return say("warn", `: these are siblings, and it is up to ${who} to merge them`);
  if (sloppy) {
    return say("warn", `: too few owners answered, so fallbacks with hints counted towards R = ${r}`);
  }
  return say("plain", ` as soon as R = ${r} of the owners had answered`);
}

function explainFailure(
  { who, kind, key }: ShopperCall,
  { code, definite }: Failure,
  episode: Episode,
): string {
  const { before, controls: { r, w, via } } = episode;
  const entry = before.nodes.find(({ name }) => name === via[who])!;
  const noun = kind === "get" ? "read" : kind === "put" ? "write" : kind;
  const failed = `${who}’s ${noun} failed`;
  if (entry.state !== "up") {
    return `${failed} because ${entry.name} is ${entry.state}: let ${who} talk to any running node.`;
  }
  if (code === "not-a-number") return `${failed} because ${quoted(key)} holds no number: try a new key.`;
  if (code.includes("siblings")) {
    return `${failed} because the key has too many siblings: read it, and then write.`;
  }
  const reached = before.nodes.filter(({ state, isCutOff }) => state === "up" && isCutOff === entry.isCutOff);
  const owners = reached.filter(({ name }) => before.owners.includes(name));
  const away = ownersIn(before).filter((node) => !owners.includes(node));
  const doubt = definite || kind === "get" ? "" : ", though it may still take effect";
  if (away.length === 0) {
    return `${failed} (${code})${doubt}: let time pass for the nodes to recover, and try again.`;
  }
  const mend = away.every(({ state }) => state === "up") ? "heal the network" : `bring back ${namesOf(away)}`;
  if (kind === "increment") return `${failed}${doubt}: a counter needs a majority of its owners, so ${mend}.`;
  const [letter, needed, { length }] = kind === "get" ? ["R", r, owners] : ["W", w, reached];
  const lower = length > 0 && length < needed ? `set ${letter} to ${length}, or ` : "";
  return `${failed}${doubt}: too few nodes answered for ${letter} = ${needed}, so ${lower}${mend}.`;
}

/** Extends `said`, the sentence about a fault or a recovery, with the effects that the action had on the key. */
export function narrateEffects(said: string, episode: Episode): Narration {
  const { lost, before, after } = episode;
  if (lost !== null) {
    return {
      tone: "bad",
      text: `${said} That was the last copy of ${quoted(lost)}: an acknowledged write is lost.`,
    };
  }
  const healed = healedIn(episode);
  if (healed.length > 0) {
    const repairs = [...Map.groupBy(healed, (node) => nameRepair(episode, node))]
      .map(([mechanism, nodes]) => `${mechanism} brought ${listed(nodes)} up to date.`);
    return { tone: "plain", text: [said, ...repairs].join(" ") };
  }
  const stale = ownersIn(after).filter(({ isStale, state }) => isStale && state === "up");
  if (stale.length === 0 || after.atMs === before.atMs) return { tone: "plain", text: said };
  return { tone: "warn", text: `${said} The copy on ${namesOf(stale)} is stale: it lacks a write.` };
}

function nameRepair({ flights }: Episode, node: string): string {
  const first = flights.find(({ to, label }) => to === node && ["handoff", "values"].includes(label));
  if (first !== undefined) return first.label === "handoff" ? "Hinted handoff" : "Anti-entropy";
  return "A copy from another node";
}

/**
 * Whether read repair updated a replica. A coordinator repairs its own copy without sending a message, so this function
 * rules out anti-entropy rather than looking for a repair message.
 */
export function isReadRepair(episode: Episode): boolean {
  const { action, flights } = episode;
  return action.kind === "get" && healedIn(episode).length > 0 &&
    flights.every(({ label }) => label !== "values");
}

/** Describes the messages of one animation step, for example `n1 → n2 and n3: write`. */
export function describeFlights(flights: readonly Flight[]): string {
  const foreground = flights.filter(({ kind }) => kind !== "background");
  if (foreground.length === 0 && flights.length > 0) {
    return "In the background, the nodes detect failures, gossip, and compare their data.";
  }
  return [...Map.groupBy(foreground, ({ label }) => label)].slice(0, 2).map(([label, same]) => {
    const ends = (end: "from" | "to") => listed([...new Set(same.map((flight) => flight[end]))].sort());
    return `${ends("from")} → ${ends("to")}: ${label}`;
  }).join(" · ");
}
