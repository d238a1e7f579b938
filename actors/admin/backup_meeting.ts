/**
 * Makes the backups of all members one instant of the cluster.
 *
 * A transaction writes to several members, and a ledger forgets it once it is finished. If each member copied its store
 * at a time of its own, one copy could have a transaction's write to one key, and no copy its write to another. Even
 * milliseconds between the copies are enough for that, so synchronized clocks would not help.
 *
 * Instead, every store pins its copy and then stays *frozen*, answering nothing, until all stores have pinned theirs.
 * No store can therefore have pinned a write that depends on one which another store made after its pin. The set is
 * what a power cut would have left, and the restored cluster recovers as it does from a power cut.
 *
 * Each member's backup is started separately, so the members find each other by asking for each other's phase:
 *
 * 1. `waiting`, until all members that are not down have begun a backup, or one of them has stopped waiting.
 * 2. `preparing`, while the member does the slow work that must precede the pin.
 * 3. `ready`. When nobody is preparing any more, the ready member with the lowest id sends `freeze` to the ready
 *    members, `thaw` when they have answered, and then announces which of them were thawed in time.
 *
 * A freeze ends by itself after a short lease, so a sender that dies delays writes only briefly, and the next member
 * takes over. A store whose lease has lapsed may have answered too early, so its pin is worthless. If that keeps
 * happening, the set does without this member. A write that it acknowledged to a majority also needed a store that had
 * not pinned yet, so the others are still consistent: the member counts as a lost disk.
 *
 * The announcement may reach only some members, and the others may then agree on a second instant. So each member
 * finally asks who has kept the same instant, and its manifest lists only those.
 */

import type { EngineStats } from "../../storage/engine/engine.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { backoffMs } from "../../storage/util/backoff.ts";
import { toHex } from "../../storage/util/bytes.ts";
import { ifExpected } from "../../storage/util/expected.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { Member } from "../dynamo/ring/ring.ts";
import type { BackupInstant, BackupState, MeetingProtocol } from "../messages/backup_protocol.ts";
import type { Handlers, Ref } from "../runtime/messages.ts";
import { type CopyStore, StoreFreeze } from "./store_freeze.ts";

/** How long the ready members wait for those that are preparing or silent, before they leave them out. */
const PREPARE_MS = 30_000;
/** How long a member waits for the others to confirm that they have kept its instant. */
const CONFIRM_MS = 5_000;
/** The leases of the attempts to freeze all stores. No write waits longer for a freeze. */
const LEASES_MS = [250, 500, 900];
/** The share of a lease for which the sender waits for the pins. The rest is left for its `thaw` to arrive. */
const PIN_SHARE = 0.8;
/** The pause before another attempt, in which the calls that the last freeze has delayed can end. */
const RETRY_PAUSE_MS = 1_000;
const POLL_BACKOFF = { minMs: 10, maxMs: 1_000 };
const ASK = { timeoutMs: 2_000 };

export interface MeetingOptions {
  readonly node: NodeId;
  readonly environment: Pick<Environment, "clock" | "random">;
  /** All members, including this node, sorted by id. */
  members(): readonly Member[];
  isDown(node: NodeId): boolean;
  operatorOf(node: NodeId): Ref<MeetingProtocol>;
}

/** The command that has asked for this node's backup. */
export interface BackupCaller {
  /** How long to wait for the other members to begin their backups. */
  readonly waitMs: number;
  isGone(): boolean;
  onWaiting(addresses: readonly string[]): void;
}

/** A copy of the store that has been started, and the instant of the set, which may have left this node out. */
export interface SetCopy {
  readonly instant: BackupInstant;
  readonly copied: Promise<EngineStats>;
}

/** A member and its state; null if it has not answered. */
type Polled = Member & { readonly state: BackupState | null };

/** What a member knows while it is ready. */
interface Readiness {
  readonly copy: CopyStore;
  /** The ids of the freezes that this member was asked for. An instant with another id belongs to another set. */
  readonly asked: Set<string>;
  freeze: StoreFreeze | null;
  result: SetCopy | null;
}

export class BackupMeeting {
  #phase: BackupState["phase"] = "idle";
  #instant: BackupInstant | null = null;
  #ready: Readiness | null = null;

  constructor(readonly options: MeetingOptions) {}

  handlers(): Handlers<MeetingProtocol> {
    return {
      backupState: () => ({ phase: this.#phase, instant: this.#instant }),
      freeze: ({ id, leaseMs }) => {
        const ready = this.#ready;
        if (ready === null) return false;
        ready.asked.add(id);
        ready.freeze?.drop();
        ready.freeze = new StoreFreeze(id, leaseMs, this.options.environment.clock, ready.copy);
        return ready.freeze.isPinned;
      },
      thaw: ({ id }) => this.#ready?.freeze?.id === id && this.#ready.freeze.thaw(),
      backupInstant: (instant) => this.#onAnnounced(instant),
    };
  }

  /** Waits for the other members to begin their backups. Call {@link BackupMeeting.leave} however the backup ends. */
  async meet(caller: BackupCaller): Promise<void> {
    this.#phase = "waiting";
    for await (const { members, isLate } of this.#poll(caller.waitMs, caller)) {
      const absent = members.filter((member) => member.state?.phase === "idle" || this.#isSilent(member));
      const hasBegun = members.some(({ state }) => state?.phase === "preparing" || state?.phase === "ready");
      if (absent.length === 0 || hasBegun || isLate) break;
      caller.onWaiting(absent.map(({ address }) => address));
    }
    caller.onWaiting([]);
    this.#phase = "preparing";
  }

  /** Starts the copy of the store, at the same instant as the other members if that is possible. */
  async pin(copy: CopyStore, caller: BackupCaller): Promise<SetCopy> {
    const ready: Readiness = { copy, asked: new Set(), freeze: null, result: null };
    this.#ready = ready;
    this.#phase = "ready";
    for await (const { members, isLate } of this.#poll(PREPARE_MS, caller)) {
      for (const { state } of members) if (state?.instant) this.#onAnnounced(state.instant);
      if (ready.result !== null) break;
      const isComing = (member: Polled) =>
        member.state?.phase === "waiting" || member.state?.phase === "preparing" || this.#isSilent(member);
      if (!isLate && members.some(isComing)) continue;
      const nodes = members.filter(({ state }) => state?.phase === "ready").map(({ id }) => id);
      if (nodes[0] === this.options.node) await this.#lead(nodes, ready);
      if (ready.result !== null) break;
    }
    return ready.result!;
  }

  /** Returns the instant with only those members that have kept it, too. */
  async confirm(instant: BackupInstant): Promise<BackupInstant> {
    const unconfirmed = new Set(instant.members.filter((id) => id !== this.options.node));
    if (unconfirmed.size === 0) return instant;
    for await (const { members, isLate } of this.#poll(CONFIRM_MS)) {
      for (const { id, state } of members) {
        if (state?.instant?.id === instant.id && state.instant.members.includes(id)) unconfirmed.delete(id);
      }
      if (unconfirmed.size === 0 || isLate) break;
    }
    return { ...instant, members: instant.members.filter((id) => !unconfirmed.has(id)) };
  }

  leave(): void {
    this.#ready?.freeze?.drop();
    this.#ready = null;
    this.#phase = "idle";
  }

  #isSilent({ id, state }: Polled): boolean {
    return state === null && !this.options.isDown(id);
  }

  /** Yields the members' states again and again, and says whether `waitMs` have passed. Throws if `caller` is gone. */
  async *#poll(
    waitMs: number,
    caller?: BackupCaller,
  ): AsyncGenerator<{ members: Polled[]; isLate: boolean }> {
    const { environment: { clock }, members, operatorOf } = this.options;
    const endMs = clock.now() + waitMs;
    for (let polls = 0;; polls++) {
      if (caller?.isGone()) throw new Error("the backup was cancelled while it waited for other members");
      const polled = await Promise.all(
        members().map(async (member) => {
          const state = await operatorOf(member.id).ask("backupState", {}, ASK).catch(ifExpected(null));
          return { ...member, state };
        }),
      );
      yield { members: polled, isLate: clock.now() >= endMs };
      await sleep(clock, backoffMs(POLL_BACKOFF, polls));
    }
  }

  async #lead(nodes: readonly NodeId[], ready: Readiness): Promise<void> {
    const { node, environment: { clock }, operatorOf } = this.options;
    let instant = this.#newInstant([]);
    for (const [attempt, leaseMs] of LEASES_MS.entries()) {
      if (nodes.length === 1 || instant.members.length === nodes.length) break;
      if (attempt > 0) await sleep(clock, RETRY_PAUSE_MS);
      if (ready.result !== null) return;
      instant = await this.#freezeAll(nodes, leaseMs);
    }
    if (ready.result !== null) return;
    if (2 * instant.members.length > nodes.length) {
      for (const id of nodes) operatorOf(id).tell("backupInstant", instant);
      this.#onAnnounced(instant);
    } else {
      // If most members were late, this node is probably the slow one. The others try again without it.
      this.#settle(ready, this.#newInstant([node]), ready.copy());
    }
  }

  /** Freezes and thaws the stores. The instant has the members that were frozen before the first one was thawed. */
  async #freezeAll(nodes: readonly NodeId[], leaseMs: number): Promise<BackupInstant> {
    const { id, at } = this.#newInstant([]);
    const operators = nodes.map(this.options.operatorOf);
    const timeout = { timeoutMs: PIN_SHARE * leaseMs };
    const arePinned = await Promise.all(
      operators.map((operator) => operator.ask("freeze", { id, leaseMs }, timeout).catch(ifExpected(false))),
    );
    const thaws = operators.map((operator) => operator.ask("thaw", { id }, ASK).catch(ifExpected(false)));
    const areInTime = await Promise.all(thaws.map((thaw, index) => arePinned[index] && thaw));
    return { id, at, members: nodes.filter((_, index) => areInTime[index]) };
  }

  #newInstant(members: readonly NodeId[]): BackupInstant {
    const { clock, random } = this.options.environment;
    return { id: toHex(random.bytes(16)), at: new Date(clock.wall()).toISOString(), members };
  }

  #onAnnounced(instant: BackupInstant): void {
    const ready = this.#ready;
    if (ready === null || !ready.asked.has(instant.id)) return;
    const { node } = this.options;
    const isListed = instant.members.includes(node) && ready.freeze?.id === instant.id;
    const kept = isListed ? ready.freeze!.keep() : null;
    if (kept !== null) return this.#settle(ready, instant, kept);
    this.#settle(ready, { ...instant, members: instant.members.filter((id) => id !== node) }, ready.copy());
  }

  #settle(ready: Readiness, instant: BackupInstant, copied: Promise<EngineStats>): void {
    copied.catch(() => {}); // it may fail before `pin` returns it
    ready.result = { instant, copied };
    this.#instant = instant;
    this.leave();
  }
}
