/**
 * Compares a cluster with a floor: a program that does only the least that a quorum store has to do. The program
 * takes `--seconds`, `--connections`, `--pipeline`, `--value-bytes` and `--json`, and prints a list of {@link
 * FloorScenario}. `floor_store.ts` is such a program.
 */

import type { RequestKind, ScenarioResult } from "./load.ts";

/** The result of a floor program for one scenario. */
export interface FloorScenario {
  /** The kind of request. */
  readonly operation: "put" | "get";
  /** See `Scenario`. */
  readonly connections: number;
  /** See `Scenario`. */
  readonly pipeline: number;
  /** Requests answered per second. */
  readonly perSecond: number;
  /** CPU time for each request, in microseconds. */
  readonly cpuUs: number;
}

/** A scenario and its floor, with the medians of all rounds. */
export interface Compared extends ScenarioResult {
  /** CPU time that the floor used for the same request; absent without a floor. */
  readonly floorCpuUs?: number;
  /** Only for `set`: CPU time that the floor used for a put alone. The floor needs no read to overwrite a key. */
  readonly floorPutCpuUs?: number;
}

/** The requests that the floor makes for each operation. */
const COUNTERPARTS: Readonly<Record<RequestKind, readonly FloorScenario["operation"][]>> = {
  put: ["put"],
  get: ["get"],
  update: ["get", "put"],
  set: ["get", "put"],
};

/** Run a floor program. */
export async function runFloor(program: string, flags: readonly string[]): Promise<FloorScenario[]> {
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--allow-all", program, ...flags, "--json"],
  }).output();
  if (!success) throw new Error(`${program} failed: ${new TextDecoder().decode(stderr)}`);
  return JSON.parse(new TextDecoder().decode(stdout));
}

/** One result for each scenario: the medians of several rounds, and the CPU time of the floor. */
export function compare(
  rounds: readonly (readonly ScenarioResult[])[],
  floors: readonly (readonly FloorScenario[])[],
): Compared[] {
  return rounds[0]!.map((first, index): Compared => {
    const { operation, connections, pipeline } = first;
    const same = rounds.map((round) => round[index]!);
    const cost = (counterparts: readonly FloorScenario["operation"][]) =>
      median(floors.map((floor) =>
        counterparts.reduce((sum, counterpart) => {
          const found = floor.find((one) =>
            one.operation === counterpart && one.connections === connections && one.pipeline === pipeline
          );
          return sum + (found?.cpuUs ?? NaN);
        }, 0)
      ));
    return {
      ...first,
      perSecond: median(same.map((one) => one.perSecond)),
      cpuUs: median(same.map((one) => one.cpuUs)),
      p50: median(same.map((one) => one.p50)),
      p99: median(same.map((one) => one.p99)),
      p999: median(same.map((one) => one.p999)),
      ...(floors.length > 0 && { floorCpuUs: cost(COUNTERPARTS[operation]) }),
      ...(floors.length > 0 && operation === "set" && { floorPutCpuUs: cost(["put"]) }),
    };
  });
}

/** The middle value. If there are two in the middle, the greater one. */
export function median(values: readonly number[]): number {
  return [...values].sort((a, b) => a - b)[values.length >> 1]!;
}
