/**
 * Builds the timeline of a simulated history: client calls, messages, log lines and faults, ordered by time. Recording
 * these events does not change the history.
 */

import type { CapturedPacket } from "../../../storage/env/simulated/links.ts";
import type { LogLine } from "../../../storage/env/simulated/simulation.ts";
import type { Violation } from "../checkers/checkers.ts";
import { evidenceFor } from "../checkers/explain.ts";
import type { ClientOperation } from "../checkers/history.ts";
import type { Report } from "../simulate.ts";
import { READINGS, type Spoken, spokenIn } from "../../../net/test_cluster/instruments/tap.ts";
import type {
  CallMade,
  FaultBegun,
  Group,
  LineLogged,
  MessageSent,
  TimelineEvent,
  ViolationFound,
} from "./timeline_events.ts";

/** The messages and log lines that {@link watch} records during a simulation. */
export interface Watched {
  /** All messages between machines. */
  readonly messages: readonly CapturedPacket[];
  /** All log lines. */
  readonly lines: readonly LogLine[];
}

/**
 * Records messages and log lines. Pass the result to `simulate` as its options.
 *
 * @example
 * ```ts
 * import { planOf } from "../plans/plan.ts";
 * import { simulate } from "../simulate.ts";
 * import { timelineOf, watch } from "./timeline.ts";
 * import { printTimeline } from "./timeline_text.ts";
 *
 * const eyes = watch();
 * const report = await simulate(planOf(1, { nodes: 3, ops: 10, faults: ["message-loss"] }), eyes);
 * const events = timelineOf(eyes, report);
 * const text = printTimeline(events, { fromMs: 1_000, toMs: 2_000 });
 * ```
 */
export function watch(): Watched & {
  readonly onMessage: (message: CapturedPacket) => void;
  readonly onLog: (line: LogLine) => void;
} {
  const messages: CapturedPacket[] = [];
  const lines: LogLine[] = [];
  return {
    messages,
    lines,
    onMessage: (message) => void messages.push(message),
    onLog: (line) => void lines.push(line),
  };
}

/** The parts of a report that the timeline shows. A history that ended with an exception has no report. */
export type Reported = Pick<Report, "operations" | "faultLog" | "violations">;

/** Returns all events, ordered by start time. `readings` holds the decoders of messages, which tests can replace. */
export function timelineOf(
  { messages, lines }: Watched,
  { operations, faultLog, violations }: Reported = { operations: [], faultLog: [], violations: [] },
  readings: typeof READINGS = READINGS,
): TimelineEvent[] {
  const spoken = spokenIn(messages, readings);
  const nameOf = namesOf(spoken, operations);
  const machines = machinesOf(lines);
  const found = violations.map((violation) => violationFound(violation, operations));
  const named = new Set(found.flatMap(({ calls }) => calls));
  const events: TimelineEvent[] = [
    ...faultLog.map(faultBegun),
    ...operations.map((operation) => callMade(operation, named.has(operation.id))),
    ...spoken.map((message) => messageSent(message, nameOf)),
    ...lines.map((line) => lineLogged(line, nameOf, machines)),
    ...found,
  ];
  return events.sort((a, b) => a.atMs - b.atMs);
}

// --- messages ------------------------------------------------------------------------------------------------

/** The group of each message type. Types that are not listed belong to the group "connection". */
const GROUPS: Readonly<Record<string, Group>> = {
  ...{ get: "request", put: "request", got: "answer", done: "answer", failed: "answer" },
  ...{ change: "request", apply: "request", changed: "answer", applied: "answer" },
  ...{ transact: "request", transacted: "answer" },
  ...{ read: "replica", write: "replica" },
  ...{ "read-answer": "replica answer", "write-answer": "replica answer", stored: "replica answer" },
  ...{ control: "control", "control-reply": "control", admin: "control", "admin-reply": "control" },
  ...{ ping: "gossip", pong: "gossip", probe: "gossip", probed: "gossip", bytes: "bytes" },
};

function messageSent(
  { sentMs, arrivedMs, ...spoken }: Spoken,
  nameOf: (machine: string) => string,
): MessageSent {
  const { from, to, message, text } = spoken;
  const group = text === "gossiper.gossip" ? "gossip" : GROUPS[message] ?? "connection";
  const names = { from: nameOf(from), to: nameOf(to) };
  return { type: "message", atMs: sentMs, endMs: arrivedMs, ...spoken, ...names, group };
}

/**
 * Returns a function that maps the name of a client's machine to the client's name in the history. Nothing records this
 * mapping, so it is inferred: a client sends a request at the moment of each call, and so its machine is the sender
 * whose messages most often coincide with its calls.
 */
function namesOf(
  spoken: readonly Spoken[],
  operations: readonly ClientOperation[],
): (machine: string) => string {
  const callers = new Map<string, string[]>();
  const callOf = (kind: string, key: string | null, atMs: number) => `${kind} ${key} ${atMs}`;
  for (const { kind, key, startMs, client } of operations) {
    const call = callOf(kind === "get" ? "get" : "put", key, startMs);
    callers.set(call, [...callers.get(call) ?? [], client]);
  }
  const votes = new Map<string, number>();
  for (const { message, key, sentMs, from } of spoken) {
    for (const client of callers.get(callOf(message, key, sentMs)) ?? []) {
      const vote = JSON.stringify([client, from]);
      votes.set(vote, (votes.get(vote) ?? 0) + 1);
    }
  }
  const names = new Map<string, string>();
  const taken = new Set<string>();
  for (const [vote] of [...votes].sort(([, a], [, b]) => b - a)) {
    const [client, machine] = JSON.parse(vote) as [string, string];
    if (!names.has(machine) && !taken.has(client)) names.set(machine, client), taken.add(client);
  }
  return (machine) => names.get(machine) ?? machine;
}

// --- calls, logs, violations -----------------------------------------------------------------------------------

const SHOWN = 40;

function short(value: string): string {
  return value.length <= SHOWN ? value : `${value.slice(0, SHOWN)}… (${value.length})`;
}

function callMade(operation: ClientOperation, isViolated: boolean): CallMade {
  const { id, client: who, kind, key, value, adds, context, quorum, startMs, endMs, outcome, values, error } =
    operation;
  const isRead = kind === "get" || kind === "list";
  const seen = context === null ? "" : `, having read #${context}`;
  const text = `${kind} ${key}${
    kind === "put" ? ` ${adds ? "+=" : "="} ${short(value ?? "")}` : ""
  }${seen}, ${isRead ? "R" : "W"} ${quorum}`;
  const answer = isRead && outcome === "ok" ? `[${values.map(short).join(", ")}]` : outcome;
  const result = error === null ? answer : `${outcome}: ${error}`;
  const end = endMs === Infinity ? null : endMs;
  return { type: "call", atMs: startMs, endMs: end, who, id, text, key, outcome, result, isViolated };
}

/**
 * Maps node ids to machine names, which the timeline shows in place of the long ids. The mapping comes from the line
 * that each node logs when it starts serving.
 */
function machinesOf(lines: readonly LogLine[]): ReadonlyMap<string, string> {
  return new Map(
    lines.flatMap(({ node, message, fields }) =>
      message === "serving" && typeof fields.node === "string" ? [[fields.node, node]] : []
    ),
  );
}

function lineLogged(
  { at, node, level, message, fields }: LogLine,
  nameOf: (machine: string) => string,
  machines: ReadonlyMap<string, string>,
): LineLogged {
  const values = Object.entries(fields).map(([name, value]) => {
    const text = value instanceof Error
      ? value.message
      : typeof value === "string"
      ? value
      : JSON.stringify(value);
    return `${name}=${text}`;
  });
  const text = [message, ...values].join(" ").replaceAll(/\b[0-9a-f]{32}\b/g, (id) => {
    const machine = machines.get(id);
    return machine === undefined || machine === node ? id.slice(0, 8) : machine;
  });
  return { type: "log", atMs: at, who: nameOf(node), level, text };
}

function violationFound(violation: Violation, operations: readonly ClientOperation[]): ViolationFound {
  const { checker, detail, key } = violation;
  const { calls, atMs } = evidenceFor(violation, operations);
  return {
    type: "violation",
    atMs,
    checker,
    text: detail,
    key: key ?? null,
    calls: calls.map(({ id }) => id),
  };
}

// --- faults ------------------------------------------------------------------------------------------------

function faultBegun({ atMs, nodes, what }: Reported["faultLog"][number]): FaultBegun {
  return { type: "fault", atMs, who: nodes.map((index) => `node${index + 1}`), text: what };
}
