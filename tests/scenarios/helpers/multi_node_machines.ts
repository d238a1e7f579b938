/**
 * Simulates machines that each run several nodes and form one zone, as `cli/docs/operate/several-nodes.md` describes.
 */

import type { OperatorProtocol } from "../../../actors/messages/operator_protocol.ts";
import type { BudgetSettings } from "../../../actors/runtime/budget.ts";
import type { Body } from "../../../actors/runtime/messages.ts";
import type { NodeOptions } from "../../../net/server/node.ts";
import type { SimulatedVolume } from "../../../storage/env/simulated/volume.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { indexOf, nodeName, type Stage } from "./stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { isAtRest } from "./membership_under_load.ts";

const CALL = { timeoutMs: 60_000 };

type ChangeKind = "join" | "replace" | "leave" | "forceRemove" | "rebalance" | "cancel" | "changeUser";

interface MachinesOptions {
  readonly layout: string;
  /** How many nodes are members at first. Default: all. */
  readonly founders?: number;
  readonly node?: NodeOptions;
  /** Default: {@link onStageWithPast}. */
  readonly onStage?: typeof onStageWithPast;
}

/** The nodes of a cluster, with one letter each that names the node's machine: `aab` is three nodes on two machines. */
export class Machines {
  /** Runs `play` in a cluster whose founders were started at once. */
  static play(
    { layout, founders = layout.length, node = {}, onStage = onStageWithPast }: MachinesOptions,
    play: (stage: Stage, machines: Machines) => Promise<void>,
  ): Promise<void> {
    const hosts = [...layout];
    return onStage({ nodes: founders, machines: hosts.length, hosts, zones: hosts, node }, async (stage) => {
      await stage.sleep(2_000);
      await play(stage, new Machines(stage, layout));
    });
  }

  constructor(readonly stage: Stage, readonly layout: string) {}

  /** The indexes of the nodes that run. */
  get running(): number[] {
    return this.stage.cluster.addresses.map(indexOf);
  }

  /** The indexes of the nodes on these machines. */
  on(names: string): number[] {
    return [...this.layout].flatMap((name, index) => names.includes(name) ? [index] : []);
  }

  /** The indexes of the nodes on all other machines. */
  notOn(names: string): number[] {
    return [...this.layout].flatMap((name, index) => names.includes(name) ? [] : [index]);
  }

  /** The disk that the nodes of a machine share. It has no limit until a scenario sets its `sizeBytes`. */
  disk(name: string): SimulatedVolume {
    return this.stage.world.disk(nodeName(this.layout.indexOf(name))).volume;
  }

  idsOf(indexes: readonly number[]): string[] {
    return indexes.map((index) => this.stage.cluster.node(index).id);
  }

  /** Starts a node. It joins by itself if its address is free. */
  async start(index: number, options: NodeOptions = {}): Promise<void> {
    await this.stage.cluster.start(index, { seeds: this.stage.cluster.addresses.slice(0, 3), ...options });
  }

  /** Starts nodes with the setting `staged`, and waits until they are members. */
  async addStaged(...indexes: number[]): Promise<void> {
    await Promise.all(indexes.map((index) => this.start(index, { staged: true })));
    await this.untilAtRest(this.running.length);
  }

  /** Destroys nodes with their disks, and waits until the first running node has noticed. Returns their ids. */
  async lose(...indexes: number[]): Promise<string[]> {
    const { cluster, world, until } = this.stage, ids = this.idsOf(indexes);
    for (const index of indexes) {
      cluster.kill(index, { power: true });
      world.disk(nodeName(index)).wipe();
    }
    await using client = await cluster.connect({ to: this.running.slice(0, 1) });
    await until(async () => {
      const { members } = await client.admin("clusterState", {});
      return members.every(({ id, liveness }) => !ids.includes(id) || liveness === "down");
    });
    return ids;
  }

  /** Asks a node for a change. Returns `ok`, or the code and the message of the refusal. */
  async ask<K extends ChangeKind>(kind: K, body: Body<OperatorProtocol, K>, index = 0): Promise<string> {
    await using client = await this.stage.cluster.connect({ to: [index] });
    const outcome = await client.admin<ChangeKind>(kind, body, CALL);
    return outcome.ok ? "ok" : `${outcome.code}: ${outcome.message}`;
  }

  /** Asks for a change, again and again while it has to wait for its turn. */
  async succeed<K extends ChangeKind>(kind: K, body: Body<OperatorProtocol, K>, index = 0): Promise<void> {
    let outcome = await this.ask(kind, body, index);
    for (let tries = 0; tries < 10 && outcome.startsWith("change-under-way"); tries++) {
      outcome = await this.ask(kind, body, index);
    }
    assertEquals(outcome, "ok");
  }

  /** Lets the empty node `index` replace a member. */
  replace(old: string, index: number): Promise<void> {
    return this.succeed("replace", { known: this.stage.cluster.node(0).address, old }, index);
  }

  async setBudget(set: BudgetSettings, ...indexes: number[]): Promise<void> {
    for (const index of indexes) {
      await using client = await this.stage.cluster.connect({ to: [index] });
      await client.admin("background", { set });
    }
  }

  /** Waits until all running nodes agree that the cluster has this many members, and that nothing moves. */
  async untilAtRest(members: number): Promise<void> {
    const { cluster, sleep } = this.stage;
    for (const index of this.running) {
      if (!this.running.includes(index)) continue; // it has left meanwhile
      await using client = await cluster.connect({ to: [index] });
      for (let tries = 0; !await isAtRest(client, members); tries++) {
        assert(tries < 240, `node ${index} is not at rest with ${members} members`);
        await sleep(500);
      }
      await this.stage.until(() => this.running.length <= members);
    }
  }
}
