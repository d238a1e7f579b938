/** Runs workloads on a cluster: writes keys, sends requests for them, and removes the keys. */

import type { Environment } from "../../storage/env/environment.ts";
import { formatAddress } from "../../storage/env/address.ts";
import { type Context, EXIT } from "../common/command.ts";
import { inOrder } from "../common/in_order.ts";
import { connectTo, isRequestFailure } from "../common/node_client.ts";
import { Progress } from "../common/progress.ts";
import { WorkloadRecords } from "./workload_records.ts";
import { type BenchReport, type Measured, summarize } from "./report.ts";
import { Streams } from "./streams.ts";
import { type BenchContext, createSender, type Letter, WORKLOADS } from "./workloads.ts";

/** Each workload runs for this long before it is measured, so that connections are open and caches are filled. */
const WARM_UP_MS = 1_000;
const TICK_MS = 200;

/** The flags of `denamo bench`. */
interface Options {
  readonly host: string;
  readonly port: number;
  readonly workloads: readonly Letter[];
  readonly seconds: number;
  readonly rate: number | undefined;
  readonly concurrency: number;
  readonly keys: number;
  readonly "value-bytes": number;
  readonly keep: boolean;
}

export class Benchmark {
  readonly #records: WorkloadRecords;
  readonly #progress: Progress;
  readonly #stopped = Promise.withResolvers<void>();
  #isStopped = false;

  constructor(readonly options: Options, readonly context: Context, readonly environment: Environment) {
    const { clock, random } = environment;
    const prefix = `denamo-bench-${random.bytes(4).toHex()}-`;
    this.#records = new WorkloadRecords(prefix, options["value-bytes"], random);
    this.#progress = new Progress(context.terminal, () => clock.now());
  }

  /** End the measurement early. A second call ends the process at once. */
  stop(): void {
    const { terminal } = this.context;
    if (this.#isStopped) {
      terminal.err(
        `\ndenamo bench: aborted; keys that begin with ${this.#records.prefix} were not removed\n`,
      );
      terminal.exit(EXIT.failed);
    }
    this.#isStopped = true;
    this.#stopped.resolve();
  }

  async run(): Promise<BenchReport> {
    const { workloads, keep, keys, concurrency, rate = null, "value-bytes": valueBytes } = this.options;
    await using connections = new AsyncDisposableStack();
    const stage = await this.#connect(connections);
    // Test the user's write permission with a harmless delete, so that the benchmark fails before it writes data.
    await stage.client.delete(this.#records.key(0));
    const measured: Measured[] = [];
    let left = 0;
    try {
      const write = () => stage.client.put(this.#records.add(), this.#records.value());
      await this.#each(keys, "written", async () => {
        if (!this.#isStopped) await write();
      });
      for (const workload of workloads) {
        if (!this.#isStopped) measured.push(await this.#measure(workload, stage));
      }
    } finally {
      if (!keep) left = await this.#remove(stage);
    }
    const kept = keep || left > 0 ? this.#records.prefix : null;
    return { keys, valueBytes, concurrency, rate, kept, left, workloads: measured };
  }

  /** Connect to all members. They are disconnected when `connections` is disposed of. */
  async #connect(connections: AsyncDisposableStack): Promise<BenchContext> {
    const first = connections.use(await connectTo(this.options, this.context));
    const { members, owners } = await first.admin("ring", {});
    const addresses = [...new Set([formatAddress(this.options), ...members.map(({ address }) => address)])];
    const each = await Promise.all(
      addresses.map((address) =>
        this.context.connect(address, { clusterId: first.clusterId }).catch((error) => {
          if (!isRequestFailure(error)) throw error;
          return null; // the member is down, or a node of another cluster has its address
        })
      ),
    );
    return {
      client: connections.use(await this.context.connect(addresses, { clusterId: first.clusterId })),
      members: each.filter((client) => client !== null).map((client) => connections.use(client)),
      partitions: owners.length,
      records: this.#records,
      random: this.environment.random,
      concurrency: this.options.concurrency,
    };
  }

  async #measure(workload: Letter, stage: BenchContext): Promise<Measured> {
    const { seconds, rate = null } = this.options;
    const streams = new Streams(this.environment.clock, rate);
    const send = createSender(WORKLOADS[workload], stage);
    for (let stream = 0; stream < stage.concurrency; stream++) streams.add(send);
    await this.#pause(WARM_UP_MS);
    streams.take();
    const beganAt = this.environment.clock.now();
    const elapsed = () => (this.environment.clock.now() - beganAt) / 1000;
    while (elapsed() < seconds && !this.#isStopped) {
      await this.#pause(Math.min(TICK_MS, 1000 * (seconds - elapsed())));
      const { perSecond, requests } = summarize(workload, streams.outcomes, elapsed(), 0);
      const slowest = Math.max(0, ...Object.values(requests).map(({ p99Ms }) => p99Ms));
      const text = `${Math.round(perSecond).toLocaleString("en")} requests/s, p99 ${slowest.toFixed(1)} ms`;
      this.#progress.show(elapsed() / seconds, `${WORKLOADS[workload].name}: ${text}`);
    }
    const measured = summarize(workload, streams.take(), elapsed(), streams.overdue);
    await streams.stop();
    this.#progress.clear();
    return measured;
  }

  /** Wait for `ms`, or until the user ends the measurement. */
  async #pause(ms: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.environment.clock.after(ms, resolve);
    await Promise.race([promise, this.#stopped.promise]);
    timer.cancel();
  }

  /**
   * Delete all keys, but give up after `concurrency` failures, because the cluster is then probably down.
   * Returns how many keys are left.
   */
  async #remove({ client, records, concurrency }: BenchContext): Promise<number> {
    let [left, failures] = [0, 0];
    await this.#each(records.count, "removed", async (number) => {
      if (failures >= concurrency) {
        left++;
        return;
      }
      try {
        await client.delete(records.key(number));
      } catch (error) {
        if (!isRequestFailure(error)) throw error;
        left++;
        failures++;
      }
    });
    if (left > 0) {
      const what = `${left} keys that begin with ${records.prefix} could not be removed`;
      this.context.terminal.err(`denamo bench: ${what}\n`);
    }
    return left;
  }

  /** Run `task` for `count` keys, several at a time. `done` is the verb in the progress text, such as "written". */
  async #each(count: number, done: string, task: (number: number) => Promise<void>): Promise<void> {
    const whole = count.toLocaleString("en");
    let finished = 0;
    for await (const _ of inOrder(Array(count).keys(), this.options.concurrency, task)) {
      finished++;
      this.#progress.show(finished / count, `${finished.toLocaleString("en")} of ${whole} keys ${done}`);
    }
    this.#progress.clear();
  }
}
