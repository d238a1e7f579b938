/**
 * Runs a cluster of real processes while clients add and remove elements. For a minute nodes are cut off, paused or
 * killed again and again. Then every element is looked for.
 *
 * Unlike the simulator, this tests real sockets, real signals (SIGSTOP, SIGKILL) and real time. It does not test
 * power cuts.
 */

import { Fleet, type NodeNumber } from "../real_processes/helpers/fleet.ts";
import { sleep } from "../real_processes/helpers/harness.ts";
import { FATES, type Fates } from "./elements.ts";
import { SetClients } from "./set_clients.ts";

/** Kinds of faults. In each run one of them happens again and again. */
export const SET_FAULTS = ["one", "majority", "ring", "one-way", "pause", "kill"] as const;
/** One of {@link SET_FAULTS}. */
export type SetFault = typeof SET_FAULTS[number];

/** Options of a run. */
export interface SetRun {
  /** The kind of fault. */
  readonly fault: SetFault;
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
  readonly faults: number;
}

const CLIENTS_PER_NODE = 2;
/** Duration of a fault. The pause before each fault is half as long. */
const FAULT_MS = 6_000;

/** Run a cluster once, and count what became of the elements. */
export async function setRun(run: SetRun): Promise<SetOutcome> {
  const { nodes, seconds, quorum } = run;
  await using fleet = await Fleet.start({ nodes, flags: run.flags, isSecured: true, hasWires: true });
  const complete = () => fleet.whole(({ store }) => store.incomplete === 0);
  await complete();
  const clients = new SetClients(
    Array.from({ length: nodes * CLIENTS_PER_NODE }, (_, i) => fleet.address(i % nodes)),
    fleet.security.login,
    quorum,
  );
  let faults = 0;
  const injectFault = async (phase: (ms: number) => Promise<void>) => {
    await phase(FAULT_MS / 2);
    await befall(fleet, run.fault, faults++);
    await phase(FAULT_MS);
    await heal(fleet);
  };
  if (run.requests !== undefined) {
    const enough = run.requests;
    await injectFault(() => clients.progress(enough));
    await clients.progress(enough);
  } else {
    for (const end = performance.now() + seconds * 1000; performance.now() < end;) {
      await injectFault(sleep);
    }
  }
  await clients.stop();
  await complete();
  const { requests } = clients;
  return { fates: await clients.fates(fleet.addresses(), Math.min(3, nodes)), requests, faults };
}

/** Add up the results of several runs. */
export function sumFates(all: readonly Fates[]): Fates {
  const sum = Object.fromEntries(FATES.map((fate) => [fate, 0])) as Record<keyof Fates, number>;
  for (const fates of all) for (const fate of FATES) sum[fate] += fates[fate];
  return sum;
}

/** Begin a fault. `round` decides which nodes it hits. */
async function befall(fleet: Fleet, fault: SetFault, round: number): Promise<void> {
  const places = [...fleet.servers.keys()];
  const wires = fleet.wires!;
  const victim = round % places.length;
  const apart = (some: readonly NodeNumber[]) => {
    for (const a of some) {
      for (const b of places.filter((place) => !some.includes(place))) {
        wires.cut(a, b);
        wires.cut(b, a);
      }
    }
  };
  switch (fault) {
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
            wires.cut(a, b);
          }
        }
      }
      return;
    case "one-way":
      return places.filter((place) => place !== victim).forEach((place) => wires.cut(victim, place));
    case "pause":
      return fleet.servers[victim]!.signal("SIGSTOP");
    case "kill":
      return await fleet.kill(victim);
  }
}

/** End all faults. */
async function heal(fleet: Fleet): Promise<void> {
  fleet.wires!.heal();
  for (const [place, server] of fleet.servers.entries()) {
    if (server.alive) server.signal("SIGCONT");
    else await fleet.boot(place);
  }
}
