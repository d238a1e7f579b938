/**
 * Runs the examples from the README of RLDB, denamo's predecessor: the same commands, flags and files must give the
 * same results with denamo. Also runs the examples in denamo's manual for adding, removing and replacing members.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../mod.ts";
import { IS_DAY } from "../../day.ts";
import { denamo, freePorts, Scratch, ServerProcess, until } from "../helpers/harness.ts";

/** Run `denamo`, which must exit with 0 and print one line of JSON. Returns the parsed line. */
async function answer<T = unknown>(...args: string[]): Promise<T> {
  const { code, out, err } = await denamo(args);
  assertEquals([code, err], [0, ""], `denamo ${args.join(" ")}`);
  assertMatch(out, /^[^\n]+\n$/);
  return JSON.parse(out) as T;
}

interface Found {
  readonly values: readonly { readonly value: string; readonly crc32c: number }[];
  readonly context: string;
}

const OK = { message: "Ok" };

/** The error that a failed request has printed to standard error. */
function errorOf(err: string): { code: string; message: string; definite: boolean } {
  assertMatch(err, /^\{"error":[^\n]*\}\n$/);
  return (JSON.parse(err) as { error: { code: string; message: string; definite: boolean } }).error;
}

Deno.test("the commands in the README of RLDB, denamo's predecessor, work the same, with the documented exit codes", async (t) => {
  using scratch = new Scratch();
  const ports = freePorts(3).map(String);
  const [port1, port2, port3] = ports as [string, string, string];
  await using stack = new AsyncDisposableStack();
  const servers = ports.map((port, index) => {
    const sample = new URL(`../../../cli/conf/node_${index + 1}.json`, import.meta.url);
    const file = Deno.readTextFileSync(sample).replace(`300${index + 1}`, port);
    assert(file.includes(port));
    const path = `${scratch.path}/node_${index + 1}.json`;
    Deno.writeTextFileSync(path, file);
    return stack.use(new ServerProcess(["--config-path", path], { cwd: scratch.path }));
  });
  for (const [index, server] of servers.entries()) {
    assertEquals(String(await server.serving()), ports[index]);
  }

  await t.step("join-cluster: two nodes join the first one", async () => {
    const known = ["--known-cluster-node", `127.0.0.1:${port1}`];
    assertEquals(await answer("join-cluster", "-p", port2, ...known), OK);
    assertEquals(await answer("join-cluster", "-p", port3, ...known), OK);
    assertEquals(await answer("join-cluster", "-p", port3, ...known), OK, "again: it is already a member");
    await until("three members", async () => {
      const { members } = await answer<{ members: { liveness: string }[] }>("cluster-state", "-p", port1);
      return members.filter(({ liveness }) => liveness === "alive").length === 3;
    });
  });

  await t.step("a value that is put at one node can be read at every node", async () => {
    assertEquals((await answer<typeof OK>("put", "-p", port1, "-k", "foo", "-v", "bar")).message, "Ok");
    for (const port of ports) {
      const { values, context } = await answer<Found>("get", "-p", port, "-k", "foo");
      assertEquals(values, [{ value: "bar", crc32c: 179770161 }]);
      assertMatch(context, /^([0-9a-f]{2})+$/);
    }
  });

  await t.step("three concurrent puts make three siblings, and their context replaces them", async () => {
    await Promise.all(
      ports.map(async (port, index) =>
        await answer("put", "-p", port, "-k", "foo2", "-v", `bar${index + 1}`)
      ),
    );
    const { values, context } = await answer<Found>("get", "-p", port1, "-k", "foo2");
    assertEquals(values.toSorted((a, b) => a.value < b.value ? -1 : 1), [
      { value: "bar1", crc32c: 1383588930 },
      { value: "bar2", crc32c: 1093081014 },
      { value: "bar3", crc32c: 3008140469 },
    ]);
    const raw = await denamo(["get", "-p", port1, "foo2"]);
    assertEquals([raw.code, raw.out], [4, ""], "exit code 4: siblings where one value was asked for");
    assertMatch(raw.err, /3 values \(siblings\)/);

    assertEquals(
      (await answer<typeof OK>("put", "-p", port2, "-k", "foo2", "-v", "conflicts_resolved", "-c", context))
        .message,
      "Ok",
    );
    const resolved = await answer<Found>("get", "-p", port3, "-k", "foo2");
    assertEquals(resolved.values, [{ value: "conflicts_resolved", crc32c: 3289643150 }]);

    const elsewhere = await denamo(["put", "-p", port1, "-k", "foo", "-v", "x", "-c", context]);
    assertEquals(elsewhere.code, 1, "exit code 1: the context of another key is refused");
    assertEquals([errorOf(elsewhere.err).code, errorOf(elsewhere.err).definite], ["bad-context", true]);
  });

  await t.step("get KEY prints the bytes of a value, and put -v - reads standard input", async () => {
    const text = "two lines\nand no newline at the end: \u{1f600}";
    const put = await denamo(["put", "-p", port1, "-k", "raw", "-v", "-"], text);
    assertEquals([put.code, JSON.parse(put.out).message], [0, "Ok"]);
    const got = await denamo(["get", "-p", port2, "raw"]);
    assertEquals([got.code, got.out, got.err], [0, text, ""]);
  });

  await t.step("del removes all values, or those of a context, and get then exits with 3", async () => {
    await answer("put", "-p", port1, "-k", "session", "-v", "ann");
    await answer("put", "-p", port2, "-k", "session", "-v", "bob");
    await answer("del", "-p", port3, "-k", "session");
    assertEquals((await denamo(["get", "-p", port1, "-k", "session"])).code, 3, "all values are deleted");
    const { context } = await answer<Found>("get", "-p", port1, "-k", "foo");
    assertEquals((await answer<typeof OK>("del", "-p", port2, "-k", "foo", "-c", context)).message, "Ok");
    const gone = await denamo(["get", "-p", port3, "-k", "foo"]);
    assertEquals([gone.code, (JSON.parse(gone.out) as Found).values], [3, []]);
    assertEquals((await denamo(["get", "-p", port3, "-k", "never"])).code, 3);
  });

  await t.step("ping, status, ring and explain show the state of the cluster", async () => {
    assertEquals(await answer("ping", "-p", port1), { message: "PONG" });
    assertEquals((await answer<{ state: string }>("status", "-p", port2)).state, "serving");
    const { owners } = await answer<{ owners: number[][] }>("ring", "-p", port3, "--json");
    assertEquals([owners.length, new Set(owners.flat()).size], [256, 3]);
    const { replicas } = await answer<{ replicas: { answer: string }[] }>(
      ...["explain", "-p", port1, "-k", "foo2"],
    );
    assertEquals(replicas.map(({ answer }) => answer), ["found", "found", "found"]);
  });

  await t.step("a usage error has exit code 2", async () => {
    const typo = await denamo(["putt", "-k", "foo"]);
    assertEquals([typo.code, typo.out], [2, ""]);
    assertMatch(typo.err, /unknown command putt; did you mean put\?/);
    assertEquals((await denamo(["put", "-p", port1, "-k", "foo"])).code, 2, "no value");
    assertEquals((await denamo(["get", "-p", port1, "--kee", "foo"])).code, 2, "unknown flag");
  });

  await t.step("without a quorum the exit code is 5, and if no node answers it is 6", async () => {
    await Promise.all([servers[1]!.kill(), servers[2]!.kill()]);
    const put = await denamo(["put", "-p", port1, "-k", "foo3", "-v", "x", "--timeout", "2000"]);
    assertEquals([put.code, put.out], [5, ""]);
    assertMatch(errorOf(put.err).code, /quorum-unmet|timeout|unavailable/);
    const got = await denamo(["get", "-p", port1, "-k", "foo2", "--timeout", "2000"]);
    assertEquals([got.code, got.out], [5, ""]);
    const nobody = await denamo(["get", "-p", port2, "-k", "foo2"]);
    assertEquals([nobody.code, errorOf(nobody.err).code], [6, "connect"]);
  });
});

/** Fewer partitions than a real cluster would have. */
const SMALL = ["--partitions", "32"];
const KEYS = Array.from({ length: 500 }, (_, i) => `key ${i}`);

interface Change {
  readonly message: string;
  readonly epoch: number;
}

if (!IS_DAY) {
  Deno.test("the manual's commands for adding, removing and replacing members work", async (t) => {
    using scratch = new Scratch();
    const ports = freePorts(4).map(String);
    const [port1, port2, port3, port4] = ports as [string, string, string, string];
    await using stack = new AsyncDisposableStack();
    const directory = (port: string) => `${scratch.path}/${port}`;
    const serve = async (port: string, ...flags: string[]) => {
      const server = stack.use(
        new ServerProcess(["-p", port, "--storage-path", directory(port), ...SMALL, ...flags]),
      );
      await server.serving();
      return server;
    };
    const known = ["--known-cluster-node", `127.0.0.1:${port1}`];
    const join = async (port: string) =>
      await until(
        `${port} to join`,
        async () => (await denamo(["join-cluster", "-p", port, ...known])).code === 0,
      );
    const [, , third] = await Promise.all([serve(port1), serve(port2), serve(port3)]);
    for (const port of [port2, port3]) await join(port);
    // Write to every partition, because an empty partition moves even while copying is paused.
    await using client = await Client.connect(`127.0.0.1:${port2}`);
    await Promise.all(KEYS.map((key) => client.put(key, key, { timeoutMs: 20_000 })));
    const ended = async (server: ServerProcess) => {
      await until("the process to end by itself", () => !server.alive);
      return await server.ended;
    };
    let fourth = await serve(port4);
    const members = async () =>
      (await answer<{ members: unknown[] }>("cluster-state", "-p", port1)).members.length;

    await t.step(
      "join-cluster --plan shows what would move, and cancel ends a join that is under way",
      async () => {
        const plan = await answer<{ transfers: unknown[]; members: number; warnings: string[] }>(
          ...["join-cluster", "-p", port4, ...known, "--plan"],
        );
        assertEquals([plan.transfers.length, plan.members, plan.warnings], [24, 4, []]);
        assertEquals(await members(), 3);
        await answer("background", "-p", port4, "--pause");
        await join(port4);
        const status = await answer<{ state: string; moves: { copying: number } }>("status", "-p", port4);
        assertEquals([status.state, status.moves.copying], ["moving", 24]);
        assertEquals((await answer<Change>("cancel", "-p", port1, "--wait")).message, "Ok");
        assertEquals(await ended(fourth), 9);
        assertMatch(
          fourth.err.at(-1)!,
          /server: this node was removed from the cluster and is stopping; start it with an empty directory/,
        );
        assertEquals(await members(), 3);
      },
    );

    await t.step("join-cluster --wait ends when the new member has its share of the partitions", async () => {
      Deno.removeSync(directory(port4), { recursive: true });
      fourth = await serve(port4);
      await answer("join-cluster", "-p", port4, ...known, "--wait");
      const { owners } = await answer<{ owners: number[][] }>("ring", "-p", port1, "--json");
      assertEquals([0, 1, 2, 3].map((index) => owners.filter((list) => list.includes(index)).length), [
        24,
        24,
        24,
        24,
      ]);
    });

    await t.step("after a disk is lost, join-cluster says what to do, and replace does it", async () => {
      await fourth.kill();
      Deno.removeSync(directory(port4), { recursive: true });
      fourth = await serve(port4, "--seeds", `127.0.0.1:${port1}`);
      assertEquals((await denamo(["put", "-p", port4, "-k", "x", "-v", "x"])).code, 5, "writes are refused");
      const refused = await denamo(["join-cluster", "-p", port4, ...known]);
      assertEquals(refused.code, 1);
      assertMatch(errorOf(refused.err).code, /address-taken|busy/);
      if (errorOf(refused.err).code === "address-taken") {
        assertMatch(errorOf(refused.err).message, /if that member has lost its disk, use denamo replace$/);
      }
      await until("the others to see that it is down", async () => {
        const words = ["replace", `127.0.0.1:${port4}`, "-p", port4, ...known, "--wait"];
        return (await denamo(words)).code === 0;
      });
      assertEquals(await members(), 4);
      assertEquals((await answer<{ state: string }>("status", "-p", port4)).state, "serving");
    });

    await t.step("leave: the member hands over its data, and its process exits with 0", async () => {
      assertEquals((await answer<Change>("leave", "-p", port4, "--wait")).message, "Ok");
      assertEquals(await ended(fourth), 0);
      assertEquals(
        fourth.err.at(-1),
        "denamo server: this node has left the cluster, and no longer holds data",
      );
      const { stores } = await answer<{ stores: { keys: number }[] }>("storage", "stats", directory(port4));
      assertEquals(stores.map(({ keys }) => keys), stores.map(() => 0), "nothing is left in its directory");
      assertEquals(await members(), 3);
    });

    await t.step("force-remove: the other members continue without a dead one", async () => {
      await third.kill();
      const words = ["force-remove", `127.0.0.1:${port3}`, "-p", port1, "--yes", "--wait"];
      await until("it to be seen that it is gone", async () => (await denamo(words)).code === 0);
      assertEquals(await members(), 2);
      const read = await Promise.all(KEYS.map(async (key) => (await client.get(key)).texts().join()));
      assertEquals(read, KEYS);
    });
  });
}
