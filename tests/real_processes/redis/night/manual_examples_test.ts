/**
 * Runs the examples of `cli/docs/develop/redis-clients.md` under a steady load while their master is killed or frozen.
 * The master is also their first sentinel, which is the worst case. Every command must complete, and every client must
 * fail over. The examples for sessions must hide the fault if the library can, and those for counters must not
 * repeat a command.
 *
 * `deno test -A` on this file prints the figures for the table on that page.
 */

import { RedisClient } from "../../../../net/redis/testing/redis_client.ts";
import { RealNetwork } from "../../../../net/sockets/network.ts";
import { assert } from "../../../../storage/util/testing/assert.ts";
import { Fleet, type FleetOptions } from "../../helpers/fleet.ts";
import { isInstalled, type Running, runs, sleep, until } from "../../helpers/harness.ts";
import {
  type CommandOutcome,
  startExamples,
  startTlsExample,
} from "../../helpers/redis_clients/manual_examples.ts";
import { PYTHON_IMPORTS } from "../../helpers/redis_clients/python_trials.ts";
import { connectToRedis } from "../../helpers/security.ts";

/** The pause between two commands of one client. */
const INTERVAL_MS = 500;
/** The pause before the fault, in which the clients subscribe to their sentinels' announcements. */
const SUBSCRIBE_MS = 2_000;
/** The longest that a command may wait with the settings for sessions. */
const MAX_SESSION_WAIT_MS = 25_000;
/** The shortest timeout that the manual advises for counters. */
const MIN_TIMEOUT_MS = 10_000;
/** How long ioredis may keep losing commands if a sentinel announces another master. Less than its socket timeout. */
const ANNOUNCED_MS = 25_000;
/** How long a client may take to fail over. go-redis waits for several timeouts if its sentinel is frozen. */
const FAILOVER_MS = 180_000;

/** With a zone per node, the only sentinel that would announce another master is the frozen master itself. */
const ZONES: FleetOptions = { flags: (node) => ["--zone", `zone${node}`] };

interface Scenario {
  readonly signal: "SIGKILL" | "SIGSTOP";
  /** How long the load continues after the signal, at least. It always continues until all clients are served. */
  readonly loadMs?: number;
  /** If set, the frozen master resumes after this time. Otherwise, it stays frozen. */
  readonly resumeAfterMs?: number;
  readonly options?: FleetOptions;
}

/** An example that runs, with the commands that it was given. */
class Example {
  readonly #commands: string[] = [];

  constructor(readonly name: string, readonly use: "sessions" | "counters", readonly program: Running) {}

  /** The outcome of each command, in the order of sending; undefined while the command is in flight. */
  get outcomes(): (CommandOutcome | undefined)[] {
    const printed: CommandOutcome[] = this.program.out.map((line) => JSON.parse(line));
    const byCommand = new Map(printed.map((outcome) => [outcome.command, outcome]));
    return this.#commands.map((command) => byCommand.get(command));
  }

  /** Sends a command that differs from all others, so that its text identifies its outcome. */
  async send(): Promise<void> {
    assert(this.program.alive, `${this.name} has exited: ${this.program.err.join("\n")}`);
    const count = this.#commands.length;
    const keyOf = (index: number) => `${this.use}:${this.program.pid}:${index}`;
    if (this.use === "counters") this.#commands.push(`INCR ${keyOf(count)}`);
    else this.#commands.push(count % 2 === 0 ? `SET ${keyOf(count)} ann EX 600` : `GET ${keyOf(count - 1)}`);
    await this.program.type(this.#commands[count]!);
  }
}

async function connect(fleet: Fleet, port: number, { options }: Scenario): Promise<RedisClient> {
  if (options?.isSecured) return await connectToRedis(fleet.security, port);
  return new RedisClient(await new RealNetwork().connect({ host: "127.0.0.1", port }, 30_000));
}

/** Returns the number of the node that the first node reports as the master. */
async function findMaster(fleet: Fleet, scenario: Scenario): Promise<number> {
  const client = await connect(fleet, fleet.redisPorts[0]!, scenario);
  try {
    const ask = () => client.ask("SENTINEL get-master-addr-by-name mymaster");
    const [, port] = await until("a master", ask) as string[];
    return fleet.redisPorts.indexOf(Number(port));
  } finally {
    client.close();
  }
}

async function startAll(stack: AsyncDisposableStack, fleet: Fleet, master: number, { options }: Scenario) {
  const ports = [fleet.redisPorts[master]!, ...fleet.redisPorts.toSpliced(master, 1)];
  const wrap = (use: Example["use"], programs: Record<string, Running>) =>
    Object.entries(programs).map(([library, program]) => new Example(`${library} for ${use}`, use, program));
  if (options?.isSecured) return wrap("sessions", startTlsExample(stack, fleet, ports));
  return [
    ...wrap("sessions", await startExamples(stack, "Sessions and caches", ports)),
    ...wrap("counters", await startExamples(stack, "Counters and large jobs", ports)),
  ];
}

/** Sends commands for at least `loadMs`, and until one of them has succeeded in each example. Returns all outcomes. */
async function runLoad(examples: readonly Example[], loadMs: number): Promise<CommandOutcome[][]> {
  const start = performance.now();
  const earlierCounts = examples.map(({ outcomes }) => outcomes.length);
  const results = () => examples.map(({ outcomes }, index) => outcomes.slice(earlierCounts[index]));
  const namesOf = (matches: (outcomes: (CommandOutcome | undefined)[]) => boolean) =>
    results().flatMap((outcomes, index) => matches(outcomes) ? [examples[index]!.name] : []);
  const unserved = () => namesOf((outcomes) => !outcomes.some((outcome) => outcome?.error === ""));
  while (performance.now() - start < loadMs || unserved().length > 0) {
    assert(performance.now() - start < FAILOVER_MS, `no command succeeds in ${unserved().join(", ")}`);
    await Promise.all(examples.map((example) => example.send()));
    await sleep(INTERVAL_MS);
  }
  await until("every command to complete", () => {
    const waiting = namesOf((outcomes) => outcomes.includes(undefined));
    if (waiting.length > 0) throw new Error(`commands hang in ${waiting.join(", ")}`);
    return true;
  });
  return results() as CommandOutcome[][];
}

function check(
  { name, use }: Example,
  outcomes: readonly CommandOutcome[],
  { signal, options }: Scenario,
): void {
  const errors = outcomes.map(({ error }) => error).filter((error) => error !== "");
  if (use === "sessions") {
    // redis-py does not resend to another node, so a command fails on its one connection to the old master.
    const allowed = /^(redis-py|django-redis)/.test(name) ? 1 : 0;
    assert(errors.length <= allowed, `${name}: ${errors.join("; ")}`);
    assert(longestWaitMs(outcomes) <= MAX_SESSION_WAIT_MS, `${name} waited ${longestWaitMs(outcomes)} ms`);
  } else if (signal === "SIGSTOP") {
    // The first command went to the frozen master, so it can only have succeeded by being sent again.
    const { error, waitedMs } = outcomes[0]!;
    assert(error !== "", `${name} has repeated its command`);
    assert(waitedMs >= MIN_TIMEOUT_MS, `${name} gave up after ${waitedMs} ms`);
    if (name.startsWith("ioredis") && options !== ZONES) {
      assert(errors.length * INTERVAL_MS < ANNOUNCED_MS, `${name} has ignored +switch-master`);
    }
  }
}

function longestWaitMs(outcomes: readonly CommandOutcome[]): number {
  return Math.max(...outcomes.map(({ waitedMs }) => waitedMs));
}

/** Sends one command at a time until each example has succeeded, which leaves one connection in each pool. */
async function warmUp(examples: readonly Example[]): Promise<void> {
  await Promise.all(examples.map((example) =>
    until(`a master for ${example.name}`, async () => {
      await example.send();
      return (await until(`a reply for ${example.name}`, () => example.outcomes.at(-1))).error === "";
    })
  ));
}

function test(title: string, scenario: Scenario): void {
  const hasTools = scenario.options?.isSecured ||
    isInstalled("go") && runs("python3", ["-c", PYTHON_IMPORTS]);
  Deno.test(title, { ignore: !hasTools }, async () => {
    await using stack = new AsyncDisposableStack();
    const fleet = stack.use(await Fleet.start({ hasRedis: true, ...scenario.options }));
    const master = await findMaster(fleet, scenario);
    const examples = await startAll(stack, fleet, master, scenario);
    await warmUp(examples);
    await sleep(SUBSCRIBE_MS);
    const server = fleet.servers[master]!;
    server.signal(scenario.signal);
    if (scenario.resumeAfterMs !== undefined) {
      const timer = setTimeout(() => server.signal("SIGCONT"), scenario.resumeAfterMs);
      stack.defer(() => clearTimeout(timer));
    }
    const results = await runLoad(examples, scenario.loadMs ?? 0);
    for (const [index, outcomes] of results.entries()) {
      const failed = outcomes.filter(({ error }) => error !== "").length;
      const seconds = (longestWaitMs(outcomes) / 1000).toFixed(1);
      // deno-lint-ignore no-console
      console.log(
        `${examples[index]!.name}: ${failed} of ${outcomes.length} failed, longest wait ${seconds} s`,
      );
    }
    examples.forEach((example, index) => check(example, results[index]!, scenario));
  });
}

test("the manual's clients fail over when their master is killed", { signal: "SIGKILL", loadMs: 10_000 });

test("the manual's clients get through a freeze of their master that lasts 50 s", {
  signal: "SIGSTOP",
  resumeAfterMs: 50_000,
  loadMs: 55_000,
});

test("the manual's clients leave a frozen master even if no sentinel announces another", {
  signal: "SIGSTOP",
  options: ZONES,
});

test("the manual's client with TLS fails over when its master is killed", {
  signal: "SIGKILL",
  loadMs: 5_000,
  options: { isSecured: true },
});

test("the manual's client with TLS leaves a frozen master", {
  signal: "SIGSTOP",
  options: { isSecured: true },
});
