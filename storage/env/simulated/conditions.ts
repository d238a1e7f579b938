/**
 * Computes the settings of all simulated links, disks, sockets and clocks from the active faults. If several active
 * faults have the same kind, only the first takes effect. The exception is network partitions, which all take effect.
 */

import { DiskFaults } from "./disk.ts";
import type { Fault, FaultKind } from "./faults.ts";
import { LinkFaults } from "./links.ts";
import type { SocketFaults } from "./network.ts";

export type Way = readonly [from: string, to: string];

/** The strength, such as a probability or a delay in ms, of the first fault of this kind; 0 if there is none. */
export function amountOf(faults: readonly Fault[], kind: FaultKind): number {
  return faults.find((fault) => fault.kind === kind)?.amount ?? 0;
}

export function linkFaults(active: readonly Fault[]): LinkFaults {
  const slowMs = amountOf(active, "message-delay");
  return {
    ...new LinkFaults(),
    lossRate: amountOf(active, "message-loss"),
    duplicateRate: amountOf(active, "message-duplication"),
    reorderRate: amountOf(active, "message-reordering"),
    resetRate: amountOf(active, "connection-reset"),
    natTimeoutMs: amountOf(active, "nat-timeout"),
    slowMs,
    slowRate: slowMs > 0 ? 0.1 : 0,
  };
}

/**
 * Compute the capacity of a host's disk from its active faults, `own`. A `no-space` fault lowers it from
 * `capacityBytes` to a little above `usedBytes`. The fault never raises the capacity. Without such a fault,
 * the result is Infinity.
 */
export function diskCapacity(own: readonly Fault[], usedBytes: number, capacityBytes: number): number {
  const isFull = own.some(({ kind }) => kind === "no-space");
  return isFull ? Math.min(capacityBytes, usedBytes + amountOf(own, "no-space")) : Infinity;
}

/** Compute a simulated disk's settings from its active faults, `own`. */
export function diskFaults(own: readonly Fault[]): DiskFaults {
  const healthy = new DiskFaults();
  const slowMs = amountOf(own, "slow-disk");
  const outage = own.find(({ kind }) => kind === "volume-outage");
  return {
    ...healthy,
    exhaustedRate: amountOf(own, "no-descriptor"),
    syncErrorRate: amountOf(own, "sync-error"),
    writeErrorRate: amountOf(own, "write-error"),
    shortWriteRate: amountOf(own, "short-write"),
    readErrorRate: outage ? Math.min(1, outage.amount) : amountOf(own, "read-error"),
    cachedShare: outage ? outage.draw % 4 / 4 : 0,
    bitFlipRate: amountOf(own, "bit-flip"),
    misdirectedReadRate: amountOf(own, "misdirected-read"),
    misdirectedWriteRate: amountOf(own, "misdirected-write"),
    syncMinMs: slowMs > 0 ? slowMs / 2 : healthy.syncMinMs,
    syncMaxMs: slowMs > 0 ? slowMs : healthy.syncMaxMs,
    capacityBytes: Infinity,
  };
}

export function socketFaults(own: readonly Fault[]): SocketFaults {
  return { exhaustedRate: amountOf(own, "no-descriptor"), scanRate: amountOf(own, "reset-before-accept") };
}

export function clockFaults(own: readonly Fault[]): { readonly skewMs: number; readonly rate: number } {
  const skewMs = amountOf(own, "clock-jump") + amountOf(own, "clock-skew");
  return { skewMs, rate: amountOf(own, "clock-drift") || 1 };
}

/** The links that a fault cuts. Empty if it is not a network partition. */
export function cutsOf(
  { kind, nodes, amount, draw }: Fault,
  machines: readonly string[],
  clients: readonly string[],
): Way[] {
  const own = machines.filter((_, index) => nodes.includes(index));
  const others = machines.filter((_, index) => !nodes.includes(index));
  const all = amount < 0.5 ? others : [...others, ...clients];
  switch (kind) {
    case "one-way-partition":
      return draw % 2 === 0 ? between(own, all) : between(all, own);
    case "two-way-partition":
      return [...between(own, all), ...between(all, own)];
    case "majority-partition":
      return [...between(own, others), ...between(others, own)];
    case "bridge-partition": {
      const rest = others.slice(1); // the first machine in `others` still reaches both sides
      return [...between(own, rest), ...between(rest, own)];
    }
    case "ring-partition":
      return between(machines, machines).filter(([a, b]) => {
        const gap = Math.abs(machines.indexOf(a) - machines.indexOf(b));
        return Math.min(gap, machines.length - gap) > 1;
      });
    default:
      return [];
  }
}

function between(from: readonly string[], to: readonly string[]): Way[] {
  return from.flatMap((a) => to.filter((b) => b !== a).map((b): Way => [a, b]));
}
