/** What the scenes of `deno task bench large` share: a time limit, loads, and meters. */

import type { NodeStatus } from "../../../actors/messages/operator_protocol.ts";
import type { Streams } from "../../../cli/bench/streams.ts";
import { Client } from "../../../net/client/client.ts";
import { sleep, until } from "../../real_processes/helpers/harness.ts";
import type { DelayedReads, SlowDisk } from "../../real_processes/helpers/slow_disk.ts";
import { print, progress, rounded } from "../bench_cluster.ts";
import {
  type BenchLoadOptions,
  type BenchMix,
  type BenchPort,
  nativePort,
  VerifiedLoad,
} from "../verified_load.ts";
import type { Documents } from "./documents.ts";
import { costsOf, type ProcessCosts, type SmallPageCache } from "./machine.ts";
import { RedisCaller } from "./redis_caller.ts";
import type { LargeCluster, LargeSubject } from "./subjects.ts";

/** The pause between two questions to the nodes. Their answers count in their CPU time. */
const POLL_MS = 500;

export interface StageParts {
  readonly data: Documents;
  readonly disk: SlowDisk;
  readonly cache: SmallPageCache;
  /** How long one load is measured. */
  readonly seconds: number;
  /** How long a scene may take. */
  readonly limitS: number;
  /** The limit of background work during a join; null for the default. */
  readonly maxBytesPerS: number | null;
  /** How many overwrites a node misses in an outage. */
  readonly missedWrites: number;
  /** How long a join may move data before it is abandoned. */
  readonly movingS: number;
}

/** What a store has used in a period. */
export interface PeriodCosts extends ProcessCosts, DelayedReads {
  readonly seconds: number;
}

/** One scene with one store. Disposing of it ends its loads, and throws if one of them has read a wrong value. */
export class LargeStage<S extends LargeSubject = LargeCluster> implements AsyncDisposable {
  readonly #endsAt: number;
  readonly #stack = new AsyncDisposableStack();

  constructor(readonly subject: S, readonly parts: StageParts) {
    this.#endsAt = performance.now() + 1000 * parts.limitS;
  }

  get isCutOff(): boolean {
    return performance.now() >= this.#endsAt;
  }

  /** Waits for some seconds, or until the scene is cut off. */
  wait(seconds: number): Promise<void> {
    return sleep(Math.min(1000 * seconds, Math.ceil(this.#endsAt - performance.now())));
  }

  /** Waits until nothing is left to do, or the scene is cut off. Returns how much is left. */
  async countDown(what: string, countLeft: () => Promise<number>): Promise<number> {
    for (let most = 0;; await sleep(POLL_MS)) {
      const left = await countLeft();
      if (left === 0 || this.isCutOff) return left;
      most = Math.max(most, left);
      progress.show(1 - left / most, `${what}: ${left}`);
    }
  }

  /** Returns a function that tells the costs from now on. Processes may start meanwhile, but none may end. */
  meter(): () => PeriodCosts {
    const read = () => ({
      ...costsOf(this.subject.pids),
      ...this.parts.disk.delayed(),
      seconds: performance.now() / 1000,
    });
    const before = read();
    return () => {
      const costs = read();
      for (const name of Object.keys(costs) as (keyof PeriodCosts)[]) costs[name] -= before[name];
      return costs;
    };
  }

  /** Returns callers of the Redis ports, for each node in turn. */
  redisCallers(count: number, redisPorts = this.subject.redisPorts): BenchPort[] {
    return Array.from(
      { length: count },
      (_, i) => this.#stack.use(new RedisCaller(redisPorts[i % redisPorts.length]!)),
    );
  }

  /** Opens a native client to the running nodes. */
  async connect(this: LargeStage): Promise<Client> {
    return this.#stack.use(await Client.connect(this.subject.fleet.runningAddresses));
  }

  /** Starts a load: see {@link VerifiedLoad.start}. */
  startLoad(mix: BenchMix, options: BenchLoadOptions & { readonly callers: readonly BenchPort[] }): Streams {
    const load = new VerifiedLoad(this.parts.data, options.callers[0]!);
    this.#stack.defer(() => load.assertRight());
    return this.#stack.adopt(load.start(mix, options), (streams) => streams.stop());
  }

  /** Starts 100 native calls a second, half of them writes. */
  async startLightLoad(this: LargeStage): Promise<Streams> {
    return this.startLoad("mixed", {
      callers: Array(100).fill(nativePort(await this.connect())),
      perSecond: 100,
    });
  }

  /** The status of each running node. @throws {Error} if a node does not answer within a minute */
  statuses(this: LargeStage): Promise<NodeStatus[]> {
    const { fleet } = this.subject;
    return Promise.all(
      fleet.places.map((place) => until(`the status of node ${place + 1}`, () => fleet.status(place))),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }
}

/** Prints the costs of all processes together, divided by `count`. */
export function printCosts(per: string, count: number, costs: PeriodCosts): void {
  const each = (value: number) => figure(value / count);
  const kilobytes = (sizeBytes: number) => each(sizeBytes / 1000);
  const parts = [
    `${each(1000 * costs.cpuS)} ms of CPU`,
    `${kilobytes(costs.readBytes)} kB read`,
    `${kilobytes(costs.deliveredBytes)} kB from disk, ${kilobytes(costs.writtenBytes)} to it`,
  ];
  if (costs.inPlace + costs.onOtherThreads > 0) {
    parts.push(
      `delayed reads: ${each(costs.inPlace)} in place, ${each(costs.onOtherThreads)} on other threads`,
    );
  }
  print(`    per ${per}: ${parts.join("; ")}`);
}

/** Writes a figure with three significant digits, or as a whole number. */
export function figure(value: number): string {
  if (!Number.isFinite(value)) return "-";
  return (value >= 100 ? rounded(value, 0) : Number(value.toPrecision(3))).toLocaleString("en");
}
