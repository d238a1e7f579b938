/**
 * Finds the leader of a key, and sends it a change. The leader is the first owner that can be reached and is able to
 * lead.
 *
 * A wrong choice is safe, because terms decide (`actors/dynamo/atomic/leader.ts`). But two leaders take the term from
 * each other, and their changes time out. So all nodes should choose the same owner. If one link is cut, a node cannot
 * reach the first owner, although the others can. It then sends its changes through one of them.
 *
 * An owner declines if it reaches no majority, if its copy may be incomplete, or if its disk is full or hangs. The next
 * owner is then asked. If no owner leads and a disk is the reason, the owners are asked again, and may use such a disk.
 *
 * A change that is in doubt is never sent again. So a change goes only to a node that has just answered. If that node
 * then falls silent, the failure waits for the end of the lease. If this node itself stalls, a client may give up
 * without being told. So a stall ends all changes that have no version yet.
 */

import { sleep, sleepUntil } from "../../storage/env/sleep.ts";
import { toHex } from "../../storage/util/bytes.ts";
import { needsNoSpace } from "../datatypes/redis_types.ts";
import { sizeOfChange } from "../dynamo/atomic/change.ts";
import type { AtomicOutcome } from "../dynamo/atomic/leader.ts";
import { majorityOf } from "../dynamo/atomic/reading.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { partitionOf, preferenceList } from "../dynamo/ring/ring.ts";
import { Questions } from "../kv/pending_requests.ts";
import type { NodeContext } from "../messages/directory.ts";
import type { LeaderProtocol, RoutedChange } from "../messages/leader_protocol.ts";
import { AskError } from "../runtime/messages.ts";
import { Stalls } from "../runtime/stalls.ts";
import type { LeaderOptions } from "./leader.ts";
import { ChangeLeases } from "./resend.ts";

/** For this long, the answer to the question whether a node can be reached is used again. */
const FRESH_MS = 100;
/** How long that question may take. The coordinator needs a second to find a node silent, more for a busy one. */
const PROBE = { timeoutMs: 4_000 };
/** If an owner has not answered after this time, the search for a way to it, and to the next owners, begins at once. */
const SUSPECT_MS = 200;
/** How many other members are asked whether they reach an owner. */
const RELAYS = 3;
/** If no owner is able to lead, a change asks them again after this pause, for at most `RETRY_FOR_MS`. */
const RETRY_MS = 100;
const RETRY_FOR_MS = 1_000;
/** The leader's answer may arrive this long after the deadline of the change. */
const GRACE_MS = 500;

type Declined = AtomicOutcome & {
  readonly ok: false;
  readonly definite: true;
  readonly declined: "unable" | "full";
};

const UNREACHABLE: Declined = {
  ok: false,
  code: "unavailable",
  message: "no owner of the key can be reached",
  definite: true,
  declined: "unable",
};
const LATE: AtomicOutcome = {
  ok: false,
  code: "timeout",
  message: "no owner of the key took the change in time",
  definite: true,
};

/** A recent answer, or one that is still awaited. */
interface Remembered<T> {
  readonly answer: Promise<T>;
  untilMs: number;
}

export class LeaderRouter {
  readonly stalls: Stalls;
  readonly #leases = new ChangeLeases();
  readonly #questions = new Questions();
  readonly #reached = new Map<NodeId, Remembered<boolean>>();
  readonly #hops = new Map<NodeId, Remembered<NodeId | null>>();
  /** How many answers each node owes. */
  readonly #owed = new Map<NodeId, number>();

  /** @param make makes a change at this node */
  constructor(
    readonly options: LeaderOptions,
    readonly context: NodeContext<LeaderProtocol>,
    readonly make: (change: RoutedChange) => Promise<AtomicOutcome>,
  ) {
    this.stalls = new Stalls(context.environment.clock);
  }

  /** Lets the first able owner make a change. */
  async route(request: LeaderProtocol["change"][0]): Promise<AtomicOutcome> {
    const begunAt = this.stalls.tick();
    const deadline = begunAt + request.timeoutMs;
    const retryUntil = request.patient ? deadline : Math.min(deadline, this.#now() + RETRY_FOR_MS);
    let leaseMs = request.change.kind === "read"
      ? Infinity
      : this.#leases.leaseMs(sizeOfChange(request.change));
    for (let mayUseReserve = false;;) {
      const outcome = await this.#askOwners(request, begunAt, mayUseReserve, leaseMs);
      if (outcome.ok && outcome.isWritten) this.#leases.onSuccess(this.#now() - begunAt);
      if (!outcome.ok && outcome.isLate && leaseMs < Infinity) {
        this.#leases.onLate();
        leaseMs = Infinity;
        if (this.#now() < request.createBy) continue;
      }
      if (!isDeclined(outcome)) return outcome;
      const { declined, ...failure } = outcome;
      if (declined === "full") {
        if (mayUseReserve) return failure;
        mayUseReserve = true;
        continue;
      }
      // A node that has just started, or a new ring, is a matter of moments. A missing majority is not.
      if (failure.code === "quorum-unmet" || this.#now() + RETRY_MS >= retryUntil) return failure;
      await sleep(this.context.environment.clock, RETRY_MS);
    }
  }

  /** Asks one owner after the other, until one does not decline. If all do, returns the most telling reason. */
  async #askOwners(
    request: LeaderProtocol["change"][0],
    begunAt: number,
    mayUseReserve: boolean,
    leaseMs: number,
  ): Promise<AtomicOutcome> {
    const ring = this.options.ring();
    const owners = preferenceList(ring, partitionOf(request.key, ring.partitions)).map(({ id }) => id);
    let reason = UNREACHABLE;
    for (const leader of owners) {
      const hop = leader === this.options.node ? leader : await this.#hopTo(leader, owners);
      if (hop === null) continue;
      const timeoutMs = Math.floor(begunAt + request.timeoutMs - this.#now());
      if (timeoutMs <= 0 || this.isStale(request, begunAt)) return LATE;
      const requestId = toHex(this.context.environment.random.bytes(16));
      const createBy = Math.min(
        request.createBy,
        hop === this.options.node ? Infinity : this.#now() + leaseMs,
      );
      const outcome = await this.deliver(hop, {
        ...request,
        timeoutMs,
        createBy,
        leader,
        mayUseReserve,
        requestId,
      });
      if (!isDeclined(outcome)) return outcome;
      // All disks are full. If each owner tried the value, each would first take the term from the last one.
      if (mayUseReserve && outcome.declined === "full" && !needsNoSpace(request.change)) return outcome;
      if (
        reason === UNREACHABLE ||
        reason.declined !== "full" && (outcome.declined === "full" || outcome.code === "quorum-unmet")
      ) reason = outcome;
    }
    return reason;
  }

  /** Sends a change to `node`, which is its leader or reaches its leader. */
  async deliver(node: NodeId, change: RoutedChange): Promise<AtomicOutcome> {
    if (node === this.options.node) return await this.make(change);
    this.#owed.set(node, (this.#owed.get(node) ?? 0) + 1);
    try {
      const timeout = { timeoutMs: change.timeoutMs + GRACE_MS, signal: this.#questions.signalOf(node) };
      return await this.context.ref({ node, actor: "leader" }).ask("apply", change, timeout);
    } catch (error) {
      if (!(error instanceof AskError)) throw error;
      // A read changes nothing, so another owner may repeat it.
      if (error.definite || error.code === "unreachable" || change.change.kind === "read") return UNREACHABLE;
      await sleepUntil(this.context.environment.clock, change.createBy);
      return {
        ok: false,
        code: "timeout",
        message: "the node that orders the changes of this key did not answer",
        definite: false,
      };
    } finally {
      const owed = this.#owed.get(node)! - 1;
      if (owed > 0) this.#owed.set(node, owed);
      else this.#owed.delete(node);
    }
  }

  #hopTo(leader: NodeId, owners: readonly NodeId[]): Promise<NodeId | null> {
    return this.#remember(this.#hops, leader, () => this.findHop(leader, owners));
  }

  /** Returns `leader` if this node reaches it, or else a member that does; null if there is none. */
  async findHop(leader: NodeId, owners: readonly NodeId[]): Promise<NodeId | null> {
    const direct = this.reaches(leader);
    const { promise: early, resolve } = Promise.withResolvers<boolean>();
    const timer = this.context.environment.clock.after(SUSPECT_MS, () => resolve(false));
    if (await Promise.race([direct, early]).finally(() => timer.cancel())) return leader;
    // Each hung node takes a second to find. One after the other, that would use up the time of the change.
    for (const next of owners.slice(owners.indexOf(leader) + 1)) {
      if (next !== this.options.node) this.#hopTo(next, owners).catch(this.context.crash);
    }
    const others = new Set([...owners, ...this.options.ring().members.map(({ id }) => id)]);
    const relays = [...others].filter((id) => id !== leader && id !== this.options.node).slice(0, RELAYS);
    const ask = async (node: NodeId) => {
      const timeout = { ...PROBE, signal: this.#questions.signalOf(node) };
      const relay = this.context.ref({ node, actor: "leader" });
      return await this.reaches(node) && await relay.ask("reaches", { node: leader }, timeout).catch(asFalse);
    };
    const answers = relays.map(ask);
    if (await direct) return leader;
    for (const [index, answer] of answers.entries()) if (await answer) return relays[index]!;
    return null;
  }

  /** Returns null as soon as this node has reached a majority of a partition's owners; a refusal if it cannot. */
  findShortage(partition: number): Promise<Declined | null> {
    const { promise, resolve, reject } = Promise.withResolvers<Declined | null>();
    const owners = preferenceList(this.options.ring(), partition);
    const needed = majorityOf(owners.length);
    let answered = 0;
    const probes = owners.map(async ({ id }) => {
      if ((id === this.options.node || await this.reaches(id)) && ++answered === needed) resolve(null);
    });
    Promise.all(probes).then(() => {
      const shortage = `only ${answered} of ${owners.length} can be reached, and ${needed} must`;
      const message = `an atomic call needs a majority of the key's owners: ${shortage}`;
      resolve({ ...UNREACHABLE, code: "quorum-unmet", message, answered, needed });
    }, reject);
    return promise;
  }

  /** Whether this node gets answers from `node`. */
  reaches(node: NodeId): Promise<boolean> {
    if (!this.options.ring().members.some(({ id }) => id === node)) return Promise.resolve(false);
    return this.#remember(
      this.#reached,
      node,
      () => this.context.ref("coordinator").ask("reaches", { node }, PROBE).catch(asFalse),
    );
  }

  /** Whether a change may write, and this node has stalled since `begunAt`. */
  isStale({ change }: Pick<RoutedChange, "change">, begunAt: number): boolean {
    return change.kind !== "read" && this.stalls.hasStalledSince(begunAt);
  }

  /** Stops waiting for nodes that have hung since they got a change. */
  watch(): void {
    this.stalls.tick();
    for (const node of this.#owed.keys()) {
      this.reaches(node).then((answers) => answers || this.onPeerLost(node), this.context.crash);
    }
  }

  onPeerLost(node: NodeId): void {
    this.#questions.onPeerLost(node);
    this.#reached.delete(node);
    this.#hops.clear();
  }

  #remember<T>(known: Map<NodeId, Remembered<T>>, node: NodeId, find: () => Promise<T>): Promise<T> {
    const last = known.get(node);
    if (last !== undefined && this.#now() < last.untilMs) return last.answer;
    const next: Remembered<T> = {
      // The coordinator knows at once that a node is still lost, so `false` is not worth keeping.
      answer: find().then((answer) => {
        next.untilMs = answer === false ? -Infinity : this.#now() + FRESH_MS;
        return answer;
      }),
      untilMs: Infinity,
    };
    known.set(node, next);
    return next.answer;
  }

  #now(): number {
    return this.context.environment.clock.now();
  }
}

/** Whether another owner may be asked: the node has declined, and has certainly changed nothing. */
function isDeclined(outcome: AtomicOutcome): outcome is Declined {
  return !outcome.ok && outcome.definite && outcome.declined !== undefined;
}

function asFalse(error: unknown): false {
  if (error instanceof AskError) return false;
  throw error;
}
