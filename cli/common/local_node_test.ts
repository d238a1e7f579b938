import { assert, assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { replaced } from "../../storage/util/testing/replaced.ts";
import { CommandError } from "./command.ts";
import type { NodeClient } from "./node_client.ts";
import { freePorts, invocation, memoryFlags, settled, stopAll } from "./local_node.ts";
import { STATUS } from "../testing/states.ts";

Deno.test("settled() waits until every node is a member and is connected to the others", async () => {
  const answers = [[1, 0], [3, 0], [3, 1], [3, 2], [3, 2], [3, 2]].map(([alive, peers]) => (
    { ...STATUS, alive, connections: { clients: 1, peers } }
  ));
  const client = { admin: () => Promise.resolve(answers.shift()!), [Symbol.asyncDispose]: async () => {} };
  const nodes = [1, 2, 3].map((index) => ({
    name: `n${index}`,
    address: `127.0.0.1:300${index}`,
    isRunning: true,
  }));
  await settled(nodes, { connect: () => Promise.resolve(client as unknown as NodeClient) });
  assertEquals(answers.length, 0);
});

Deno.test("stopAll() names a frozen node, and another Ctrl-C kills it", async () => {
  const [timers, listeners, said]: [(() => void)[], (() => void)[], string[]] = [[], [], []];
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  const frozen = { name: "n2", isRunning: true, stop: () => ended, kill: () => Promise.resolve(end()) };
  const terminal = {
    out: (text: string) => void said.push(text),
    onStop: (listener: () => void) => (listeners.push(listener), () => {}),
  };
  let stopped: Promise<void>;
  {
    using _setTimeout = replaced(globalThis, "setTimeout", (timer: () => void) => void timers.push(timer));
    stopped = stopAll([frozen], { terminal });
  }
  timers.forEach((timer) => timer());
  assertEquals(said, ["Waiting for n2 to stop. Ctrl-C ends the wait.\n"]);
  listeners.forEach((listener) => listener());
  assertEquals(await Promise.race([ended, Promise.resolve("still running")]), undefined);
  await stopped;
});

Deno.test("invocation() returns the command that runs denamo in the same way as this process", () => {
  const npx = `npx -y deno@${Deno.version.deno} task denamo`;
  assertEquals(invocation("", "/usr/bin/deno", false), "deno task denamo");
  assertEquals(invocation("run-script", "/usr/bin/deno", false), "deno task denamo");
  assertEquals(invocation("exec", "/usr/lib/node_modules/deno/deno", false), npx);
  assertEquals(invocation("", "/srv/_npx/1/node_modules/deno/deno", false), npx);
  assertEquals(invocation("exec", "/usr/bin/denamo", true), "denamo");
  assertEquals(invocation("", "/usr/bin/deno", false, () => false).slice(0, 12), "deno run -A ");
});

Deno.test("freePorts: ports that the system has reserved are skipped, and other failures give a sentence", () => {
  const { listen } = Deno;
  using occupied = listen({ hostname: "127.0.0.1", port: 0 });
  using _listen = replaced(Deno, "listen", ({ port }: Deno.ListenOptions) => {
    if (port === 9) return listen({ hostname: "192.0.2.1", port: 0 }); // no machine has this address
    if (port === 3002) return listen({ hostname: "127.0.0.1", port: (occupied.addr as Deno.NetAddr).port });
    if (port !== 3003) throw new Deno.errors.PermissionDenied();
    return { close() {} };
  });
  const skipped: unknown[] = [];
  assertEquals(freePorts(1, 3001, [], (...args) => skipped.push(args)), [3003]);
  assertEquals(skipped, [[3001, true], [3002, false]]);
  assertThrows(() => freePorts(1, 9), CommandError, "cannot listen on 127.0.0.1:9: ");
  assertThrows(() => freePorts(1, 65_530), CommandError, "fewer than 1 ports");
});

Deno.test("freePorts: ports that the caller has reserved are skipped", () => {
  const [port] = freePorts(1, 20_000) as [number];
  assert(!freePorts(3, port, [port]).includes(port));
});

Deno.test("the nodes of a local cluster share the default memory, unless a variable decides it", async () => {
  assertEquals(await memoryFlags(1_000_000, {}), ["--memory", "320"]);
  assertEquals(await memoryFlags(4, { DENAMO_MEMORY: "400" }), []);
  assertEquals(await memoryFlags(4, { DENAMO_CONFIG_PATH: "denamo.json" }), []);
});
