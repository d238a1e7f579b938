/** Starts the systems that `bench calls` compares: a checkout of denamo, Deno KV and `redis-server`. */

import { Redis } from "ioredis";
import { eachLine } from "../../../cli/common/local_node.ts";
import { denoRun, freePorts, ROOT, Scratch, VARIABLES } from "../../real_processes/helpers/harness.ts";
import { BenchCluster } from "../bench_cluster.ts";
import { startRedis } from "../rivals.ts";
import type { Processes } from "../turns.ts";
import { COMMAND_ROWS } from "./command_rows.ts";
import { HTTP_ROWS } from "./http_rows.ts";
import { KV_ROWS, NATIVE_ROWS } from "./native_rows.ts";
import { fillRedis, REDIS_ROWS, SHARED_REDIS_ROWS } from "./redis_rows.ts";
import { LocalDriver, type RowDriver, rowOf, type Rows } from "./rows.ts";
import type { WorkerMethods, WorkerPlan } from "./worker.ts";

/** The rows of each port, in the order in which they run. */
export const PORTS = { native: NATIVE_ROWS, http: HTTP_ROWS, redis: REDIS_ROWS, cli: COMMAND_ROWS };
export type TimedPort = keyof typeof PORTS;

export function isIdleRow(port: TimedPort, name: string): boolean {
  return rowOf(PORTS[port] as Rows<never>, name).isIdle ?? false;
}

/** `pids` are the processes whose CPU time counts. */
export interface System extends Processes, Pick<WorkerMethods, "fill"> {
  /** Returns the driver of a row; null if the system does not have that call. */
  driverOf(port: TimedPort, name: string): RowDriver | null;
}

export interface DenamoSystem extends System, Pick<WorkerMethods, "startProfile" | "stopProfile"> {
  readonly addresses: readonly string[];
  /** The Redis port of the first node. */
  readonly redisPort: number;
}

/** Starts `worker.ts` with the V8 flags of a checkout. It ends with `stack`. */
function startWorker(stack: AsyncDisposableStack, plan: WorkerPlan, root = ROOT): WorkerMethods & Processes {
  const program = new URL("./worker.ts", import.meta.url).href;
  // The profiler needs more permissions than a node has.
  const flags = denoRun(program, root).map((flag) => flag.replace(/^(--allow-sys)=.*/, "$1"));
  const args = [...flags.toSpliced(1, 0, "--unstable-kv"), JSON.stringify(plan)];
  const child = new Deno.Command(Deno.execPath(), { args, env: VARIABLES, stdin: "piped", stdout: "piped" })
    .spawn();
  const input = child.stdin.getWriter();
  let onAnswer: (answer: { result?: unknown; error?: string }) => void = () => {};
  const ended = eachLine(child.stdout, (line) => onAnswer(JSON.parse(line)))
    .then(() => onAnswer({ error: "the worker has ended" }));
  stack.defer(async () => {
    await input.close().catch(() => {}); // the pipe is broken if the worker has crashed
    await Promise.all([ended, child.status]);
  });
  const remote = <T>(name: keyof WorkerMethods) => (...given: unknown[]) =>
    new Promise<T>((resolve, reject) => {
      onAnswer = ({ result, error }) => error === undefined ? resolve(result as T) : reject(new Error(error));
      input.write(new TextEncoder().encode(`${JSON.stringify([name, given])}\n`)).catch(reject);
    });
  return {
    pids: [child.pid],
    fill: remote("fill"),
    begin: remote("begin"),
    reset: remote("reset"),
    run: remote("run"),
    end: remote("end"),
    startProfile: remote("startProfile"),
    stopProfile: remote("stopProfile"),
  };
}

/** The client connects at its first command, so the server need not be up yet. */
function connectRedis(stack: AsyncDisposableStack, port: number): Redis {
  return stack.adopt(new Redis({ port, lazyConnect: true }), (redis) => redis.disconnect());
}

/** Starts a checkout. A single node is embedded in the process of the client, as Deno KV is. */
export async function startDenamo(
  stack: AsyncDisposableStack,
  nodes: number,
  root: URL,
): Promise<DenamoSystem> {
  const { path: directory } = stack.use(new Scratch());
  const httpPorts = freePorts(nodes);
  const flags = (place: number) => ["--http-port", `${httpPorts[place]}`];
  const fleet = nodes === 1 ? null : stack.use(await BenchCluster.start(nodes, { root, flags })).fleet;
  const [port, redisPort] = fleet
    ? [fleet.ports[0]!, fleet.redisPorts[0]!]
    : freePorts(2) as [number, number];
  const node = {
    port,
    http: { port: httpPorts[0]! },
    resp: { port: redisPort },
    storage: { path: `${directory}/node` },
    logLevel: "error",
  } as const;
  const where = fleet ? { addresses: fleet.addresses() } : { addresses: [`127.0.0.1:${port}`], node };
  const worker = startWorker(stack, { root: root.href, ...where }, root);
  const drivers: Record<TimedPort, RowDriver> = {
    native: worker,
    http: new LocalDriver(HTTP_ROWS, `http://127.0.0.1:${httpPorts[0]}`),
    redis: new LocalDriver(REDIS_ROWS, connectRedis(stack, redisPort)),
    cli: new LocalDriver(COMMAND_ROWS, { root, port, directory }),
  };
  const pids = [...worker.pids, ...fleet?.pids ?? []];
  return { ...worker, pids, addresses: where.addresses, redisPort, driverOf: (port) => drivers[port] };
}

/** Makes a `driverOf` for a rival, which has some of the rows of one port. */
function only(own: TimedPort, rows: Rows<never>, driver: RowDriver): System["driverOf"] {
  return (port, name) => port === own && name in rows ? driver : null;
}

export function startKv(stack: AsyncDisposableStack): System {
  const worker = startWorker(stack, { kvPath: `${stack.use(new Scratch()).path}/kv` });
  return { ...worker, driverOf: only("native", KV_ROWS, worker) };
}

export async function startRedisServer(stack: AsyncDisposableStack): Promise<System> {
  const { port, pid } = await startRedis(stack);
  const redis = connectRedis(stack, port);
  return {
    pids: [pid],
    fill: (sizes) => fillRedis(redis, sizes),
    driverOf: only("redis", SHARED_REDIS_ROWS, new LocalDriver(SHARED_REDIS_ROWS, redis)),
  };
}
