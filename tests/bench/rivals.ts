/**
 * Measures denamo in turn with other stores, each with its own tool. Needs Debian's packages `redis-server` and
 * `redis-tools`, or `etcd-server` and `etcd-client`.
 */

import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { Streams } from "../../cli/bench/streams.ts";
import { sleep } from "../../cli/common/local_node.ts";
import { freePorts, Scratch } from "../outside/harness.ts";
import {
  atMost,
  BenchCluster,
  measured,
  print,
  printTable,
  randomKeys,
  rounded,
  say,
} from "./bench_cluster.ts";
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

/** Runs a tool, and returns all that it has printed. */
async function outputOf(program: string, args: string): Promise<string> {
  const { stdout, stderr } = await run(program, args);
  return new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
}

/** Returns the number that `pattern` finds in the output of a tool. */
function figureIn(output: string, pattern: RegExp): number {
  const found = pattern.exec(output);
  if (found === null) throw new Error(`the tool has not printed ${pattern}: ${output}`);
  return Number(found[1]);
}

/** `deno task bench redis-server`: SET and GET at one node, at three, and at a redis-server that syncs each write. */
export async function besideRedis(rounds: number): Promise<void> {
  using scratch = new Scratch();
  await using one = await BenchCluster.start(1);
  await using three = await BenchCluster.start(3);
  const ports = [...freePorts(1), one.fleet.redisPorts[0]!, three.fleet.redisPorts[0]!];
  await using _redis = serve(
    "redis-server",
    `--bind 127.0.0.1 --port ${ports[0]} --dir ${scratch.path} --appendonly yes --appendfsync always`,
  );
  await untilReady("redis-cli", `-p ${ports[0]} ping`);
  const rateOf = async (port: number, command: string, pipeline: number) => {
    const load = `-t ${command} -P ${pipeline} -n ${pipeline === 1 ? 50_000 : 200_000}`;
    return figureIn(
      await outputOf("redis-benchmark", `-p ${port} -c 64 -r 100000 ${load} --csv`),
      /^"[GS]ET","([\d.]+)"/m,
    );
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
const XL = { clients: 1_000, keyBytes: 256, valueBytes: 1_024, seconds: 60 };
/** etcd's tool prints no percentiles. So this many further clients write to etcd meanwhile, and measure their waits. */
const PROBES = 6;

/**
 * `deno task bench etcd`: the rate, the 99th percentile and the longest wait of writes to three etcd nodes, and to
 * three denamo nodes under the same load. `seconds` applies only to denamo.
 */
export async function besideEtcd(rounds: number, seconds: number = XL.seconds): Promise<void> {
  const rows: Record<string, number>[] = [];
  for (let round = 1; round <= rounds; round++) {
    say(`round ${round} of ${rounds}: ${XL.seconds} s for etcd, ${seconds} s for denamo`);
    const [etcd, denamo] = [await measureEtcd(), await measureDenamo(seconds)];
    rows.push({
      "etcd/s": etcd.perSecond,
      "denamo/s": denamo.perSecond,
      ratio: rounded(denamo.perSecond / etcd.perSecond),
      "etcd p99 ms": Math.round(etcd.p99Ms),
      "denamo p99 ms": Math.round(denamo.p99Ms),
      "etcd longest ms": Math.round(etcd.longestMs),
      "denamo longest ms": Math.round(denamo.longestMs),
      "denamo failed": denamo.failed,
    });
  }
  const middle = (name: string) => median(rows.map((row) => row[name]!));
  const medians = Object.keys(rows[0]!).map((name) => [name, middle(name)]);
  const numbered = rows.map((row, i) => ({ round: i + 1, ...row }));
  printTable([...numbered, { round: "median", ...Object.fromEntries(medians) }]);
  print(`Goal for the ratio: at least 2: ${middle("ratio") >= 2 ? "met" : "missed"}.`);
  print(`Goal for denamo's p99 in ms: ${atMost(middle("denamo p99 ms"), 500, middle("denamo failed"))}.`);
}

async function measureDenamo(seconds: number) {
  await using cluster = await BenchCluster.start(3);
  const [key, value] = [randomKeys(XL.keyBytes), crypto.getRandomValues(new Uint8Array(XL.valueBytes))];
  const clients = [];
  for (let i = 0; i < XL.clients; i++) clients.push(await cluster.connect(i));
  const streams = new Streams(new RealClock());
  for (const client of clients) {
    streams.add((ended) =>
      client.submitPut(storedKeyOf(key()), value, {}, (done) => ended("put", done.ok ? null : done.code))
    );
  }
  // The last answers count, too. Otherwise a client that is never served would not show in the longest wait.
  return await measured(streams, sleep(1000 * seconds).then(() => streams.stop()));
}

/** Starts three nodes of etcd, which end with `stack`. Returns their URLs for clients. */
export async function startEtcd(stack: AsyncDisposableStack): Promise<string[]> {
  const directory = Deno.makeTempDirSync({ prefix: "etcd-bench-" });
  stack.defer(() => Deno.removeSync(directory, { recursive: true }));
  const urls = freePorts(6).map((port) => `http://127.0.0.1:${port}`);
  const [clients, peers] = [urls.slice(0, 3), urls.slice(3)];
  const members = peers.map((url, i) => `e${i}=${url}`).join();
  for (const [i, url] of clients.entries()) {
    const own = `--name e${i} --data-dir ${directory}/${i} --initial-cluster ${members}`;
    const forClients = `--listen-client-urls ${url} --advertise-client-urls ${url}`;
    const forPeers = `--listen-peer-urls ${peers[i]} --initial-advertise-peer-urls ${peers[i]}`;
    stack.use(serve("etcd", `${own} ${forClients} ${forPeers}`));
  }
  await untilReady("etcdctl", `--endpoints ${clients} endpoint health`);
  return clients;
}

async function measureEtcd() {
  await using stack = new AsyncDisposableStack();
  const clients = await startEtcd(stack);
  const [output, probes] = await Promise.all([
    outputOf("etcdctl", `--endpoints ${clients} check perf --load=xl`),
    probeEtcd(clients),
  ]);
  return {
    perSecond: figureIn(output, /(\d+) writes\/s/) + probes.perSecond,
    p99Ms: probes.p99Ms,
    longestMs: 1000 * figureIn(output, /Slowest request took\D*([\d.]+)s/),
  };
}

/** Writes through etcd's JSON gateway while its tool runs. The tool needs a moment to connect its clients. */
async function probeEtcd(urls: readonly string[]) {
  const [key, value] = [randomKeys(XL.keyBytes), new Uint8Array(XL.valueBytes).toBase64()];
  const put = async (url: string) => {
    const body = JSON.stringify({ key: key().toBase64(), value });
    const response = await fetch(`${url}/v3/kv/put`, { method: "POST", body });
    await response.bytes();
    return response.ok ? null : `${response.status}`;
  };
  await sleep(2_000);
  const streams = new Streams(new RealClock());
  for (let i = 0; i < PROBES; i++) {
    streams.add((ended) => void put(urls[i % urls.length]!).catch(String).then((code) => ended("put", code)));
  }
  return await measured(streams, sleep(1000 * (XL.seconds - 2)).then(() => streams.stop()));
}
