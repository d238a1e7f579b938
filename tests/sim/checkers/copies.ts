/**
 * Finds out from when a write with W = 1 must survive the loss of data. A write may be lost only if each of its copies
 * is on a lost disk or behind a hole. Clients cannot see the copies, so the simulator watches what the stores write.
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
  /** Null for a tombstone. */
  readonly value: string | null;
  readonly createdMs: number;
  /** When it became durable on each node that loses no data, in that order. */
  readonly durableMs: Map<number, number>;
}

/** Records which versions are durable on the nodes that lose no data. */
export class Copies {
  readonly #versions = new Map<string, Version>();
  readonly #losers: ReadonlySet<number>;
  readonly #needed: number;
  readonly #isIdle: boolean;

  constructor({ faults, quorum, clients }: Plan, readonly now: () => number) {
    this.#losers = new Set(faults.filter(({ kind }) => FAULTS[kind].loses).flatMap(losersOf));
    // If members change, one node may hand its copy over to the node that loses it.
    this.#needed = faults.some(({ kind }) => MEMBERSHIP.has(kind)) ? 2 : 1;
    this.#isIdle = this.#losers.size === 0 || clients.flat().every((call) => (call.quorum || quorum.w) > 1);
  }

  /** Returns an engine that does the same as the replica store's engine of this node, and is watched. */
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

  /** See {@link ClientOperation.safeMs}. A delete waits for all tombstones of its key that appeared during the call. */
  safeMs({ key, value, startMs, endMs, saidSloppy }: ClientOperation): number {
    if (value === null && saidSloppy) return Infinity; // its own tombstone may be only a hint
    const times = [...this.#versions.values()]
      .filter((version) => version.key === key && version.value === value)
      .filter(({ createdMs }) => value !== null || startMs <= createdMs && createdMs <= endMs)
      .map(({ durableMs }) => [...durableMs.values()][this.#needed - 1] ?? Infinity);
    return times.length === 0 ? Infinity : Math.max(...times);
  }
}
