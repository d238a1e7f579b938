/**
 * The extended view of a connection, for commands that control it or describe the port, such as AUTH, MULTI, SUBSCRIBE
 * and INFO. Reading, pipelining, flushing and draining stay hidden in the session.
 */

import type { User } from "../../../actors/admin_rules/users.ts";
import type { MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import type { Connection } from "../../../storage/env/environment.ts";
import type { Arguments } from "../datatypes/arguments.ts";
import type { RedisReply } from "../datatypes/reply.ts";
import type { PortAddress, PortDirectory } from "../discovery/port_directory.ts";
import type { RedisPortOptions } from "../options/port_options.ts";
import type { Sentinel } from "../discovery/sentinel.ts";
import type { Receiver } from "../pubsub/subscriptions.ts";
import type { WatchedKeys } from "./watched_key.ts";
import type { CommandClient, CommandServices } from "./command_client.ts";

export interface ControlClient extends CommandClient, Receiver {
  readonly server: ControlServices;

  // HELLO, AUTH, SELECT and QUIT
  protocol: 2 | 3;
  database: number;
  /** Whether the client has logged in. Always true if the node has no users. */
  readonly isLoggedIn: boolean;
  setUser(user: User | null): void;
  /** Closes the connection as soon as the commands that have begun are answered. */
  quit(): void;

  // CLIENT and SENTINEL
  /** The name that the client has given its connection. */
  name: string;
  /** The client's library, as the client has reported it: `lib-name` and `lib-ver`. */
  readonly library: Map<string, string>;
  /** How long the client has neither sent nor read anything, in milliseconds; 0 while a command runs. */
  readonly idleMs: number;
  readonly connection: Pick<Connection, "remote">;

  // CLUSTER, and listings in Cluster mode
  /** The version of this node's slot map when the connection was opened. */
  readonly firstMapVersion: number;
  /** The latest version of this node's slot map whose masters the client is taken to know. */
  knownMapVersion: number;

  // MULTI, WATCH and EXEC
  /** The open transaction, which holds the commands queued since MULTI; null if there is none. */
  transaction: { execute(): Promise<RedisReply> } | null;
  /** The keys of WATCH, until the next EXEC, DISCARD or UNWATCH. */
  watched: WatchedKeys | null;
  readonly runner: {
    /** Runs `work` after the connection's earlier commands that use the same keys. */
    inKeyOrder(
      keys: readonly Uint8Array[],
      work: () => Promise<RedisReply>,
    ): RedisReply | Promise<RedisReply>;
    /** Sends the reply to a command of the running EXEC at once, and counts it in the metrics. */
    sendElement(call: { readonly words: Arguments; readonly keys: Arguments }, reply: RedisReply): void;
  };
  /** Sends part of the reply that is due next, while its command is still running. */
  sendPart(part: RedisReply): void;
  /** Runs `work` as soon as the client has read enough of its replies. */
  whenRead<T>(work: () => T | Promise<T>): T | Promise<T>;
  /** Whether the command that owns the reservation `hold` is next to reply, because all earlier replies are written. */
  isNext(hold: MemoryReservation): boolean;
  /** Whether the client may have given up and continued at another node (`../connections/session_staleness.ts`). */
  isStale(): boolean;
  /** Dismisses a connection that {@link ControlClient.isStale} has found stale. */
  onStale(): void;
  /** Closes the connection at once. */
  close(): void;

  // SUBSCRIBE
  readonly isClosed: boolean;
  /** Send the confirmation of a subscription, ahead of the replies that are not ready. */
  push(message: RedisReply): void;
}

/** The state of the port: its connections, its subscriptions, and its place in the cluster. */
export interface ControlServices extends CommandServices {
  readonly options: RedisPortOptions;
  readonly sessions: ReadonlySet<ControlClient>;
  /** The total numbers of connections and commands since the port was opened. */
  readonly connectionCount: number;
  commandCount: number;
  /** The Redis port of this node. */
  readonly own: PortAddress;
  readonly ports: PortDirectory;
  readonly sentinel: Sentinel;
  /** The mode, as Redis names it. */
  readonly mode: "cluster" | "standalone";
  /** Whether this node is ready for new clients. */
  readonly canServe: boolean;
  /** @throws {RequestFailed} TRYAGAIN while this node does not know the time of the cluster */
  wallMs(): number;
}
