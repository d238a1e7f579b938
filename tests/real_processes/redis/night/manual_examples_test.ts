/**
 * Runs the examples of `cli/docs/develop/redis-clients.md` while their master hangs or is killed. Each client must fail
 * over, and must not resend a command to which a hanging master did not reply. Each example is wrapped in a driver (see
 * `../../helpers/redis_clients/drivers.ts`) that increments the keys named on its standard input.
 */

import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { isInstalled, outputOf, ROOT, Running, runs, Scratch, until } from "../../helpers/harness.ts";
import { PYTHON_IMPORTS } from "../../helpers/redis_clients/python_trials.ts";

const PAGE = Deno.readTextFileSync(new URL("cli/docs/develop/redis-clients.md", ROOT));
/** The shortest timeout that the manual advises. */
const MIN_TIMEOUT_MS = 10_000;
/** go-redis waits for several of its timeouts if the node that hangs is also its sentinel. */
const FAILOVER_MS = 180_000;

const IOREDIS_LOOP = `
import { createInterface } from "node:readline";
redis.on("error", () => {});
for await (const key of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await redis.incr(key).catch(String)));
}
process.exit();`;

const DJANGO_SETUP = `
from django.conf import settings
settings.configure(CACHES=CACHES)
from django.core.cache import cache
redis = cache.client.get_client()`;

const PYTHON_LOOP = `
import json, sys
for key in sys.stdin:
    try:
        result = redis.incr(key.strip())
    except Exception as error:
        result = repr(error)
    print(json.dumps(result), flush=True)`;

const GO_PROGRAM = `
package main
import ("bufio"; "context"; "fmt"; "os"; "time"; "github.com/redis/go-redis/v9")
func main() {
  EXAMPLE
  for input := bufio.NewScanner(os.Stdin); input.Scan(); {
    count, err := client.Incr(context.Background(), input.Text()).Result()
    if err == nil { fmt.Println(count) } else { fmt.Printf("%q\\n", err) }
  }
}`;

/** Starts each example with these ports as its sentinels. Returns the drivers with the names of their libraries. */
async function startExamples(stack: AsyncDisposableStack, ports: readonly number[]) {
  const page = PAGE.replaceAll(/\b638(\d)\b/g, (_, index) => `${ports[index]}`);
  const [ioredis, python, django, go] = Array.from(
    page.matchAll(/^```\w+\n(.*?)^```$/gms),
    ([, text]) => text!,
  );
  const { path } = stack.use(new Scratch());
  for (const file of ["go.mod", "go.sum"]) {
    Deno.copyFileSync(
      new URL(`../../helpers/redis_clients/go_redis/${file}`, import.meta.url),
      `${path}/${file}`,
    );
  }
  Deno.writeTextFileSync(`${path}/main.go`, GO_PROGRAM.replace("EXAMPLE", go!));
  await outputOf(path, "go", "build", "-buildvcs=false", "-o", "driver", ".");
  const start = (program: string, ...args: string[]) => stack.use(new Running({ program, args, cwd: ROOT }));
  return Object.entries({
    ioredis: start(Deno.execPath(), "eval", ioredis + IOREDIS_LOOP),
    "redis-py": start("python3", "-c", python + PYTHON_LOOP),
    "django-redis": start("python3", "-c", django + DJANGO_SETUP + PYTHON_LOOP),
    "go-redis": start(`${path}/driver`),
  });
}

/** Returns the number of the node that the sentinels report as the master. */
async function findMaster({ redisPorts }: Fleet): Promise<number> {
  const question = ["sentinel", "get-master-addr-by-name", "mymaster"];
  const address = await outputOf(".", "redis-cli", "-p", `${redisPorts[0]}`, ...question);
  return redisPorts.indexOf(Number(address.split("\n")[1]));
}

/** Signals the master of the examples, which is also their first sentinel. Then runs `check` for each example. */
function testAfter(
  signal: Deno.Signal,
  title: string,
  check: (name: string, driver: Running) => Promise<void>,
) {
  const hasTools = ["go", "redis-cli"].every(isInstalled) && runs("python3", ["-c", PYTHON_IMPORTS]);
  Deno.test(title, { ignore: !hasTools }, async () => {
    await using stack = new AsyncDisposableStack();
    const fleet = stack.use(await Fleet.start({ hasRedis: true }));
    const master = await findMaster(fleet);
    const drivers = await startExamples(stack, [
      fleet.redisPorts[master]!,
      ...fleet.redisPorts.toSpliced(master, 1),
    ]);
    for (const [name, driver] of drivers) await untilServed(name, driver);
    fleet.servers[master]!.signal(signal);
    await Promise.all(drivers.map(([name, driver]) => check(name, driver)));
  });
}

/** Returns the key's new value, or the client's error as text. */
async function increment(driver: Running, key: string): Promise<number | string> {
  const count = driver.out.length;
  await driver.type(key);
  return JSON.parse(await until(`the result for ${key}`, () => driver.out[count], FAILOVER_MS));
}

async function untilServed(name: string, driver: Running): Promise<void> {
  const isServed = async () => typeof await increment(driver, "probe") === "number";
  await until(`a master for ${name}`, isServed, FAILOVER_MS);
}

testAfter("SIGKILL", "the manual's clients fail over when their master is killed", untilServed);

testAfter(
  "SIGSTOP",
  "the manual's clients wait for a master that hangs, fail over, and repeat nothing",
  async (name, driver) => {
    const start = performance.now();
    assertEquals(typeof await increment(driver, name), "string", `${name} has repeated its command`);
    const waitedMs = performance.now() - start;
    // go-redis may close its connections as soon as a sentinel announces another master.
    if (name !== "go-redis") assert(waitedMs >= MIN_TIMEOUT_MS, `${name} gave up after ${waitedMs} ms`);
    await untilServed(name, driver);
    assertEquals(await increment(driver, name), 1, name);
  },
);
