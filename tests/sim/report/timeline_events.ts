/** The events of a timeline, as plain data. */

import type { LogLine } from "../../../storage/env/simulated/simulation.ts";
import type { ClientOperation } from "../checkers/history.ts";
import type { Spoken } from "../../../net/test_cluster/instruments/tap.ts";

/** The groups of messages. The printed timeline omits `gossip` and `connection` by default. */
export type Group =
  /** A client's request, sent directly or forwarded by a node. */
  | "request"
  /** An answer to a request. */
  | "answer"
  /** A coordinator's read or write request to a replica. */
  | "replica"
  /** A replica's response to a coordinator. */
  | "replica answer"
  /** Messages about the ring and about repair, and administrative requests. */
  | "control"
  /** Messages that nodes send all the time: gossip and pings. */
  | "gossip"
  /** The opening or closing of a connection. */
  | "connection"
  /** Bytes that could not be decoded as a message. */
  | "bytes";

/** A message that one machine sent to another. */
export interface MessageSent extends Omit<Spoken, "sentMs" | "arrivedMs"> {
  readonly type: "message";
  /** When the message was sent. */
  readonly atMs: number;
  /** When the message arrived; null if it never did. */
  readonly endMs: number | null;
  readonly group: Group;
}

/** A call of a client, from beginning to end. */
export interface CallMade extends Pick<ClientOperation, "id" | "outcome"> {
  readonly type: "call";
  /** When the call began. */
  readonly atMs: number;
  /** When the call ended; null if it has not ended. */
  readonly endMs: number | null;
  /** The name of the client that made the call. */
  readonly who: string;
  /** The call as text. */
  readonly text: string;
  /** The key that the call reads or writes. */
  readonly key: string;
  /** The result as text. */
  readonly result: string;
  /** Whether the call is part of the evidence for a violation. */
  readonly isViolated: boolean;
}

/** The start of a fault, or another action of the nemesis (the fault injector). */
export interface FaultBegun {
  readonly type: "fault";
  /** When the fault began. */
  readonly atMs: number;
  /** The machines that the fault affects. Empty if it affects all machines or the whole network. */
  readonly who: readonly string[];
  /** The fault as text. */
  readonly text: string;
}

/** A line that a node has logged. */
export interface LineLogged {
  readonly type: "log";
  /** When the line was logged. */
  readonly atMs: number;
  /** The machine that logged the line. */
  readonly who: string;
  readonly level: LogLine["level"];
  /** The log message, followed by its fields. */
  readonly text: string;
}

/** A violation that a checker has found. It is placed at the end of the last call that it involves. */
export interface ViolationFound {
  readonly type: "violation";
  /** The time at which the violation became certain. */
  readonly atMs: number;
  /** The kind of violation, for example "an acknowledged write is lost". */
  readonly checker: string;
  /** The checker's description of this particular violation. */
  readonly text: string;
  /** The key that the violation concerns; null if it concerns no particular key. */
  readonly key: string | null;
  /** The ids of the calls that are the evidence for the violation. */
  readonly calls: readonly number[];
}

/** One event of a timeline. Times are milliseconds on the simulation's clock, not on a node's possibly wrong clock. */
export type TimelineEvent = MessageSent | CallMade | FaultBegun | LineLogged | ViolationFound;
