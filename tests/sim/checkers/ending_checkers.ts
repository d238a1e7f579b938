/**
 * Checkers of the cluster's health after all faults have healed. The simulator queries every node with the same
 * commands that operators use, and trusts no node's answer more than another's.
 */

import { describe } from "./history.ts";
import { isLinearizable, typeOf } from "../plans/key_types.ts";
import type { Case } from "./case.ts";
import type { Ending, NodeView, ReplicaState, Violation } from "./evidence.ts";

/** The states that a healthy node reports. It is under-replicated if the cluster has fewer than N members. */
const SERVING = "serving";
const UNDER_REPLICATED = "under-replicated";

/**
 * In a version vector, the writer id of a store begins with these hex digits. Every other entry is a retry marker or a
 * rewrite marker (see `actors/dynamo/object/object.ts`).
 */
const STORE_PREFIX = "ff";
/** Matches the writer id of a rewrite marker, which is a store's writer id with the prefix `fe` instead of `ff`. */
const REWRITE_MARKER = /^fe/;

/**
 * An idle node may have this many queued messages, queued jobs or connected clients, because the checker's own queries
 * cause a few. More than this is reported as a backlog.
 */
export const FEW = 8;

/**
 * Checks that all N replicas of each key respond, and hold the same version vector, siblings and tombstones. The final
 * reads have contacted all replicas of every key, so read repair has had a chance to run. {@link treesAgree} checks
 * that replicas also converge without reads.
 */
export function replicasAgree({ ending, keys, replicas }: Case): Violation[] {
  const violations: Violation[] = [];
  const states = Map.groupBy(ending.replicas, ({ key }) => key);
  for (const key of keys.keys()) {
    const some = states.get(key) ?? [];
    const say = (checker: string) => violations.push({ checker, key, detail: some.map(inWords).join("; ") });
    if (new Set(some.map(({ node }) => node)).size !== replicas) say(`not ${replicas} replicas`);
    if (some.some(({ answer }) => answer !== "found" && answer !== "missing")) say("a replica cannot say");
    if (new Set(some.map(contentOf)).size > 1) say("replicas differ");
  }
  return violations;
}

/**
 * Checks that all owners of a partition have equal hash trees within a bounded time after the faults have healed, even
 * without reads. A hash tree must also match its node's data. If a node ever found one of its own trees to be wrong,
 * that indicates a bug, even if the node then corrected the tree.
 */
export function treesAgree({ ending, replicas }: Case): Violation[] {
  const { nodes, trees } = ending;
  const violations: Violation[] = [];
  for (const view of nodes) {
    const { wrong } = view.status.store.trees;
    if (wrong > 0) violations.push({ checker: "a hash tree was wrong", detail: `${nameOf(view)}: ${wrong}` });
  }
  // If each key has only one replica, there is nothing to compare.
  const partitions = trees === undefined || replicas === 1 ? 0 : nodes[0]?.ring.owners.length ?? 0;
  const owners = Map.groupBy(trees ?? [], ({ partition }) => partition);
  for (let partition = 0; partition < partitions; partition++) {
    const states = owners.get(partition) ?? [];
    const detail = `partition ${partition}: ` +
      states.map(({ node, keys, digest }) => `${short(node)} ${keys} keys ${digest}`).join("; ");
    const say = (checker: string) => violations.push({ checker, detail });
    if (states.length !== replicas) say(`not ${replicas} hash trees`);
    if (states.some(({ digest }) => digest === null)) say("an owner does not know its hash tree");
    if (new Set(states.map(({ digest }) => digest)).size > 1) say("hash trees differ");
  }
  return violations;
}

/**
 * Checks that each replica stores the values that the last final read returned, comparing only their sizes. A replica
 * must also hold no more tombstones than there were possible deletes, and its version vector must cover all of its
 * siblings.
 *
 * Replicas may store two kinds of value that reads do not return. An expired value stays until all its siblings have
 * expired too. A `set` that lost to an overwrite which had not seen it stays until it is garbage collected. Every owner
 * may delete such a value, so each of them allows one more tombstone per replica.
 *
 * Assumes that nothing was written after the last final read. Tombstones may be missing, because they are garbage
 * collected.
 */
export function replicasHoldWhatIsRead({ ending, keys }: Case): Violation[] {
  const states = Map.groupBy(ending.replicas, ({ key }) => key);
  return [...states].flatMap(([key, replicas]) => {
    const history = keys.get(key);
    const { reads = [], writes = [], type } = history ?? {};
    const isMerged = type !== undefined; // reads of a typed key may merge the stored siblings into one value
    const last = reads.findLast(({ isFinal }) => isFinal);
    const shown = last && last.values.map((value) => sizeOf(value));
    const happened = writes.filter(({ outcome }) => outcome !== "failed");
    const expired = happened.filter((write) => history!.expires(write)[0] < (last?.endMs ?? Infinity));
    const unshown = last ? history!.listed(~history!.stale(last) & ~history!.shown(last)) : [];
    const losers = unshown.filter(({ kind, asked, outcome }) =>
      kind === "put" && asked > 0 && outcome !== "failed"
    );
    const hidden = [...losers, ...shown?.length ? expired : []].map(({ value }) => sizeOf(value ?? ""));
    const deletes = happened.filter(({ kind }) => kind === "del").length +
      (expired.length + losers.length) * replicas.length;
    return replicas.flatMap((replica) => {
      const wrong: string[] = [];
      const { version, siblings } = replica;
      const held = siblings.filter(({ tombstone }) => !tombstone).map(({ sizeBytes }) => sizeBytes);
      if (shown !== undefined && !isMerged && !isHeld(shown, held, hidden)) {
        wrong.push("a replica holds other than what is read");
      }
      // Skip keys that get atomic calls: their leader may write the same tombstone again, and the deletes of a
      // linearizable key are not listed in `writes`.
      const getsAtomicCalls = type === "shared" || type === "overwritten" || isLinearizable(key);
      if (siblings.length - held.length > deletes && !getsAtomicCalls) {
        wrong.push("more tombstones than deletes");
      }
      const counters = version.map(counted);
      const isKnown = ([actor, counter]: Counted) => counters.some(([a, c]) => a === actor && c >= counter);
      if (!siblings.every(({ dot }) => isKnown(counted(dot)))) wrong.push("a clock lacks a sibling");
      return wrong.map((checker) => ({
        checker,
        key,
        detail: `${inWords(replica)}; ${last ? describe(last) : "never read"}; ${deletes} deletes`,
      }));
    });
  });
}

/**
 * Checks that all members report the same ring, cluster id and member list, that every member was queried, and that
 * each considers all others alive. Every partition must have N distinct owners, or all members if there are fewer than
 * N. The owner lists themselves are compared, not only the ring's checksum.
 *
 * Assumes that membership changes have finished, and that gossip and the failure detectors have had time to converge.
 * This checker cannot see whether every partition keeps its owners while the ring is changing. `plan_test.ts` and
 * `paxos_test.ts` test that, and in a history such a bug shows up as a write that cannot reach W replicas.
 */
export function ringIsAgreed({ ending: { nodes }, members, replicas }: Case): Violation[] {
  const violations: Violation[] = [];
  const say = (checker: string, detail: string) => violations.push({ checker, detail });
  if (nodes.length === 0) say("nobody was asked", "no node says anything of itself");
  const rings = nodes.map((view) => [nameOf(view), ringOf(view)] as const);
  if (new Set(rings.map(([, ring]) => ring)).size > 1) {
    say("nodes differ about the ring", rings.map(([node, ring]) => `${node}: ${ring}`).join("; "));
  }
  const asked = nodes.map(({ status }) => status.node).sort().join();
  for (const view of nodes) {
    const { state, ring } = view;
    const ids = state.members.map(({ id }) => id).sort();
    if (ids.join() !== asked) say("members are not those that serve", `${nameOf(view)}: ${ids.map(short)}`);
    const lost = state.members.filter(({ liveness }) => liveness !== "alive");
    for (const { id, liveness } of lost) {
      say("a member is not alive in another's eyes", `${nameOf(view)}: ${short(id)} is ${liveness}`);
    }
    const bad = ring.owners.findIndex((owners) =>
      new Set(owners).size !== replicas || owners.length !== replicas ||
      owners.some((owner) => ring.members[owner] === undefined)
    );
    if (bad >= 0) {
      const owners = `${ring.owners[bad]} of ${members} members`;
      say(`a partition has not ${replicas} owners`, `${nameOf(view)}: partition ${bad}: ${owners}`);
    }
    if (state.quorum.n !== replicas) {
      say(`a key has not ${replicas} replicas`, `${nameOf(view)} says ${state.quorum.n}`);
    }
  }
  return violations;
}

/**
 * Checks that after all faults have healed, every store accepts writes and has no incomplete partition. This means that
 * any detected corruption has been repaired from other replicas, and that a store which lost acknowledged writes has
 * recovered them. Unless a disk lost data, no node may have raised an alarm. (A node raises one if a value in memory or
 * in a message does not match its CRC, or if it encounters a version that was never created.)
 *
 * This checker cannot see corruption in data that was never read. Corruption that a read encounters is reported by
 * {@link replicasAgree}, or as a value that nobody wrote. The background scrub finds the rest: see `scrub_test.ts`.
 */
export function nodesAreSound({ ending: { nodes }, losses, members, n }: Case): Violation[] {
  const violations: Violation[] = [];
  for (const view of nodes) {
    const { state, store } = view.status;
    const say = (checker: string, detail: string) =>
      violations.push({ checker, detail: `${nameOf(view)}: ${detail}` });
    if (state !== (members < n ? UNDER_REPLICATED : SERVING)) {
      say("a node does not serve after healing", state);
    }
    if (store.incomplete > 0) say("a store is incomplete after healing", `${store.incomplete} partitions`);
    const { refusing } = store.engine;
    if (refusing !== null) say("a store takes no writes after healing", refusing);
    if (store.alarms > 0 && !losses) say("an alarm without a cause", `${store.alarms}`);
  }
  return violations;
}

/**
 * Checks for leaks once all calls have ended. No request may be in flight, the actors' mailboxes must be nearly empty,
 * and the numbers of connections, keys and version vector entries must be bounded.
 *
 * A version vector has one entry for each writer id that wrote the key. A store takes a new writer id when it starts,
 * and also when it detects data loss. A vector may also have one retry marker for each retried write and, if the key
 * gets both plain and atomic writes or a delete with a context, one rewrite marker for each writer id.
 *
 * Assumes that the checker is the only remaining client. All members are up, so all hints must have been delivered and
 * their space freed. A little background work may remain, because some of it never stops. This checker cannot see how
 * long the queues were during the faults: `queue_test.ts` tests the limits of mailboxes, and `hinted_handoff_test.ts`
 * those of hint stores.
 */
export function nothingPilesUp(
  { ending: { nodes, replicas }, keys, losses, members, starts, resent = 0 }: Case,
): Violation[] {
  const violations: Violation[] = [];
  for (const view of nodes) {
    const { coordinator, actors, connections, store, hints, background } = view.status;
    const say = (checker: string, detail: string) =>
      violations.push({ checker, detail: `${nameOf(view)}: ${detail}` });
    if (coordinator.inFlight > 0) say("requests are under way after all ended", `${coordinator.inFlight}`);
    if (hints.count > 0) say("hints are not given back", `${hints.count}`);
    else if (hints.bytes > 0) say("room is kept for hints that are gone", `${hints.bytes} bytes`);
    if (background.waiting > FEW) say("work in the background piles up", `${background.waiting} wait`);
    for (const { name, waiting } of actors) {
      if (waiting > FEW) say("a mailbox does not empty", `${name}: ${waiting} messages`);
    }
    if (connections.clients > FEW) say("connections pile up", `${connections.clients} clients`);
    if (connections.peers >= members) say("connections pile up", `${connections.peers} peers`);
    if (store.engine.keys > keys.size) say("more keys than were ever written", `${store.engine.keys}`);
  }
  const writers = new Set(replicas.flatMap(({ key, version }) => {
    const ids = version.map((entry) => counted(entry)[0]);
    const isMixed = ["shared", "counter", "overwritten"].includes(typeOf(key)!);
    const isDeleted = keys.get(key)?.writes.some(({ kind, context }) => kind === "del" && context !== null);
    return isMixed || isDeleted ? ids.map((id) => id.replace(REWRITE_MARKER, STORE_PREFIX)) : ids;
  }));
  const stores = [...writers].filter((actor) => actor.startsWith(STORE_PREFIX)).length;
  const markers = writers.size - stores;
  if (stores > starts * (losses ? 2 : 1) || markers > resent) {
    const detail =
      `${stores} stores after ${starts} starts, ${markers} retry markers of ${resent} re-sent writes`;
    violations.push({ checker: "version vectors grow", detail });
  }
  return violations;
}

/**
 * Checks that deleted keys are garbage collected. Within a bounded time after the faults have healed and all members
 * are up, no store may have a key that consists only of tombstones.
 *
 * Assumes that anti-entropy has made the replicas agree by then, and that nothing was deleted since. A store's own
 * count might miss some of its tombstones, so the replicas' contents are inspected as well.
 */
export function tombstonesGo({ ending: { nodes, replicas, trees } }: Case): Violation[] {
  if (trees === undefined) return [];
  const checker = "a tombstone is not collected";
  const known = nodes.filter(({ status }) => status.store.tombstones.known > 0);
  const left = replicas.filter(({ siblings }) =>
    siblings.length > 0 && siblings.every(({ tombstone }) => tombstone)
  );
  return [
    ...known.map((view) => ({
      checker,
      detail: `${nameOf(view)} knows of ${view.status.store.tombstones.known}`,
    })),
    ...left.map((replica) => ({ checker, key: replica.key, detail: inWords(replica) })),
  ];
}

/** A ledger may list this many attempts of one coordinator. Those that were in flight at a crash stay for ever. */
export const MAX_LEDGER_ENTRIES = 16;

/** Checks that no key stays held although nobody reads it, and that the ledgers forget finished transactions. */
export function transactionsLeaveNothing(
  { ending }: { readonly ending: Pick<Ending, "leftovers"> },
): Violation[] {
  const { heldKeys = [], ledgerEntries = 0 } = ending.leftovers ?? {};
  const held = heldKeys.map((key) => ({ checker: "a key stays held", key, detail: key }));
  if (ledgerEntries <= MAX_LEDGER_ENTRIES) return held;
  return [...held, { checker: "a ledger grows", detail: `${ledgerEntries} attempts of one coordinator` }];
}

type Counted = readonly [actor: string, counter: number];

/** Parses a version vector entry of the form `actor:counter`. */
function counted(entry: string): Counted {
  const [actor = "", counter] = entry.split(":");
  return [actor, Number(counter)];
}

const UTF8 = new TextEncoder();

function sizeOf(value: string): number {
  return UTF8.encode(value).length;
}

/**
 * Whether a replica stores (`held`) every value that a read returned (`shown`), and otherwise only values that reads
 * may omit (`hidden`). Each value is represented by its size.
 */
function isHeld(shown: readonly number[], held: readonly number[], hidden: readonly number[]): boolean {
  const more = without(held, shown);
  return more.length === held.length - shown.length &&
    without(more, hidden).length === 0;
}

/** Returns `sizes` without `others`. Each element of `others` removes one equal size. */
function without(sizes: readonly number[], others: readonly number[]): number[] {
  const left = [...sizes];
  for (const size of others) if (left.includes(size)) left.splice(left.indexOf(size), 1);
  return left;
}

/** Returns the content of a replica as text, to compare it with other replicas. */
export function contentOf({ version, siblings }: ReplicaState): string {
  return JSON.stringify([version, siblings]);
}

function inWords({ node, answer, version, siblings }: ReplicaState): string {
  const each = siblings.map(({ dot, sizeBytes, tombstone }) =>
    `${dot} ${tombstone ? "tombstone" : sizeBytes}`
  );
  return `${short(node)} ${answer} (${version}) [${each.join(", ")}]`;
}

function ringOf({ state, ring }: NodeView): string {
  const { clusterId, ring: { epoch, checksum }, members } = state;
  const own = ring.epoch === epoch && ring.checksum === checksum ? "" : ` but shows ${ring.epoch}`;
  const owners = ring.owners.map((owners) => owners.map((index) => short(ring.members[index]?.id ?? "?")));
  return `cluster ${short(clusterId)} epoch ${epoch}${own} checksum ${checksum} members ${
    members.map(({ id }) => short(id)).sort()
  } owners ${owners.map((some) => some.join("+"))}`;
}

function nameOf({ status }: NodeView): string {
  return short(status.node);
}

function short(id: string): string {
  return id.slice(0, 8);
}
