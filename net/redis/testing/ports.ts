/** Redis ports whose clients must log in, without the other actors of their nodes. They run in a simulation. */

import type { Logins } from "../../../actors/admin/access.ts";
import { Admission } from "../../../actors/kv/admission.ts";
import { RequestMetrics } from "../../../actors/kv/request_metrics.ts";
import type { NodeDirectory, NodeSystem } from "../../../actors/messages/directory.ts";
import { MIN_HEDGE_MS } from "../../../actors/calls/timeouts.ts";
import type { Envelope } from "../../../actors/runtime/messages.ts";
import { ActorSystem } from "../../../actors/runtime/system.ts";
import { type LogLine, Simulation } from "../../../storage/env/simulated/simulation.ts";
import { addressOf, idOf, ringOf } from "../../testing/harness.ts";
import { redisPort } from "../redis_port.ts";
import { RedisClient } from "./redis_client.ts";
import { PORT } from "./simulated.ts";
import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";

/** The nodes have the numbers from 1 on. */
export class BarePorts {
  /** The log of all nodes. */
  readonly logged: LogLine[] = [];
  readonly simulation = new Simulation({ seed: 1, onLog: (line) => this.logged.push(line) });
  /** All messages that the nodes have sent to each other. */
  readonly sent: Envelope[] = [];
  /** Returns after how many milliseconds each copy of a message arrives. */
  delaysOf: (envelope: Envelope) => readonly number[] = () => [1];
  /** The nodes that count as not answering. These nodes have no coordinator that would find it out. */
  readonly silent = new Set<string>();
  /** All nodes share these metrics. */
  readonly metrics = new RequestMetrics();
  readonly #systems = new Map<string, NodeSystem>();
  readonly #ring;

  constructor(count: number, readonly access: Logins) {
    this.#ring = ringOf(count);
  }

  /** Start a node, or start it again. */
  async start(number: number, { hasPort = true } = {}): Promise<void> {
    const node = idOf(number);
    const environment = this.simulation.environment(`n${number}`);
    const about = { clusterId: "", refusing: null, members: [] };
    const port = redisPort({
      endpoint: { host: "127.0.0.1", port: PORT },
      network: environment.network,
      node,
      version: "1",
      sync: "always",
      isPersistent: true,
      ring: () => this.#ring,
      address: addressOf(number),
      peers: {
        answers: (peer) => !this.silent.has(peer),
        cutOffs: { count: 0, wasCutOffSince: () => false, wasDelayedByCutOff: () => false },
        hedgeMs: () => MIN_HEDGE_MS,
        leaderPriorityOf: () => ({}),
      },
      hasUsers: true,
      access: this.access,
      sealKeys: () => [],
      metrics: this.metrics,
      admission: new Admission(environment.clock),
      memory: new MemoryBudget(environment.clock),
      wallMs: () => 0,
      about: () => about,
      isReady: () => true,
      memoryBytes: () => 0,
      estimateKeys: () => Promise.resolve(null),
    });
    // A deadline means nothing on the clock of another node.
    const send = ({ deadline: _, ...envelope }: Envelope) => {
      this.sent.push(envelope);
      for (const delayMs of this.delaysOf(envelope)) {
        environment.clock.after(delayMs, () => this.#systems.get(envelope.to.node)?.deliver(envelope));
      }
      return true;
    };
    await this.#systems.get(node)?.stop();
    const system = new ActorSystem<NodeDirectory>({ node, environment, transport: { send } });
    this.#systems.set(node, system);
    const intensity = { restarts: 1, withinMs: 1_000 };
    await system.start({ name: "node", strategy: "one-for-one", intensity, children: hasPort ? [port] : [] });
  }

  connect(number: number): Promise<RedisClient> {
    return RedisClient.connect(this.simulation.environment("c").network, { host: `n${number}`, port: PORT });
  }
}
