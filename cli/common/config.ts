/**
 * The configuration of a node, as one table.
 *
 * Each row describes one field: its path in the file, the values that it accepts, its default and a line of help. The
 * field's command-line flag, environment variable and entry in the manual are derived from the row. For example,
 * `quorum.n` is also `--quorum-n` and `DENAMO_QUORUM_N`. Flags take precedence over variables, variables over the file,
 * and the file over the defaults. The configuration files of RLDB, another key-value store, are accepted, too.
 */

import { CONFLICT_POLICIES } from "../../actors/dynamo/object/conflicts.ts";
import { shellWord } from "../../storage/util/shell_word.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { DEFAULT_ENGINE, ENGINES } from "../../storage/engine/engines.ts";
import { reasonOf } from "./command.ts";
import { defaulted, type Flag, type Flags, optional } from "./flags.ts";
import * as kind from "./kinds.ts";
import type { Terminal } from "./terminal.ts";
import { repeatedField } from "../../storage/util/repeated_field.ts";
import { didYouMean } from "../../storage/util/suggest.ts";

export const MIB = 1024 * 1024;

/** Declares a setting that has no default value. The help text prints `shown` in place of a default. */
function unset<T>(kind: kind.ValueKind<T>, shown: string, help: string): Flag<T | undefined> {
  return { ...optional(kind, help), shown };
}

export const FIELDS = {
  "port": defaulted(kind.integer(0, 65535, "PORT"), 3001, "Port of the node; 0 takes a free one", "p"),
  "host": defaulted(kind.host, "127.0.0.1", "Address to listen on; any address but loopback needs a secret"),
  "secret.path": unset(
    kind.name("FILE"),
    "none",
    "File with the cluster's secret, made by denamo secret new (or the secret itself in DENAMO_SECRET)",
  ),
  "advertise": unset(kind.reachable, "host:port", "Address at which other nodes reach this one"),
  "cluster": defaulted(kind.label(), "denamo", "Cluster name; a node refuses nodes with another name"),
  "seeds": {
    ...defaulted(
      kind.list(kind.address),
      [],
      "Nodes of the cluster to join; the first in the list founds it, the others refuse writes until they have joined",
    ),
    shown: "none",
  },
  "zone": defaulted(
    kind.label("ZONE"),
    "default",
    "Failure zone; replicas of a key go to different zones; a change needs denamo rebalance",
  ),
  "weight": defaulted(
    kind.number(0.001, 1000),
    1,
    "Share of the partitions relative to other nodes; a change needs denamo rebalance",
  ),
  "partitions": defaulted(kind.integer(1, 16384), 256, "Partitions, fixed when the cluster is created"),
  "quorum.n": defaulted(kind.integer(1, 16), 3, "Replicas of a key, fixed when the cluster is created"),
  "quorum.r": defaulted(kind.integer(1, 16), 2, "Replicas that must answer a read"),
  "quorum.w": defaulted(kind.integer(1, 16), 2, "Replicas that must acknowledge a write"),
  "quorum.sloppy": defaulted(
    kind.boolean,
    true,
    "Whether other nodes stand in for replicas that are down; a request can say otherwise",
  ),
  "conflicts": defaulted(
    kind.choice(...CONFLICT_POLICIES),
    "siblings",
    "Whether concurrent writes are all kept, or only the last one; fixed when the cluster is created",
  ),
  "heartbeat.fanout": defaulted(kind.integer(1, 16), 2, "Number of nodes that get gossip at each heartbeat"),
  "heartbeat.interval": defaulted(kind.integer(10, 60_000, "MS"), 500, "Milliseconds between heartbeats"),
  "storage.engine": unset(kind.choice(...ENGINES), DEFAULT_ENGINE, "Storage engine; it cannot change later"),
  "storage.path": unset(kind.directory, "./denamo-data/PORT", "Data directory"),
  "storage.sync": defaulted(
    kind.sync,
    "always",
    "When a write is synced to disk: before it is acknowledged, never, or within MS after it",
  ),
  "storage.persist": defaulted(
    kind.boolean,
    true,
    "False keeps nothing on disk (memory engine only): after a restart the node is empty",
  ),
  "storage.reserve": defaulted(
    kind.integer(0, 1_048_576, "MIB"),
    LIMITS.reserveBytes / MIB,
    "Mebibytes of disk space in reserve, so that the node can restart and vote when the disk is full; 0 for none",
  ),
  "memory": unset(
    kind.integer(LIMITS.minMemoryBytes / MIB, LIMITS.maxMemoryBytes / MIB, "MIB"),
    "by the machine",
    "Mebibytes for the whole node; by default half of the machine's memory, at most 1024",
  ),
  "resp.port": unset(kind.port, "off", "Port for Redis clients"),
  "resp.host": defaulted(
    kind.host,
    "127.0.0.1",
    "Address to listen on for Redis clients; any address but loopback needs a secret, users and a certificate",
  ),
  "resp.plaintext": defaulted(
    kind.boolean,
    false,
    "Whether Redis clients on other machines may connect without TLS, which exposes their passwords",
  ),
  "resp.ordered": defaulted(
    kind.boolean,
    false,
    "Whether a Redis pipeline keeps its order among all keys, not only within a {tag}; this is slower",
  ),
  "resp.cluster": defaulted(
    kind.boolean,
    false,
    "Whether the Redis port serves Cluster clients, and no others; the same at all members",
  ),
  "http.port": unset(
    kind.port,
    "off",
    "Port for HTTP: the dashboard, the API, and /healthz, /readyz and /metrics for monitoring",
  ),
  "http.host": defaulted(
    kind.host,
    "127.0.0.1",
    "Address to listen on for HTTP; everybody who can reach it can read the metrics",
  ),
  "http.url": unset(
    kind.name("URL"),
    "none",
    "Address at which browsers reach the HTTP port through a proxy",
  ),
  "http.certificate": unset(
    kind.name("FILE"),
    "none",
    "Certificate for HTTPS, and for TLS at the Redis port (PEM)",
  ),
  "http.key": unset(kind.name("FILE"), "none", "Its private key (PEM)"),
  "http.authority": unset(
    kind.name("FILE"),
    "none",
    "Clients need a certificate by this authority to read the metrics (PEM)",
  ),
  "tracing.endpoint": unset(
    kind.http,
    "none",
    "Where traces of requests are sent (OTLP over HTTP); for Jaeger on this machine: --tracing-jaeger",
  ),
  "tracing.sample": defaulted(kind.number(0, 1), 1, "Share of requests traced, at most 100 a second"),
  "log.level": defaulted(kind.choice("debug", "info", "warn", "error", "silent"), "info", "What is logged"),
  "log.format": defaulted(kind.choice("text", "json"), "text", "How log lines look on standard error"),
} satisfies Flags;

export type FieldPath = keyof typeof FIELDS;

export type Config = {
  readonly [P in FieldPath]: (typeof FIELDS)[P] extends Flag<infer T> ? T : never;
};

/** The settings from a single source: flags, environment variables or the config file. Any field may be missing. */
export type PartialConfig = { readonly [P in FieldPath]?: Config[P] | undefined };

/** Fields that are accepted but ignored, so that config files of RLDB (another key-value store) also work here. */
const RLDB_ONLY = new Map<string, kind.ValueKind<unknown>>([
  ["storage_engine", kind.choice("in_memory")],
  ["partitioning_scheme", kind.choice("consistent_hashing")],
]);

const PATHS = Object.keys(FIELDS) as FieldPath[];
const GROUPS = new Set(PATHS.filter((path) => path.includes(".")).map((path) => path.split(".")[0]!));
/** The known names of fields and groups. If a name is unknown, the error message suggests one of these. */
const KNOWN = [...PATHS, ...GROUPS];

/** The name of a field's flag: `heartbeat-interval` for `heartbeat.interval`. */
export function flagName(path: FieldPath): string {
  return path.replace(".", "-");
}

/** The name of a field's variable: `DENAMO_HEARTBEAT_INTERVAL` for `heartbeat.interval`. */
export function variableName(path: FieldPath): string {
  return `DENAMO_${path.replace(".", "_").toUpperCase()}`;
}

/** The flags of `denamo server`. A default value would override the environment and config file, so none has one. */
export function configFlags(): Flags {
  const absent = { value: undefined };
  return Object.fromEntries(PATHS.map((path) => [flagName(path), { ...FIELDS[path], absent }]));
}

export function readFlags(values: Readonly<Record<string, unknown>>): PartialConfig {
  const given = PATHS.filter((path) => values[flagName(path)] !== undefined);
  return Object.fromEntries(given.map((path) => [path, values[flagName(path)]])) as PartialConfig;
}

/** Returns the given flags of `denamo server` as text for a shell. There is a space before each flag. */
export function asTyped(values: Readonly<Record<string, unknown>>): string {
  return ["config-path", ...PATHS.map(flagName)]
    .filter((name) => values[name] !== undefined)
    .map((name) => {
      const text = String(values[name]); // a list becomes text with commas
      const quoted = shellWord(text);
      return name === "port" ? ` -p ${quoted}` : ` --${name} ${quoted}`;
    })
    .join("");
}

/**
 * Returns the settings that differ from the defaults, as flags that work in any directory. The address of the trace
 * collector is left out, because it may contain a password.
 */
export function changedFlags(config: Config, absolute: (path: string) => string): Record<string, string> {
  const changed = PATHS.filter((path) =>
    !path.startsWith("tracing.") && String(config[path]) !== String(FIELDS[path].absent!.value)
  );
  return Object.fromEntries(changed.map((path) => {
    const text = String(config[path]);
    const isPath = ["FILE", kind.directory.placeholder].includes(FIELDS[path].kind.placeholder);
    return [flagName(path), isPath ? absolute(text) : text];
  }));
}

/** The environment variable that holds the cluster's secret. The alternative, `DENAMO_SECRET_PATH`, names a file. */
export const SECRET_VARIABLE = "DENAMO_SECRET";

/** The environment variable that holds a user's credentials. The alternative, `DENAMO_USER_PATH`, names a file. */
export const USER_VARIABLE = "DENAMO_USER";

export const PATH_VARIABLE = "DENAMO_CONFIG_PATH";

const NO_FIELDS = [PATH_VARIABLE, SECRET_VARIABLE, USER_VARIABLE, `${USER_VARIABLE}_PATH`];
const VARIABLES = [...PATHS.map(variableName), ...NO_FIELDS];

/** Matches variables that Kubernetes or Docker set for a service named denamo, such as `DENAMO_SERVICE_HOST`. */
const LINK_NAME =
  /^DENAMO(_\w+)?_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?|ENV_\w+)$/;
const LINK_VALUE = /^(tcp|udp|sctp):\/\/|^\/[^/]+\/[^/]+$/;
const LINK_ENDS = /_(PORT|NAME)$/;

function isLink(name: string, text: string): boolean {
  return LINK_NAME.test(name) || LINK_ENDS.test(name) && LINK_VALUE.test(text);
}

/** Returns an environment variable's value without surrounding spaces, line ends and quotes. */
export function bareText(text: string): string {
  const trimmed = text.trim();
  return /^(["']).*\1$/s.test(trimmed) && trimmed.length > 1 ? trimmed.slice(1, -1).trim() : trimmed;
}

/** Read the settings from environment variables. `ignored` has warnings about variables set by Kubernetes or Docker. */
export function readVariables(variables: Readonly<Record<string, string>>) {
  const values: Record<string, unknown> = {};
  const problems: string[] = [];
  const ignored: string[] = [];
  for (const [name, value] of Object.entries(variables)) {
    if (!name.startsWith("DENAMO_")) continue;
    const text = bareText(value);
    const path = PATHS.find((path) => variableName(path) === name);
    if (isLink(name, text)) {
      if (path === undefined) continue;
      ignored.push(`${name}: ignored: "${text}" was set by Kubernetes or Docker for a service of that name`);
    } else if (path === undefined) {
      if (!VARIABLES.includes(name)) problems.push(`${name}: unknown variable${didYouMean(name, VARIABLES)}`);
    } else if (text !== "") {
      const { kind } = FIELDS[path];
      values[path] = kind.fromText(text);
      if (values[path] === undefined) problems.push(`${name}: expected ${kind.expected}, not "${text}"`);
    }
  }
  return { values: values as PartialConfig, problems, ignored };
}

export function readFile(source: string): { values: PartialConfig; problems: readonly string[] } {
  let file: unknown;
  try {
    file = JSON.parse(source);
  } catch (error) {
    const hidden = INVISIBLE.exec(source)?.[0].codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0");
    const hint = hidden === undefined ? "" : `; it contains U+${hidden}, an invisible character`;
    return { values: {}, problems: [`not JSON: ${(error as Error).message}${hint}`] };
  }
  if (!isRecord(file)) return { values: {}, problems: [`expected an object, not ${shown(file)}`] };
  const values: Record<string, unknown> = {};
  const repeated = repeatedField(source);
  const problems = repeated === null ? [] : [`${repeated}: given twice`];
  const read = (path: string, value: unknown) => {
    if (Object.hasOwn(values, path)) return void problems.push(`${path}: given twice`);
    const isField = Object.hasOwn(FIELDS, path);
    const kind = isField ? FIELDS[path as FieldPath].kind : RLDB_ONLY.get(path);
    if (kind === undefined) return void problems.push(`${path}: unknown field${didYouMean(path, KNOWN)}`);
    const parsed = kind.fromJson(value);
    if (parsed === undefined) problems.push(`${path}: expected ${kind.expected}, not ${shown(value)}`);
    else if (isField) values[path] = parsed;
  };
  for (const [name, value] of Object.entries(file)) {
    if (!GROUPS.has(name)) read(name, value);
    else if (!isRecord(value)) problems.push(`${name}: expected an object, not ${shown(value)}`);
    else for (const [key, inner] of Object.entries(value)) read(`${name}.${key}`, inner);
  }
  return { values: values as PartialConfig, problems };
}

/** Read the file that `path` names, or else `DENAMO_CONFIG_PATH`. Each problem begins with the name of the file. */
export function loadFile(
  terminal: Terminal,
  path: string = bareText(terminal.variables()[PATH_VARIABLE] ?? ""),
): { values: PartialConfig; problems: readonly string[] } {
  if (path === "") return { values: {}, problems: [] };
  try {
    const { values, problems } = readFile(terminal.readFile(path));
    return { values, problems: problems.map((problem) => `${path}: ${problem}`) };
  } catch (error) {
    return { values: {}, problems: [`${path}: cannot be read: ${reasonOf(error)}`] };
  }
}

/**
 * The settings of a command that asks a node: the variables and the file, merged as the server merges them. A variable
 * is a problem only if it concerns the node's address, the user, the secret or the file: only the server reads others.
 */
export function commandSettings(terminal: Terminal): { config: Config; problems: readonly string[] } {
  const [variables, file] = [readVariables(terminal.variables()), loadFile(terminal)];
  const own = variables.problems.filter((problem) =>
    /DENAMO_(USER|SECRET|CONFIG|(PORT|HOST)\b)/.test(problem)
  );
  return { config: resolve(variables.values, file.values).config, problems: [...own, ...file.problems] };
}

/** An invisible character that JSON does not allow between values. */
const INVISIBLE = /(?![ \t\r\n])[\p{C}\p{Z}]/u;

/** Merge the values of all sources; earlier sources take precedence. Also checks rules that concern several fields. */
export function resolve(...sources: readonly PartialConfig[]) {
  const merged: Record<string, unknown> = {};
  for (const path of PATHS) {
    const source = sources.find((source) => source[path] !== undefined);
    merged[path] = source ? source[path] : FIELDS[path].absent!.value;
  }
  const config = merged as Config;
  const problems: string[] = [];
  for (const part of ["r", "w"] as const) {
    const count = config[`quorum.${part}`];
    if (count > config["quorum.n"]) {
      problems.push(`quorum.${part}: expected at most quorum.n, ${config["quorum.n"]}, not ${count}`);
    }
  }
  const engine = config["storage.engine"];
  if (!config["storage.persist"] && engine !== undefined && engine !== "memory") {
    problems.push(`storage.persist: persist: false needs the engine memory, not ${engine}`);
  }
  return { config, problems };
}

/** The field that switches a group of fields on. */
const SWITCHES: Readonly<Record<string, FieldPath>> = {
  http: "http.port",
  resp: "resp.port",
  tracing: "tracing.endpoint",
};

/** Returns a problem for each field that has no effect, because its group is not switched on. */
export function idleFields(config: Config): string[] {
  return PATHS.flatMap((path) => {
    const needed = SWITCHES[path.split(".")[0]!];
    if (needed === undefined || config[needed] !== undefined) return [];
    // The Redis port uses the certificate of the HTTP port.
    const isShared = (path === "http.certificate" || path === "http.key") &&
      config["resp.port"] !== undefined;
    const isDefault = config[path] === FIELDS[path].absent!.value;
    return isShared || isDefault ? [] : [`${path}: has no effect without ${needed}`];
  });
}

/** Returns the node's data directory. By default it is named after the port, so each node on a machine has its own. */
export function dataDirectory(config: Config): string {
  return config["storage.path"] ?? `./denamo-data/${config.port}`;
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function shown(value: unknown): string {
  const json = JSON.stringify(value) ?? String(value);
  return json.length > 60 ? `${json.slice(0, 57)}…` : json;
}
