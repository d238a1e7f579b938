/** Starts the stores with which denamo is compared. Needs the programs `go` and `redis-server`. */

import { fileURLToPath } from "node:url";
import { freePorts, ROOT, Scratch, until } from "../real_processes/helpers/harness.ts";
import { say } from "./bench_cluster.ts";

/** The program that {@link startEtcd} builds. */
export const ETCD = fileURLToPath(new URL("dist/etcd", ROOT));

/** etcd keeps all old versions, and by default refuses writes at 2 GiB. This is the most that its manual advises. */
const ETCD_QUOTA_BYTES = 8 * 2 ** 30;

/** Runs a program, and returns its output. @throws {Error} if it fails */
export async function outputOf(program: string, args: string[]): Promise<string> {
  const { success, stdout } = await new Deno.Command(program, { args, stderr: "inherit" }).output();
  const output = new TextDecoder().decode(stdout).trim();
  if (!success) throw new Error(`${program} ${args.join(" ")} has failed: ${output}`);
  return output;
}

/** Builds the Go module in a folder beside this file. */
export async function buildWithGo(folder: string, program: string): Promise<void> {
  say(`building ${folder}; the first time takes a few minutes`);
  const flags = ["-buildvcs=false", "-trimpath"];
  await outputOf("go", ["build", "-C", `${import.meta.dirname}/${folder}`, ...flags, "-o", program]);
}

/** Starts a server, which ends with `stack`. Returns its process id. */
function serve(stack: AsyncDisposableStack, program: string, args: string[]): number {
  const child = new Deno.Command(program, { args, stdout: "null", stderr: "null" }).spawn();
  let hasEnded = false;
  const ended = child.status.then(() => hasEnded = true);
  stack.defer(async () => {
    if (!hasEnded) child.kill("SIGKILL");
    await ended;
  });
  return child.pid;
}

/** Starts three nodes of etcd, which end with `stack`. Returns their client URLs, process ids and directories. */
export async function startEtcd(
  stack: AsyncDisposableStack,
  hasPeerTls = false,
): Promise<{ urls: string[]; pids: number[]; directories: string[] }> {
  await buildWithGo("etcd", ETCD);
  const { path } = stack.use(new Scratch());
  const all = freePorts(6).map((port, i) => `${hasPeerTls && i >= 3 ? "https" : "http"}://127.0.0.1:${port}`);
  const [urls, peers] = [all.slice(0, 3), all.slice(3)];
  const pids = urls.map((url, i) =>
    serve(stack, ETCD, [
      `--peer-auto-tls=${hasPeerTls}`,
      `--name=e${i}`,
      `--data-dir=${path}/${i}`,
      `--quota-backend-bytes=${ETCD_QUOTA_BYTES}`,
      `--initial-cluster=${peers.map((url, i) => `e${i}=${url}`)}`,
      `--listen-client-urls=${url}`,
      `--advertise-client-urls=${url}`,
      `--listen-peer-urls=${peers[i]}`,
      `--initial-advertise-peer-urls=${peers[i]}`,
    ])
  );
  for (const url of urls) {
    await until(
      `etcd at ${url}`,
      async () => (await (await fetch(`${url}/health`)).json()).health === "true",
    );
  }
  return { urls, pids, directories: [path] };
}

/** Starts a redis-server that syncs every write, and ends with `stack`. */
export async function startRedis(stack: AsyncDisposableStack): Promise<{ port: number; pid: number }> {
  const port = freePorts(1)[0]!;
  const pid = serve(stack, "redis-server", [
    ...["--bind", "127.0.0.1", "--port", `${port}`, "--dir", stack.use(new Scratch()).path],
    ...["--appendonly", "yes", "--appendfsync", "always"],
    // A snapshot or a rewrite of the log would run in a child process, while another store is measured.
    ...["--save", "", "--auto-aof-rewrite-percentage", "0"],
  ]);
  (await until("redis-server", () => Deno.connect({ hostname: "127.0.0.1", port }))).close();
  return { port, pid };
}
