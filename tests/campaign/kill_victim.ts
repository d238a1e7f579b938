/**
 * The victim of a kill campaign. It opens an engine, and does the operations of its workload from a given number
 * on. It prints the number of each finished operation, with one system call for each line. The campaign kills it at
 * some point.
 */

import type { Disk } from "../../storage/env/environment.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { RealDisk } from "../../storage/env/real/disk.ts";
import { RealRandom } from "../../storage/env/real/random.ts";
import { type Engine, EngineError } from "../../storage/engine/engine.ts";
import { ENGINES, type TestedEngine } from "../../storage/testing/engines.ts";
import type { EngineLocation } from "../../storage/testing/subject.ts";
import { type Deed, deedOf, IN_FLIGHT } from "./kill_workload.ts";
import { quiet } from "./quiet.ts";

/** A planted bug, to show that the campaign notices it. */
export type VictimBug =
  | "none"
  | "acknowledges too early"
  | "deletes a file before replacing it"
  | "never syncs";

/** The task of the victim. */
export interface Orders {
  /** The engine to open. */
  readonly engine: TestedEngine;
  /** The directory of the store. */
  readonly directory: string;
  /** The seed of the workload. */
  readonly seed: number;
  /** The number of the first operation. */
  readonly from: number;
  /** Number of operations. */
  readonly count: number;
  /** The planted bug. */
  readonly bug: VictimBug;
}

if (import.meta.main) {
  say("begun");
  await live(JSON.parse(Deno.args[0]!));
}

async function live(orders: Orders): Promise<void> {
  const { engine: name, directory, seed, from, count, bug } = orders;
  const place = {
    clock: new RealClock(),
    random: new RealRandom(),
    log: quiet,
    directory,
    disk: diskWith(bug),
  };
  const open = () => ENGINES[name].open(place as unknown as EngineLocation);
  let engine = await open();
  const inFlight = new Map<number, Promise<void>>();
  for (let serial = from; serial < from + count; serial++) {
    while (oldest(inFlight) <= serial - IN_FLIGHT) await inFlight.get(oldest(inFlight));
    const deed = deedOf(seed, serial);
    if (deed.kind === "reopen") {
      await Promise.all(inFlight.values());
      await engine.close();
      engine = await open();
      say(String(serial));
      continue;
    }
    const early = bug === "acknowledges too early";
    if (early) say(String(serial));
    const done = (await begin(engine, deed))().then(() => {
      inFlight.delete(serial);
      if (!early) say(String(serial));
    });
    inFlight.set(serial, done);
  }
  await Promise.all(inFlight.values());
  await engine.close();
}

function oldest(inFlight: ReadonlyMap<number, unknown>): number {
  for (const serial of inFlight.keys()) return serial;
  return Infinity;
}

/**
 * Start an operation as soon as the engine accepts it. Returns a function, because `await` would wait for a
 * promise.
 */
async function begin(engine: Engine, deed: Deed): Promise<() => Promise<void>> {
  for (;;) {
    try {
      const done = start(engine, deed);
      return () => done;
    } catch (error) {
      if (!(error instanceof EngineError) || error.code !== "overloaded") throw error;
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  }
}

function start(engine: Engine, deed: Deed): Promise<void> {
  if (deed.kind === "write") return engine.write(deed.changes);
  if (deed.kind === "drop") return engine.dropPartition(deed.partition);
  return deed.kind === "sync" ? engine.sync() : engine.compact();
}

function say(line: string): void {
  Deno.stdout.writeSync(new TextEncoder().encode(`${line}\n`));
}

function diskWith(bug: VictimBug): Disk {
  const disk = new RealDisk();
  if (bug === "deletes a file before replacing it") {
    const rename = disk.rename.bind(disk);
    disk.rename = (from, to) => {
      if (disk.exists(to)) disk.remove(to);
      rename(from, to);
    };
  }
  if (bug === "never syncs") {
    const open = disk.open.bind(disk);
    disk.open = (path, options) => Object.assign(open(path, options), { sync: () => Promise.resolve() });
  }
  return disk;
}
