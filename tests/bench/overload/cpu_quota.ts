/** Limits the CPU time of the nodes, so that a generator on the same machine can offer several times their capacity. */

import { sleep } from "../../../cli/common/local_node.ts";

/** A process gets its share of each period. A longer period would add to every latency. */
const PERIOD_MS = 20;

/** Disposing of a quota lifts it. */
export interface CpuQuota extends AsyncDisposable {
  readonly method: "cgroups" | "signals";
}

/** Gives each process this share of one core: with cgroups if the user may make them, and otherwise with signals. */
export function limitCpu(pids: readonly number[], cores: number): CpuQuota {
  try {
    return limitByCgroups(pids, cores);
  } catch {
    return limitBySignals(pids, cores);
  }
}

/** The new cgroups are children of that of this process, so its own limits still hold. */
function limitByCgroups(pids: readonly number[], cores: number): CpuQuota {
  const own = Deno.readTextFileSync("/proc/self/cgroup");
  const v1 = /[:,]cpu(?:,[^:]*)?:(.*)/.exec(own)?.[1];
  const parent = `/sys/fs/cgroup${v1 === undefined ? /^0::(.*)/m.exec(own)![1] : `/cpu${v1}`}`;
  const [periodUs, quotaUs] = [1000 * PERIOD_MS, Math.round(1000 * PERIOD_MS * cores)];
  const settings = v1 === undefined
    ? { "cpu.max": `${quotaUs} ${periodUs}` }
    : { "cpu.cfs_period_us": periodUs, "cpu.cfs_quota_us": quotaUs };
  const write = (path: string, value: unknown) => Deno.writeTextFileSync(path, `${value}`, { create: false });
  using unlessLimited = new DisposableStack();
  for (const pid of pids) {
    const group = `${parent}/denamo-bench-${pid}`;
    Deno.mkdirSync(group);
    unlessLimited.defer(() => {
      if (Deno.readTextFileSync(`${group}/cgroup.procs`) !== "") write(`${parent}/cgroup.procs`, pid);
      Deno.removeSync(group);
    });
    for (const [name, value] of Object.entries(settings)) write(`${group}/${name}`, value);
    write(`${group}/cgroup.procs`, pid);
  }
  const groups = unlessLimited.move();
  return { method: "cgroups", [Symbol.asyncDispose]: () => Promise.resolve(groups.dispose()) };
}

/** Another process sends the signals, because the timers of a busy generator are late. It ends with its input. */
function limitBySignals(pids: readonly number[], cores: number): CpuQuota {
  const process = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--allow-run", import.meta.url, `${cores}`, ...pids.map(String)],
    stdin: "piped",
  }).spawn();
  return {
    method: "signals",
    async [Symbol.asyncDispose]() {
      await process.stdin.close();
      if (!(await process.status).success) throw new Error("the CPU quota has failed; see above");
    },
  };
}

if (import.meta.main) {
  const [cores = 1, ...pids] = Deno.args.map(Number);
  let isLifted = false;
  Deno.stdin.read(new Uint8Array(1)).then(() => isLifted = true);
  Deno.addSignalListener("SIGINT", () => isLifted = true); // no node may stay stopped
  while (!isLifted) {
    for (const pid of pids) Deno.kill(pid, "SIGSTOP");
    await sleep(PERIOD_MS * (1 - cores));
    for (const pid of pids) Deno.kill(pid, "SIGCONT");
    await sleep(PERIOD_MS * cores);
  }
}
