/**
 * The key lister serves two paginated calls. `keys` scans all partitions for key names. `list` returns the keys of one
 * hash tag in order and with their values, as DynamoDB's Query does; they are all in one partition.
 *
 * The lister does for a range of keys what a read does for one key: it asks the R fastest owners of the partition, and
 * merges their answers. If an answer is late, it also asks the next owner.
 *
 * Values can be large, and deleted keys can be many. So in a first pass the owners omit their deleted keys, and only
 * one of them sends objects. The others send hashes. For `keys`, the objects have no values. Usually all owners list
 * the same keys with the same hashes, and the listing is done. Otherwise a tombstone that one owner has omitted may
 * supersede another owner's value. So the lister makes a second pass, in which all owners send all their objects.
 *
 * If fewer than R owners can answer, the request fails: no key is left out silently. But if a new key was written while
 * its owners were down, only fallbacks have it. The list lacks this key until they have delivered their hints.
 *
 * The Redis port asks for strict listings, which must agree with linearizable reads. They ask a majority of the owners,
 * whatever R is, and each key on which the owners disagree is then resolved by a linearizable read (`keepWinners`).
 *
 * Listings must not hold up other requests, however many clients list. So only a few are in flight, they ask the stores
 * for one slice of keys per turn of the event loop, and a long search ends its page early if other listings wait. A
 * large page of `list` is a large call (`actors/calls/large_calls.ts`): the owners first report only its size.
 */

import { majorityOf } from "../dynamo/atomic/reading.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import { canExpire, seenByReader } from "../dynamo/object/conflicts.ts";
import { encodeContext } from "../dynamo/object/context.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { clientKeyOf, type ReadKey, readStoredKey, storedKeyOf } from "../dynamo/object/stored_key.ts";
import { type BugCounter, reportBug } from "../calls/bugs.ts";
import { type NodeActor, type NodeContext, storeOf } from "../messages/directory.ts";
import { PendingRequests } from "./pending_requests.ts";
import { TREE_ITEMS } from "../messages/tree_protocol.ts";
import type { PeerView } from "../calls/peer_view.ts";
import { LIST_RETRY_FOR_MS, LIST_TIMEOUT_MS, RETRY_MS, transferMs } from "../calls/timeouts.ts";
import { isLarge, type NeedsBytes, needsBytes, overMaxBytes, withHeadroom } from "../calls/large_calls.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { partitionOf, preferenceList, type Ring } from "../dynamo/ring/ring.ts";
import { hasHashTag } from "../dynamo/ring/slots.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { AskError, type AskOptions } from "../runtime/messages.ts";
import { Semaphore } from "../runtime/semaphore.ts";
import { Slices } from "../runtime/slices.ts";
import { definiteFailure, NO_TIME } from "../messages/coordinator_protocol.ts";
import {
  agreeOnSkipped,
  first,
  fitPage,
  type FoundKey,
  isComplete,
  isEmpty,
  joined,
  keepExisting,
  keepWinners,
  type KeyBatch,
  lookahead,
  type MergedKey,
  mergePages,
  mergeRanges,
  type OwnerPage,
  type StoredName,
} from "./key_pages.ts";
import {
  type KeyListerProtocol,
  type KeysPage,
  type ListCall,
  type ListConsistency,
  type ListedKey,
  type ListingCall,
  type ListPage,
  MAX_LISTED,
  type NarrowedRequest,
  SLICE_KEYS,
} from "../messages/listing_protocol.ts";
import { type KeyRange, listRange, rangesAfter, startingAt, withoutPadding } from "./range.ts";

export interface KeyListerOptions {
  readonly peers: Pick<PeerView, "rank" | "answers" | "hedgeMs" | "latencyMs">;
  readonly ring: () => Ring;
  readonly r: number;
  readonly wallMs: () => number | null;
  /** Counts the calls that fail because of a bug. */
  readonly metrics?: BugCounter;
}

/**
 * A `keys` request for at most this many keys runs in the `short` lane, so that it does not queue behind long scans.
 */
const SHORT_KEYS = 100;
/** The maximum number of requests that may queue in one lane. Further requests are refused as `overloaded`. */
const MAX_WAITING = 4_096;
const TOO_MANY = definiteFailure("overloaded", "this node is listing keys for too many clients; try again");
/** If other listings are queued in its lane, a `keys` scan returns its page early after this many rounds of reads. */
const MAX_ROUNDS = MAX_LISTED / SLICE_KEYS;
/**
 * For throttling, each read is charged as at least this many keys, to cover its messages and the tombstones that it may
 * skip.
 */
const MIN_READ_KEYS = 32;
/**
 * For a large page, the delay before a hedged request grows by this fraction of `transferMs`. Otherwise every large
 * page would be requested from two owners.
 */
const HEDGE_TRANSFER_SHARE = 1 / 16;
const MAX_PARTITIONS = TREE_ITEMS;
const NOTHING: KeyBatch<never> = { keys: [], next: null };
/** This key is read only to learn whether an owner's copy of a partition is complete. Any key works. */
const ANY_KEY = Uint8Array.of(0);

export function keyLister(options: KeyListerOptions): NodeActor<KeyListerProtocol> {
  return {
    name: "key_lister",
    reentrant: true,
    start(context) {
      const { clock } = context.environment;
      const lister = new KeyLister(options, context);
      const laneOf = (maxInFlight: number): Lane => ({
        requests: new Semaphore(maxInFlight),
        reads: new Slices(clock, SLICE_KEYS),
      });
      const lanes = {
        list: laneOf(32),
        short: laneOf(8),
        long: laneOf(4),
        large: laneOf(LIMITS.largeReadBytes),
      };
      // A listing only reads, so an exception cannot have corrupted any state. Report the bug and fail only this call.
      const onBug = (error: unknown) => reportBug(error, context.log, options.metrics);
      const serve = async (
        { origin, correlationId }: ListingCall<unknown>,
        { lane, weight, lastStart }: { lane: Lane; weight: number; lastStart: number },
        read: () => Promise<KeysPage | ListPage | Failure>,
      ) => {
        const begin = async () => clock.now() > lastStart ? TOO_MANY : await read().catch(onBug);
        const outcome = lane.requests.waiting < MAX_WAITING
          ? await lane.requests.run(begin, weight)
          : TOO_MANY;
        context.ref(origin).tell("answer", { correlationId, outcome });
      };
      context.onStop((hasCrashed) => {
        if (hasCrashed) context.ref("listener").tell("abandoned", { actor: "key_lister" });
      });
      return {
        keys(call) {
          const lane = call.request.limit > SHORT_KEYS ? lanes.long : lanes.short;
          const deadline = clock.now() + call.request.timeoutMs;
          const place = { lane, weight: 1, lastStart: deadline + LIST_RETRY_FOR_MS };
          return serve(call, place, () => lister.keys(call.request, { lane, deadline }));
        },
        list(call) {
          const [lane, weight] = isLarge(call.maxBytes) ? [lanes.large, call.maxBytes] : [lanes.list, 1];
          return serve(call, { lane, weight, lastStart: call.deadline }, () => lister.list(call, lane));
        },
        peerLost: ({ node }) => lister.pendingRequests.onPeerLost(node),
      };
    },
  };
}

/**
 * A queue with its own concurrency limit for one class of listings. Requests wait only within their own lane, so that
 * long scans and large pages do not delay other listings.
 */
interface Lane {
  readonly requests: Semaphore;
  readonly reads: Slices;
}

interface ListingPermit {
  readonly lane: Lane;
  readonly deadline: number;
}

interface ReadTask extends ListingPermit {
  readonly partition: number;
  readonly range: KeyRange;
  readonly limit: number;
  /** Determines how many owners must respond. Default: `plain`, which needs R owners. */
  readonly consistency?: ListConsistency;
  /** If set, the owners return the objects with their values, and each owner sends at most this many bytes. */
  readonly maxBytes?: number;
  /** How long to keep retrying a failed read. Default: `LIST_RETRY_FOR_MS`. */
  readonly retryForMs?: number;
}

class KeyLister {
  readonly pendingRequests = new PendingRequests();

  constructor(readonly options: KeyListerOptions, readonly context: NodeContext<KeyListerProtocol>) {}

  async list({ request, deadline, maxBytes }: ListCall, lane: Lane): Promise<ListPage | Failure> {
    const { partitions, clusterId } = this.options.ring();
    const range = listRange(request);
    if (range === null) return { ok: true, entries: [], next: null };
    const partition = partitionOf(storedKeyOf(request.prefix), partitions);
    const limit = Math.min(request.limit, SLICE_KEYS);
    const retryForMs = Math.min(LIST_RETRY_FOR_MS, request.timeoutMs ?? Infinity);
    const part = await this.#readExisting({ partition, range, limit, lane, deadline, retryForMs, maxBytes });
    if ("ok" in part) return part;
    const entries = part.keys.map(({ key, isAgreed, object, ...shown }) => {
      const context = encodeContext(seenByReader(object, shown, isAgreed), key, clusterId);
      return { key: clientKeyOf(key), ...shown, context };
    });
    const page = fitPage({ keys: entries, next: part.next && clientKeyOf(part.next) });
    return { ok: true, entries: page.keys, next: page.next };
  }

  async keys(
    { place, prefix, database, within, consistency = "plain", limit, share }: NarrowedRequest,
    permit: ListingPermit,
  ): Promise<KeysPage | Failure> {
    const { ring } = this.options;
    const keys: StoredName[] = [];
    // All keys of a hash tag are in one partition.
    const only = hasHashTag(prefix) ? partitionOf(storedKeyOf(prefix), ring().partitions) : null;
    const [start, end] = only === null ? [0, ring().partitions] : [only, only + 1];
    const begin = place !== null && place.partition >= start ? place : { partition: start, after: null };
    let next = begin;
    let failure: Failure | null = null;
    const prefixes = within ?? [prefix];
    /**
     * The minimum number of keys to request from a partition. It is raised when a partition needs more than
     * one read, for example because most of its keys are deleted.
     */
    let minKeys = 0;
    /** The most recent partition that needed more than one read. */
    let lastLong = -Infinity;
    // If the user may see only some prefixes, never skip empty partitions: the cursor would reveal which partitions
    // hold keys that the user may not see.
    let empty: ReadonlySet<number> | null = within === undefined && only === null ? null : new Set();
    for (let rounds = 0; next.partition < end; rounds++) {
      const scanned = next.partition - begin.partition;
      const missing = Math.min(limit, MAX_LISTED) - keys.length;
      const mustYield = rounds >= MAX_ROUNDS && permit.lane.requests.waiting > 0;
      const isOver = missing === 0 || scanned >= MAX_PARTITIONS || this.#now() >= permit.deadline ||
        mustYield;
      if (next !== begin && (isOver || failure !== null)) return { ok: true, keys: keys.map(listed), next };
      if (failure !== null) return failure;
      const { partition: from, after } = next;
      const wanted = Math.min(Math.max(missing, minKeys), SLICE_KEYS);
      // After a partition that needed several reads, read one partition at a time. If the next one also needs several,
      // any results read ahead from later partitions would be discarded.
      const length = from <= lastLong + 1
        ? 1
        : Math.ceil(lookahead(scanned, keys.length, wanted) / prefixes.length);
      const perRead = Math.min(wanted, Math.ceil(2 * SLICE_KEYS / length));
      const answers = await Promise.all(
        Array.from({ length }, (_, i) => {
          if (empty?.has(from + i) || share?.has(from + i) === false) return NOTHING;
          const ranges = prefixes.flatMap((allowed) =>
            rangesAfter(allowed, i === 0 ? after : null, database)
          );
          return this.#readAll(
            { partition: from + i, limit: perRead, ...permit },
            ranges,
            consistency,
          );
        }),
      );
      const parts: KeyBatch<StoredName>[] = [];
      for (const answer of answers) {
        if ("ok" in answer) {
          failure = answer;
          break;
        }
        parts.push(answer);
      }
      if (parts.length === 0) continue;
      const found = joined(from, parts, missing);
      keys.push(...found.keys);
      next = found.next;
      if (next.after !== null) [minKeys, lastLong] = [4 * perRead, next.partition];
      if (found.keys.length > 0 || parts.every((part) => part === NOTHING)) continue;
      empty ??= await this.#emptyPartitions(next.partition, consistency, share);
    }
    return { ok: true, keys: keys.map(listed), next: null };
  }

  /**
   * Finds the partitions, starting at `from`, that a quorum of their owners reports as empty. Sends each owner a single
   * query for all its partitions.
   */
  async #emptyPartitions(
    from: number,
    consistency: ListConsistency,
    share: NarrowedRequest["share"],
  ): Promise<ReadonlySet<number>> {
    const ring = this.options.ring();
    const partitions = Array.from({ length: ring.partitions }, (_, partition) => partition)
      .slice(from, from + MAX_PARTITIONS).filter((partition) => share?.has(partition) ?? true);
    const owned = Map.groupBy(
      partitions.flatMap((partition) => preferenceList(ring, partition).map(({ id }) => ({ id, partition }))),
      ({ id }) => id,
    );
    const askDigests = async (owner: NodeId) => {
      if (!this.options.peers.answers(owner)) return null;
      const asked = { epoch: ring.epoch, partitions: owned.get(owner)!.map(({ partition }) => partition) };
      const answers = await this.#ask(owner, asked.partitions[0]!, (store, requestOptions) =>
        Promise.all([
          store.ask("integrity", {}, requestOptions),
          store.ask("treeRoots", asked, requestOptions),
        ]));
      if (answers === null) return null;
      // An owner with incomplete data may lack keys. So none of that owner's partitions counts as empty.
      const digests = answers[0].incomplete.length === 0 ? answers[1].digests : [];
      return new Map(asked.partitions.map((partition, i) => [partition, digests[i]]));
    };
    const queries = new Map<NodeId, ReturnType<typeof askDigests>>();
    const askOnce = (owner: NodeId) => {
      if (!queries.has(owner)) queries.set(owner, askDigests(owner));
      return queries.get(owner)!;
    };
    const empty = new Set<number>();
    await Promise.all(partitions.map(async (partition) => {
      const answers = await this.#askQuorum(ring, { partition, consistency }, askOnce);
      if ("ok" in answers) return;
      if (isEmpty(answers.map((digests) => digests.get(partition) ?? null))) empty.add(partition);
    }));
    return empty;
  }

  async #readAll(
    task: Omit<ReadTask, "range">,
    ranges: readonly KeyRange[],
    consistency: ListConsistency,
  ): Promise<KeyBatch<StoredName> | Failure> {
    const read = async (range: KeyRange): Promise<KeyBatch<StoredName> | Failure> => {
      if (consistency !== "majority") return await this.#readExisting({ ...task, range, consistency });
      return await this.#read({ ...task, range, consistency }, keepWinners);
    };
    const parts: KeyBatch<StoredName>[] = [];
    for (const part of await Promise.all(ranges.map(read))) {
      if ("ok" in part) return part;
      parts.push(part);
    }
    return mergeRanges(parts);
  }

  #readExisting(task: ReadTask): Promise<KeyBatch<FoundKey> | Failure> {
    return this.#read(task, (merged, begunMs) => {
      const part = first(keepExisting(merged, () => begunMs), task.limit);
      return begunMs === null && part.keys.some(({ values }) => values.some(canExpire)) ? NO_TIME : part;
    });
  }

  /**
   * Reads a range of keys from a quorum of its owners, and filters the merged result with `select`. If either step
   * fails, retries for up to `retryForMs`. `begunMs` is the cluster time at which the read began. Expiry is evaluated
   * at that time, as in a single-key read.
   */
  async #read<K>(
    task: ReadTask,
    select: (merged: KeyBatch<MergedKey>, begunMs: number | null) => KeyBatch<K> | Failure,
  ): Promise<KeyBatch<K> | Failure> {
    const { clock } = this.context.environment;
    const until = Math.min(task.deadline, clock.now() + (task.retryForMs ?? LIST_RETRY_FOR_MS));
    for (;;) {
      const begunMs = this.options.wallMs();
      const merged = await this.#tryToRead(task);
      const part = "ok" in merged ? merged : select(merged, begunMs);
      if (!("ok" in part) || clock.now() >= until || needsBytes(part)) return part;
      // If the read failed because the cluster time is unknown, wait until it is known before retrying.
      do await sleep(clock, RETRY_MS); while (
        part === NO_TIME && this.options.wallMs() === null && clock.now() < until
      );
    }
  }

  async #tryToRead(task: ReadTask): Promise<KeyBatch<MergedKey> | Failure> {
    const { partition, range, limit, consistency } = task;
    const ring = this.options.ring();
    if (partition >= ring.partitions) return NOTHING;
    const pages = await this.#askOwners(ring, task, false);
    if ("ok" in pages) return pages;
    const part = first(mergePages(pages, range.reverse), limit);
    // A strict listing also needs the owners to agree that a key is deleted.
    if (
      part.keys.every(({ isAgreed }) => isAgreed) && (consistency !== "majority" || agreeOnSkipped(pages))
    ) return part;
    // Start the second pass at the first listed key: no owner has a value before it, so earlier tombstones do not
    // matter. A strict listing must reread the whole range.
    const rest = {
      ...task,
      range: consistency === "majority" ? range : startingAt(range, part.keys[0]!.key),
    };
    const hasSkipped = pages.some((page) => page.hasSkipped);
    const all = await this.#askOwners(ring, {
      ...rest,
      limit: hasSkipped ? Math.min(4 * limit, SLICE_KEYS) : limit,
    }, true);
    return "ok" in all ? all : mergePages(all, range.reverse);
  }

  /**
   * Returns a page of keys from each owner in a quorum. At least one page includes the objects, and the others may have
   * only hashes. If `withDeleted` is set, all pages include the objects.
   */
  async #askOwners(ring: Ring, task: ReadTask, withDeleted: boolean): Promise<OwnerPage[] | Failure> {
    const { partition, range, limit, maxBytes = 0 } = task;
    const request = {
      partition,
      epoch: ring.epoch,
      ...withoutPadding(range),
      limit,
      withDeleted,
      ...maxBytes > 0 && { maxBytes },
    };
    // Extend the timeout by the transfer time of a large page, but by no more than the time left until the deadline,
    // because the request occupies its lane while it waits.
    const extraMs = isLarge(maxBytes) ? Math.min(transferMs(maxBytes), task.deadline - this.#now()) : 0;
    await task.lane.reads.take(Math.max(limit, MIN_READ_KEYS));
    return await this.#askQuorum<OwnerPage>(ring, task, async (owner, onlyConfirms) => {
      const wanted = maxBytes > 0 ? "objects" : "outlines";
      const shows = onlyConfirms && !withDeleted ? "hashes" : wanted;
      const page = await this.#ask(
        owner,
        partition,
        (store, requestOptions) => store.ask("listKeys", { ...request, shows }, requestOptions),
        LIST_TIMEOUT_MS + Math.max(0, extraMs),
      );
      if (page?.neededBytes !== undefined) return overMaxBytes(withHeadroom(page.neededBytes));
      return page?.ok ? page : null;
    });
  }

  /**
   * Asks just enough of the fastest owners for a quorum, plus another owner for each one that is slow or fails (`ask`
   * returns null). Returns the first responses that form a quorum, or the first `NeedsBytes` failure. At least one
   * response in the quorum is a full one, requested with `onlyConfirms` set to false.
   */
  #askQuorum<T extends object>(
    ring: Ring,
    { partition, consistency, maxBytes = 0 }: Pick<ReadTask, "partition" | "consistency" | "maxBytes">,
    ask: (owner: NodeId, onlyConfirms: boolean) => Promise<T | NeedsBytes | null>,
  ): Promise<T[] | Failure> {
    const { context, options: { peers, r } } = this;
    const owners = peers.rank(preferenceList(ring, partition).map(({ id }) => id));
    const plain = Math.min(r, owners.length);
    const majority = majorityOf(owners.length);
    const needed = { plain, majority, complete: Math.max(plain, majority) }[consistency ?? "plain"];
    const { promise, resolve } = Promise.withResolvers<T[] | Failure>();
    const pageMs = isLarge(maxBytes) ? HEDGE_TRANSFER_SHARE * transferMs(maxBytes) : 0;
    const answers: T[] = [];
    let [asked, ended] = [0, 0];
    let [isOver, hasFullAnswer] = [false, false];
    const end = (outcome: T[] | Failure) => {
      isOver = true;
      resolve(outcome);
    };
    const askNext = (onlyConfirms = hasFullAnswer) => {
      if (asked === owners.length || isOver) return;
      const owner = owners[asked++]!;
      let isReplaced = false;
      const hedge = context.environment.clock.after(peers.hedgeMs(owner) + pageMs, () => {
        context.ref("coordinator").tell("peerLate", { node: owner });
        isReplaced = true;
        askNext();
      });
      ask(owner, onlyConfirms).then((answer) => {
        hedge.cancel();
        if (isOver) return;
        if (answer !== null && needsBytes(answer)) return end(answer);
        hasFullAnswer ||= answer !== null && !onlyConfirms;
        if (answer !== null) answers.push(answer);
        else if (!isReplaced) askNext();
        if (answers.length === needed) end(answers);
        else if (++ended === asked) end(shortage(partition, answers.length, needed, owners.length));
      }, context.crash);
    };
    for (let at = 0; at < needed; at++) askNext(at > 0);
    return promise;
  }

  /**
   * Sends messages to the store of an owner. Returns null if the owner does not answer, or if its copy of `partition`
   * is incomplete. An owner can lose its data, or finish fetching it, between any two messages. So this method checks
   * the copy both before and after the messages.
   */
  async #ask<T>(
    owner: NodeId,
    partition: number,
    ask: (store: ReturnType<typeof storeOf>, requestOptions: AskOptions) => Promise<T>,
    timeoutMs = LIST_TIMEOUT_MS,
  ): Promise<T | null> {
    try {
      const store = storeOf(this.context, owner);
      const roundTripMs = this.options.peers.latencyMs(owner);
      const requestOptions = {
        timeoutMs: timeoutMs + roundTripMs,
        signal: this.pendingRequests.signalOf(owner),
      };
      const inspect = () => store.ask("inspect", { key: ANY_KEY, partition }, requestOptions);
      const [before, answer, after] = await Promise.all([inspect(), ask(store, requestOptions), inspect()]);
      return isComplete(before, after) ? answer : null;
    } catch (error) {
      if (!(error instanceof AskError)) throw error;
      return null;
    }
  }

  #now(): number {
    return this.context.environment.clock.now();
  }
}

function listed({ key, agreed }: StoredName): ListedKey {
  const { key: name, database }: ReadKey = readStoredKey(key) ?? { key };
  return { key: name, ...(database !== undefined && { database }), ...(agreed && { agreed }) };
}

function shortage(partition: number, answered: number, needed: number, owners: number): Failure {
  const message = `only ${answered} of ${owners} owners of partition ${partition} can list their keys, but ` +
    `the quorum is ${needed}`;
  return { ok: false, code: "quorum-unmet", message, definite: true, answered, needed };
}
