/**
 * Manages the "past" of a history, which is the old data that the cluster holds before the workload begins
 * (`aged_cluster.ts`). This module creates the data, directs disk damage at it, and checks that it is read correctly.
 *
 * All owners acknowledge these writes before the first fault, and no client writes the keys again. So each key has
 * exactly one correct answer, whatever faults occur.
 */

import type { Client } from "../../net/client/client.ts";
import type { Cluster } from "../../net/test_cluster/cluster.ts";
import { replacementScope, replaceMethod } from "../../net/test_cluster/instruments/methods.ts";
import { Machine } from "../../net/test_cluster/machine.ts";
import type { Fault } from "../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import { FRAME_HEADER_BYTES } from "../../storage/lsm/format.ts";
import { assert } from "../../storage/util/testing/assert.ts";
import type { Violation } from "./checkers/checkers.ts";
import { isAimed } from "./plans/past.ts";
import type { Plan } from "./plans/plan.ts";
import { createPast, DELETED_KEYS, findMarkers } from "./aged_cluster.ts";

/**
 * The keys that are overwritten before the workload begins, with their new values. Together the values fill more than a
 * disk page, so a bad sector can destroy a table's removal markers without also destroying its filter.
 */
const OVERWRITTEN: ReadonlyMap<string, string> = new Map(
  Array.from({ length: 8 }, (_, index) => [`past ${index} overwritten`, `new ${index}`.padEnd(600, ".")]),
);
/** All keys that are written before the workload begins. */
export const PAST_KEYS = [...DELETED_KEYS, ...OVERWRITTEN.keys()];

/** The time allowed for creating the old data: a fixed part, plus this many round trips between the farthest zones. */
const PAST_MS = 1_000, PAST_ROUND_TRIPS = 50;
const READ_EVERY_MS = 1_000;

/** The old data of one history. Until this object is disposed of, it redirects some disk faults to that data. */
export class Past implements Disposable {
  /** The reads of the old keys that returned a wrong answer, or that failed after all faults had healed. */
  readonly violations: Violation[] = [];
  /** How many disk faults have damaged a block that holds removal markers (the LSM tree's records of removed keys). */
  markersHit = 0;
  readonly #scope = replacementScope();
  readonly #lastsMs: number;

  constructor(readonly plan: Plan) {
    this.#lastsMs = PAST_MS + PAST_ROUND_TRIPS * Math.max(0, ...plan.roundTripsMs ?? []);
    const aim = this.#aim.bind(this);
    replaceMethod(Machine.prototype, "harm", (original) =>
      function (this: Machine, fault, random) {
        if (isAimed(plan, fault)) aim(this, fault, random);
        else original.call(this, fault, random);
      });
  }

  /** The plan's faults, postponed by the time that is reserved for {@link create}. */
  get faults(): Fault[] {
    return this.plan.faults.map((fault) => ({ ...fault, atMs: fault.atMs + this.#lastsMs }));
  }

  /**
   * Creates the old data, and then sleeps for the rest of the reserved time, so that the workload starts on schedule.
   */
  async create(cluster: Cluster): Promise<void> {
    const world = cluster.simulation!;
    const endMs = world.now() + this.#lastsMs;
    await createPast(cluster, OVERWRITTEN);
    assert(world.now() <= endMs, `the past took ${world.now() - endMs} ms too long`);
    await cluster.sleep(endMs - world.now());
  }

  /**
   * Damages an SSTable block that holds removal markers, so that deleted values could reappear. If no such block is
   * left, damages the first block of a random table.
   */
  #aim({ disk, store }: Machine, { kind }: Fault, random: SimulatedRandom): void {
    // Like `Machine.harm`, add no bad sector while a log segment or a table on this disk already has one.
    if (kind === "bad-sector" && disk.brokenFiles().some((path) => /\.(seg|sst)$/.test(path))) return;
    const markers = findMarkers(disk);
    const tables = [...disk.snapshot().keys()].filter((path) =>
      path.startsWith(store) && path.endsWith(".sst")
    );
    if (tables.length === 0) return;
    if (markers.length > 0) this.markersHit++;
    const { path, position } = markers.length > 0
      ? random.pick(markers)
      : { path: random.pick(tables), position: FRAME_HEADER_BYTES };
    if (kind === "bad-sector") disk.breakSector(path, position);
    else disk.flipBit(path, position, random.integer(8));
  }

  /** Reads the old keys in turn while faults are injected. A read may fail, but must not return a wrong answer. */
  async readDuringFaults(cluster: Cluster, connect: () => Promise<Client>): Promise<void> {
    const endMs = cluster.now() + this.plan.forMs;
    await using client = await connect();
    for (let turn = this.plan.seed; cluster.now() + READ_EVERY_MS < endMs; turn++) {
      const read = this.#read(cluster, client, PAST_KEYS[turn % PAST_KEYS.length]!, {
        timeoutMs: READ_EVERY_MS,
      });
      await Promise.allSettled([read, cluster.sleep(READ_EVERY_MS)]);
    }
  }

  /** Reads every old key from all replicas through the member `index`. Here a failed read is a violation, too. */
  async readFinally(cluster: Cluster, index: number): Promise<void> {
    await using client = await cluster.connect({ to: [index] });
    const { quorum: { n } } = await client.admin("clusterState", {});
    for (const key of PAST_KEYS) {
      await this.#read(cluster, client, key, { r: n }).catch(({ message }: Error) => {
        this.violations.push({
          checker: "a key of the past is unreadable",
          key,
          detail: `${key}: ${message}`,
        });
      });
    }
  }

  async #read(cluster: Cluster, client: Client, key: string, options: Parameters<Client["get"]>[1]) {
    const texts = (await client.get(key, { ...options, sloppy: false })).texts();
    const value = OVERWRITTEN.get(key);
    const shown = texts.map((text) => text.slice(0, 20));
    const detail = `${cluster.simulation!.now().toFixed(1)} ${key} shows [${shown}]`;
    if (texts.some((text) => text !== value)) {
      this.violations.push({ sentence: 3, checker: "a value from the past is back", key, detail });
    } else if (value !== undefined && texts.length === 0) {
      this.violations.push({ sentence: 1, checker: "a write of the past is lost", key, detail });
    }
  }

  [Symbol.dispose](): void {
    this.#scope[Symbol.dispose]();
  }
}
