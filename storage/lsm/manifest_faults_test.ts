/**
 * Regression tests from `deno task campaign histories`: random histories, shrunk to the steps that matter. Each runs in
 * a simulated world with the seed that exposes its fault.
 *
 * @module
 */

import { ENGINES } from "../testing/engines.ts";
import type { HistoryOperation } from "../testing/operation.ts";
import { play } from "../testing/histories.ts";
import { simulatedWorld } from "../testing/worlds.ts";

Deno.test("lsm: a manifest edit that failed on a full disk does not reappear after a power cut (seed 1640261893)", () =>
  play(ENGINES.lsm, simulatedWorld(1640261893), [
    write([0, 0]),
    { kind: "compact" },
    write([0, 0], [0, 239]),
    { kind: "fill", room: 95 },
    { kind: "reopen" },
    { kind: "kill" },
    { kind: "afflict", affliction: "shortWriteRate", rate: 0.3 },
    write([0, 0]),
    { kind: "power", change: 3 },
    { kind: "pause" },
  ]));

Deno.test("lsm: a manifest edit discarded after a failed sync stays gone after a power cut (seed 2147483635)", () =>
  play(ENGINES.lsm, simulatedWorld(2147483635), [
    write([0, 146]),
    { kind: "copy" },
    write([7, null], [10, 206]),
    write([0, 0], [0, null]),
    { kind: "heal" },
    write([1, 171], [11, 129]),
    { kind: "pause" },
    { kind: "afflict", affliction: "syncErrorRate", rate: 0.3 },
    { kind: "fill", room: 0 },
    { kind: "reopen" },
    { kind: "power", change: 45 },
    write([0, 0]),
    { kind: "pause" },
  ]));

/** Write records of these sizes to keys of partition 0. A size of null removes the key. */
function write(...changes: readonly [k: number, size: number | null][]): HistoryOperation {
  return { kind: "write", changes: changes.map(([k, size]) => ({ p: 0, k, size })) };
}
