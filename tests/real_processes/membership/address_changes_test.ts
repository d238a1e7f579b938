/**
 * Tests that a cluster forms and serves requests with seeds that are host names, after its members move to other ports,
 * and after a restore at new addresses (item 72 of `tests/FAULTS.md`). An empty node that starts at a member's address
 * must not serve keys.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../mod.ts";
import { IS_DAY } from "../../day.ts";
import { denamo, freePorts, Scratch, ServerProcess, until } from "../helpers/harness.ts";

/** Start a node at each port, with these seeds and its own directory. */
function startAll(
  stack: AsyncDisposableStack,
  scratch: Scratch,
  ports: readonly number[],
  seeds: string,
): ServerProcess[] {
  return ports.map((port, index) =>
    stack.use(
      new ServerProcess([
        "-p",
        `${port}`,
        "--seeds",
        seeds,
        "--storage-path",
        `${scratch.path}/n${index + 1}`,
      ]),
    )
  );
}

/** Resolves when every node sees three members at these ports, all alive. */
async function agreed(ports: readonly number[]): Promise<void> {
  const wanted = ports.map((port) => `127.0.0.1:${port} alive`).sort();
  await until(`three members at ${ports.join(", ")}`, async () => {
    for (const port of ports) {
      await using client = await Client.connect(`127.0.0.1:${port}`);
      const { members } = await client.admin("clusterState", {});
      if (`${members.map(({ address, liveness }) => `${address} ${liveness}`).sort()}` !== `${wanted}`) {
        return false;
      }
    }
    return true;
  });
}

async function put(port: number, key: string, value: string): Promise<void> {
  await until(`a write through ${port}`, async () => {
    await using client = await Client.connect(`127.0.0.1:${port}`);
    await client.set(key, value);
    return true;
  });
}

async function get(port: number, key: string): Promise<string[]> {
  return await until(`a read through ${port}`, async () => {
    await using client = await Client.connect(`127.0.0.1:${port}`);
    return (await client.get(key, { r: 3 })).texts();
  });
}

Deno.test("FAULTS 72: nodes with `localhost` seeds form a cluster, also after a restart on other ports", async () => {
  using scratch = new Scratch();
  await using stack = new AsyncDisposableStack();
  const ports = freePorts(6);
  const [first, second] = [ports.slice(0, 3), ports.slice(3)];
  const seedsOf = (some: readonly number[]) => `${some.map((port) => `localhost:${port}`).join(", ")}, `;
  const before = startAll(stack, scratch, first, seedsOf(first));
  await agreed(first);
  await put(first[0]!, "k", "v");
  for (const server of before) server.signal("SIGTERM");
  for (const server of before) assertEquals(await server.ended, 0, server.err.join("\n"));

  startAll(stack, scratch, second, seedsOf(second.slice(1)));
  await agreed(second);
  assertEquals(await get(second[0]!, "k"), ["v"]);
  await put(second[2]!, "k", "w");
});

if (!IS_DAY) {
  Deno.test("FAULTS 72: a cluster restored at other ports serves requests, and accepts new members after `restore-votes`", async () => {
    using scratch = new Scratch();
    await using stack = new AsyncDisposableStack();
    const ports = freePorts(7);
    const [first, second, fourth] = [ports.slice(0, 3), ports.slice(3, 6), ports[6]!];
    const before = startAll(stack, scratch, first, first.map((port) => `127.0.0.1:${port}`).join());
    await agreed(first);
    await put(first[0]!, "k", "v");
    for (const [index, port] of first.entries()) {
      await using client = await Client.connect(`127.0.0.1:${port}`, { discover: false });
      await until("the end of the joins", async () => (await client.admin("status", {})).state === "serving");
      const backup = ["backup", "--alone", `${scratch.path}/backup${index}`, "-p", `${port}`];
      assertEquals((await denamo(backup)).code, 0);
    }
    await Promise.all(before.map((server) => server.kill()));
    const after = await Promise.all(second.map(async (port, index) => {
      const path = `${scratch.path}/restored${index}`;
      assertEquals((await denamo(["restore", `${scratch.path}/backup${index}`, path])).code, 0);
      return stack.use(
        new ServerProcess(["-p", `${port}`, "--seeds", `127.0.0.1:${second[0]}`, "--storage-path", path]),
      );
    }));
    await agreed(second);
    assertEquals(await get(second[1]!, "k"), ["v"]);
    assert(after.every(({ alive }) => alive));

    const newcomer = stack.use(
      new ServerProcess(["-p", `${fourth}`, "--storage-path", `${scratch.path}/n4`]),
    );
    await newcomer.serving();
    const join = ["join-cluster", "-p", `${fourth}`, "--known-cluster-node", `127.0.0.1:${second[0]}`];
    const refused = await denamo(join);
    assertMatch(refused.err, /without a vote.*denamo restore-votes/);
    const restored = await denamo(["restore-votes", "-p", `${second[0]}`]);
    assertEquals([restored.code, restored.out], [0, `{"message":"Ok","restored":3}\n`], restored.err);
    await until("a fourth member", async () => (await denamo(join)).code === 0);
  });
}

Deno.test("a node that starts with an empty directory at a member's address serves no keys and says why", async () => {
  using scratch = new Scratch();
  await using stack = new AsyncDisposableStack();
  const ports = freePorts(3);
  const servers = startAll(stack, scratch, ports, ports.map((port) => `127.0.0.1:${port}`).join());
  await agreed(ports);
  await servers[1]!.kill();
  const lone = stack.use(
    new ServerProcess(["-p", `${ports[1]}`, "--storage-path", `${scratch.path}/elsewhere`]),
  );
  await lone.serving();
  const refused = await until("a write that is refused", async () => {
    const ended = await denamo(["put", "-p", `${ports[1]}`, "-k", "k", "-v", "v"]);
    return ended.code === 0 ? null : ended;
  });
  assertMatch(refused.err, /elsewhere.* denamo replace 127\.0\.0\.1:\d+ -p \d+ --known-cluster-node/);
  await until(
    "the line in the log",
    () => lone.err.find((line) => line.includes("serves no keys") && line.includes("elsewhere")) ?? null,
  );
  const status = await denamo(["status", "-p", `${ports[1]}`]);
  assertEquals(JSON.parse(status.out).directory, `${scratch.path}/elsewhere`);
});
