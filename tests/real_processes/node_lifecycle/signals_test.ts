/**
 * Tests how nodes react to signals. SIGTERM must let a node finish its requests in flight, and a second SIGTERM must
 * terminate it immediately. While SIGSTOP pauses one node, the others must keep serving.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../mod.ts";
import { Fleet } from "../helpers/fleet.ts";
import { freePorts, Scratch, ServerProcess, sleep, until } from "../helpers/harness.ts";
import { ClientWorkload } from "../helpers/workload.ts";

const CLIENTS = 4;
/** Requests may fail for this long after a node was paused. */
const WINDOW_MS = 1_000;
/** A node that hangs delays a call by no more than this, on a machine that is not busy. */
const HANG_MS = 500;
/** How long a node is paused. */
const PAUSE_MS = 3_000;
/** With this time between them, `denamo` does not take two signals for one key press. */
const TWO_PRESSES_MS = 500;

Deno.test("FAULTS 65: a node that SIGTERM or SIGINT stops under load loses no acknowledged write", async () => {
  using scratch = new Scratch();
  const [port] = freePorts(1);
  const flags = ["--port", String(port), "--storage-path", `${scratch.path}/data`];
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    await using server = new ServerProcess(flags);
    await server.serving();
    await using workload = ClientWorkload.at([`127.0.0.1:${port}`], CLIENTS);
    await workload.progress(300);
    server.signal(signal);
    assertEquals(await server.ended, 0, server.err.join("\n"));
    await using again = new ServerProcess(flags);
    await again.serving();
    await workload.progress(50);
    await workload.stop();
    assertEquals(await workload.wrong(`127.0.0.1:${port}`, 1), []);
    again.signal("SIGTERM");
    assertEquals(await again.ended, 0);
  }
});

Deno.test("SIGHUP does not stop a node that has no terminal, for example after nohup", async () => {
  using scratch = new Scratch();
  const [port] = freePorts(1);
  const flags = ["--port", String(port), "--storage-path", `${scratch.path}/data`];
  await using server = new ServerProcess(flags);
  await server.serving();
  server.signal("SIGHUP");
  await using client = await Client.connect(`127.0.0.1:${port}`);
  await client.put("key", "value");
  assert(server.alive);
  server.signal("SIGTERM");
  assertEquals(await server.ended, 0);
});

Deno.test("FAULTS 65: if SIGTERM stops one of three nodes, clients that know the others see no failure", async () => {
  await using fleet = await Fleet.start();
  const [first, second, third] = fleet.addresses() as [string, string, string];
  await using workload = new ClientWorkload([
    [first, second],
    [first, third],
    [first, second, third],
    [second],
  ]);
  await workload.progress(300);
  fleet.servers[0]!.signal("SIGTERM");
  assertEquals(await fleet.servers[0]!.ended, 0, fleet.servers[0]!.err.join("\n"));
  await workload.progress(300);
  await fleet.boot(0);
  await fleet.whole();
  await workload.progress(300);
  await workload.stop();
  assertEquals(workload.failures, []);
  for (const address of fleet.addresses()) assertEquals(await workload.wrong(address, 3), []);
});

Deno.test("a second SIGTERM ends a node at once, although a request is still open", async () => {
  await using fleet = await Fleet.start();
  const [server, ...others] = fleet.servers as [ServerProcess, ServerProcess, ServerProcess];
  await using client = await Client.connect(fleet.address(0));
  others.forEach((other) => other.signal("SIGSTOP"));
  const put = client.put("key", "value", { timeoutMs: 30_000 }).catch(String); // waits for the paused nodes
  await until("the put under way", async () => {
    await using door = await Client.connect(fleet.address(0));
    return (await door.admin("status", {})).coordinator.inFlight > 0;
  });
  server.signal("SIGTERM");
  await sleep(TWO_PRESSES_MS);
  assert(server.alive, "the node waits for the open request");
  server.signal("SIGTERM");
  assertEquals([await server.ended, server.err.at(-1)], [1, "denamo server: terminated by a second signal"]);
  await client.close();
  assertMatch(String(await put), /closed/);
});

Deno.test("while one of three nodes hangs, at most one client call takes longer than 500 ms", async () => {
  await using fleet = await Fleet.start();
  await using client = await Client.connect(fleet.addresses());
  for (let n = 0; n < 100; n++) await client.set(`k${n}`, "v"); // now the client knows all nodes
  fleet.servers[0]!.signal("SIGSTOP");
  const tookMs: number[] = [];
  const timed = async (call: () => Promise<unknown>) => {
    const since = performance.now();
    await call();
    tookMs.push(performance.now() - since);
  };
  for (let n = 0; n < 200; n++) {
    await timed(() => client.set(`k${n}`, "w"));
    await timed(() => client.get(`k${n}`));
  }
  await timed(async () => {
    await using late = await Client.connect(fleet.addresses());
    await late.update("late", () => "v", { merge: String });
  });
  fleet.servers[0]!.signal("SIGCONT");
  const slow = tookMs.filter((ms) => ms > HANG_MS);
  assert(slow.length <= 1, `${slow.map(Math.round)} ms`);
  assert(Math.max(...tookMs) < 2 * WINDOW_MS, `${Math.max(...tookMs)} ms`);
});

Deno.test("FAULTS 35: while SIGSTOP pauses a node, the others serve; after the pause the node returns no old values", async () => {
  await using fleet = await Fleet.start();
  const paused = fleet.servers[2]!;
  await using workload = ClientWorkload.at(fleet.addresses(2), CLIENTS);
  await workload.progress(300);
  paused.signal("SIGSTOP");
  const pausedAt = performance.now();
  await workload.progress(300);
  await sleep(Math.max(0, PAUSE_MS - (performance.now() - pausedAt)));
  paused.signal("SIGCONT");
  await fleet.whole();
  await workload.progress(300);
  await workload.stop();
  const windowMs = workload.windowAfter(pausedAt);
  assert(windowMs <= WINDOW_MS, workload.failures.at(-1)?.message);
  for (const r of [2, 3]) assertEquals(await workload.wrong(fleet.address(2), r), []);
});

Deno.test("FAULTS 35: after a pause, a node does not carry out writes whose deadline has passed", async () => {
  await using fleet = await Fleet.start();
  const stopped = fleet.servers[2]!;
  await using client = await Client.connect(fleet.address(2), { discover: false });
  await using other = await Client.connect(fleet.address(0));
  const keys = Array.from({ length: 20 }, (_, n) => `late ${n}`);
  stopped.signal("SIGSTOP");
  const ends = await Promise.all(
    keys.map((key) =>
      client.put(key, "v", { timeoutMs: 500 }).then(() => "ok", (error) => `${error.code} ${error.definite}`)
    ),
  );
  assertEquals(new Set(ends), new Set(["timeout false"]));
  await sleep(PAUSE_MS / 3);
  stopped.signal("SIGCONT");
  await client.put("in time", "v"); // comes after them on the same connection
  for (const key of keys) assertEquals((await other.get(key, { r: 3 })).values.length, 0);
});
