/**
 * Tests the exit codes and health checks on which service managers and load balancers rely. A node must not report that
 * it is ready too early, and a removed node must exit with a code that prevents its restart.
 */

import { Client } from "../../../mod.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { denamo, denoRun, freePorts, Running, Scratch, ServerProcess, until } from "../helpers/harness.ts";

Deno.test("a replacement is not ready before its replace, and the replaced node exits with code 9", async () => {
  await using fleet = await Fleet.start();
  using scratch = new Scratch();
  await fleet.servers[2]!.kill();
  const [port, httpPort] = freePorts(2);
  const file = `${scratch.path}/denamo.json`;
  const storage = { path: `${scratch.path}/data` };
  Deno.writeTextFileSync(
    file,
    JSON.stringify({ port, http: { port: httpPort }, storage, mayBootstrap: false }),
  );
  const flags = ["--config-path", file];
  const get = async (path: string) => {
    const response = await fetch(`http://127.0.0.1:${httpPort}${path}`);
    return `${response.status} ${await response.text()}`;
  };
  for (let starts = 0; starts < 2; starts++) {
    await using empty = new ServerProcess(flags);
    await using client = await Client.connect(`127.0.0.1:${await empty.serving()}`);
    assertMatch(await get("/readyz"), /^503 .*not joined/);
    await assertRejects(() => client.set("k", "v", { timeoutMs: 500 }));
    if (starts === 0) continue;
    await until("the loss to be noticed", async () => {
      const { members } = await (await fleet.door(0)).admin("clusterState", {});
      return members.some(({ liveness }) => liveness === "down");
    });
    const known = ["--known-cluster-node", fleet.address(0)];
    const { code, err } = await denamo(["replace", fleet.address(2), ...known, "--wait", ...flags]);
    assertEquals(code, 0, err);
  }
  await using _member = new ServerProcess(flags);
  await until("readiness", async () => (await get("/readyz")).startsWith("200"));
  await using replaced = new ServerProcess([
    "--port",
    fleet.address(2).split(":")[1]!,
    "--storage-path",
    fleet.directory(2),
  ]);
  assertEquals(await replaced.ended, 9, replaced.err.join("\n"));

  assertMatch(await get("/metrics"), /^denamo_last_backup_timestamp_seconds 0$/m);
  await denamo(["backup", `${scratch.path}/backup`, ...flags]);
  await until("the metric", async () => /last_backup_timestamp_seconds \d{10}\b/.test(await get("/metrics")));
});

Deno.test("a node that has left its cluster and boots again ends with a code that prevents restarts", async () => {
  await using fleet = await Fleet.start();
  const port = fleet.address(2).split(":")[1]!;
  assertEquals((await denamo(["leave", "--yes", "-p", port])).code, 0);
  assertEquals(await fleet.servers[2]!.ended, 0);
  await using again = new ServerProcess(["--port", port, "--storage-path", fleet.directory(2)]);
  assert([0, 9].includes(await again.ended), again.err.join("\n"));
});

/** Prints when the process derives its TLS key, and when it starts a timer of 54,321 ms. */
const OBSERVER = `
  const { setTimeout } = globalThis, { exportKey } = crypto.subtle;
  crypto.subtle.exportKey = (...args) => {
    console.error("key");
    return exportKey.apply(crypto.subtle, args);
  };
  globalThis.setTimeout = (task, ms) => {
    if (ms === 54321) console.error("timer");
    return setTimeout(task, ms);
  };`;

Deno.test("the timeout of denamo health begins after it has loaded its TLS code and derived its keys", async () => {
  using scratch = new Scratch();
  const observer = `${scratch.path}/observer.js`;
  Deno.writeTextFileSync(observer, OBSERVER);
  await using health = new Running({
    args: [
      ...denoRun().toSpliced(1, 0, "--preload", observer),
      "health",
      "--timeout",
      "54321",
      "-p",
      `${freePorts(1)[0]}`,
    ],
    variables: { DENAMO_SECRET: "Zq4vT8mKx1RbN7cWy3HdF6sLp0GaJ9eUo2XiC5nB" },
  });
  assertEquals([await health.ended, ...new Set(health.err)], [6, "key", "timer"]);
});
