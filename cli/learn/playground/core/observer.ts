/**
 * Inspects the internal state of one node. It sends no messages and takes no simulated time, so it cannot affect a run.
 */

import { decodeObject } from "../../../../actors/dynamo/object/codec.ts";
import type { NodeId, WriterId } from "../../../../actors/dynamo/object/ids.ts";
import type { StoredObject } from "../../../../actors/dynamo/object/object.ts";
import { isTermKey } from "../../../../actors/dynamo/object/stored_key.ts";
import type { StoreKind } from "../../../../actors/node/stores.ts";
import type { NodeServices } from "../../../../actors/node/wiring.ts";
import { decodeHint } from "../../../../actors/replica_store/hint_record.ts";
import type { NodeInternals } from "../../../../net/server/node.ts";
import { watchVersions } from "../../../../net/test_cluster/instruments/engines.ts";
import { withChanges } from "../../../../net/test_cluster/instruments/with_changes.ts";
import { type Engine, EngineError, type ScanPage } from "../../../../storage/engine/engine.ts";
import { openEngine } from "../../../../storage/open.ts";
import { decodeUtf8 } from "../../../../storage/util/bytes.ts";
import type { NodeSnapshot } from "./views.ts";

interface Row {
  readonly partition: number;
  readonly key: string;
  readonly record: Uint8Array;
}

export class NodeObserver {
  /** The services of the node's latest process; null before its first start. */
  services: NodeServices | null = null;
  #engines: Partial<Record<StoreKind, Engine>> = {};
  /** The rows that were last read from each engine. They are shown instead while the engine is closed. */
  #rows: Record<StoreKind, Row[]> = { data: [], hints: [] };
  /** The number of restarts that each actor had when it last crashed. */
  readonly #crashes = new Map<string, number>();
  #writers = 0;

  /**
   * @param names maps node ids and writer ids to display names; shared by all observers
   * @param onStore called whenever the node changes its copy of a key
   */
  constructor(
    readonly name: string,
    readonly names: Map<NodeId | WriterId, string>,
    readonly onStore: (key: string) => void,
  ) {}

  /** The node options that install this observer's hooks. */
  readonly internals: NodeInternals = {
    onServices: (services) => {
      this.services = services;
      this.#crashes.clear();
      this.names.set(services.state.member.id, this.name);
    },
    openEngine: async (name, options, store) => {
      const engines = this.#engines; // the field may be reset while the engine opens
      const engine = await openEngine(name, options);
      engines[store] = engine;
      const watched = store === "data" ? this.#watchKeys(engine) : engine;
      return watchVersions(watched, store, ({ dot }) => this.#nameWriter(dot.writerId));
    },
  };

  #watchKeys(engine: Engine): Engine {
    return withChanges(engine, {
      write: (changes) => {
        for (const { key } of changes) this.onStore(decodeUtf8(key));
        return engine.write(changes);
      },
    });
  }

  /** Names a writer id. A store gets a new one at each start, so those of n1 are named `n1`, `n1.2`, `n1.3`. */
  #nameWriter(id: WriterId): void {
    if (!this.names.has(id)) {
      this.names.set(id, ++this.#writers > 1 ? `${this.name}.${this.#writers}` : this.name);
    }
  }

  onWipe(): void {
    this.#engines = {};
    this.#rows = { data: [], hints: [] };
  }

  onCrash(actor: string): void {
    this.#crashes.set(actor, this.actors().find(({ name }) => name === actor)!.restarts);
  }

  actors(): NodeSnapshot["actors"] {
    return this.services!.system.stats().perActor
      .map(({ name, restarts }) => ({ name, restarts, isDown: this.#crashes.get(name) === restarts }));
  }

  /** The encoded objects of a partition, by key. */
  records(partition: number): Map<string, Uint8Array> {
    const rows = this.#read("data").filter((row) => row.partition === partition);
    return new Map(rows.map(({ key, record }) => [key, record]));
  }

  /** The node's copy of a key; null if it has none. */
  object(key: string): StoredObject | null {
    const row = this.#read("data").find((row) => row.key === key);
    return row === undefined ? null : decodeObject(row.record);
  }

  /** Why the node does not rely on its copy of a partition; null if it does. */
  doubt(partition: number): NodeSnapshot["doubt"] {
    const { isConfirmed, missing, lost } = this.services!.state.register.trust.now;
    if (!isConfirmed) return "unconfirmed";
    return missing !== "nothing" || lost.includes(partition) ? "incomplete" : null;
  }

  hints(key: string): { target: string; object: StoredObject }[] {
    return this.#read("hints").filter((row) => row.key === key).flatMap(({ record }) =>
      decodeHint(record) ?? []
    )
      .map(({ target, object }) => ({ target: this.names.get(target)!, object: decodeObject(object) }));
  }

  #read(store: StoreKind): Row[] {
    const engine = this.#engines[store];
    try {
      if (engine !== undefined) this.#rows[store] = readRows(engine);
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
    }
    return this.#rows[store];
  }
}

function readRows(engine: Engine): Row[] {
  return engine.partitions().flatMap((partition) => {
    // The `memory` engine scans synchronously, so the result is never a promise.
    const { entries } = engine.scan({ partition, limit: 10_000, limitBytes: 10_000_000 }) as ScanPage;
    const visible = entries.filter(({ key }) => !isTermKey(key));
    return visible.map(({ key, record }) => ({ partition, key: decodeUtf8(key), record }));
  });
}
