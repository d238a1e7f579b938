/** The metrics of a node for Prometheus (https://prometheus.io/docs/instrumenting/exposition_formats/). */

import type { Admission } from "../../actors/kv/admission.ts";
import type { NodeStatus } from "../../actors/messages/operator_protocol.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { Histogram, type RequestMetrics } from "../../actors/kv/request_metrics.ts";

/** The numbers of one metric. Each row has a value for each label, and then its number. */
interface Labelled {
  readonly labels: readonly string[];
  readonly rows: readonly (readonly [...string[], number])[];
}

/** The value of a metric: a number, a histogram, or a number per set of labels. Null if the node lacks the metric. */
type Value = number | null | Histogram | Labelled;

/** A counter only grows while the process runs, and its name must end with `_total`. A gauge can also fall. */
type MetricType = "counter" | "gauge" | "histogram";

/** Metrics by name. */
export type Metrics = Readonly<Record<string, readonly [MetricType, help: string, Value]>>;

const SEVERITIES = { healthy: 0, degraded: 1, failing: 2 } as const;

function labelled(labels: readonly string[], rows: Iterable<Labelled["rows"][number]>): Labelled {
  return { labels, rows: [...rows] };
}

const seconds = (ms: number | null) => ms === null ? null : ms / 1000;

/** Returns the metrics that only the HTTP server has. `delays` records how late the node's timers have fired. */
export function portMetrics(
  requests: RequestMetrics,
  delays: Histogram,
  admission: Pick<Admission, "waiting" | "maxInFlight" | "isShedding">,
): Metrics {
  const outcomes = (operation: string, counts: Readonly<Record<string, number>>) =>
    Object.entries(counts).map(([outcome, count]) => [operation, outcome, count] as const);
  return {
    denamo_requests_total: [
      "counter",
      "Client requests to this node; the outcome is ok or the error code.",
      labelled(
        ["operation", "outcome"],
        [...outcomes("read", requests.reads), ...outcomes("write", requests.writes)],
      ),
    ],
    denamo_request_duration_seconds: [
      "histogram",
      "Latency of client requests on this node.",
      requests.durations,
    ],
    denamo_shedding_load: [
      "gauge",
      "1 if the cluster is overloaded and this node is throttling or rejecting client calls.",
      Number(admission.isShedding),
    ],
    denamo_admission_waiting_calls: ["gauge", "Calls queued by admission control.", admission.waiting],
    denamo_admission_limit_calls: [
      "gauge",
      "Maximum number of concurrent calls that this node admits.",
      admission.maxInFlight,
    ],
    denamo_sibling_reads_total: [
      "counter",
      "Reads that found siblings left by concurrent writes.",
      requests.siblings,
    ],
    denamo_internal_errors_total: [
      "counter",
      "Calls that failed because of a bug in denamo. The log of this node has the details.",
      requests.internalErrors,
    ],
    denamo_event_loop_delay_seconds: [
      "histogram",
      "Event loop delay: how late timers fire because the node is busy. Sampled ten times per second.",
      delays,
    ],
  };
}

export function nodeMetrics(status: NodeStatus): Metrics {
  const { health, coordinator, hints, repair, moves, background, actors, traces, process, space } = status;
  const { engine, tombstones, damage, incomplete } = status.store;
  const problems = Map.groupBy(health.problems, ({ code }) => code).entries();
  const expiries = Map.groupBy(status.certificates, ({ setting }) => setting).entries()
    .map(([setting, all]) => [setting, Math.min(...all.map(({ expiresMs }) => expiresMs)) / 1000] as const);
  const refused = status.incompatibilities.filter(({ reason }) => reason !== "not-isolated");
  const notIsolated = status.incompatibilities.filter(({ reason }) => reason === "not-isolated");
  const ofActors = (value: (actor: NodeStatus["actors"][number]) => number) =>
    labelled(["actor"], actors.map((actor) => [actor.name, value(actor)]));
  return {
    denamo_build_info: [
      "gauge",
      "Always 1; the label is the version.",
      labelled(["version"], [[status.version, 1]]),
    ],
    denamo_uptime_seconds: ["gauge", "Time since the node started.", seconds(status.uptimeMs)],
    denamo_severity: [
      "gauge",
      "0: the node is healthy; 1: something needs attention; 2: requests fail.",
      SEVERITIES[health.severity],
    ],
    denamo_problems: [
      "gauge",
      "Current problems of the node, by code.",
      labelled(["code"], problems.map(([code, all]) => [code, all.length])),
    ],
    denamo_request_memory_max_bytes: [
      "gauge",
      "Memory budget for client requests, replies and published messages.",
      status.requestMemory.maxBytes,
    ],
    denamo_request_memory_used_bytes: [
      "gauge",
      "Bytes of the request memory budget in use.",
      status.requestMemory.usedBytes,
    ],
    denamo_request_memory_waiting: [
      "gauge",
      "Requests and reads waiting for memory.",
      status.requestMemory.waiting,
    ],
    denamo_request_memory_refused_total: [
      "counter",
      "Requests rejected for lack of memory, and slow clients that were disconnected to free it.",
      status.requestMemory.refused,
    ],
    denamo_redis_refused_commands_total: [
      "counter",
      "Redis commands that this node rejected. Applications may hide the errors.",
      labelled(["command", "reason"], refused.map(({ command, reason, count }) => [command, reason, count])),
    ],
    denamo_redis_multi_key_transactions_total: [
      "counter",
      "Redis commands and transactions that ran key by key, without isolation.",
      labelled(["commands"], notIsolated.map(({ command, count }) => [command, count])),
    ],
    denamo_members: ["gauge", "Members of the cluster.", status.members],
    denamo_members_alive: ["gauge", "Members that this node considers alive.", status.alive],
    denamo_members_staged: ["gauge", "Staged members that wait for a rebalance.", status.staged?.length ?? 0],
    denamo_peer_round_trip_seconds: [
      "gauge",
      "Average round-trip time to each responding peer.",
      labelled(["peer"], status.roundTrips.map(({ address, latencyMs }) => [address, latencyMs / 1000])),
    ],
    denamo_ring_epoch: ["gauge", "Epoch (version) of this node's ring.", status.epoch],
    denamo_clock_ahead_seconds: [
      "gauge",
      "How far this node's clock is ahead of most members' clocks; missing if that is unknown.",
      seconds(status.clockAheadMs),
    ],
    denamo_requests_in_flight: ["gauge", "Requests in flight.", coordinator.inFlight],
    denamo_failovers_total: ["counter", "Writes that needed a second coordinator.", coordinator.failovers],
    denamo_sloppy_writes_total: [
      "counter",
      "Writes that needed fallback nodes to reach their quorum.",
      coordinator.sloppyPuts,
    ],
    denamo_read_repairs_total: ["counter", "Stale replicas updated by read repair.", coordinator.readRepairs],
    denamo_transactions_committed_total: [
      "counter",
      "Transactions that this node has coordinated, and that have committed their writes.",
      coordinator.transactions?.committed ?? null,
    ],
    denamo_transactions_aborted_total: [
      "counter",
      "Attempts of such transactions that had no effect, for example because of a failed check or a conflict.",
      coordinator.transactions?.aborted ?? null,
    ],
    denamo_transactions_waiting: [
      "gauge",
      "Transactions and other calls that wait at this node for a key that a transaction holds.",
      coordinator.transactions?.waiting ?? null,
    ],
    denamo_keys: [
      "gauge",
      "Keys on this node, without deleted ones. An upper bound while hash trees are being built.",
      status.store.keys,
    ],
    denamo_live_bytes: ["gauge", "Bytes of live keys and records.", engine.liveBytes],
    denamo_disk_bytes: ["gauge", "Disk space used by the store.", engine.diskBytes],
    denamo_disk_free_bytes: [
      "gauge",
      "Free space on the disk of the data directory.",
      space && space.freeBytes,
    ],
    denamo_disk_size_bytes: [
      "gauge",
      "Used and free space on the disk of the data directory.",
      space && space.totalBytes,
    ],
    denamo_disk_sync_duration_seconds: [
      "histogram",
      "Latency of the stores' journal syncs and of disk probes.",
      Object.assign(new Histogram(), status.syncs.durations),
    ],
    denamo_disk_sync_age_seconds: [
      "gauge",
      "Age of the oldest journal sync or disk probe in progress; 0 if there is none.",
      seconds(status.syncs.oldestMs),
    ],
    denamo_dead_bytes: ["gauge", "Bytes on disk that no live key needs.", engine.deadBytes],
    denamo_compaction_debt_bytes: [
      "gauge",
      "Bytes that compaction still has to rewrite.",
      engine.compactionDebtBytes,
    ],
    denamo_writes_throttled: [
      "gauge",
      "1 if writes were held back in the last 5 s, because flushes or compactions are behind.",
      Number(engine.isThrottled),
    ],
    denamo_index_needed_bytes: [
      "gauge",
      "Memory for the indexes and filters that reads have needed.",
      engine.indexes?.neededBytes ?? null,
    ],
    denamo_index_max_bytes: [
      "gauge",
      "Memory limit for indexes and filters.",
      engine.indexes?.maxBytes ?? null,
    ],
    denamo_scrub_last_pass_timestamp_seconds: [
      "gauge",
      "When the scrub last completed a full pass; missing before the first.",
      seconds(status.store.scrub?.lastPassMs ?? null),
    ],
    denamo_store_refuses_writes: [
      "gauge",
      "1 if the store rejects writes because its disk is full or has failed.",
      engine.refusing === null ? 0 : 1,
    ],
    denamo_damaged_places_total: ["counter", "Corrupt regions found on disk.", damage],
    denamo_tombstones: ["gauge", "Tombstones awaiting garbage collection.", tombstones.known],
    denamo_tombstones_collected_total: [
      "counter",
      "Tombstones removed by garbage collection.",
      tombstones.collected,
    ],
    denamo_expiry_lag_seconds: [
      "gauge",
      "Time since the oldest value that may still await deletion expired. Up to a minute is normal.",
      seconds(status.store.expiryLagMs),
    ],
    denamo_partitions_incomplete: [
      "gauge",
      "Incomplete partitions: they may lack acknowledged writes.",
      incomplete,
    ],
    denamo_hints: ["gauge", "Hints: writes kept for members that are down.", hints.count],
    denamo_hint_bytes: ["gauge", "Size of the stored hints.", hints.bytes],
    denamo_hints_taken_total: ["counter", "Hints accepted by this node.", hints.taken],
    denamo_hints_delivered_total: ["counter", "Hints that were delivered.", hints.delivered],
    denamo_hints_refused_total: ["counter", "Hints rejected for lack of space.", hints.refused],
    denamo_missed_keys: [
      "gauge",
      "Keys whose writes a member has missed, and that this node will send it.",
      labelled(["peer"], repair.missedKeys.map(({ address, count }) => [address, count])),
    ],
    denamo_repair_exchanges_total: [
      "counter",
      "Anti-entropy exchanges with other replicas that found differences.",
      repair.exchanges,
    ],
    denamo_repair_failures_total: [
      "counter",
      "Anti-entropy exchanges with other replicas that failed.",
      repair.failures,
    ],
    denamo_repaired_keys_total: ["counter", "Keys that were repaired.", repair.keysRepaired],
    denamo_repair_age_seconds: [
      "gauge",
      "The longest time since a partition was last found in sync on all replicas; the uptime if one never was.",
      // Fall back to the uptime, so that a restart cannot hide a partition whose comparison always fails.
      seconds(repair.unknown > 0 ? status.uptimeMs : repair.oldestComparedMs),
    ],
    denamo_moving_partitions: [
      "gauge",
      "Partitions left to move in the current membership change.",
      moves === null ? 0 : moves.copying + moves.settling,
    ],
    denamo_moving_bytes: [
      "gauge",
      "Estimated bytes left to copy in the current membership change.",
      moves?.bytesLeft ?? 0,
    ],
    denamo_copied_bytes_total: ["counter", "Bytes fetched from other replicas.", status.copies.fetchedBytes],
    denamo_background_bytes_total: [
      "counter",
      "Bytes read or sent for repair and rebalancing.",
      background.spentBytes,
    ],
    denamo_background_paused: [
      "gauge",
      "1 if an operator has paused background work.",
      background.isPaused ? 1 : 0,
    ],
    denamo_last_backup_timestamp_seconds: [
      "gauge",
      "When this node last backed itself up; 0 if it never has. backup --all does not count.",
      seconds(status.lastBackupAtMs ?? 0),
    ],
    denamo_certificate_expiry_timestamp_seconds: [
      "gauge",
      "When the first certificate in each setting's file expires, as a Unix timestamp.",
      labelled(["setting"], expiries),
    ],
    denamo_connections: [
      "gauge",
      "Open connections.",
      labelled(["kind"], Object.entries(status.connections)),
    ],
    denamo_messages_lost_total: [
      "counter",
      "Messages to members that were not sent.",
      status.messages.lostToPeers,
    ],
    denamo_actor_restarts_total: ["counter", "Restarts of each actor.", ofActors(({ restarts }) => restarts)],
    denamo_actor_messages_total: [
      "counter",
      "Messages that each actor handled.",
      ofActors(({ handled }) => handled),
    ],
    denamo_actor_messages_refused_total: [
      "counter",
      "Messages rejected because the actor's mailbox was full.",
      ofActors(({ refused }) => refused),
    ],
    denamo_actor_messages_waiting: [
      "gauge",
      "Messages queued for each actor.",
      ofActors(({ waiting }) => waiting),
    ],
    denamo_spans_exported_total: [
      "counter",
      "Trace spans accepted by the collector.",
      traces && traces.exported,
    ],
    denamo_spans_dropped_total: [
      "counter",
      "Trace spans dropped because the collector rejected them, was too slow or was unreachable.",
      traces && traces.dropped,
    ],
    process_cpu_seconds_total: [
      "counter",
      "CPU time used by the process.",
      process && seconds(process.cpuMs),
    ],
    process_resident_memory_bytes: [
      "gauge",
      "Resident memory of the process.",
      process && process.residentBytes,
    ],
  };
}

export const METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8";

export function labelsOf(value: Value): readonly string[] {
  return value instanceof Object && "labels" in value ? value.labels : [];
}

export function metricsText(metrics: Metrics): string {
  let text = "";
  for (const [name, [type, help, value]] of Object.entries(metrics)) {
    if (value === null) continue;
    text += `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
    if (value instanceof Histogram) text += formatHistogram(name, value);
    else if (typeof value === "number") text += `${name} ${value}\n`;
    else text += formatRows(name, value);
  }
  return text;
}

function formatRows(name: string, { labels, rows }: Labelled): string {
  return rows.map((row) => {
    const pairs = labels.map((label, at) => `${label}="${row[at]}"`);
    return `${name}{${pairs.join(",")}} ${row.at(-1)}\n`;
  }).join("");
}

/** Format a histogram for Prometheus, where the count of a bucket includes the counts of all buckets before it. */
function formatHistogram(name: string, { counts, sumS }: Histogram): string {
  let text = "";
  let sum = 0;
  for (const [at, count] of counts.entries()) {
    sum += count;
    text += `${name}_bucket{le="${Histogram.BOUNDS_S[at] ?? "+Inf"}"} ${sum}\n`;
  }
  return `${text}${name}_sum ${sumS}\n${name}_count ${sum}\n`;
}

/** The interval for sampling event loop delay. A stall of the loop is underestimated by at most this much. */
const EVERY_MS = 100;

/** Measure every {@link EVERY_MS} how late a timer runs. The busier the node is, the later its timers run. */
export function measureDelays(clock: Clock): { readonly delays: Histogram; readonly stop: () => void } {
  const delays = new Histogram();
  const wait = () => {
    const dueAt = clock.now() + EVERY_MS;
    return clock.after(EVERY_MS, () => {
      delays.observe(Math.max(0, clock.now() - dueAt));
      timer = wait();
    });
  };
  let timer = wait();
  return { delays, stop: () => timer.cancel() };
}
