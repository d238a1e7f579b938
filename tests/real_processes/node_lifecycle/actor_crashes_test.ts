/**
 * Crashes the actors of a real node. The node must restart them, resume serving within a second, and count the
 * restarts; after too many restarts it must exit.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { INTENSITY } from "../../../actors/node/tree.ts";
import { Client } from "../../../mod.ts";
import { IS_DAY } from "../../day.ts";
import { Fleet } from "../helpers/fleet.ts";
import { Scratch, ServerProcess, until } from "../helpers/harness.ts";
import { ClientWorkload } from "../helpers/workload.ts";

const PROGRAM = "tests/real_processes/helpers/crash_on_request.ts";
const CLIENTS = 12;
/** Requests may fail for this long after a crash. */
const WINDOW_MS = 1_000;

/** How often each actor of a node was restarted, as the node's status shows it. */
async function restarts(address: string): Promise<Map<string, number>> {
  await using client = await Client.connect(address);
  const { actors } = await client.admin("status", {});
  return new Map(actors.map(({ name, restarts }) => [name, restarts]));
}

if (!IS_DAY) {
  Deno.test("if any actor crashes under load, requests fail for 1 s at most, and status shows the restart", async (t) => {
    await using fleet = await Fleet.start({ program: PROGRAM });
    const names = [...(await restarts(fleet.address(0))).keys()];
    for (const name of ["ring_manager", "replica_store", "peers", "gossiper", "coordinator", "listener"]) {
      assert(names.includes(name), name);
    }
    const workloads: ClientWorkload[] = [];
    for (const [round, name] of names.entries()) {
      await t.step(name, async () => {
        const victim = round % 3;
        await using workload = ClientWorkload.at(fleet.addresses(), CLIENTS);
        workloads.push(workload);
        await workload.progress(100);
        assertEquals(workload.failures, [], "no request fails before the crash");
        await fleet.servers[victim]!.type(name);
        const crashedAt = performance.now();
        await until(`a restart of ${name} in the status`, async () => {
          return (await restarts(fleet.address(victim))).get(name) === 1;
        });
        await workload.progress(100);
        await fleet.whole();
        await until("the window to be over", () => performance.now() > crashedAt + WINDOW_MS);
        await workload.progress(100);
        await workload.stop();
        assert(workload.windowAfter(crashedAt) <= WINDOW_MS, workload.failures.at(-1)?.message);
      });
    }
    for (const workload of workloads) assertEquals(await workload.wrong(fleet.address(0), 3), []);
  });
}

Deno.test("after too many restarts of actors, the process says why and exits with code 1", async () => {
  using scratch = new Scratch();
  const flags = ["--port", "0", "--storage-path", `${scratch.path}/data`];
  await using server = new ServerProcess(flags, { program: PROGRAM });
  const address = `127.0.0.1:${await server.serving()}`;
  for (let crash = 1; crash <= INTENSITY.restarts; crash++) {
    await server.type("operator");
    await until(`restart ${crash}`, async () => (await restarts(address)).get("operator") === crash);
  }
  await server.type("coordinator");
  assertEquals(await server.ended, 1);
  assertMatch(
    server.err.at(-1)!,
    /^denamo server: the node has stopped: supervisor node gave up: coordinator failed, and 10 restarts within/,
  );
});
