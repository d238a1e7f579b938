/** Starts the systems that YCSB measures. */

import { fileURLToPath } from "node:url";
import type { Fleet } from "../../real_processes/helpers/fleet.ts";
import { ROOT, Scratch } from "../../real_processes/helpers/harness.ts";
import { addUser, createSecurity } from "../../real_processes/helpers/security.ts";
import { BenchCluster } from "../bench_cluster.ts";
import { ETCD, outputOf, startEtcd, startRedis } from "../rivals.ts";

/** A running store. */
export interface YcsbSystem {
  readonly name: string;
  /** The name with the version and the number of nodes. */
  readonly label: string;
  readonly pids: readonly number[];
  /** The directories from which it serves reads. */
  readonly directories: readonly string[];
  /** The name of go-ycsb's driver, and its properties. */
  readonly driver: readonly string[];
}

/**
 * The driver hides failed reads of hashes, so records are strings. After a timeout it keeps the connection, and takes
 * the late reply for the next one. So it waits 30 s instead of 3 s, as long as the client waits for etcd.
 */
const REDIS_DRIVER = ["redis", "redis.datatype=string", `redis.read_timeout=${30e9}`];

export async function versionOf(program: string): Promise<string> {
  return /\d+\.\d+\.\d+/.exec(await outputOf(program, ["--version"]))![0];
}

export function commitOf(root: URL): Promise<string> {
  return outputOf("git", ["-C", fileURLToPath(root), "describe", "--always", "--dirty"])
    .catch(() => "(unknown commit)");
}

/** Starts three nodes of this checkout. */
export async function denamoSystem(
  stack: AsyncDisposableStack,
  name: string,
  isClusterMode: boolean,
  hasSecret = false,
): Promise<YcsbSystem> {
  const security = hasSecret ? await createSecurity(stack.use(new Scratch()).path) : null;
  const flags = ["--resp-cluster", `${isClusterMode}`, ...security?.secretFlags ?? []];
  const { fleet } = stack.use(
    await BenchCluster.start(3, { flags, connect: security?.operator ?? {} }),
  );
  const driver = driverOf(fleet, isClusterMode);
  if (security !== null) {
    await addUser(security, ...await Promise.all(fleet.places.map((place) => fleet.door(place))));
    driver.push(`redis.username=${security.login.user}`, `redis.password=${security.login.password}`);
  }
  return {
    name,
    label: `${name} ${await commitOf(ROOT)}, 3 nodes`,
    pids: fleet.pids,
    directories: directoriesOf(fleet),
    driver,
  };
}

export function directoriesOf(fleet: Fleet): string[] {
  return fleet.places.map((place) => fleet.directory(place));
}

function driverOf(fleet: Fleet, isClusterMode: boolean): string[] {
  const mode = isClusterMode ? "cluster" : "single";
  return [...REDIS_DRIVER, `redis.mode=${mode}`, `redis.addr=127.0.0.1:${fleet.redisPorts[0]}`];
}

export async function etcdSystem(
  stack: AsyncDisposableStack,
  name: string,
  hasPeerTls: boolean,
): Promise<YcsbSystem> {
  const { urls, pids, directories } = await startEtcd(stack, hasPeerTls);
  const label = `${name} ${await versionOf(ETCD)}, 3 nodes`;
  return { name, label, pids, directories, driver: ["etcd", `etcd.endpoints=${urls}`] };
}

export async function redisSystem(stack: AsyncDisposableStack): Promise<YcsbSystem> {
  const { port, pid } = await startRedis(stack);
  const label = `Redis ${await versionOf("redis-server")}, 1 node`;
  return {
    name: "redis-server",
    label,
    pids: [pid],
    directories: [],
    driver: [...REDIS_DRIVER, `redis.addr=127.0.0.1:${port}`],
  };
}

/**
 * Reads a system's files into the page cache. Some virtual machines evict pages that were idle for a minute, even with
 * plenty of free memory. A system that has waited for its turn would then be measured on the disk.
 */
export async function warmPageCache(directories: readonly string[]): Promise<void> {
  for (const directory of directories) {
    // The exit code is ignored, because compaction may remove a file meanwhile.
    const args = [directory, "-type", "f", "-exec", "cat", "{}", "+"];
    await new Deno.Command("find", { args, stdout: "null" }).output();
  }
}
