import type { ConflictPolicy } from "../dynamo/object/conflicts.ts";
import { isGuessable } from "../../storage/util/guessable.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { SyncPolicy } from "../../storage/engine/engine.ts";
import { DEFAULT_ENGINE, type EngineName } from "../../storage/engine/engines.ts";
import { DEFAULT_PORT, isLoopback, isWildcard, parseAddress } from "../../storage/env/address.ts";
import { defaultMemoryBytes } from "./memory.ts";
import { validateOptions } from "./options_schema.ts";

/** The options of a node. Each of them has a default; see `cli/README.md`. */
export interface NodeOptions {
  /** The address to listen on. Without `secrets`, it must be a loopback address. Default `127.0.0.1`. */
  readonly host?: string;
  /**
   * The cluster's secret: at least 32 random characters. With a secret, every connection is encrypted, and only
   * processes that know it and users with a password can connect. To change the secret, list the new one and then the
   * old one for a while: the node accepts both, and uses the first one to connect to other nodes. Default none.
   */
  readonly secrets?: readonly string[];
  /**
   * The file from which `secrets` were read. `denamo secret add`, `use` and `finish` replace it, and wait until the
   * program passes its new contents to `Node.renew`, as `denamo server` does. Default none: the node refuses them.
   */
  readonly secretPath?: string;
  /** The port of the native protocol; 0 takes a free port. Default 3001. */
  readonly port?: number;
  /** The address at which clients and other nodes reach this node, `host:port`. Default: `host` and `port`. */
  readonly advertise?: string;
  /** The name of the cluster. Nodes of a cluster with another name are refused. Default `denamo`. */
  readonly cluster?: string;
  /** The addresses of members. A new node joins the cluster of the first one that admits it. Default none. */
  readonly seeds?: readonly string[];
  /** The failure zone. The replicas of a key are in different zones if there are enough zones. Default `default`. */
  readonly zone?: string;
  /**
   * How many partitions the node gets, relative to other nodes. Default 1. If a member is started with another zone or
   * weight, it reports a problem until `denamo rebalance` has moved the data.
   */
  readonly weight?: number;
  /** The number of partitions Q, which is fixed when the cluster is created. Default 256. */
  readonly partitions?: number;
  /** The policy for concurrent writes, which is fixed when the cluster is created. Default `siblings`. */
  readonly conflicts?: ConflictPolicy;
  /**
   * `n`: the number of replicas N, which is fixed when the cluster is created. `r` and `w`: the default R and W of
   * requests. `sloppy`: whether stand-ins for unreachable replicas count for R and W. Default 3, 2, 2 and true.
   */
  readonly quorum?: {
    readonly n?: number;
    readonly r?: number;
    readonly w?: number;
    readonly sloppy?: boolean;
  };
  /** The node gossips to `fanout` members every `interval` milliseconds. Default 2 and 500. */
  readonly heartbeat?: { readonly fanout?: number; readonly interval?: number };
  /** The storage engine, and the data directory. */
  readonly storage?: {
    /** The engine. Default `lsm`. */
    readonly engine?: EngineName;
    /** The data directory, which no other node may use. Default `./denamo-data/PORT`. */
    readonly path?: string;
    /** When writes are synced to disk. Default `always`: before they are acknowledged. */
    readonly sync?: SyncPolicy;
    /** Whether records survive a restart of the node. Only the engine `memory` allows false. Default true. */
    readonly persist?: boolean;
    /** Disk space to reserve for restarts and membership changes on a full disk. Default 72 MiB; 0 reserves none. */
    readonly reserveBytes?: number;
  };
  /**
   * The memory of the whole node, from 320 MiB to 64 GiB. It sizes all caches and buffers. Default: half of the memory
   * of the machine or its container, but at most 1 GiB; 1 GiB without `--allow-sys=systemMemoryInfo`.
   */
  readonly memoryBytes?: number;
  /** A port for Redis clients. Default none. */
  readonly resp?: RespOptions | undefined;
  /** A port for HTTP, with a dashboard, an API, and `/healthz`, `/readyz` and `/metrics`. Default none. */
  readonly http?: HttpOptions;
  /**
   * The collector to which the node sends traces of requests. `endpoint` is its address for OTLP over HTTP or HTTPS;
   * for Jaeger this is `http://localhost:4318/v1/traces`. `sample` is the share of requests that are traced, from 0 to
   * 1. By default all are traced, but at most 100 a second.
   */
  readonly tracing?: { readonly endpoint: string; readonly sample?: number } | undefined;
  /** The lowest level that is logged. Default `info`. */
  readonly logLevel?: "debug" | "info" | "warn" | "error" | "silent";
  /** The format of the log on standard error. If absent, the application's own LogTape configuration decides. */
  readonly logFormat?: "text" | "json";
  /**
   * These options as flags of `denamo server`, such as `{ "secret-path": "/etc/denamo/cluster.secret" }`. They change
   * nothing: the node only repeats them in the commands that it advises, which every user can read. Default none.
   */
  readonly flags?: Readonly<Record<string, string>>;
}

/** The options of the Redis port. Other machines can use it only if the cluster has a secret and users. */
export interface RespOptions {
  /** The port to listen on. */
  readonly port: number;
  /** The address to listen on. Any address but loopback needs a certificate, or `plaintext`. Default `127.0.0.1`. */
  readonly host?: string;
  /** The certificate for clients that use TLS, as the text of a PEM file. Default: that of the HTTP port. */
  readonly certificate?: string;
  /** The private key of the certificate, as the text of a PEM file. */
  readonly key?: string;
  /** Whether other machines may connect without TLS, so that the network sees their passwords. Default false. */
  readonly plaintext?: boolean;
  /** Whether all commands of a pipeline take effect in order, not only those of one key or `{tag}`. Default false. */
  readonly ordered?: boolean;
  /** Whether the port serves Redis Cluster clients, and no others. All members must agree. Default false. */
  readonly cluster?: boolean;
}

/** The options of the HTTP port: its address, its certificate, and who may read the metrics. */
export interface HttpOptions {
  /** The port to listen on. */
  readonly port: number;
  /** The address to listen on. Default `127.0.0.1`. */
  readonly host?: string;
  /**
   * The address at which browsers reach this port through a proxy, such as `https://example.com/denamo/`. The port
   * accepts this host name, this origin and this path in addition to its own. Default none.
   */
  readonly url?: string;
  /** The certificate of the port, as the text of a PEM file. With a certificate and a key, the port speaks HTTPS. */
  readonly certificate?: string;
  /** The private key of the certificate, as the text of a PEM file. */
  readonly key?: string;
  /**
   * The certificate of an authority, as the text of a PEM file. Only clients with a certificate from this authority can
   * then read `/metrics`. Requires `certificate` and `key`. Default: everyone can read the metrics.
   */
  readonly authority?: string;
}

/** The options of a node (`NodeOptions`), with defaults for those that are absent. */
export type Settings = Readonly<ReturnType<typeof resolveSettings>>;

/**
 * Fill in the defaults. `machineBytes` is the memory of the machine, or null if it is unknown. Throws a `RangeError` if
 * an option is not valid.
 */
export function resolveSettings(options: NodeOptions, machineBytes: number | null = null) {
  validateOptions(options);
  const { host = "127.0.0.1", port = DEFAULT_PORT, secrets = [], advertise, seeds = [], cluster = "denamo" } =
    options;
  const { zone = "default", weight = 1, partitions = 256, conflicts = "siblings" } = options;
  const { quorum = {}, heartbeat = {}, storage = {} } = options;
  const { n = 3, r = 2, w = 2, sloppy = true } = quorum;
  const { fanout = 2, interval: intervalMs = 500 } = heartbeat;
  const { path = `./denamo-data/${port}`, sync = "always", persist = true } = storage;
  const { engine = persist ? DEFAULT_ENGINE : "memory", reserveBytes = LIMITS.reserveBytes } = storage;
  if (r > n || w > n) throw new RangeError(`quorum: R = ${r} and W = ${w} must be at most N = ${n}`);
  if (!persist && engine !== "memory") {
    throw new RangeError(`storage: persist: false needs the memory engine, not ${engine}`);
  }
  if (advertise !== undefined && parseAddress(advertise) === null) {
    throw new RangeError(`advertise: ${advertise} is not host:port`);
  }
  const problem = secretProblem(secrets) ?? hostProblem(host, advertise, secrets.length > 0) ??
    respProblem(options);
  if (problem !== null) throw new RangeError(problem);
  return {
    host,
    keys: { secrets },
    secretPath: options.secretPath,
    port,
    advertise,
    cluster,
    seeds,
    zone,
    weight,
    partitions,
    conflicts,
    respCluster: options.resp === undefined ? null : options.resp.cluster ?? false,
    quorum: { n, r, w, sloppy },
    heartbeat: { fanout, intervalMs },
    engine,
    path,
    sync,
    persist,
    reserveBytes,
    memoryBytes: options.memoryBytes ?? defaultMemoryBytes(machineBytes),
    flags: options.flags ?? {},
  };
}

/** Returns why a node may not listen on this host; null if it may. */
export function hostProblem(host: string, advertise: string | undefined, hasSecret: boolean): string | null {
  if (!isLoopback(host) && !hasSecret) {
    return `host: other machines reach ${host}, so the node needs the cluster's secret: make one with ` +
      `"denamo secret new FILE" and start every node with --secret-path FILE`;
  }
  const shown = advertise === undefined ? host : parseAddress(advertise)?.host ?? "";
  if (isWildcard(shown)) {
    return `advertise: ${shown} means every address of this machine; give the one at which other nodes reach this node`;
  }
  return null;
}

/** Returns why a node may not use these secrets; null if it may. The text does not show a secret. */
export function secretProblem(secrets: readonly string[]): string | null {
  if (!secrets.some((secret) => isGuessable(secret, LIMITS.secretChars))) return null;
  return `the cluster's secret is easy to guess: it needs at least ${LIMITS.secretChars} characters, and they must ` +
    `be random; make one with "denamo secret new FILE"`;
}

/** Returns why a node may not open its Redis port; null if it may. */
export function respProblem({ resp, http, secrets = [] }: NodeOptions): string | null {
  if (resp?.host === undefined || isLoopback(resp.host)) return null;
  const reason = `resp.host: other machines can reach ${resp.host}, so`;
  if (secrets.length === 0) {
    return `${reason} clients must log in. This needs a cluster secret: ` +
      `make one with "denamo secret new FILE", start every node with --secret-path FILE, and add users`;
  }
  if (resp.plaintext === true || (resp.certificate ?? http?.certificate) !== undefined) return null;
  return `${reason} their passwords need TLS: set http.certificate and http.key ("denamo certificate new" makes ` +
    "them). If nobody can listen in on your network, you may set resp.plaintext instead";
}
