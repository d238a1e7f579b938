/**
 * Puts load on a cluster. It runs in a process of its own, so that it does not use the time of a node. It keeps a
 * number of requests under way on a number of connections, and writes one line of JSON for each scenario to
 * standard output.
 *
 * A `put` creates a new key. A put to an existing key without its context would be concurrent with the value there,
 * and siblings would pile up. An `update` reads an existing key, and writes it back with the context of the read;
 * its latency includes both. A `set` overwrites an existing key, whatever value it has. All keys come in random order.
 */

import type { GetSuccess, PutSuccess } from "../../actors/messages/coordinator_protocol.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { Slab } from "../../storage/util/slab.ts";
import { LatencyHistogram } from "../../cli/bench/histogram.ts";
import { type Send, Streams } from "../../cli/bench/streams.ts";
import { inOrder } from "../../cli/common/in_order.ts";
import { Client } from "../../net/client/client.ts";
import type { ClientFailure } from "../../net/client/errors.ts";
import { say } from "./bench_cluster.ts";
import { scramble } from "./dataset.ts";
import { turnsOf } from "./rounds.ts";
import { describeDisturbance, type Disturbance, type Processes, Turns } from "./turns.ts";

/** A kind of request. */
export type RequestKind = "put" | "get" | "update" | "set";

/** One measurement. */
export interface Scenario {
  /** The kind of request. */
  readonly operation: RequestKind;
  /** Number of connections, spread over the nodes. */
  readonly connections: number;
  /** Requests under way on each connection. */
  readonly pipeline: number;
}

/** A cluster to measure. */
export interface Target extends Processes {
  /** `host:port` of every node. */
  readonly addresses: readonly string[];
  /** The secret of the cluster, with which connections are encrypted; empty if it has none. */
  readonly secrets: readonly string[];
}

/** The orders of a load process, as JSON in its first argument. */
export interface LoadPlan {
  /** The clusters to measure. Each scenario runs on each cluster in turn, while the others are suspended. */
  readonly targets: readonly Target[];
  /** Number of keys to write first. Gets, updates and sets choose from them. */
  readonly keys: number;
  /** Size of every value. */
  readonly valueBytes: number;
  /** How long to measure each scenario, after {@link RAMP_UP_S}. */
  readonly seconds: number;
  /** How often all scenarios are measured. */
  readonly rounds: number;
  /** What to measure, in this order. */
  readonly scenarios: readonly Scenario[];
}

/** The result of a scenario. Latencies are in milliseconds. */
export interface ScenarioResult extends Scenario {
  /** Whether connections were encrypted. */
  readonly isEncrypted: boolean;
  /** Requests answered per second. */
  readonly perSecond: number;
  /** CPU time of the nodes for each request, in microseconds. */
  readonly cpuUs: number;
  /** Median. */
  readonly p50: number;
  /** 99th percentile. */
  readonly p99: number;
  /** 99.9th percentile. */
  readonly p999: number;
  /** Requests that failed, by code. */
  readonly failed: Readonly<Record<string, number>>;
}

/** How many keys are written at the same time before the first measurement. */
const PREPARING = 200;
/** These writes reach cold nodes, and are not measured. */
const LONG_TIMEOUT = { timeoutMs: 60_000 };
/** Seconds before a measurement starts, in which connections are opened. */
const RAMP_UP_S = 1;
/** Each kind of request first runs with this load, so that V8 compiles the code of the nodes and of the client. */
const WARM_UP = { connections: 16, pipeline: 16 };
const WARM_UP_S = 6;

const KEY = new TextEncoder().encode("key-0000000000");

type Done = (outcome: GetSuccess | PutSuccess | ClientFailure) => void;

/** The keys and values of the requests. */
class Material {
  readonly value: Uint8Array;
  readonly #slab = new Slab(64 * 1024, KEY.length);
  #fresh = 0;
  #state = 0x2545f491;

  constructor(readonly plan: LoadPlan, readonly target: Target) {
    this.value = crypto.getRandomValues(new Uint8Array(plan.valueBytes));
  }

  /** A key that was not used before. */
  fresh(): Uint8Array {
    return this.#key(this.#fresh++);
  }

  /** A random key among those that were written before (Marsaglia's xorshift). */
  existing(): Uint8Array {
    this.#state ^= this.#state << 13;
    this.#state ^= this.#state >>> 17;
    this.#state ^= this.#state << 5;
    return this.#key((this.#state >>> 0) % this.plan.keys);
  }

  #key(index: number): Uint8Array {
    let n = scramble(index);
    const key = this.#slab.take(KEY.length);
    key.set(KEY);
    for (let at = key.length - 1; n > 0; n = Math.floor(n / 10)) key[at--] = 48 + n % 10;
    return key;
  }
}

/** How to send one request of each kind. */
const SEND: Readonly<Record<RequestKind, (client: Client, material: Material, done: Done) => void>> = {
  put: (client, material, done) => client.submitPut(material.fresh(), material.value, {}, done),
  get: (client, material, done) => client.submitGet(material.existing(), {}, done),
  set: (client, material, done) =>
    client.submitPut(material.existing(), material.value, { replace: true }, done),
  update(client, material, done) {
    const key = material.existing();
    client.submitGet(key, {}, (got) => {
      if (!got.ok) return done(got);
      client.submitPut(key, material.value, { context: got.context }, done);
    });
  },
};

/** Returns the function that sends one request after the other on a connection. */
function sender(operation: RequestKind, client: Client, material: Material): Send {
  return (ended) =>
    SEND[operation](client, material, (outcome) => ended(operation, outcome.ok ? null : outcome.code));
}

async function measure(scenario: Scenario, material: Material, durationS: number): Promise<ScenarioResult> {
  const { operation, connections, pipeline } = scenario;
  const clients = await connect(material.target, connections);
  const nodes = await connect(material.target, material.target.addresses.length);
  const streams = new Streams(new RealClock());
  for (const client of clients) {
    for (let stream = 0; stream < pipeline; stream++) streams.add(sender(operation, client, material));
  }
  await sleep(RAMP_UP_S);
  streams.take();
  const startedAt = performance.now();
  const cpuBefore = await cpuMs(nodes);
  await sleep(durationS);
  const { latencies = new LatencyHistogram(), failures = [] } = streams.take().get(operation) ?? {};
  const seconds = (performance.now() - startedAt) / 1000;
  const cpuAfter = await cpuMs(nodes);
  await streams.stop();
  for (const client of [...clients, ...nodes]) await client.close();
  return {
    ...scenario,
    isEncrypted: material.target.secrets.length > 0,
    perSecond: Math.round(latencies.count / seconds),
    cpuUs: (cpuAfter - cpuBefore) * 1_000 / latencies.count,
    p50: latencies.quantile(0.5),
    p99: latencies.quantile(0.99),
    p999: latencies.quantile(0.999),
    failed: Object.fromEntries(failures),
  };
}

/** CPU time that these nodes have used, in milliseconds. */
async function cpuMs(nodes: readonly Client[]): Promise<number> {
  const statuses = await Promise.all(nodes.map((node) => node.admin("status", {})));
  return statuses.reduce((sum, { process }) => sum + process!.cpuMs, 0);
}

/** Clients with one connection each, spread over the nodes. */
function connect({ addresses, secrets }: Target, connections: number): Promise<Client[]> {
  return Promise.all(
    Array.from(
      { length: connections },
      (_, index) => Client.connect(addresses[index % addresses.length]!, { secrets, discover: false }),
    ),
  );
}

/** Write every key that gets, updates and sets choose from. */
async function prepare(material: Material): Promise<void> {
  const { plan: { keys }, target: { addresses, secrets }, value } = material;
  await using client = await Client.connect(addresses, { secrets });
  const written = inOrder(
    Array(keys).keys(),
    PREPARING,
    () => client.put(material.fresh(), value, LONG_TIMEOUT),
  );
  for await (const _ of written);
}

function sleep(seconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, seconds * 1000));
}

if (import.meta.main) {
  const plan: LoadPlan = JSON.parse(Deno.args[0]!);
  const services = plan.targets.map((target) => new Material(plan, target));
  for (const material of services) await prepare(material);
  for (const operation of new Set(plan.scenarios.map(({ operation }) => operation))) {
    for (const material of services) await measure({ operation, ...WARM_UP }, material, WARM_UP_S);
  }
  using turns = new Turns(plan.targets);
  const disturbances: Disturbance[] = [];
  const takeTurn = async (scenario: Scenario, material: Material) => {
    const run = () => measure(scenario, material, plan.seconds);
    // A single cluster has no rival to suspend, so it can also be measured on systems other than Linux.
    if (plan.targets.length === 1) return await run();
    const result = await turns.take(material.target, run);
    disturbances.push(result);
    return result;
  };
  for (let round = 1; round <= plan.rounds; round++) {
    for (const scenario of plan.scenarios) {
      const results = new Map<Material, ScenarioResult>();
      for (const material of turnsOf(services, round)) {
        results.set(material, await takeTurn(scenario, material));
      }
      for (const material of services) {
        const line = `${JSON.stringify(results.get(material))}\n`;
        Deno.stdout.writeSync(new TextEncoder().encode(line));
      }
    }
  }
  if (disturbances.length > 0) say(describeDisturbance(disturbances));
}
