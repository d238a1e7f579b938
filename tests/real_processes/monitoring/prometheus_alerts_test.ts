/**
 * Tests the alerting rules in `cli/conf/alerts.yaml` with promtool. Each symptom must raise its own alert and no other,
 * and a healthy node must raise none.
 */

import { fileURLToPath } from "node:url";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { isInstalled, ROOT, Scratch } from "../helpers/harness.ts";

const RULES = fileURLToPath(new URL("cli/conf/alerts.yaml", ROOT));
const ignore = !isInstalled("promtool");

/** One sample per minute, in the notation of promtool: `1x40` stays at 1, and `0+5x40` grows by 5. */
type Series = Readonly<Record<string, string>>;
/** The series, and the severities of all alerts that fire at the end. */
type Case = readonly [series: Series, firing: Readonly<Record<string, "warning" | "critical">>];

const [UP, DIED, RESTARTS] = ["1x40", "1x35 0x4", "1x39 0"];

function members(...values: string[]): Series {
  return Object.fromEntries(values.map((value, at) => [`up{job="denamo",instance="n${at}"}`, value]));
}

/** A histogram whose observations all take between 0.01 and 1 second, or all take less. */
function durations(name: string, isSlow: boolean): Series {
  const bucket = (bound: string) => `denamo_${name}_seconds_bucket{le="${bound}"}`;
  return {
    [bucket("0.01")]: isSlow ? "0x40" : "0+9x40",
    [bucket("1")]: "0+9x40",
    [bucket("+Inf")]: "0+9x40",
  };
}

function check(cases: readonly Case[], evalTime = "40m", evalInterval = "1m"): void {
  const tests = cases.map(([series, firing]) => ({
    interval: "1m",
    input_series: Object.entries(series).map(([series, values]) => ({ series, values })),
    promql_expr_test: [{
      expr: 'group by (alertname, severity) (ALERTS{alertstate="firing"})',
      eval_time: evalTime,
      exp_samples: Object.entries(firing)
        .map(([name, severity]) => ({ labels: `{alertname="${name}",severity="${severity}"}`, value: 1 })),
    }],
  }));
  using scratch = new Scratch();
  const path = `${scratch.path}/tests.json`;
  Deno.writeTextFileSync(
    path,
    JSON.stringify({ rule_files: [RULES], evaluation_interval: evalInterval, tests }),
  );
  const { code, stdout, stderr } = new Deno.Command("promtool", { args: ["test", "rules", path] })
    .outputSync();
  assertEquals(code, 0, new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr));
}

function noMajority(node: number): Series {
  return { [`denamo_problems{code="no-majority",instance="${node}"}`]: "1x40" };
}

const OUTAGES: readonly Case[] = [
  [members(UP, UP, RESTARTS), {}],
  [members(UP, UP, DIED), { DenamoDown: "warning" }],
  [members(UP, UP, UP, DIED, DIED), { DenamoDown: "warning" }],
  // Staged members have died, or one member is cut off.
  [members(UP, DIED, DIED), { DenamoDown: "warning" }],
  [{ ...members(UP, UP, UP), ...noMajority(1) }, {}],
  [
    { ...members(UP, DIED, DIED), ...noMajority(1) },
    { DenamoDown: "warning", DenamoMajorityDown: "critical" },
  ],
  [
    { ...members(UP, UP, DIED, DIED), ...noMajority(1), ...noMajority(2) },
    { DenamoDown: "warning", DenamoMajorityDown: "critical" },
  ],
  // Two of the three survivors are staged.
  [
    { ...members(UP, UP, UP, DIED, DIED), ...noMajority(1), ...noMajority(2), ...noMajority(3) },
    { DenamoDown: "warning", DenamoMajorityDown: "critical" },
  ],
  [members(DIED, DIED, DIED), { DenamoDown: "warning", DenamoClusterDown: "critical" }],
  [members(DIED), { DenamoDown: "warning", DenamoClusterDown: "critical" }],
  // Service discovery has dropped the targets.
  [{ ...members("1x35 stale"), 'up{job="other"}': UP }, { DenamoClusterDown: "critical" }],
];

function refusals(command: string, values: string): Series {
  return {
    [`denamo_redis_refused_commands_total{instance="n0",command="${command}",reason="unsupported"}`]: values,
  };
}

const HEALTHY: Series = {
  ...refusals("XADD", "7x40"),
  ...refusals("CLIENT MAINT_NOTIFICATIONS", "0+1x40"),
  ...members(UP),
  ...durations("request_duration", false),
  ...durations("event_loop_delay", false),
  ...durations("disk_sync_duration", false),
  'denamo_requests_total{outcome="ok"}': "0+1000x40",
  'denamo_requests_total{outcome="timeout"}': "0+5x40",
  denamo_severity: "0x20 1x19",
  denamo_shedding_load: "0x38 1 1",
  denamo_peer_round_trip_seconds: "0.15x40",
  denamo_disk_sync_age_seconds: "0x40",
  denamo_disk_size_bytes: "1000x40",
  denamo_disk_free_bytes: "300x40",
  denamo_certificate_expiry_timestamp_seconds: "700000x40",
  denamo_hints_refused_total: "7x40",
  denamo_repair_age_seconds: "3600x40",
  denamo_clock_ahead_seconds: "1x40",
};

/** Each case replaces some series of {@link HEALTHY}. */
const SYMPTOMS: readonly Case[] = [
  [{}, {}],
  [{ denamo_severity: "2x40" }, { DenamoRequestsFail: "critical" }],
  [{ denamo_severity: "1x40" }, { DenamoNeedsAttention: "warning" }],
  [{ 'denamo_requests_total{outcome="timeout"}': "0+20x40" }, { DenamoErrors: "critical" }],
  [refusals("XADD", "7+1x40"), { DenamoRedisCommandsRefused: "warning" }],
  [refusals("BLPOP", "_x35 1x5"), { DenamoRedisCommandsRefused: "warning" }],
  // Prometheus has only just begun to scrape the node, so the refusals may be old.
  [{ ...members("_x35 1x5"), ...refusals("XADD", "_x35 7x5") }, {}],
  [durations("request_duration", true), { DenamoSlow: "warning" }],
  [durations("event_loop_delay", true), { DenamoBusy: "warning" }],
  [{ denamo_shedding_load: "1x40" }, { DenamoOverloaded: "warning" }],
  [{ denamo_peer_round_trip_seconds: "0.01x20 0.15x19" }, { DenamoPeerSlow: "warning" }],
  [durations("disk_sync_duration", true), { DenamoDiskSlow: "warning" }],
  [{ denamo_disk_sync_age_seconds: "0+60x40" }, { DenamoDiskSlow: "warning" }],
  [{ 'denamo_problems{code="disk-low"}': "1x40" }, { DenamoDiskLow: "warning" }],
  [{ denamo_disk_free_bytes: "300-2x40" }, { DenamoDiskFillsUp: "warning" }],
  [{ 'denamo_problems{code="disk-full"}': "1x40" }, { DenamoDiskFull: "critical" }],
  [{ 'denamo_problems{code="store-failing"}': "1x40" }, { DenamoStoreFailing: "critical" }],
  [{ 'denamo_problems{code="data-lost"}': "1x40" }, { DenamoDataLost: "critical" }],
  [{ 'denamo_problems{code="poisoned"}': "1x40" }, { DenamoStoreFailing: "critical" }],
  [{ denamo_certificate_expiry_timestamp_seconds: "500000x40" }, { DenamoCertificateExpires: "critical" }],
  [{ denamo_hints_refused_total: "0+1x40" }, { DenamoHintsRefused: "warning" }],
  [{ denamo_repair_age_seconds: "90000x40" }, { DenamoNotRepaired: "warning" }],
  [{ 'denamo_problems{code="collection-behind"}': "1x40" }, { DenamoBacklogGrows: "warning" }],
  [{ 'denamo_problems{code="expiry-behind"}': "1x40" }, { DenamoBacklogGrows: "warning" }],
  [{ denamo_clock_ahead_seconds: "-6x40" }, { DenamoClockOff: "warning" }],
];

Deno.test("a dead cluster or a lost majority raises a critical alert, and one dead member a warning", {
  ignore,
}, () => {
  check(OUTAGES);
});

Deno.test(
  "each symptom raises its own alert and no other, and a healthy node raises none",
  { ignore },
  () => {
    check(SYMPTOMS.map(([series, firing]) => [{ ...HEALTHY, ...series }, firing]));
  },
);

/** The times of the members' last backups during 28 hours. The clock of promtool begins at 0. */
function backups(...values: string[]): Series {
  const series = values.map((
    value,
    at,
  ) => [`denamo_last_backup_timestamp_seconds{instance="n${at}"}`, value]);
  return { ...members("1x1680"), ...Object.fromEntries(series) };
}

const [NEVER, STOPPED, NIGHTLY] = ["0x1680", "60x1680", "60x1440 86460x239"];

const BACKUPS: readonly Case[] = [
  [backups(NEVER, NEVER), {}],
  [backups(NIGHTLY, NIGHTLY), {}],
  [backups(STOPPED, NEVER), {}],
  // The first set is under way.
  [backups("0x1670 100200x9", NEVER), {}],
  [backups(NIGHTLY, NIGHTLY, NEVER), { DenamoBackupMissing: "warning" }],
  [backups(NIGHTLY, STOPPED), { DenamoBackupMissing: "warning" }],
];

Deno.test(
  "a member without a recent backup raises an alert only if another member has one",
  { ignore },
  () => {
    check(BACKUPS, "28h", "10m");
  },
);

Deno.test("every alert has a case in which it fires", () => {
  const tested = new Set([...OUTAGES, ...SYMPTOMS, ...BACKUPS].flatMap(([, firing]) => Object.keys(firing)));
  assertEquals(new Set(Deno.readTextFileSync(RULES).match(/(?<=- alert: )\w+/g)), tested);
});
