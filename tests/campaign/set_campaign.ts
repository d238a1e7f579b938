/**
 * Runs a cluster of real processes while clients add and remove elements. For a minute nodes are cut off, paused or
 * killed again and again. Then every element is looked for.
 *
 * Unlike the simulator, this tests real sockets, real signals (SIGSTOP, SIGKILL) and real time. It does not test
 * power cuts.
 */

import { Client } from "../../mod.ts";
import { freePorts, joined, Scratch, ServerProcess, sleep, until } from "../outside/harness.ts";
import { FATES, type Fates } from "./elements.ts";
import { SetClients } from "./set_clients.ts";
import { type WireEnd, Wires } from "./wires.ts";

/** Kinds of faults. In each run one of them happens again and again. */
export const TROUBLES = ["one", "majority", "ring", "one-way", "pause", "kill"] as const;
/** One of {@link TROUBLES}. */
export type SetTrouble = typeof TROUBLES[number];

/** Options of a run. */
export interface SetRun {
  /** The kind of fault. */
  readonly trouble: SetTrouble;
  /** Number of nodes. */
  readonly nodes: number;
  /** How long the clients work, in seconds. */
  readonly seconds: number;
  /** If set, there is one fault only, and each phase ends when this many more requests were answered. */
  readonly requests?: number;
  /** More flags for every node. */
  readonly flags: readonly string[];
  /** Quorums of each request. Default: those of the cluster. */
  readonly quorum: { readonly r?: number; readonly w?: number };
}

/** The result of a run. */
export interface SetOutcome {
  /** What became of the elements. */
  readonly fates: Fates;
  /** Number of requests that were answered, and that failed. */
  readonly requests: { readonly done: number; readonly failed: number };
  /** Number of faults. */
  readonly troubles: number;
}

const CLIENTS_PER_NODE = 2;
/** Duration of a fault. The pause before each fault is half as long. */
const TROUBLE_MS = 6_000;

/** Run a cluster once, and count what became of the elements. */
export async function setRun(run: SetRun): Promise<SetOutcome> {
  const { nodes, seconds, quorum } = run;
  await using cluster = await Wired.start(run);
  const clients = new SetClients(
    Array.from({ length: nodes * CLIENTS_PER_NODE }, (_, i) => cluster.doors[i % nodes]!),
    quorum,
  );
  let troubles = 0;
  const trouble = async (phase: (ms: number) => Promise<void>) => {
    await phase(TROUBLE_MS / 2);
    await cluster.befall(run.trouble, troubles++);
    await phase(TROUBLE_MS);
    await cluster.heal();
  };
  if (run.requests !== undefined) {
    const enough = run.requests;
    await trouble(() => clients.progress(enough));
    await clients.progress(enough);
  } else for (const end = performance.now() + seconds * 1000; performance.now() < end;) await trouble(sleep);
  await clients.stop();
  await cluster.whole();
  const { requests } = clients;
  return { fates: await clients.fates(cluster.doors, Math.min(3, nodes)), requests, troubles };
}

/** Add up the results of several runs. */
export function sumFates(all: readonly Fates[]): Fates {
  const sum = Object.fromEntries(FATES.map((fate) => [fate, 0])) as Record<keyof Fates, number>;
  for (const fates of all) for (const fate of FATES) sum[fate] += fates[fate];
  return sum;
}

/** A cluster whose connections can be cut. */
class Wired implements AsyncDisposable {
  /** The addresses at which clients reach the nodes. */
  readonly doors: readonly string[];
  readonly #servers: ServerProcess[] = [];
  readonly #ports: readonly number[];
  readonly #wires: Wires;
  readonly #scratch = new Scratch();
  readonly #run: SetRun;

  private constructor(run: SetRun) {
    this.#run = run;
    this.#ports = freePorts(run.nodes);
    this.doors = this.#ports.map((port) => `127.0.0.1:${port}`);
    this.#wires = new Wires(this.#ports);
  }

  static async start(run: SetRun): Promise<Wired> {
    const cluster = new Wired(run);
    try {
      await Promise.all(cluster.doors.map((_, place) => cluster.#restart(place)));
      for (const door of cluster.doors.slice(1)) {
        await using client = await Client.connect(door);
        await joined(client, cluster.#wires.addresses[0]!);
      }
      await cluster.whole();
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  async #restart(place: WireEnd): Promise<void> {
    const where = ["--port", String(this.#ports[place]), "--advertise", this.#wires.addresses[place]!];
    const store = ["--storage-path", `${this.#scratch.path}/n${place}`];
    const server = new ServerProcess([...where, ...store, ...this.#run.flags]);
    this.#servers[place] = server;
    await server.serving();
  }

  /** Begin a fault. `round` decides which nodes it hits. */
  async befall(trouble: SetTrouble, round: number): Promise<void> {
    const places = this.doors.map((_, place) => place);
    const victim = round % places.length;
    const apart = (some: readonly WireEnd[]) => {
      for (const a of some) {
        for (const b of places.filter((place) => !some.includes(place))) {
          this.#wires.cut(a, b);
          this.#wires.cut(b, a);
        }
      }
    };
    switch (trouble) {
      case "one":
        return apart([victim]);
      case "majority":
        return apart(
          places.map((place) => (place + round) % places.length).slice(0, Math.floor(places.length / 2)),
        );
      case "ring": // each node reaches only its neighbours
        for (const a of places) {
          for (const b of places) {
            const distance = Math.min(
              (a - b + places.length) % places.length,
              (b - a + places.length) % places.length,
            );
            if (distance > 1 || places.length < 4 && a === victim && b === (a + 1) % places.length) {
              this.#wires.cut(a, b);
            }
          }
        }
        return;
      case "one-way":
        return places.filter((place) => place !== victim).forEach((place) => this.#wires.cut(victim, place));
      case "pause":
        return this.#servers[victim]!.signal("SIGSTOP");
      case "kill":
        return await this.#servers[victim]!.kill();
    }
  }

  /** End all faults. */
  async heal(): Promise<void> {
    this.#wires.heal();
    for (const [place, server] of this.#servers.entries()) {
      if (server.alive) server.signal("SIGCONT");
      else await this.#restart(place);
    }
  }

  /** Resolves when every node sees all nodes alive, and has no incomplete partition. */
  async whole(): Promise<void> {
    await until("nodes that agree that all live and are whole", async () => {
      const views = await Promise.all(this.doors.map(async (door) => {
        await using client = await Client.connect(door);
        const [{ members }, { store }] = [
          await client.admin("clusterState", {}),
          await client.admin("status", {}),
        ];
        const alive = members.filter(({ liveness }) => liveness === "alive").length;
        return alive === this.doors.length && store.incomplete === 0;
      }));
      return views.every(Boolean);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.#servers) {
      server.signal("SIGCONT");
      await server.kill();
    }
    this.#wires[Symbol.dispose]();
    this.#scratch[Symbol.dispose]();
  }
}
