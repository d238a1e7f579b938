/**
 * Notifies client listeners (native and HTTP) when a watched key is written. Notifications are best effort, and may be
 * lost (`net/client/watch.ts`).
 */

import { LIMITS } from "../../storage/util/limits.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { findIntent } from "../dynamo/object/intent.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { chooseWinner } from "../dynamo/object/winner.ts";
import { WatchTable } from "../kv/watch_table.ts";
import type { NodeContext } from "../messages/directory.ts";
import type { ReplicaStoreProtocol } from "../messages/store_protocol.ts";

type Port = "listener" | "http";

export class Notifier {
  /** A watcher is identified by a string of its port and node, so that the table can detect a repeated registration. */
  readonly #table = new WatchTable<`${Port} ${NodeId}`>();
  #isSweepDue = false;

  constructor(readonly context: Pick<NodeContext<ReplicaStoreProtocol>, "ref" | "after" | "environment">) {}

  watch(key: Uint8Array, port: Port, node: NodeId): void {
    this.#table.add(key, `${port} ${node}`, this.context.environment.clock.now());
    this.#sweepLater();
  }

  /** Call this when the record of a key has changed. `object` is null if it is a single plain value. */
  onWrite(key: Uint8Array, object: StoredObject | null): void {
    if (this.#table.size === 0) return;
    // Ignore a rewrite, which stores the same value as a new version. While a partition moves, a read by a watcher can
    // cause a rewrite, which would wake that watcher again.
    const isRewrite = object !== null && chooseWinner(object.siblings)?.rewriteOf !== undefined;
    // The commit of a transaction is a rewrite, too, so its intent gives the notice. The watcher's read then waits.
    if (isRewrite && findIntent(object.siblings) === undefined) return;
    for (const watcher of this.#table.take(key)) {
      const [actor, node] = watcher.split(" ") as [Port, NodeId];
      this.context.ref({ node, actor }).tell("notice", { key });
    }
  }

  sweep(): void {
    this.#isSweepDue = false;
    this.#table.sweep(this.context.environment.clock.now());
    this.#sweepLater();
  }

  #sweepLater(): void {
    if (this.#isSweepDue || this.#table.size === 0) return;
    this.#isSweepDue = true;
    this.context.after(LIMITS.watchLeaseMs, "sweepWatches", {});
  }
}
