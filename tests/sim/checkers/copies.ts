/**
 * Determines the time from which a write with W = 1 must survive data loss. Such a write may be lost only if every copy
 * of it is on a disk that is lost or damaged. Clients cannot see the copies, so the simulator watches what the stores
 * write.
 */

import { readVersions } from "../../../net/test_cluster/instruments/engines.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { isLocal } from "../../../storage/engine/local.ts";
import { FAULTS, losersOf, MEMBERSHIP } from "../../../storage/env/simulated/faults.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import type { Plan } from "../plans/plan.ts";
import type { ClientOperation } from "./history.ts";

/** A version that some store has written. */
interface Version {
  readonly key: string;
  /** The version's value, or null for a tombstone. */
  readonly value: string | null;
  readonly createdMs: number;
  /**
   * When the version became durable on each node whose disk loses no data, by node index and in chronological order.
   */
  readonly durableMs: Map<number, number>;
}

/** Records when each version becomes durable on the nodes for which the plan contains no data loss. */
export class Copies {
  readonly #versions = new Map<string, Version>();
  readonly #losers: ReadonlySet<number>;
  readonly #needed: number;
  readonly #isIdle: boolean;

  constructor({ faults, quorum, clients }: Plan, readonly now: () => number) {
    this.#losers = new Set(faults.filter(({ kind }) => FAULTS[kind].loses).flatMap(losersOf));
    // If the membership changes, require two copies: one holder may hand its copy off to the node that loses data.
    this.#needed = faults.some(({ kind }) => MEMBERSHIP.has(kind)) ? 2 : 1;
    this.#isIdle = this.#losers.size === 0 || clients.flat().every((call) => (call.quorum || quorum.w) > 1);
  }

  /** Wraps the engine of the replica store on node `index`, to record when each of its versions becomes durable. */
  watch(engine: Engine, index: number): Engine {
    const write: Engine["write"] = (changes) => {
      const durable = engine.write(changes);
      const versions = changes.flatMap(({ partition, key, record }) =>
        record === null || isLocal(partition) ? [] : this.#register(decodeUtf8(key), record)
      );
      if (this.#losers.has(index)) return durable;
      durable.then(() => {
        for (const { durableMs } of versions) if (!durableMs.has(index)) durableMs.set(index, this.now());
      }, () => {});
      return durable;
    };
    return this.#isIdle ? engine : withChanges(engine, { write });
  }

  #register(key: string, record: Uint8Array): Version[] {
    return readVersions(record, "data").map(({ dot, tombstone, value }) => {
      const name = `${key} ${dot.writerId} ${dot.counter}`;
      const version = this.#versions.get(name) ??
        { key, value: tombstone ? null : decodeUtf8(value), createdMs: this.now(), durableMs: new Map() };
      this.#versions.set(name, version);
      return version;
    });
  }

  /**
   * Returns the time from which a write must survive data loss ({@link ClientOperation.safeMs}). A delete has no value
   * that identifies its tombstone, so all tombstones created for its key during the call must be safe.
   */
  safeMs({ key, value, startMs, endMs, saidSloppy }: ClientOperation): number {
    if (value === null && saidSloppy) return Infinity; // a sloppy delete's tombstone may exist only as a hint
    const times = [...this.#versions.values()]
      .filter((version) => version.key === key && version.value === value)
      .filter(({ createdMs }) => value !== null || startMs <= createdMs && createdMs <= endMs)
      .map(({ durableMs }) => [...durableMs.values()][this.#needed - 1] ?? Infinity);
    return times.length === 0 ? Infinity : Math.max(...times);
  }
}
