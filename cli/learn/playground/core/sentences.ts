/** Produces the narration: what happened and why. A sentence about a failure also says what would have helped. */

import type { ShopperCall } from "./actions.ts";
import {
  type ClusterSnapshot,
  type CopySnapshot,
  entryOf,
  type Episode,
  type Flight,
  type Narration,
  type NodeSnapshot,
  ownersIn,
  reachedFrom,
  type ShopperResult,
  valuesOfCopy,
} from "./views.ts";

type Success = Extract<ShopperResult, { ok: true }>;
type Failure = Extract<ShopperResult, { ok: false }>;

/** The rule of `actors/dynamo/recovery/trust.ts` for a node that has restarted. It holds whatever R and W are. */
const UNTIL_CONFIRMED = "serves nothing until another member confirms that its disk is not an old copy";

/** Formats a list as `a, b and c`. */
export function listed(words: readonly string[]): string {
  return words.length < 2 ? words.join("") : `${words.slice(0, -1).join(", ")} and ${words.at(-1)}`;
}

export function quoted(value: string): string {
  return `“${value.length > 40 ? `${value.slice(0, 39)}…` : value}”`;
}

function listValues(values: readonly (string | null)[]): string {
  if (values.length > 2) return `${values.length} values`;
  return listed(values.map((value) => value === null ? "the tombstone" : quoted(value)));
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
  { values, sloppy, write }: Success,
  { after, controls }: Episode,
): Narration {
  const [written = null] = values;
  const holds = (copy: CopySnapshot | null) =>
    copy?.siblings.some(({ id }) => write?.versionIds.includes(id));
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
  const did = `${who} read ${listValues(values) || "nothing"}`;
  const healed = episode.repairs.filter(({ by }) => by === "Read repair").map(({ node }) => node);
  const repair = healed.length > 0 ? `; read repair updated ${listed(healed)}` : "";
  const say = (tone: Narration["tone"], reason: string) => ({ tone, text: `${did}${reason}${repair}.` });
  if (isStale) {
    return say("warn", `, which is stale: R = ${r} was met by nodes that lack an acknowledged write`);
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
  const entry = entryOf(who, episode);
  const noun = kind === "get" ? "read" : kind === "put" ? "write" : kind;
  const failed = `${who}’s ${noun} failed`;
  if (entry.state !== "up") {
    return `${failed} because ${entry.name} is ${entry.state}: let ${who} talk to any running node.`;
  }
  if (code === "not-a-number") return `${failed} because ${quoted(key)} holds no number: try a new key.`;
  if (code.includes("siblings")) {
    return `${failed} because the key has too many siblings: read it, and then write.`;
  }
  const doubt = definite || kind === "get" ? "" : ", though it may still take effect";
  const cause = findCause(kind, entry, episode);
  if (cause !== null) return `${failed}${doubt}: ${cause}.`;
  return `${failed} (${code})${doubt}: let time pass for the nodes to recover, and try again.`;
}

/** Says why a call through `entry` has failed, and what would help. Null if the cluster's state shows no cause. */
function findCause(
  kind: ShopperCall["kind"],
  entry: NodeSnapshot,
  { before, controls }: Episode,
): string | null {
  const reached = reachedFrom(before, entry);
  if (isUnconfirmed(before, entry)) {
    const isHealingEnough = before.nodes.some((node) => node !== entry && node.state === "up");
    const mend = isHealingEnough ? "heal the network" : "bring back any other node";
    return `${entry.name} has restarted, and ${UNTIL_CONFIRMED}, so ${mend}`;
  }
  const owners = ownersIn(before).filter((node) => reached.includes(node));
  const away = ownersIn(before).filter((node) => !reached.includes(node));
  if (away.length === 0) return null;
  const mend = away.every(({ state }) => state === "up") ? "heal the network" : `bring back ${namesOf(away)}`;
  const intact = owners.filter(({ doubt }) => doubt === null);
  const [letter, needed, { length }] = kind === "get"
    ? ["R", controls.r, intact]
    : ["W", controls.w, reached];
  if (kind === "increment") {
    return intact.length > controls.n / 2 ? null : `a counter needs a majority of its owners, so ${mend}`;
  }
  if (length >= needed) return null;
  const advice = length > 0 ? `set ${letter} to ${length}, or ${mend}` : mend;
  if (kind === "get" && owners.length > length) {
    const wiped = namesOf(owners.filter((node) => !intact.includes(node)));
    const rule =
      `after a loss of data, ${wiped} must first copy from all other owners to count for R = ${needed}`;
    return `${rule}, so ${advice}`;
  }
  return `too few nodes answered for ${letter} = ${needed}, so ${advice}`;
}

/** Whether a node has restarted, and cannot reach any member that could confirm its data directory. */
function isUnconfirmed(snapshot: ClusterSnapshot, node: NodeSnapshot): boolean {
  return node.state === "up" && node.doubt === "unconfirmed" && reachedFrom(snapshot, node).length === 1;
}

/** Extends `said`, the sentence about a fault or a recovery, with the effects that the action had on the key. */
export function narrateEffects(said: string, { action, before, after, repairs }: Episode): Narration {
  const restarted = after.nodes.find(({ name }) => action.kind === "restart" && name === action.node);
  if (restarted !== undefined && isUnconfirmed(after, restarted)) {
    return { tone: "warn", text: `${said} It ${UNTIL_CONFIRMED}.` };
  }
  if (repairs.length > 0) {
    const sentences = [...Map.groupBy(repairs, ({ by }) => by)]
      .map(([by, same]) => `${by} brought ${listed(same.map(({ node }) => node))} up to date.`);
    return { tone: "plain", text: [said, ...sentences].join(" ") };
  }
  const stale = ownersIn(after).filter(({ isStale, state }) => isStale && state === "up");
  if (stale.length === 0 || after.atMs === before.atMs) return { tone: "plain", text: said };
  return { tone: "warn", text: `${said} The copy on ${namesOf(stale)} is stale: it lacks a write.` };
}

/** Extends a narration with the writes that have just left the last disk, or were missing and have reappeared. */
export function withFates(narration: Narration, { fates, after: snapshot }: Episode): Narration {
  if (fates.length === 0) return narration;
  const vanished = fates.filter(({ fate }) => fate !== "kept");
  if (vanished.length === 0) {
    return { ...narration, text: `${narration.text} The missing write is on a disk again.` };
  }
  if (vanished.some(({ fate }) => fate === "missing")) {
    const paused = namesOf(snapshot.nodes.filter(({ state }) => state === "paused"));
    const text =
      `${narration.text} An acknowledged write is on no disk any more, but a paused node may have ` +
      `received it: resume or kill ${paused} to find out.`;
    return { tone: "warn", text };
  }
  const shown = vanished.filter(({ key }) => key === snapshot.key);
  const otherKeys = [...new Set(vanished.map(({ key }) => key))].filter((key) => key !== snapshot.key);
  const sentences = [narration.text];
  if (shown.length > 0) {
    const values = listValues([...new Set(shown.map(({ value }) => value))]);
    const writes = shown.length === 1
      ? "an acknowledged write is"
      : `${shown.length} acknowledged writes are`;
    sentences.push(`No copy of ${values} is left: ${writes} lost.`);
  }
  if (otherKeys.length === 1) {
    sentences.push(
      `The key ${quoted(otherKeys[0]!)}, which is not on display, has lost an acknowledged write.`,
    );
  } else if (otherKeys.length > 1) {
    sentences.push(`${otherKeys.length} keys that are not on display have lost acknowledged writes.`);
  }
  return { tone: "bad", text: sentences.join(" ") };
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
