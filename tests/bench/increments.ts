/** Measures many clients that increment one key of three nodes, and checks that no number is given out twice. */

import { pathToFileURL } from "node:url";
import { Client } from "../../net/client/client.ts";
import { RedisClient } from "../../net/redis/testing/redis_client.ts";
import { realEnvironment } from "../../net/sockets/real_environment.ts";
import { Fleet } from "../outside/fleet.ts";
import { denoRun, ROOT, Running, until } from "../outside/harness.ts";
import { printTable, say } from "./bench_cluster.ts";
import { median } from "./floor.ts";

const CLIENTS = 64;
const NODES = 3;
/** The clients work this long before the rate is measured, so that the code is compiled. */
const WARM_UP_MS = 2_000;

/** One client. It returns the sum, or null if the call has failed. */
type Incrementer = (key: string) => Promise<number | null>;

/**
 * `deno task bench increment`: `INCR` and the client's `increment`, in turn with the `INCR` of another checkout.
 *
 * @param checkout the directory of another version of denamo, or undefined
 * @throws {Error} if this checkout gives out a number twice, or none
 */
export async function increments(rounds: number, seconds: number, checkout?: string): Promise<void> {
  const sides = [
    { name: "INCR", root: ROOT, isNative: false, isOurs: true },
    { name: "client.increment", root: ROOT, isNative: true, isOurs: true },
  ];
  if (checkout !== undefined) {
    sides.push({
      name: `INCR of ${checkout}`,
      root: pathToFileURL(`${Deno.realPathSync(checkout)}/`),
      isNative: false,
      isOurs: false,
    });
  }
  const results = [];
  for (let round = 1; round <= rounds; round++) {
    for (const { name, root, isNative, isOurs } of sides) {
      await using stack = new AsyncDisposableStack();
      const figures = await measure(await start(stack, root, isNative), seconds);
      say(`round ${round} of ${rounds}: ${name}: ${figures.perSecond}/s`);
      results.push({ name, isOurs, ...figures });
    }
  }
  printTable([...Map.groupBy(results, ({ name }) => name)].map(([name, all]) => {
    const sum = (of: "numbers" | "duplicates" | "failed") => all.reduce((sum, one) => sum + one[of], 0);
    return {
      [`${CLIENTS} clients, one key`]: name,
      "per second": Math.round(median(all.map(({ perSecond }) => perSecond))),
      numbers: sum("numbers"),
      duplicates: sum("duplicates"),
      failed: sum("failed"),
    };
  }));
  const wrong = results.find(({ isOurs, numbers, duplicates }) =>
    isOurs && (duplicates > 0 || numbers === 0)
  );
  if (wrong) {
    throw new Error(`${wrong.name} gave out ${wrong.numbers} numbers, with ${wrong.duplicates} duplicates`);
  }
}

/**
 * Starts the nodes of a checkout, and connects the clients evenly to them. Another checkout may speak another native
 * protocol, so the nodes join through a seed, and only their own command line asks them for their status.
 */
async function start(stack: AsyncDisposableStack, root: URL, isNative: boolean): Promise<Incrementer[]> {
  const flags = () => ["--seeds", fleet.address(0)];
  const fleet: Fleet = stack.use(new Fleet(NODES, { root, flags, hasRedis: true }));
  const { ports, redisPorts } = fleet;
  await Promise.all(ports.map((_, place) => fleet.boot(place)));
  const denamo = denoRun("cli/main.ts", root);
  for (const port of ports) {
    await until(`a cluster of ${NODES} nodes at rest`, async () => {
      const asked = new Running({ args: [...denamo, "status", "--json", "-p", `${port}`] });
      await asked.ended;
      const { alive, moves, state } = JSON.parse(asked.out.join("\n"));
      return alive === NODES && moves === null && state === "serving";
    });
  }
  const { network } = realEnvironment({ node: "bench" });
  const clients: Incrementer[] = [];
  for (let number = 0; number < CLIENTS; number++) {
    if (isNative) {
      const client = stack.use(await Client.connect(`127.0.0.1:${ports[number % NODES]}`));
      clients.push((key) => client.increment(key).catch(() => null));
    } else {
      const redis = await RedisClient.connect(network, {
        host: "127.0.0.1",
        port: redisPorts[number % NODES]!,
      });
      stack.defer(() => redis.close());
      clients.push((key) => redis.ask(`INCR ${key}`).then((sum) => typeof sum === "number" ? sum : null));
    }
  }
  return clients;
}

async function measure(clients: readonly Incrementer[], seconds: number) {
  const from = performance.now() + WARM_UP_MS;
  const to = from + seconds * 1_000;
  const sums: number[] = [];
  let [measured, failed] = [0, 0];
  await Promise.all(clients.map(async (increment) => {
    while (performance.now() < to) {
      const sum = await increment("counter");
      const now = performance.now();
      if (sum === null) failed++;
      else sums.push(sum);
      if (sum !== null && now >= from && now < to) measured++;
    }
  }));
  const duplicates = new Float64Array(sums).sort().filter((sum, at, all) => sum === all[at - 1]).length;
  return { perSecond: Math.round(measured / seconds), numbers: sums.length, duplicates, failed };
}
