/**
 * Measures denamo in turn with other stores, each with its own tool. Needs Debian's packages `redis-server` and
 * `redis-tools`, or `etcd-server` and `etcd-client`.
 */

import { freePorts, sleep } from "../../cli/common/local_node.ts";
import { BenchCluster, measured, printTable, randomKeys, say } from "./bench_cluster.ts";
import { median } from "./floor.ts";

/** Starts a server. Disposing of the result kills it. */
function serve(program: string, args: string): AsyncDisposable {
  const child = new Deno.Command(program, { args: args.split(" "), stdout: "null", stderr: "null" }).spawn();
  return {
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await child.status;
    },
  };
}

function run(program: string, args: string): Promise<Deno.CommandOutput> {
  return new Deno.Command(program, { args: args.split(" ") }).output();
}

/** Repeats a command until it succeeds, for half a minute at most. */
async function untilReady(program: string, args: string): Promise<void> {
  for (let tries = 0; !(await run(program, args)).success; tries++) {
    if (tries === 300) throw new Error(`${program} ${args} keeps failing`);
    await sleep(100);
  }
}

/** Runs a tool, and returns the number that `pattern` finds in its output. */
async function figureOf(program: string, args: string, pattern: RegExp): Promise<number> {
  const { stdout, stderr } = await run(program, args);
  const text = new TextDecoder().decode(stdout);
  const found = pattern.exec(text);
  if (found === null) throw new Error(`${program} failed: ${text}${new TextDecoder().decode(stderr)}`);
  return Number(found[1]);
}

/** `deno task bench redis-server`: SET and GET at one node, at three, and at a redis-server that syncs each write. */
export async function besideRedis(rounds: number): Promise<void> {
  const ports = freePorts(3, 16_379);
  await using one = await BenchCluster.start(1, ["--resp-port", `${ports[1]}`]);
  await using _three = await BenchCluster.start(3, ["--resp-port", `${ports[2]}`]);
  await using _redis = serve(
    "redis-server",
    `--bind 127.0.0.1 --port ${ports[0]} --dir ${one.directory} --appendonly yes --appendfsync always`,
  );
  await untilReady("redis-cli", `-p ${ports[0]} ping`);
  const rateOf = (port: number, command: string, pipeline: number) => {
    const load = `-t ${command} -P ${pipeline} -n ${pipeline === 1 ? 50_000 : 200_000}`;
    return figureOf("redis-benchmark", `-p ${port} -c 64 -r 100000 ${load} --csv`, /^"[GS]ET","([\d.]+)"/m);
  };
  for (const port of ports) for (const command of ["set", "get"]) await rateOf(port, command, 16); // warm-up
  const rows = [];
  for (const pipeline of [1, 16]) {
    for (const command of ["set", "get"]) {
      const name = `${command.toUpperCase()}, pipeline of ${pipeline}`;
      say(`measuring ${name}`);
      const rates = ports.map((): number[] => []);
      for (let round = 0; round < rounds; round++) {
        for (const [i, port] of ports.entries()) rates[i]!.push(await rateOf(port, command, pipeline));
      }
      const [redis, single, triple] = rates.map((some) => Math.round(median(some)));
      const share = Number((single! / redis!).toFixed(2));
      rows.push({
        "per second": name,
        "redis-server": redis!,
        "one node": single!,
        share,
        "three nodes": triple!,
      });
    }
  }
  printTable(rows);
}

/** The load of `etcdctl check perf --load=xl`. It lasts a minute, and sends at most 15,000 writes a second. */
const XL = { connections: 1_000, key: randomKeys(256), valueBytes: 1_024 };
const XL_MS = 60_000;

/** `deno task bench etcd`: writes per second of three etcd nodes, and of three denamo nodes under the same load. */
export async function besideEtcd(rounds: number): Promise<void> {
  const rows = [];
  for (let round = 1; round <= rounds; round++) {
    say(`round ${round} of ${rounds}: one minute for each store`);
    const etcd = await etcdRate();
    await using cluster = await BenchCluster.start(3);
    const streams = await cluster.write(XL);
    const { perSecond: denamo, ...more } = await measured(streams, sleep(XL_MS));
    await streams.stop();
    rows.push({ round, etcd, denamo, times: Number((denamo / etcd).toFixed(2)), ...more });
  }
  printTable(rows);
}

async function etcdRate(): Promise<number> {
  await using stack = new AsyncDisposableStack();
  const directory = Deno.makeTempDirSync({ prefix: "etcd-bench-" });
  stack.defer(() => Deno.removeSync(directory, { recursive: true }));
  const urls = freePorts(6, 12_379).map((port) => `http://127.0.0.1:${port}`);
  const [clients, peers] = [urls.slice(0, 3), urls.slice(3)];
  const members = peers.map((url, i) => `e${i}=${url}`).join();
  for (const [i, url] of clients.entries()) {
    const own = `--name e${i} --data-dir ${directory}/${i} --initial-cluster ${members}`;
    const forClients = `--listen-client-urls ${url} --advertise-client-urls ${url}`;
    const forPeers = `--listen-peer-urls ${peers[i]} --initial-advertise-peer-urls ${peers[i]}`;
    stack.use(serve("etcd", `${own} ${forClients} ${forPeers}`));
  }
  await untilReady("etcdctl", `--endpoints ${clients} endpoint health`);
  return await figureOf("etcdctl", `--endpoints ${clients} check perf --load=xl`, /(\d+) writes\/s/);
}
