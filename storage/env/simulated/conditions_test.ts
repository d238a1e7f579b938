/**
 * Tests which connections each kind of partition cuts, when a disk is full, and the timetables of faults.
 *
 * @module
 */

import { assert, assertEquals } from "../../util/testing/assert.ts";
import { cutsOf, diskCapacity } from "./conditions.ts";
import { type Fault, FAULT_KINDS, FAULTS, MEMBERSHIP } from "./faults.ts";
import { SimulatedRandom } from "./random.ts";
import { drawFaults } from "./timetable.ts";

const MACHINES = ["a", "b", "c", "d", "e"];

function fault(kind: Fault["kind"], nodes: readonly number[], more: Partial<Fault> = {}): Fault {
  return { kind, atMs: 0, lastsMs: 1, nodes, amount: 0, draw: 0, ...more };
}

function cuts(fault: Fault): string[] {
  return cutsOf(fault, MACHINES, ["guest"]).map(([from, to]) => from + to).sort();
}

Deno.test("a one-way partition drops either a node's outgoing or its incoming traffic, optionally including client traffic", () => {
  assertEquals(cuts(fault("one-way-partition", [0])), ["ab", "ac", "ad", "ae"]);
  assertEquals(cuts(fault("one-way-partition", [0], { draw: 1 })), ["ba", "ca", "da", "ea"]);
  assertEquals(cuts(fault("one-way-partition", [0], { amount: 1 })), ["ab", "ac", "ad", "ae", "aguest"]);
});

Deno.test("two-way and majority partitions cut both directions between two sides, but nothing inside them", () => {
  assertEquals(cuts(fault("two-way-partition", [4])), ["ae", "be", "ce", "de", "ea", "eb", "ec", "ed"]);
  const halves = cuts(fault("majority-partition", [0, 1]));
  assertEquals(halves.length, 12);
  assert(!halves.includes("ab") && !halves.includes("cd"));
});

Deno.test("a ring partition lets each node reach only its two neighbours; a bridge lets one node reach both halves", () => {
  const ring = cuts(fault("ring-partition", []));
  assertEquals(ring, ["ac", "ad", "bd", "be", "ca", "ce", "da", "db", "eb", "ec"]);
  const bridge = cuts(fault("bridge-partition", [0, 1]));
  assert(["ac", "ca", "bc", "cb", "cd", "dc"].every((way) => !bridge.includes(way)));
  assertEquals(bridge, ["ad", "ae", "bd", "be", "da", "db", "ea", "eb"]);
});

Deno.test("a simulated full disk does not gain capacity while the fault lasts", () => {
  const full = [fault("no-space", [0], { amount: 10 })];
  const at = (usedBytes: number, capacityBytes: number) => diskCapacity(full, usedBytes, capacityBytes);
  assertEquals(at(100, Infinity), 110);
  assertEquals(at(105, 110), 110);
  assertEquals(diskCapacity([], 105, 110), Infinity);
});

Deno.test("a random list of faults has at least three kinds of faults, and lets at most one node lose data", () => {
  const seen = new Set<string>();
  for (let seed = 0; seed < 200; seed++) {
    const faults = drawFaults(new SimulatedRandom(`test/${seed}`), { nodes: 5, forMs: 30_000 });
    const losers = new Set<number>();
    for (const { kind, nodes, amount, lastsMs, atMs } of faults) {
      seen.add(kind);
      const { amount: [low, high], lastsMs: [shortest, longest], loses } = FAULTS[kind];
      assert(low <= amount && amount <= high && shortest <= lastsMs && lastsMs <= longest);
      assert(0 <= atMs && atMs < 30_000 && nodes.every((node) => node < 5));
      if (loses) nodes.forEach((node) => losers.add(node));
    }
    assert(losers.size <= 1 && new Set(faults.map(({ kind }) => kind)).size >= 3);
    assertEquals(faults.map(({ atMs }) => atMs), faults.map(({ atMs }) => atMs).sort((a, b) => a - b));
  }
  assertEquals([...seen].sort(), FAULT_KINDS.filter((kind) => !MEMBERSHIP.has(kind)).sort());
});
