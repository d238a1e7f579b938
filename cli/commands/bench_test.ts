import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { RealRandom } from "../../storage/env/real/random.ts";
import { FakeClock } from "../../actors/runtime/testing/fake.ts";
import type { BenchReport } from "../bench/report.ts";
import { run } from "../run.ts";
import { MEMBERS } from "../testing/states.ts";
import { CliWorld, FakeRequestError } from "../testing/world.ts";

const SMALL = ["--keys", "1000", "--concurrency", "2"];

/** Run `denamo bench` with these arguments. `during` is called once for each tenth of a second, with the time. */
async function bench(
  args: readonly string[],
  options: {
    readonly interactive?: boolean;
    readonly during?: (world: CliWorld, ms: number) => void;
    /** How many deletes succeed. Default: all. */
    readonly deletes?: number;
  } = {},
): Promise<CliWorld & { code: number }> {
  const clock = new FakeClock();
  let { deletes = Infinity } = options;
  const environment = { clock, random: new RealRandom() } as unknown as Environment;
  const admin = {
    ring: { members: MEMBERS, owners: [[0], [1]] },
    keys: { ok: true, keys: [{ key: new TextEncoder().encode("own") }], next: null },
  };
  const world = new CliWorld({ environment, admin, interactive: options.interactive ?? false });
  // Every answer takes a moment. Otherwise a request without a pause would follow the other, and no time would pass.
  const connect = world.connect.bind(world);
  world.connect = async (addresses) => {
    const client = await connect(addresses);
    const later = () => new Promise<void>((resolve) => void clock.after(1, resolve));
    return {
      ...client,
      admin: (kind, body) => later().then(() => client.admin(kind, body)),
      delete: (key) =>
        deletes-- > 0 ? client.delete(key) : Promise.reject(new FakeRequestError("denied", true)),
    };
  };
  world.store.set("own", [new Uint8Array()]);
  let code: number | undefined;
  void run(["bench", ...SMALL, ...args], world).then((ended) => code = ended);
  for (let ms = 0; code === undefined; ms += 100) {
    options.during?.(world, ms);
    await clock.advance(100);
  }
  assertEquals(world.open, 0, "every connection is closed");
  return Object.assign(world, { code });
}

Deno.test("bench: it measures each workload with the requests that YCSB defines, and removes its keys", async () => {
  const world = await bench(["--seconds", "2"]);
  assertEquals([world.code, [...world.store.keys()]], [0, ["own"]]);
  const { workloads } = JSON.parse(world.stdout) as BenchReport;
  const kinds = workloads.map(({ workload, perSecond, requests }) => {
    const shares = Object.entries(requests).map(([operation, figures]) =>
      [operation, figures.perSecond / perSecond] as const
    );
    return [workload, shares.sort(([, a], [, b]) => b - a).map(([operation]) => operation).join()];
  });
  assertEquals(kinds.filter(([letter]) => letter !== "a" && letter !== "f"), [
    ["b", "read,update"],
    ["c", "read"],
    ["d", "read latest,insert"],
    ["e", "scan,insert"],
  ]);
  assertEquals(workloads.map(({ workload }) => workload).join(""), "abcdef");
  for (const { requests } of workloads) {
    for (const { failed, maxMs } of Object.values(requests)) assertEquals([failed, maxMs < 3], [{}, true]);
  }
});

Deno.test("bench --rate: it sends the given number of requests per second", async () => {
  const world = await bench(["--seconds", "10", "--workloads", "c", "--rate", "200"]);
  const { workloads: [measured], rate } = JSON.parse(world.stdout) as BenchReport;
  assertEquals([rate, measured!.unsent], [200, 0]);
  assert(Math.abs(measured!.perSecond - 200) <= 1);
});

Deno.test("bench --keep: the keys stay, and all begin with the prefix that the report names", async () => {
  const world = await bench(["--seconds", "1", "--workloads", "c", "--keep"], { interactive: true });
  const [, prefix] = /keys were kept; they begin with (\S+)\n$/.exec(world.stdout)!;
  const kept = [...world.store.keys()].filter((key) => key.startsWith(prefix!));
  assertEquals([kept.length, world.store.size], [1_000, 1_001]);
  assertMatch(
    world.stdout,
    /^1,000 keys with 1,000 bytes each\n2 requests in flight at any time\n\nworkload/,
  );
  assertMatch(world.stdout, /\nC read only +read +[\d,]+ +1\.\d\d /);
});

Deno.test("bench: after Ctrl-C it removes its keys, and reports what it has measured", async () => {
  const during = (world: CliWorld, ms: number) => ms === 3_000 && world.signal();
  const world = await bench(["--seconds", "60"], { during });
  assertEquals([world.code, world.store.size], [0, 1]);
  const { workloads } = JSON.parse(world.stdout) as BenchReport;
  assertEquals(workloads.map(({ workload }) => workload), ["a"]);
  assert(workloads[0]!.seconds < 3);
});

Deno.test("bench: if keys cannot be removed, it says so, prints the results, and exits with 1", async () => {
  const world = await bench(["--seconds", "1", "--workloads", "c"], { deletes: 1 });
  assertEquals([world.code, world.store.size], [1, 1_001]);
  assertMatch(
    world.stderr,
    /^denamo bench: 1000 keys that begin with denamo-bench-\w+- could not be removed\n$/,
  );
  const { workloads, left } = JSON.parse(world.stdout) as BenchReport;
  assertEquals([workloads.length, left], [1, 1_000]);
});

Deno.test("bench: if the user may not write, it says so and writes nothing", async () => {
  const world = await bench([], { deletes: 0 });
  assertEquals([world.code, world.store.size, world.stdout], [1, 1, ""]);
  assertMatch(world.stderr, /^\{"error":\{"code":"denied",[^\n]*\}\n$/);
});
