/** Asks a member for an overview of the cluster, again and again. If it does not answer, other members are asked. */

import { type News, RecentHistory } from "../../actors/admin/recent_news.ts";
import { messageOf, type Overview } from "../../actors/messages/overview.ts";
import type { MovesView } from "../../actors/messages/operator_protocol.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import type { Context } from "../common/command.ts";
import { isRequestFailure, type NodeClient } from "../common/node_client.ts";

/** If a member needs longer than this to connect or to answer, the other members are asked. */
const TIMEOUT_MS = 2_000;
/** If the member that is being polled stops answering, up to this many members are asked in parallel. */
const MAX_ASKED = 10;
const SAMPLES = 60;
/**
 * The remaining time of a membership change is estimated from its data transfer rate over the last `WINDOW_MS`. The
 * estimate needs at least `MIN_MS` of measurements.
 */
const WINDOW_MS = 30_000, MIN_MS = 5_000;

/** The cluster at one moment. */
export type ClusterSnapshot = Overview & {
  /** The address of the member that was asked. */
  readonly asked: string;
  readonly news: readonly News[];
  /** How long the membership change under way will probably take; null if that is unknown. */
  readonly movesLeftMs: number | null;
};

export class Observer {
  readonly history: RecentHistory = new RecentHistory(SAMPLES);
  readonly #estimate = new Estimate();
  /** The addresses of the members, in the order in which they are tried if the polled member stops answering. */
  #addresses: string[];
  #client: NodeClient | null = null;
  /** The cluster of the first member that has answered. The observer asks no node of another cluster. */
  #clusterId: string | undefined;
  #last: ClusterSnapshot | null = null;

  /** @param named the address that the user has given; the cluster may know this node by another address */
  constructor(readonly named: string, readonly context: Context, readonly clock: Clock) {
    this.#addresses = [named];
  }

  async look(): Promise<ClusterSnapshot | null> {
    const overview = this.#client && await this.#ask([this.#client]) || await this.#askOthers();
    if (overview === null) return null;
    const { members, node, change, sample: { atMs }, problems } = overview;
    const sorted = members.toSorted((a, b) =>
      Number(b.liveness === "alive") - Number(a.liveness === "alive")
    );
    this.#addresses = [...new Set([...sorted.map(({ address }) => address), this.named])];
    const asked = members.find(({ id }) => id === node)?.address ?? this.named;
    const switched: News[] = [];
    if (this.#last !== null && this.#last.node !== node) {
      const text = `${this.#last.asked} does not answer; now asking ${asked}`;
      switched.push({ atMs, kind: "member", isGood: false, text });
    }
    this.history.news.push(...switched);
    return this.#last = {
      ...overview,
      asked,
      problems: problems.map((problem) => ({ ...problem, message: messageOf(problem, overview) })),
      news: [...switched, ...this.history.add(overview)],
      movesLeftMs: this.#estimate.take(change, this.clock.now()),
    };
  }

  close(): void {
    void this.#client?.[Symbol.asyncDispose]();
  }

  #askOthers(): Promise<Overview | null> {
    const some = this.#addresses.splice(0, MAX_ASKED);
    this.#addresses.push(...some);
    return this.#ask(some.map((address) => this.context.connect(address, undefined, this.#clusterId)));
  }

  /** Ask several members, and resolve to the first answer. Keeps the connection to that member, and closes the rest. */
  async #ask(clients: readonly (NodeClient | Promise<NodeClient>)[]): Promise<Overview | null> {
    const answers = clients.map(async (connecting) => {
      const client = await connecting;
      return { client, overview: await client.admin("overview", {}, { timeoutMs: TIMEOUT_MS }) };
    });
    const silence = sleep(this.clock, TIMEOUT_MS).then(() => null);
    const first = await Promise.race([Promise.any(answers), silence]).catch(({ errors }: AggregateError) => {
      const bug = errors.find((error) => !isRequestFailure(error));
      if (bug !== undefined) throw bug;
      // No member answers, and another cluster has the address that the user gave. So waiting cannot help.
      const moved = errors.find(({ code, message }) =>
        code === "wrong-cluster" && message.includes(`${this.named} `)
      );
      if (moved !== undefined) throw moved;
      return null;
    });
    void Promise.allSettled(clients.map(async (connecting) => { // a connection may have failed
      const client = await connecting;
      if (client !== first?.client) await client[Symbol.asyncDispose]();
    }));
    this.#client = first && first.client;
    this.#clusterId ??= first?.client.clusterId;
    return first && first.overview;
  }
}

export class Estimate {
  #since: number | null = null;
  #seen: { readonly at: number; readonly bytesLeft: number }[] = [];

  /** Record the progress of a membership change. Returns about how many milliseconds are left; null if unknown. */
  take(moves: MovesView | null, now: number): number | null {
    if (moves === null || moves.since !== this.#since) this.#seen = [];
    this.#since = moves?.since ?? null;
    if (moves === null) return null;
    const { bytesLeft } = moves;
    this.#seen = [...this.#seen.filter(({ at }) => at >= now - WINDOW_MS), { at: now, bytesLeft }];
    const first = this.#seen[0]!;
    const copied = first.bytesLeft - bytesLeft;
    const elapsedMs = now - first.at;
    return elapsedMs < MIN_MS || copied <= 0 ? null : bytesLeft / copied * elapsedMs;
  }
}
