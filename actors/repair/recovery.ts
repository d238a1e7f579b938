/**
 * Decides when the store salvages its damaged files, and what becomes of its outdated copies
 * (`actors/dynamo/recovery/outdated.ts`).
 *
 * The problem: merging an outdated copy with the others may bring back a deleted value whose tombstone was collected
 * meanwhile. Dropping it may lose an acknowledged write.
 *
 * The naive attempt: drop the copy if no other owner has lost data, because they hold every acknowledged write. But
 * they do so only collectively: a write that one of them has missed would be left on a single disk.
 *
 * The idea: before dropping the copy, let the other owners reconcile the partition with each other (an exchange), and
 * sync it to disk. An outdated copy accepts no writes, so each of them then has every write that this copy has
 * acknowledged. This node drives the exchange and relays its messages. So the others keep no state for it, and it runs
 * even while their repair is paused, or the partition is moving.
 *
 * The wait for the other owners has no timeout. But if another owner is gone or has lost data, the copy is merged,
 * because a deleted value that comes back is better than a lost write.
 */

import { sleep } from "../../storage/env/sleep.ts";
import { ifExpected } from "../../storage/util/expected.ts";
import type { FailureStreak } from "../../storage/util/failure_streak.ts";
import type { Cut } from "../dynamo/merkle/digest.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { isGone, sourcesOf } from "../dynamo/ring/moves.ts";
import { preferenceList, type Ring } from "../dynamo/ring/ring.ts";
import { type NodeContext, storeOf } from "../messages/directory.ts";
import type { Integrity } from "../messages/removal_protocol.ts";
import type { Losses } from "../messages/store_protocol.ts";
import { NO_KEYS, TREE_ITEMS, type TreeProtocol } from "../messages/tree_protocol.ts";
import type { Budget, Throttle } from "../runtime/budget.ts";
import type { Reply } from "../runtime/messages.ts";
import { describeFailure } from "./anti_entropy.ts";
import { between, exchange, type ExchangeSizes, isEqual, rootsAt } from "./exchange.ts";

export interface RecoveryOptions {
  readonly node: NodeId;
  readonly budget: Throttle & Pick<Budget, "charge">;
  readonly exchangeSizes?: ExchangeSizes | undefined;
  readonly recoveryFailures?: FailureStreak;
}

const ASK = { timeoutMs: 5_000 };

/**
 * Decides whether to merge an outdated copy of a partition with the other copies, to drop and refetch it, or to wait.
 * `reports` has each other owner's report on its own data, or undefined if it did not answer. `sealed` is the number
 * of the latest tombstone collection round that the local store enforces. `mayBeLastCopy` is true if this copy may
 * be, or soon become, the only one of some writes.
 */
export function chooseRecovery(
  partition: number,
  reports: readonly (Integrity | undefined)[],
  sealed: number,
  mayBeLastCopy = false,
): "wait" | "rebuild" | "merge" {
  const known = reports.filter((report) => report !== undefined);
  if (known.length < reports.length) return "wait";
  // Keep the copy if it is the only one. Also keep it if no tombstone was ever collected, because then a merge cannot
  // bring a deleted key back.
  if (known.length === 0 || Math.max(sealed, ...known.map((report) => report.sealed)) === 0) return "merge";
  if (mayBeLastCopy || known.some(({ lost }) => lost.includes(partition))) return "merge";
  return known.some(({ damaged }) => damaged.includes(partition)) ? "wait" : "rebuild";
}

/** An outdated copy that will be dropped once the other owners have reconciled the partition with each other. */
interface PendingDrop {
  readonly partition: number;
  readonly owners: readonly NodeId[];
  /** The run ids of the owners' stores, which change on a restart or data loss. A change invalidates the exchange. */
  readonly runIds: string;
  isExchanged: boolean;
}

export class CopyRecovery {
  #pendingDrops = new Map<number, PendingDrop>();
  #isExchanging = false;

  constructor(
    readonly options: RecoveryOptions,
    readonly context: Pick<NodeContext, "ref" | "environment" | "crash">,
  ) {}

  /**
   * Collects integrity reports from the other owners, and tells the local store which copies to salvage, merge or drop.
   * Any exchanges that this starts continue in the background after it returns.
   */
  async run({ ring, outdated, damaged }: Losses): Promise<void> {
    const { node, recoveryFailures } = this.options;
    const store = storeOf(this.context, null);
    // Note the finished exchanges before requesting reports: only a report made after an exchange can confirm that no
    // owner has lost data since.
    const exchanged = new Set(this.#pendingDrops.values().filter(({ isExchanged }) => isExchanged));
    const othersOf = (partition: number) => sourcesOf(ring, partition, node);
    const reports = await this.#askForReports([...outdated, ...damaged].flatMap(othersOf));
    // Salvage only if all other owners respond, because it also discards some intact records, which they must restore.
    if (damaged.length > 0 && damaged.flatMap(othersOf).every((id) => reports.has(id))) {
      store.tell("salvage", {});
    }
    const own = outdated.length > 0 ? await store.ask("integrity", {}, ASK).catch(ifExpected(null)) : null;
    let cause: string | null = null;
    const pendingDrops = new Map<number, PendingDrop>();
    for (const partition of own === null ? [] : outdated) {
      const owners = othersOf(partition);
      const asked = owners.map((id) => reports.get(id));
      const recovery = chooseRecovery(partition, asked, own!.sealed, mayBeLastCopy(ring, partition, node));
      if (recovery === "merge") store.tell("resolve", { partition, isRebuilt: false });
      const blocker = recovery === "wait" &&
        owners.find((id) => reports.get(id)?.damaged.includes(partition));
      if (blocker) cause = describeFailure(ring, blocker, partition, "its damaged files are not rebuilt yet");
      if (recovery !== "rebuild") continue;
      const runIds = asked.map((report) => report!.runId).sort().join();
      const earlier = this.#pendingDrops.get(partition);
      const drop = earlier?.runIds === runIds ? earlier : { partition, owners, runIds, isExchanged: false };
      if (exchanged.has(drop)) store.tell("resolve", { partition, isRebuilt: true });
      else pendingDrops.set(partition, drop);
    }
    this.#pendingDrops = pendingDrops;
    if (cause !== null) recoveryFailures?.add(cause);
    else if (pendingDrops.size === 0) recoveryFailures?.clear();
    if (pendingDrops.size > 0 && !this.#isExchanging) this.#exchangeAll(ring).catch(this.context.crash);
  }

  async #askForReports(owners: readonly NodeId[]): Promise<Map<NodeId, Integrity>> {
    const reports = new Map<NodeId, Integrity>();
    await Promise.all([...new Set(owners)].map(async (id) => {
      const report = await storeOf(this.context, id).ask("integrity", {}, ASK).catch(ifExpected(null));
      if (report !== null) reports.set(id, report);
    }));
    return reports;
  }

  async #exchangeAll(ring: Ring): Promise<void> {
    this.#isExchanging = true;
    const due = this.#pendingDrops.values().filter(({ isExchanged }) => !isExchanged);
    const differing: PendingDrop[] = [];
    for (const drops of Map.groupBy(due, ({ owners }) => owners.toSorted().join()).values()) {
      while (drops.length > 0) differing.push(...await this.#confirmEqual(ring, drops.splice(0, TREE_ITEMS)));
    }
    let cause: string | null = null;
    for (const drop of differing) {
      if (this.#pendingDrops.get(drop.partition) !== drop) continue;
      const failure = await this.exchangeAmongOwners(ring, drop) ?? await this.#confirm(ring, [drop]);
      cause = failure ?? cause;
    }
    if (cause !== null) this.options.recoveryFailures?.add(cause);
    this.#isExchanging = false;
  }

  /** Confirms the partitions in which the owners have the same data already. Returns those that need an exchange. */
  async #confirmEqual(ring: Ring, drops: readonly PendingDrop[]): Promise<PendingDrop[]> {
    if (drops[0]!.owners.length === 1) return [...drops];
    const asked = { epoch: ring.epoch, partitions: drops.map(({ partition }) => partition) };
    const answers = await Promise.all(drops[0]!.owners.map((owner) => rootsAt(this.context, owner, asked)));
    const equal = drops.filter((_, at) =>
      answers.every(({ digests }) => isEqual([answers[0]!.digests[at] ?? null, digests[at] ?? null]))
    );
    if (equal.length > 0) await this.#confirm(ring, equal);
    return drops.filter(({ isExchanged }) => !isExchanged);
  }

  /**
   * Makes the other owners reconcile a partition: the first of them fetches from the rest, and then the rest
   * fetch from the first. Returns null on success, or the cause of failure.
   */
  async exchangeAmongOwners(ring: Ring, { partition, owners }: PendingDrop): Promise<string | null> {
    const { budget, exchangeSizes } = this.options;
    const [first, ...others] = owners;
    if (others.length === 0) return await this.#readAllAt(ring, first!, partition);
    const pairs = [...others.map((other) => [other, first!]), ...others.map((other) => [first!, other])];
    for (const [sender, receiver] of pairs as [NodeId, NodeId][]) {
      const { ok, why } = await exchange({
        ...exchangeSizes,
        ...between(this.context, sender, budget, receiver),
        placement: { partition, epoch: ring.epoch },
        isOneWay: true,
        // Obey the budget's rate limit, but keep running even if background work is paused.
        spend: (sizeBytes) => sleep(this.context.environment.clock, budget.charge(sizeBytes)),
      });
      if (!ok) return describeFailure(ring, receiver, partition, why);
    }
    return null;
  }

  /**
   * Makes the only other owner read its whole copy of the partition. It has no peer to exchange with and will hold the
   * last copy, and its hash tree would not show recent disk damage. Returns null on success, or the cause of failure.
   */
  async #readAllAt(ring: Ring, owner: NodeId, partition: number): Promise<string | null> {
    const { chunkBytes } = this.options.budget;
    const request = { partition, epoch: ring.epoch, upTo: null, ...chunkBytes && { chunkBytes } };
    let after: Cut = null;
    do {
      const page: Reply<TreeProtocol, "treeKeys"> = await storeOf(this.context, owner).ask("treeKeys", {
        ...request,
        after,
      }, ASK)
        .catch(ifExpected(NO_KEYS));
      if (!page.ok || page.isDamaged) {
        return describeFailure(ring, owner, partition, "it cannot read its replica");
      }
      if (page.cooldownMs) await sleep(this.context.environment.clock, page.cooldownMs);
      after = page.next;
    } while (after !== null);
    return null;
  }

  /**
   * Asks the owners to sync their stores, and then marks the partitions as exchanged. Returns null on success, or the
   * cause of failure.
   */
  async #confirm(ring: Ring, drops: readonly PendingDrop[]): Promise<string | null> {
    const { partition, owners } = drops[0]!;
    for (const owner of owners) {
      const isDurable = await storeOf(this.context, owner).ask("sync", {}, ASK).catch(ifExpected(false));
      if (!isDurable) return describeFailure(ring, owner, partition, "its store cannot sync");
    }
    for (const drop of drops) drop.isExchanged = true;
    this.options.recoveryFailures?.clear();
    return null;
  }
}

/**
 * Whether this node's copy may be the only one with some writes: the node is the sole owner, or another owner
 * is gone. While the partition moves, copies outside its current preference list do not count, because the
 * members may already be voting on a ring that drops them.
 */
function mayBeLastCopy(ring: Ring, partition: number, node: NodeId): boolean {
  const owners = preferenceList(ring, partition).map(({ id }) => id);
  return owners.includes(node) && (owners.length === 1 || owners.some((id) => isGone(ring, id)));
}
