/**
 * Tests simulated runs whose task waits for real I/O or real timers, which would break determinism. A wait inside
 * `outside()` must leave the run repeatable, and any other wait must fail the run with an error that explains why.
 */

import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { simulated } from "../../../net/redis/testing/simulated.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";

const SMALL = { seed: 1, nodes: 1, node: { partitions: 4 } };
const OUTSIDE = "something outside of the simulation";

let imports = 0;
const WAITS = {
  "a real timer": () => new Promise((resolve) => setTimeout(resolve, 1)),
  "crypto.subtle": () => crypto.subtle.digest("SHA-256", new Uint8Array(1_000_000)),
  "a file": () => Deno.readFile(import.meta.filename!),
  "a dynamic import": () => import(`data:text/javascript,export default ${++imports}`),
  fetch: async () => {
    await using server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen() {} },
      () => new Response(""),
    );
    return await (await fetch(`http://127.0.0.1:${server.addr.port}`)).text();
  },
};

/** Waits and writes. With `isBusy`, another client writes all the time. Returns what identifies the run. */
async function play(isBusy: boolean, wait: (cluster: Cluster) => Promise<unknown>) {
  await using cluster = await Cluster.inProcess(SMALL);
  await cluster.run(async () => {
    const [client, other] = [await cluster.connect(), await cluster.connect()];
    let isOver = !isBusy;
    const beside = async () => {
      while (!isOver) await other.increment("count");
    };
    const write = () => client.set("k", "v");
    await Promise.all([beside(), write().then(() => wait(cluster)).then(write).finally(() => isOver = true)]);
  });
  return [cluster.now(), cluster.simulation!.traceHash];
}

/** Repeats a wait until an event has run meanwhile. Another thread may finish the work at once, which does no harm. */
async function untilLate({ simulation }: Cluster, wait: () => Promise<unknown>): Promise<void> {
  for (const before = simulation!.eventCount; simulation!.eventCount === before;) await wait();
}

for (const [name, wait] of Object.entries<() => Promise<unknown>>(WAITS)) {
  Deno.test(`a run that waits for ${name} fails and says why, alone and beside other work`, async () => {
    for (const isBusy of [false, true]) {
      let waited: Promise<unknown> | undefined;
      await assertRejects(() => play(isBusy, (cluster) => waited = untilLate(cluster, wait)), Error, OUTSIDE);
      await waited;
    }
  });

  Deno.test(`a run that waits for ${name} in outside() has the same events as one that waits for nothing`, async () => {
    for (const isBusy of [false, true]) {
      const expected = await play(isBusy, (cluster) => cluster.outside(() => {}));
      assertEquals(await play(isBusy, (cluster) => cluster.outside(wait)), expected);
    }
  });
}

Deno.test("a run fails if the task only ends, sleeps or reads the time after its wait, and the cause shows where", async () => {
  await using cluster = await Cluster.inProcess(SMALL);
  const wait = WAITS["a real timer"];
  await assertRejects(() => cluster.run(wait), Error, OUTSIDE);
  for (const use of [() => cluster.now(), () => cluster.sleep(1)]) {
    const task = () => Promise.all([wait().then<unknown>(use), cluster.sleep(3_600_000)]);
    const error = await assertRejects(() => cluster.run(task), Error, OUTSIDE);
    assertMatch((error.cause as Error).stack!, /real_io_in_simulation_test\.ts/);
  }
});

Deno.test("outside() gives results and errors in the order of the calls, and takes no simulated time", async () => {
  await using cluster = await Cluster.inProcess(SMALL);
  const [seen, startMs] = [[] as unknown[], cluster.now()];
  const note = (result: unknown) => void seen.push(result);
  const works = [() => WAITS.fetch().then(() => cluster.now()), () => Promise.reject("no"), () => "fast"];
  await cluster.run(() => Promise.all(works.map((work) => cluster.outside<unknown>(work).then(note, note))));
  assertEquals([seen, cluster.now()], [[startMs, "no", "fast"], startMs]);
});

Deno.test("work in outside() that waits for the simulation fails the run, and does not hang", async () => {
  await using cluster = await Cluster.inProcess(SMALL);
  const client = await cluster.run(() => cluster.connect());
  for (const work of [() => cluster.sleep(1), () => client.get("k")]) {
    await assertRejects(
      () => cluster.run(() => cluster.outside<unknown>(work)),
      Error,
      "had stopped its time",
    );
  }
});

Deno.test("a call in outside() fails the run even if the client only queues it", async () => {
  for (const isDown of [false, true]) {
    await using cluster = await Cluster.inProcess(SMALL);
    const task = async () => {
      const client = await cluster.connect({ failFast: false });
      if (isDown) await cluster.stop(0).then(() => cluster.sleep(100));
      client.get("earlier").catch(() => {});
      await cluster.outside(() => client.get("k"));
    };
    await assertRejects(() => cluster.run(task), Error, "had stopped its time");
  }
});

Deno.test("outside() within outside() fails the run, and says that calls do not nest", async () => {
  await using cluster = await Cluster.inProcess(SMALL);
  await assertRejects(
    () => cluster.run(() => cluster.outside(() => cluster.outside(() => {}))),
    Error,
    "do not nest",
  );
});

Deno.test("work in outside() may use the signal of a lock, which changes no event", async () => {
  const locked = (work: (lock: { signal: AbortSignal }) => unknown) =>
    play(false, async (cluster) => {
      await using lock = await (await cluster.connect()).lock("x");
      await cluster.outside(() => work(lock));
    });
  assertEquals(
    await locked(({ signal }) => Deno.readFile(import.meta.filename!, { signal })),
    await locked(() => {}),
  );
});

Deno.test("two simulations at once, and waits between runs, change no event", async () => {
  const alone = await play(true, () => Promise.resolve());
  assertEquals(await Promise.all([1, 2].map(() => play(true, () => Promise.resolve()))), [alone, alone]);
  await using cluster = await Cluster.inProcess(SMALL);
  const startMs = cluster.now();
  await cluster.outside(WAITS["a file"]);
  assertEquals(await cluster.run(() => Promise.resolve(cluster.now())), startMs);
});

Deno.test("the first Lua script of a process has the same events as a later one", async () => {
  const hashes: number[] = [];
  for (const _ of ["first", "later"]) {
    await simulated(1, async (connect, cluster) => {
      const [first, second] = [await connect(0), await connect(1)];
      assertEquals(await Promise.all([first.ask("EVAL return(7) 1 k"), second.ask("INCR n")]), [7, 1]);
      hashes.push(cluster.simulation!.traceHash);
    });
  }
  assertEquals(hashes[0], hashes[1]);
});

Deno.test("now() is the time by which values expire, in a simulation and on the real clock", async () => {
  await using cluster = await Cluster.inProcess(SMALL);
  assertMatch(new Date(cluster.now()).toISOString(), /^2026-01-01/);
  await cluster.run(async () => {
    const client = await cluster.connect();
    await client.set("k", "v", { expiresAtMs: cluster.now() + 1_000 });
    await cluster.sleep(900);
    assertEquals((await client.get("k")).text(), "v");
    await cluster.sleep(100);
    assertEquals((await client.get("k")).text(), undefined);
  });
  await using real = await Cluster.inProcess({ nodes: 1, node: SMALL.node });
  assert(Date.now() <= await real.outside(() => real.now()) && real.now() <= Date.now());
});
