import type { Cluster } from "./cluster.ts";
import type { Machine } from "./machine.ts";

/** Nodes in these states serve requests. In a cluster with fewer than N members, each node is `under-replicated`. */
const SERVES: ReadonlySet<string> = new Set(["serving", "under-replicated"]);
const POLL_MS = 250;
/** If a node has changed its address, the test cluster waits this long, and then restarts every node that is stuck. */
const SEARCH_MS = 15_000;

/** After faults, waits until all members serve again, and restarts those that cannot recover by themselves. */
export class Recovery {
  constructor(
    readonly cluster: Cluster,
    readonly machines: readonly Machine[],
    readonly restart: (index: number) => Promise<void>,
  ) {}

  /**
   * Resolves when every member serves and is connected to all others. If that takes more than `limitMs`, rejects with
   * the state of each node, unless the only nodes that do not serve are still trying to join.
   */
  async untilServing(limitMs: number): Promise<void> {
    for (let waitedMs = 0;; waitedMs += POLL_MS) {
      const states = await this.restartPoisoned();
      const late = [...states].filter(([, state]) => !SERVES.has(state));
      if (late.length === 0) return;
      if (waitedMs === SEARCH_MS && this.machines.some(({ moves }) => moves > 0)) {
        for (const [index] of late) await this.restart(index);
      }
      if (waitedMs >= limitMs) {
        if (await this.#areStillJoining(late)) return;
        throw new Error(`some nodes do not serve requests: ${[...states.values()].join(", ")}`);
      }
      await this.cluster.sleep(POLL_MS);
    }
  }

  /**
   * Restart the nodes whose store refuses all writes after a failed sync. Returns the state of each running node by its
   * index, or the reason why the node does not answer.
   */
  async restartPoisoned(): Promise<ReadonlyMap<number, string>> {
    const running = [...this.machines.keys()].filter((index) => this.machines[index]!.node);
    const states = new Map(
      await Promise.all(running.map(async (index) => [index, await this.#stateOf(index)] as const)),
    );
    for (const [index, state] of states) if (state.startsWith("poisoned")) await this.restart(index);
    return states;
  }

  /** Whether all nodes in `late`, which do not serve yet, are still trying to join the cluster. */
  async #areStillJoining(late: readonly (readonly [index: number, state: string])[]): Promise<boolean> {
    const serving = this.machines.findIndex(({ node }, index) =>
      node && late.every(([other]) => other !== index)
    );
    if (serving < 0) return false;
    await using client = await this.cluster.connect({ to: [serving] });
    const { members } = await client.admin("clusterState", {});
    return late.every(([index, state]) =>
      state === "joining" && members.every(({ address }) => address !== this.machines[index]!.address)
    );
  }

  async #stateOf(index: number): Promise<string> {
    try {
      await using client = await this.cluster.connect({ to: [index] });
      const { state, members, connections } = await client.admin("status", {});
      const isConnected = connections.peers === members - 1;
      return SERVES.has(state) && !isConnected ? "not connected to all members yet" : state;
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }
}
