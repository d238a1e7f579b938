/**
 * A member's work in the two long phases of tombstone collection, `list` and `collect` (`tombstone_collector.ts`).
 *
 * Both phases read the store's index of removable keys page by page, as fast as the background budget allows, and send
 * each page to all owners. Several pages are in flight, so neither a distant zone nor a slow sync limits the rate. Each
 * page in flight has its own place in the budget's queue, because a round has only a few minutes to clear the deletes
 * of a much longer period.
 *
 * A store receives pages from several members, and cannot serve clients while it handles a page. So after each page the
 * sender pauses for as long as the busiest owner requests. Removal is the most expensive step, so under client load a
 * page is removed in smaller chunks.
 *
 * The partitions are read round-robin, a page at a time. If a round ends before a partition is read to its end, the
 * next round resumes there, and then wraps around. So no key is starved by a huge partition (many keys with the same
 * tag), or by keys on which the owners disagree. If deletes arrive faster than the rounds collect them, the end is
 * never reached. So once a pass over a partition has reached keys that were deleted after it began, the next round
 * starts over instead of resuming.
 */

import type { Clock } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { toHex } from "../../storage/util/bytes.ts";
import { ifExpected } from "../../storage/util/expected.ts";
import { selectAgreedKeys } from "../dynamo/recovery/gc_rules.ts";
import { type Member, preferenceList, type Ring } from "../dynamo/ring/ring.ts";
import { type NodeContext, storeOf } from "../messages/directory.ts";
import {
  type Hashes,
  type IndexRange,
  NO_HASHES,
  type RemovablePage,
  type Removal,
  removalOf,
} from "../messages/removal_protocol.ts";
import { chunkKeys } from "../messages/store_protocol.ts";
import type { Throttle } from "../runtime/budget.ts";
import { type AgreedList, type AgreedSlice, selectListed } from "./agreed_list.ts";

export const ASK = { timeoutMs: 5_000 };
/** A member reports its progress to the round's leader after this time, even if the phase is not finished. */
const STEP_MS = 2_000;
const PAGES_IN_FLIGHT = 4;
/** A request that is safe to repeat is sent at most this many times. */
const MAX_ATTEMPTS = 3;
/**
 * If an owner's disk refuses a removal, retry after `pauseMs`, so that the owner can free space or compact. After
 * `maxAttempts` refusals, the keys are skipped.
 */
const REFUSED = { pauseMs: 1_000, maxAttempts: 15 };

/** Repeats a request until it has a reply other than null. Returns null if all attempts fail. */
export async function askRepeatedly<T>(ask: () => Promise<T>): Promise<T | null> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    const reply = await ask().catch(ifExpected(null));
    if (reply !== null) return reply;
  }
  return null;
}

/** Yields the tasks of a phase: the bytes to charge to the budget, and a function that processes a page or chunk. */
type Tasks = AsyncGenerator<{ readonly readBytes: number; run?(): Promise<void> }, void>;

/** A member's work in one phase of tombstone collection. It runs only while the leader keeps requesting steps. */
export class PhaseWork {
  /** How many objects were removed or had their metadata pruned, counting each replica separately. */
  removed = 0;
  /** How many keys were skipped, because an owner had a different object or failed. */
  skipped = 0;
  /**
   * Whether part of the index was left unread, because the list was full, background work was paused, or a read failed.
   */
  isCutShort = false;
  waitingForBudget = 0;
  readonly #tasks: Tasks;
  readonly #done = Promise.withResolvers<void>();
  #hasTasks = true;
  #workers = 0;
  #untilMs = -Infinity;

  constructor(
    readonly clock: Clock,
    readonly crash: (error: unknown) => void,
    readonly budget: Throttle,
    plan: (work: PhaseWork) => Tasks,
  ) {
    this.#tasks = plan(this);
  }

  get isDone(): boolean {
    return !this.#hasTasks && this.#workers === 0;
  }

  get isWanted(): boolean {
    return this.clock.now() < this.#untilMs;
  }

  /**
   * Resolves when the work is done, or after {@link STEP_MS}. The work continues for another `STEP_MS`, so that it does
   * not pause while the leader's next request is in flight.
   */
  async step(): Promise<void> {
    this.#untilMs = this.clock.now() + 2 * STEP_MS;
    while (this.#hasTasks && this.#workers < PAGES_IN_FLIGHT) this.#work().catch(this.crash);
    const timeout = Promise.withResolvers<void>();
    const timer = this.clock.after(STEP_MS, timeout.resolve);
    await Promise.race([this.#done.promise, timeout.promise]);
    timer.cancel();
  }

  stop(): void {
    this.#untilMs = -Infinity;
  }

  async #work(): Promise<void> {
    this.#workers++;
    do {
      const next = await this.#tasks.next();
      if (next.done) this.#hasTasks = false;
      else {
        await next.value.run?.();
        this.waitingForBudget++;
        await this.budget.spend(next.value.readBytes);
        this.waitingForBudget--;
      }
    } while (this.#hasTasks && this.isWanted);
    this.#workers--;
    if (this.isDone) this.#done.resolve();
  }
}

/** How far the pass over a partition has come. The times are milliseconds since the Unix epoch. */
interface PassCursor {
  readonly after: IndexRange["after"];
  readonly afterMs: number;
  readonly begunMs: number;
}

export class IndexSweep {
  /** The resume position of each partition that the last `list` phase did not finish, in round-robin order. */
  #cursors = new Map<number, PassCursor>();
  #last: PhaseWork | null = null;

  constructor(
    readonly context: Pick<NodeContext, "environment" | "ref" | "crash">,
    readonly budget: Throttle,
  ) {}

  /** Prepares phase 1, which adds the objects that are equal and durable at all owners to `list`. */
  list(ring: Ring, partitions: readonly number[], list: AgreedList): PhaseWork {
    return this.#prepare((work) => this.#list(work, ring, new Set(partitions), list));
  }

  /** Prepares phase 6, which removes the listed tombstones and obsolete metadata from all owners. */
  collect(ring: Ring, slices: readonly AgreedSlice[]): PhaseWork {
    return this.#prepare((work) => this.#collect(work, ring, slices));
  }

  #prepare(plan: (work: PhaseWork) => Tasks): PhaseWork {
    const { environment: { clock }, crash } = this.context;
    if (!this.#last?.waitingForBudget) {
      this.#last = new PhaseWork(clock, crash, this.budget, plan);
      return this.#last;
    }
    // The previous phase is still waiting for the budget, as happens when an operator pauses background work. Return an
    // empty phase, so that phases neither pile up nor delay the other members.
    const nothing = new PhaseWork(clock, crash, this.budget, async function* () {});
    nothing.isCutShort = true;
    return nothing;
  }

  async *#list(work: PhaseWork, ring: Ring, partitions: ReadonlySet<number>, list: AgreedList): Tasks {
    const cursors = new Map([...this.#cursors].filter(([other]) => partitions.has(other)));
    this.#cursors = cursors;
    const first: PassCursor = { after: null, afterMs: 0, begunMs: work.clock.wall() };
    for (const partition of partitions) {
      const cursor = cursors.get(partition);
      if (cursor === undefined || cursor.afterMs > cursor.begunMs) cursors.set(partition, first);
    }
    const starts = new Map(cursors);
    const wrapped = new Set<number>();
    // Round-robin: an unfinished partition is reinserted at the end of the map, so this loop visits it again.
    for (const [partition, { after, begunMs }] of cursors) {
      if (list.isFull) {
        work.isCutShort = true;
        return undefined;
      }
      const upTo = wrapped.has(partition) ? starts.get(partition)!.after : null;
      const page = await this.#read(work, { partition, after, upTo });
      cursors.delete(partition);
      if (page === null) continue;
      if (!page.isDone) cursors.set(partition, { after: page.last, afterMs: page.lastMs, begunMs });
      else if (upTo !== starts.get(partition)!.after) {
        wrapped.add(partition);
        cursors.set(partition, first);
      }
      const run = async () => {
        const replies = await this.askOwners(ring, partition, page.keys);
        const agreed = selectAgreedKeys(page.keys, replies);
        list.add({ partition, after, upTo: page.last }, agreed);
        work.skipped += page.keys.length - agreed.length;
        const cooldownMs = Math.max(...replies.map(({ cooldownMs = 0 }) => cooldownMs));
        if (cooldownMs > 0) await sleep(work.clock, cooldownMs);
      };
      yield { readBytes: page.readBytes, ...page.keys.length > 0 && { run } };
    }
  }

  /** Asks all owners of a partition for the hashes of these keys. The first owner also reports their old metadata. */
  askOwners(ring: Ring, partition: number, keys: readonly Uint8Array[]): Promise<Hashes[]> {
    const asked = { partition, epoch: ring.epoch, keys };
    const hashesOf = ({ id }: Member, position: number) =>
      storeOf(this.context, id).ask("hashes", { ...asked, withHistories: position === 0 }, ASK)
        .catch(ifExpected(NO_HASHES));
    return Promise.all(preferenceList(ring, partition).map(hashesOf));
  }

  async *#collect(work: PhaseWork, ring: Ring, slices: readonly AgreedSlice[]): Tasks {
    // All members start this phase at the same moment. Begin with one empty task per worker, so that even the first
    // chunks have to wait in the budget's queue.
    for (let place = 0; place < PAGES_IN_FLIGHT && slices.length > 0; place++) yield { readBytes: 0 };
    for (const slice of slices) {
      const { partition, upTo } = slice;
      const found = [];
      let readBytes = 0;
      for (let { after } = slice, isDone = false; !isDone;) {
        const page = await this.#read(work, { partition, after, upTo });
        if (page === null) break;
        found.push(...selectListed(slice, page));
        ({ last: after, isDone, readBytes } = page);
        if (!isDone) yield { readBytes };
      }
      // Deduplicate the keys. If a key is in both lists, the entry from `longKeys` wins, because it has the history.
      const left = [
        ...new Map([...found, ...slice.longKeys].map((agreed) => [toHex(agreed.key), agreed])).values(),
      ];
      do {
        const chunk = left.splice(0, chunkKeys(this.budget.chunkBytes));
        const removal = removalOf({ partition, epoch: ring.epoch }, chunk);
        const run = async () => {
          await Promise.all(
            preferenceList(ring, partition).map((owner) => this.#removeAt(work, owner, removal)),
          );
        };
        yield { readBytes, ...chunk.length > 0 && { run } };
        readBytes = 0;
      } while (left.length > 0);
    }
  }

  async #removeAt(work: PhaseWork, owner: Member, removal: Removal): Promise<void> {
    const store = storeOf(this.context, owner.id);
    for (let attempts = 0; attempts < REFUSED.maxAttempts && work.isWanted;) {
      const reply = await store.ask("remove", removal, ASK).catch(ifExpected(null));
      if (reply === null) break;
      work.removed += reply.removed;
      if (reply.cooldownMs) await sleep(work.clock, reply.cooldownMs);
      if (!reply.hasMore) return;
      if (reply.removed > 0) continue;
      attempts++;
      await sleep(work.clock, REFUSED.pauseMs);
    }
    work.skipped += removal.keys.length;
  }

  /** Returns null if the page cannot be read. */
  async #read(work: PhaseWork, range: IndexRange): Promise<RemovablePage | null> {
    const page = await askRepeatedly(() => storeOf(this.context, null).ask("listRemovable", range, ASK));
    work.isCutShort ||= page === null;
    return page;
  }
}
