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

/** Metrics by name. A name that ends with `_total` belongs to a counter, which only grows. */
type Metrics = Readonly<Record<string, readonly [help: string, Value]>>;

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
      "Requests of clients of this node; the outcome is ok, or the code of the failure.",
      labelled(["operation", "outcome"], [
        ...outcomes("read", requests.reads),
        ...outcomes("write", requests.writes),
      ]),
    ],
    denamo_request_duration_seconds: [
      "Time that this node took for the requests of its clients.",
      requests.durations,
    ],
    denamo_shedding_load: [
      "1 if clients ask for more than the cluster can do, so that this node slows or refuses their calls.",
      Number(admission.isShedding),
    ],
    denamo_admission_waiting_calls: ["Calls that wait to be admitted.", admission.waiting],
    denamo_admission_limit_calls: ["Calls that this node admits at the same time.", admission.maxInFlight],
    denamo_sibling_reads_total: [
      "Reads that found several values, because writes were made at the same time.",
      requests.siblings,
    ],
    denamo_internal_errors_total: [
      "Calls that failed because of a bug in denamo. The log of this node has the details.",
      requests.internalErrors,
    ],
    denamo_event_loop_delay_seconds: [
      "How late timers have run, because the node was busy. Ten timers run each second.",
      delays,
    ],
  };
}

export function nodeMetrics(status: NodeStatus): Metrics {
  const { verdict, coordinator, hints, repair, moves, background, actors, traces, process, space } = status;
  const { engine, tombstones, damage, incomplete } = status.store;
  const problems = Map.groupBy(verdict.problems, ({ code }) => code).entries();
  const expiries = Map.groupBy(status.certificates, ({ setting }) => setting).entries()
    .map(([setting, all]) => [setting, Math.min(...all.map(({ expiresMs }) => expiresMs)) / 1000] as const);
  const refused = status.incompatibilities.filter(({ reason }) => reason !== "not-isolated");
  const notIsolated = status.incompatibilities.filter(({ reason }) => reason === "not-isolated");
  const ofActors = (value: (actor: NodeStatus["actors"][number]) => number) =>
    labelled(["actor"], actors.map((actor) => [actor.name, value(actor)]));
  return {
    denamo_build_info: ["Always 1; the label is the version.", labelled(["version"], [[status.version, 1]])],
    denamo_uptime_seconds: ["Time since the node started.", seconds(status.uptimeMs)],
    denamo_severity: [
      "0: the node is well; 1: something needs attention; 2: requests fail.",
      SEVERITIES[verdict.severity],
    ],
    denamo_problems: [
      "Problems of the node, by their codes.",
      labelled(["code"], problems.map(([code, all]) => [code, all.length])),
    ],
    denamo_request_memory_max_bytes: [
      "The budget for the requests, replies and published messages of clients.",
      status.requestMemory.maxBytes,
    ],
    denamo_request_memory_used_bytes: [
      "The part of that budget that is taken.",
      status.requestMemory.usedBytes,
    ],
    denamo_request_memory_waiting: ["Requests and reads that wait for memory.", status.requestMemory.waiting],
    denamo_request_memory_refused_total: [
      "Requests that got no memory, and slow clients that were disconnected to free it.",
      status.requestMemory.refused,
    ],
    denamo_redis_refused_commands_total: [
      "Redis commands that this node has refused. Their programs may hide the errors.",
      labelled(["command", "reason"], refused.map(({ command, reason, count }) => [command, reason, count])),
    ],
    denamo_redis_multi_key_transactions_total: [
      "Redis writes and transactions over several keys, which have no isolation between the keys.",
      labelled(["commands"], notIsolated.map(({ command, count }) => [command, count])),
    ],
    denamo_members: ["Members of the cluster.", status.members],
    denamo_members_alive: ["Members that this node considers alive.", status.alive],
    denamo_peer_round_trip_seconds: [
      "The average round trip to each other member that answers.",
      labelled(["peer"], status.roundTrips.map(({ address, latencyMs }) => [address, latencyMs / 1000])),
    ],
    denamo_ring_epoch: ["The epoch of the ring that this node has.", status.epoch],
    denamo_clock_ahead_seconds: [
      "How far this node's clock is ahead of most members' clocks; missing if that is unknown.",
      seconds(status.clockAheadMs),
    ],
    denamo_requests_in_flight: ["Requests under way.", coordinator.inFlight],
    denamo_failovers_total: ["Writes that needed a second coordinator.", coordinator.failovers],
    denamo_sloppy_writes_total: ["Writes for which fallbacks had to count.", coordinator.sloppyPuts],
    denamo_read_repairs_total: ["Replicas that a read found outdated and repaired.", coordinator.readRepairs],
    denamo_keys: ["Keys that this node holds.", engine.keys],
    denamo_live_bytes: ["Bytes of keys and records that are live.", engine.liveBytes],
    denamo_disk_bytes: ["Bytes that the store takes on disk.", engine.diskBytes],
    denamo_disk_free_bytes: ["Free space on the disk of the data directory.", space && space.freeBytes],
    denamo_disk_size_bytes: [
      "Used and free space on the disk of the data directory.",
      space && space.totalBytes,
    ],
    denamo_disk_sync_duration_seconds: [
      "Time that the syncs of the stores' journals and the probes of the disk took.",
      Object.assign(new Histogram(), status.syncs.durations),
    ],
    denamo_disk_sync_age_seconds: [
      "The age of the oldest such sync that has not ended; 0 if there is none.",
      seconds(status.syncs.oldestMs),
    ],
    denamo_dead_bytes: ["Bytes on disk that no live key needs.", engine.deadBytes],
    denamo_compaction_debt_bytes: ["Bytes that compaction still has to rewrite.", engine.compactionDebtBytes],
    denamo_index_needed_bytes: [
      "Memory for the indexes and filters that reads have needed.",
      engine.indexes?.neededBytes ?? null,
    ],
    denamo_index_max_bytes: ["Memory that indexes and filters may take.", engine.indexes?.maxBytes ?? null],
    denamo_scrub_last_pass_timestamp_seconds: [
      "When the scrub last ended a full pass; missing before the first.",
      seconds(status.store.scrub?.lastPassMs ?? null),
    ],
    denamo_store_refuses_writes: [
      "1 if the store takes no writes, because its disk is full or has failed.",
      engine.refusing === null ? 0 : 1,
    ],
    denamo_damaged_places_total: ["Damaged places found on the disk.", damage],
    denamo_tombstones: ["Tombstones that are not collected yet.", tombstones.known],
    denamo_tombstones_collected_total: ["Tombstones that were collected.", tombstones.collected],
    denamo_expiry_lag_seconds: [
      "How long ago the oldest value that may still wait for its deletion has expired. Up to a minute is normal.",
      seconds(status.store.expiryLagMs),
    ],
    denamo_partitions_incomplete: ["Incomplete partitions: they may lack acknowledged writes.", incomplete],
    denamo_hints: ["Hints: writes kept for members that are down.", hints.count],
    denamo_hint_bytes: ["Bytes of the hints.", hints.bytes],
    denamo_hints_taken_total: ["Hints that this node has taken.", hints.taken],
    denamo_hints_delivered_total: ["Hints that were delivered.", hints.delivered],
    denamo_hints_refused_total: ["Hints that were refused because there was no room.", hints.refused],
    denamo_repair_exchanges_total: [
      "Comparisons with other owners that found differences.",
      repair.exchanges,
    ],
    denamo_repair_failures_total: ["Comparisons with other owners that failed.", repair.failures],
    denamo_repaired_keys_total: ["Keys that were repaired.", repair.keysRepaired],
    denamo_repair_age_seconds: [
      "The longest time since a partition was last found equal at all owners; the uptime if one never was.",
      // A restart must not hide a partition whose comparison always fails.
      seconds(repair.unknown > 0 ? status.uptimeMs : repair.oldestComparedMs),
    ],
    denamo_moving_partitions: [
      "Partitions that still have to move in the membership change under way.",
      moves === null ? 0 : moves.copying + moves.settling,
    ],
    denamo_moving_bytes: [
      "About how many bytes still have to be copied in the membership change under way.",
      moves?.bytesLeft ?? 0,
    ],
    denamo_copied_bytes_total: ["Bytes fetched from other owners.", status.copies.fetchedBytes],
    denamo_background_bytes_total: ["Bytes that repair and moves have read or sent.", background.spentBytes],
    denamo_background_paused: ["1 if an operator has paused background work.", background.isPaused ? 1 : 0],
    denamo_certificate_expiry_timestamp_seconds: [
      "When the first certificate in the file of each setting expires, in seconds since 1970.",
      labelled(["setting"], expiries),
    ],
    denamo_connections: ["Open connections.", labelled(["kind"], Object.entries(status.connections))],
    denamo_messages_lost_total: ["Messages to members that were not sent.", status.messages.lostToPeers],
    denamo_actor_restarts_total: ["Restarts of each actor.", ofActors(({ restarts }) => restarts)],
    denamo_actor_messages_total: ["Messages that each actor handled.", ofActors(({ handled }) => handled)],
    denamo_actor_messages_refused_total: [
      "Messages that were refused because the actor's mailbox was full.",
      ofActors(({ refused }) => refused),
    ],
    denamo_actor_messages_waiting: ["Messages that wait for each actor.", ofActors(({ waiting }) => waiting)],
    denamo_spans_exported_total: ["Spans of traces that the collector has taken.", traces && traces.exported],
    denamo_spans_dropped_total: [
      "Spans of traces that were not sent: the collector was too slow, or could not be reached.",
      traces && traces.dropped,
    ],
    process_cpu_seconds_total: ["Processor time that the process used.", process && seconds(process.cpuMs)],
    process_resident_memory_bytes: ["Memory that the process holds.", process && process.residentBytes],
  };
}

export const METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8";

export function metricTypeOf(name: string, value: Value): string {
  return value instanceof Histogram ? "histogram" : name.endsWith("_total") ? "counter" : "gauge";
}

export function labelsOf(value: Value): readonly string[] {
  return value instanceof Object && "labels" in value ? value.labels : [];
}

export function metricsText(metrics: Metrics): string {
  let text = "";
  for (const [name, [help, value]] of Object.entries(metrics)) {
    if (value === null) continue;
    text += `# HELP ${name} ${help}\n# TYPE ${name} ${metricTypeOf(name, value)}\n`;
    if (value instanceof Histogram) text += shownHistogram(name, value);
    else if (typeof value === "number") text += `${name} ${value}\n`;
    else text += shownRows(name, value);
  }
  return text;
}

function shownRows(name: string, { labels, rows }: Labelled): string {
  return rows.map((row) => {
    const pairs = labels.map((label, at) => `${label}="${row[at]}"`);
    return `${name}{${pairs.join(",")}} ${row.at(-1)}\n`;
  }).join("");
}

/** Format a histogram for Prometheus, where the count of a bucket includes the counts of all buckets before it. */
function shownHistogram(name: string, { counts, sumS }: Histogram): string {
  let text = "";
  let sum = 0;
  for (const [at, count] of counts.entries()) {
    sum += count;
    text += `${name}_bucket{le="${Histogram.BOUNDS_S[at] ?? "+Inf"}"} ${sum}\n`;
  }
  return `${text}${name}_sum ${sumS}\n${name}_count ${sum}\n`;
}

/** A block of the event loop seems shorter than it is by at most this time. */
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
