/** The playground's simulated cluster: real nodes, an observer for each, and a clock that advances only on request. */

import type { StoredObject } from "../../../../actors/dynamo/object/object.ts";
import { partitionOf, preferenceList, type Ring } from "../../../../actors/dynamo/ring/ring.ts";
import { Client } from "../../../../net/client/client.ts";
import { Cluster } from "../../../../net/test_cluster/cluster.ts";
import { nodeName } from "../../../../net/test_cluster/instruments/indexes.ts";
import { type Spoken, Tap } from "../../../../net/test_cluster/instruments/tap.ts";
import type { Simulation } from "../../../../storage/env/simulated/simulation.ts";
import { encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { NODES } from "./actions.ts";
import { NodeObserver } from "./observer.ts";
import type { NodeSnapshot } from "./views.ts";

/** The number of partitions, which is small so that each one is visible on the ring. */
export const PARTITIONS = 20;
/** Every message takes this long, so messages that leave together arrive together. */
export const DELAY_MS = 2;

export function majorityOf(n: number): number {
  return Math.floor(n / 2) + 1;
}

export function partitionOfKey(key: string): number {
  return partitionOf(encodeUtf8(key), PARTITIONS);
}

/** The page's name for a machine of the simulator. The machines of the shoppers keep their names. */
export function nodeOn(machine: string): string {
  return machine.replace("node", "n");
}

/** The simulator's name for the machine of a node. */
export function machineOf(node: string): string {
  return nodeName(NODES.indexOf(node));
}

export class PlaygroundWorld {
  /** Maps node ids and writer ids to the names that the page shows, such as `n1`. */
  readonly names = new Map<string, string>();
  readonly paused = new Set<string>();
  readonly cutOff = new Set<string>();
  /** Called for each message when it is sent. */
  onMessage: (spoken: Spoken) => void = () => {};
  /** Called whenever a node changes its copy of a key. */
  onStore: (node: string, key: string) => void = () => {};
  cluster!: Cluster;
  readonly #observers = NODES.map((name) =>
    new NodeObserver(name, this.names, (key) => this.onStore(name, key))
  );
  #ring!: Ring;
  #tiles: string[][] = [];

  static async start(seed: number, nodes: number, n: number): Promise<PlaygroundWorld> {
    const world = new PlaygroundWorld();
    const tap = new Tap();
    const quorum = { n, r: majorityOf(n), w: majorityOf(n) };
    world.cluster = await Cluster.inProcess({
      seed,
      nodes,
      node: { partitions: PARTITIONS, quorum, storage: { engine: "memory" } },
      // List no missed keys, so that only the paper's mechanisms repair a replica, and a visitor sees each at work.
      internals: (index) => ({ ...world.#observers[index]!.internals, tuning: { missedKeysBytes: 0 } }),
      onMessage: (unit) => tap.read(unit).forEach((spoken) => world.onMessage(spoken)),
    });
    world.#ring = world.#observers[0]!.services!.state.ring;
    Object.assign(world.simulation.network.faults, { delayMinMs: DELAY_MS, delayMaxMs: DELAY_MS });
    return world;
  }

  get simulation(): Simulation {
    return this.cluster.simulation!;
  }

  /** The newest ring that any member has known. */
  get ring(): Ring {
    for (const { services } of this.#observers) {
      const ring = services?.state.ring;
      if (ring?.clusterId === this.#ring.clusterId && ring.epoch > this.#ring.epoch) this.#ring = ring;
    }
    return this.#ring;
  }

  /**
   * The owners of each partition, in drawing order. A new owner takes the position of the owner that it replaces.
   * Preference order is not used, because a join also reorders the remaining owners, which would look as if their
   * replicas had moved.
   */
  get tiles(): readonly (readonly string[])[] {
    this.#tiles = this.ring.owners.map((_, partition) => {
      const owners = this.ownersOf(partition);
      const old = this.#tiles[partition] ?? [];
      const added = owners.filter((name) => !old.includes(name));
      return old.flatMap((name) => owners.includes(name) ? name : added.shift() ?? []).concat(added);
    });
    return this.#tiles;
  }

  get members(): string[] {
    return this.ring.members.map(({ id }) => this.names.get(id)!).sort();
  }

  /** The members, and the nodes that run but have not joined yet. */
  get nodes(): string[] {
    const { members } = this;
    const isRunning = (node: string) =>
      this.observer(node).services !== null && this.stateOf(node) !== "dead";
    return NODES.filter((node) => members.includes(node) || isRunning(node));
  }

  /** The owners of a partition, in preference order. */
  ownersOf(partition: number): string[] {
    return preferenceList(this.ring, partition).map(({ id }) => this.names.get(id)!);
  }

  /** The copies of a key on all disks, including the hints. */
  objectsOf(key: string): StoredObject[] {
    return this.nodes.flatMap((node) => {
      const observer = this.observer(node);
      return [observer.object(key), ...observer.hints(key).map(({ object }) => object)];
    }).filter((object) => object !== null);
  }

  observer(node: string): NodeObserver {
    return this.#observers[NODES.indexOf(node)]!;
  }

  memberOf(node: string): { id: string; address: string } {
    return this.observer(node).services!.state.member;
  }

  stateOf(node: string): NodeSnapshot["state"] {
    if (!this.simulation.isAlive(machineOf(node))) return "dead";
    return this.paused.has(node) ? "paused" : "up";
  }

  /** Whether a message from one node would currently reach another node and be handled there. */
  reaches(from: string, to: string): boolean {
    return this.stateOf(to) === "up" && this.cutOff.has(from) === this.cutOff.has(to);
  }

  /** Whether every running member's view of which members are reachable matches the actual state. */
  isInformed(): boolean {
    const { members } = this;
    return members.filter((node) => this.stateOf(node) === "up").every((from) => {
      const { peers } = this.observer(from).services!;
      return members.every((to) =>
        to === from || peers.answers(this.memberOf(to).id) === this.reaches(from, to)
      );
    });
  }

  /** Connects a client named `who` to one node, and runs the simulation until `use` has finished. */
  withClient<T>(who: string, node: string, use: (client: Client) => Promise<T>): Promise<T> {
    const options = { environment: this.simulation.environment(who), discover: false };
    const visit = async () => {
      await using client = await Client.connect([this.memberOf(node).address], options);
      return await use(client);
    };
    return this.simulation.complete(visit(), 120_000);
  }
}
