/** The events of a timeline, as plain data. */

import type { LogLine } from "../../../storage/env/simulated/simulation.ts";
import type { ClientOperation } from "../checkers/history.ts";
import type { Spoken } from "../../../net/test_cluster/instruments/tap.ts";

/** The groups of messages. The text leaves out `gossip` and `connection` by default. */
export type Group =
  /** A request of a client, direct or forwarded. */
  | "request"
  /** An answer to a request. */
  | "answer"
  /** A question of a coordinator to a replica. */
  | "replica"
  /** An answer of a replica. */
  | "replica answer"
  /** Messages about rings and repair, and questions of operators. */
  | "control"
  /** Messages that nodes send all the time: gossip and pings. */
  | "gossip"
  /** The beginning or the end of a connection. */
  | "connection"
  /** Data that cannot be read. */
  | "bytes";

/** A message. */
export interface MessageSent extends Omit<Spoken, "sentMs" | "arrivedMs"> {
  /** The type of the event. */
  readonly type: "message";
  /** When it was sent. */
  readonly atMs: number;
  /** When it arrived; null if it has not arrived. */
  readonly endMs: number | null;
  /** The group of the message. */
  readonly group: Group;
}

/** A call of a client, from beginning to end. */
export interface CallMade extends Pick<ClientOperation, "id" | "outcome"> {
  /** The type of the event. */
  readonly type: "call";
  /** When the call began. */
  readonly atMs: number;
  /** When the call ended; null if it has not ended. */
  readonly endMs: number | null;
  /** The client. */
  readonly who: string;
  /** The call as text. */
  readonly text: string;
  /** The key. */
  readonly key: string;
  /** The result as text. */
  readonly result: string;
  /** Whether a violation names the call. */
  readonly isViolated: boolean;
}

/** The beginning of a fault, or another step of the nemesis. */
export interface FaultBegun {
  /** The type of the event. */
  readonly type: "fault";
  /** When it began. */
  readonly atMs: number;
  /** The machines that it hit. Empty if it hit all machines or the network. */
  readonly who: readonly string[];
  /** The fault as text. */
  readonly text: string;
}

/** A line of a log. */
export interface LineLogged {
  /** The type of the event. */
  readonly type: "log";
  /** When it was logged. */
  readonly atMs: number;
  /** The machine that logged it. */
  readonly who: string;
  /** The severity. */
  readonly level: LogLine["level"];
  /** The message with its values. */
  readonly text: string;
}

/** A violation. Its time is the end of the last call that it names. */
export interface ViolationFound {
  /** The type of the event. */
  readonly type: "violation";
  /** When the violation was certain. */
  readonly atMs: number;
  /** The name of the finding. */
  readonly checker: string;
  /** The details. */
  readonly text: string;
  /** The key, if the finding is about one. */
  readonly key: string | null;
  /** The ids of the calls that the violation names. */
  readonly calls: readonly number[];
}

/** One event of a timeline. Times are true simulated milliseconds. */
export type TimelineEvent = MessageSent | CallMade | FaultBegun | LineLogged | ViolationFound;
