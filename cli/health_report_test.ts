import { findProblems } from "../actors/admin/problems.ts";
import { CASES, WELL } from "../actors/admin/testing/health_cases.ts";
import { type HealthReport, Memory } from "../actors/admin_rules/health_report.ts";
import { assert, assertEquals, assertMatch } from "../storage/util/testing/assert.ts";
import { parseFlags } from "./common/flags.ts";
import { paint } from "./common/paint.ts";
import { COMMANDS } from "./commands.ts";
import { run } from "./run.ts";
import { CliWorld, FakeRequestError } from "./testing/world.ts";
import { showHealth } from "./commands/health.ts";

/** The health report on a cluster that has differed from a healthy one in these inputs for a minute. */
function reportOn(change: typeof CASES[number][1]): HealthReport {
  const memory = new Memory();
  memory.reportFor(findProblems({ ...WELL, ...change }), 0);
  return memory.reportFor(findProblems({ ...WELL, ...change }), 60_000);
}

const DEGRADED = reportOn(CASES.find(([codes]) => codes.join() === "member-down")![1]);
const FAILING = reportOn(CASES.find(([codes]) => codes.includes("no-majority"))![1]);
const HEALTHY = reportOn({});

Deno.test("health report: every command that is suggested for a problem is a valid command line", () => {
  const commands = CASES.flatMap(([, change]) => reportOn(change).problems)
    .flatMap(({ help }) => help.map(({ command }) => command));
  const own = commands.filter((command) => command.startsWith("denamo "));
  assert(own.length > 20);
  for (const line of own) {
    const words = line.split(" ").slice(1);
    const command = COMMANDS.find(({ name }) => `${words.join(" ")} `.startsWith(`${name} `));
    assert(command !== undefined, line);
    const parsed = parseFlags(words.slice(command.name.split(" ").length), command.flags);
    const required = command.words?.filter((word) => !word.startsWith("[") || word.includes("...")) ?? [];
    assert(
      parsed.ok && parsed.positionals.length === required.length,
      `${line}: ${JSON.stringify(parsed)}`,
    );
  }
});

Deno.test("health report: it shows the problem, its duration and the commands that fix it, and repeats no command", () => {
  const lines = showHealth(FAILING, paint(false)).split("\n");
  assertEquals(
    lines[0],
    "● failing  no key can be read or written: too few replicas are available, for 1 min",
  );
  assertMatch(
    lines[1]!,
    /^ {4}start 127\.0\.0\.1:3002 again \(.*\); then check it with: .*denamo health -p 3002$/,
  );
  const commands = lines.filter((line) => line.startsWith("    ")).map((line) => line.replace(/.*: /, ""));
  assertEquals(new Set(commands).size, commands.length);
  assert(showHealth(FAILING, paint(true)).startsWith("\x1b[31m● failing"));
  assertEquals(showHealth(HEALTHY, paint(true)), "\x1b[32m● healthy\x1b[39m\n");
});

Deno.test("status, cluster-state and health exit with 5 if the cluster cannot serve clients, and with 0 if it can", async () => {
  for (const [health, code] of [[HEALTHY, 0], [DEGRADED, 0], [FAILING, 5]] as const) {
    const admin = { status: { health }, clusterState: { members: [] }, overview: { members: [] }, health };
    for (const command of ["status", "cluster-state", "health"]) {
      assertEquals(await run([command], new CliWorld({ admin })), code, `${command} ${health.severity}`);
    }
    const strict = await run(["health", "--strict"], new CliWorld({ admin }));
    assertEquals(strict, health === DEGRADED ? 1 : code);
  }
});

Deno.test("health --strict: an oversized partition holds up no rolling restart, and hides no other problem", async () => {
  const oversized = { partition: 2, keys: 40_000, meanKeys: 3 };
  for (const isPaused of [false, true]) {
    const world = new CliWorld({ admin: { health: reportOn({ oversized, isPaused }) } });
    assertEquals(await run(["health", "--strict"], world), isPaused ? 1 : 0);
    assertMatch(world.stdout, /^degraded: partition 2/);
  }
});

Deno.test("health: it prints one line, or JSON with --json", async () => {
  const told = async (health: HealthReport, ...flags: string[]) => {
    const world = new CliWorld({ admin: { health } });
    await run(["health", ...flags], world);
    return world.stdout;
  };
  assertEquals(await told(HEALTHY), "healthy\n");
  const line = /^degraded: 127\.0\.0\.1:3003 is down, for 1 min; .*denamo status -p 3001 shows what to do\n$/;
  assertMatch(await told(DEGRADED), line);
  assertMatch(
    await told(FAILING, "--host", "10.0.0.2"),
    /, and 3 more problems; .* --host 10\.0\.0\.2 -p 3001 shows/,
  );
  assertEquals(JSON.parse(await told(FAILING, "--json")), FAILING);
});

Deno.test("health: if no node listens at the address, it says so and exits with 6", async () => {
  const refused = new FakeRequestError("connect", true);
  refused.message = "connect: 127.0.0.1:3001: Connection refused (os error 111)";
  const world = new CliWorld({ unreachable: refused });
  assertEquals(await run(["health"], world), 6);
  assertEquals(world.stdout, "failing: cannot connect: 127.0.0.1:3001: Connection refused (os error 111)\n");
});

Deno.test("health: if the credentials cannot be read, it prints the reason and exits with 6", async () => {
  const unread = new FakeRequestError("connect", true);
  unread.message = "connect: others can read the file open; 127.0.0.1:3001 was not contacted";
  const world = new CliWorld({ unreachable: unread });
  assertEquals(await run(["health"], world), 6);
  assertMatch(world.stdout, /others can read the file open/);
});

Deno.test("health: if the node does not answer, the command ends after the timeout and exits with 6", async () => {
  const world = new CliWorld();
  world.connect = (_, choice) => new Promise(() => choice?.onDial?.());
  assertEquals(await run(["health", "--timeout", "20"], world), 6);
  assertEquals(world.stdout, "failing: the node does not answer within 20 ms\n");
});
