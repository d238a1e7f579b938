import { assert, assertEquals, assertRejects } from "@std/assert";
import { until } from "../real_processes/helpers/harness.ts";
import { cpuMsBetween, cpuMsOf, type Processes, type ProcessTable, Turns } from "./turns.ts";

const LINUX_ONLY = { ignore: Deno.build.os !== "linux" };

/** Starts a process that uses all the CPU time it can get. */
function startBusySystem(stack: AsyncDisposableStack): Processes {
  const child = new Deno.Command("sh", { args: ["-c", "while :; do :; done"] }).spawn();
  stack.defer(async () => {
    child.kill("SIGKILL");
    await child.status;
  });
  return { pids: [child.pid] };
}

async function awaitWork(system: Processes): Promise<object> {
  const beforeMs = cpuMsOf([system]);
  await until("the system to use CPU time", () => cpuMsOf([system]) >= beforeMs + 200);
  return {};
}

Deno.test("a system is suspended during another's turn, and continued afterwards", LINUX_ONLY, async () => {
  await using stack = new AsyncDisposableStack();
  const systems = [startBusySystem(stack), startBusySystem(stack)];
  {
    using turns = new Turns(systems, 0);
    for (const system of systems) {
      assertEquals((await turns.take(system, () => awaitWork(system))).waitingPercent, 0);
    }
  }
  for (const system of systems) await awaitWork(system);
});

Deno.test("a turn fails if a waiting system runs anyway", LINUX_ONLY, async () => {
  await using stack = new AsyncDisposableStack();
  const [measured, waiting] = [startBusySystem(stack), startBusySystem(stack)];
  using turns = new Turns([measured, waiting], 0);
  const disturb = () => {
    Deno.kill(waiting.pids[0]!, "SIGCONT");
    return awaitWork(waiting);
  };
  await assertRejects(() => turns.take(measured, disturb), Error, "waited for their turn");
});

Deno.test("a turn reports the CPU time of unrelated processes", LINUX_ONLY, async () => {
  await using stack = new AsyncDisposableStack();
  const [measured, unrelated] = [{ pids: [] }, startBusySystem(stack)];
  using turns = new Turns([measured], 0);
  const { otherPercent } = await turns.take(measured, () => awaitWork(unrelated));
  assert(otherPercent > 0);
});

Deno.test("a process that exits during a turn does not hide the CPU time of others", LINUX_ONLY, async () => {
  await using stack = new AsyncDisposableStack();
  const exiting = startBusySystem(stack);
  await awaitWork(exiting);
  const measured = { pids: [] };
  using turns = new Turns([measured], 0);
  const { otherPercent } = await turns.take(measured, async () => {
    await stack.disposeAsync();
    return {};
  });
  assert(otherPercent >= 0, `${otherPercent}%`);
});

Deno.test("the CPU time that an exiting process used before a turn is not counted", () => {
  const tableOf = (...rows: [pid: number, parentPid: number, cpuMs: number][]): ProcessTable =>
    new Map(rows.map(([pid, parentPid, cpuMs]) => [pid, { parentPid, cpuMs }]));
  const before = tableOf([1, 0, 100], [2, 0, 0], [3, 2, 500], [10, 1, 200], [11, 10, 3_000]);
  // Process 1 inherits the time of 10 and 11, and 40 ms are new. The time of kernel thread 3 vanishes, and 12 starts.
  const after = tableOf([1, 0, 3_340], [2, 0, 0], [12, 1, 20]);
  assertEquals(cpuMsBetween(before, after), 60);
});
