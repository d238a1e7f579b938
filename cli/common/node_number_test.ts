import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { run } from "../run.ts";
import { CliWorld } from "../testing/world.ts";

const FILE = {
  advertise: "[::1]:13001",
  zone: "a",
  memory: 400,
  storage: { path: "/db/data/" },
  http: { port: 9001 },
  resp: { port: 6379, advertise: "a.example:16379" },
};

/** Runs a command with the file, and stops the node if one starts. */
async function denamo(line: string, changes: object = {}, variables: Record<string, string> = {}) {
  const world = new CliWorld({ files: { file: JSON.stringify({ ...FILE, ...changes }) }, variables });
  const ended = run([...line.split(" "), "--config-path", "file"], world);
  await Promise.race([ended, world.nodeStarts.promise.then(() => world.signal())]);
  return { code: await ended, world };
}

Deno.test("a node adds its number to all ports and to its directory, and does not bootstrap", async () => {
  const { world } = await denamo("server --node-number 7");
  const { port, advertise, http, resp, storage, mayBootstrap, flags } = world.started!;
  assertEquals([port, http?.port, resp?.port], [3008, 9008, 6386]);
  assertEquals([advertise, resp?.advertise], ["[::1]:13008", "a.example:16386"]);
  assertEquals([storage?.path, mayBootstrap, flags?.port, world.stderr], ["/db/data-7", false, "3008", ""]);
  assertMatch(flags!["config-path"]!, /.file$/);
  const { world: byDefault } = await denamo("server --node-number 1", { storage: {} });
  assertEquals(byDefault.started!.storage?.path, "./denamo-data/3002");
});

Deno.test("a numbered node is refused if its ports clash, or if the file suits only one node", async () => {
  const cases = [
    [{ zone: undefined }, /zone: node 3 needs one/],
    [{ memory: undefined }, /memory: node 3 needs this setting/],
    [{ http: { port: 3004 } }, / port: node 3 would use port 3004, which is http.port of node 0; .* 4 apart/],
    [{ http: { port: 6378 } }, /http.port: node 3 would use port 6381, which is resp.port of node 2/],
    [{ advertise: "a.example:16377" }, /which is resp.advertise of node 1/],
    [{ advertise: "a.example:65533" }, /the highest port is 65535/],
    [{ port: 0 }, /needs a fixed port/],
    ...[".", "/", "db/.."].map((path) => [{ storage: { path } }, /must end in a name/] as const),
  ] as const;
  for (const [changes, message] of cases) {
    const { code, world } = await denamo("server --node-number 3", changes);
    assertEquals([code, world.started], [2, undefined]);
    assertMatch(world.stderr, message);
  }
  assertEquals((await denamo("server --node-number 3", { http: { port: 3005 } })).code, 0);
  assertEquals((await denamo("server --node-number 3002")).code, 2);
});

Deno.test("DENAMO_NODE_NUMBER selects the same node for the server and for commands, and flags override it", async () => {
  const withNumber = async (line: string, number = "2") =>
    (await denamo(line, {}, { DENAMO_NODE_NUMBER: number })).world;
  assertEquals((await withNumber("server")).started!.port, 3003);
  assertEquals((await withNumber("server --node-number 0")).started!.port, 3001);
  assertEquals((await withNumber("ping")).addresses, ["127.0.0.1:3003"]);
  assertEquals((await withNumber("ping -p 4001")).addresses, ["127.0.0.1:4001"]);
  for (const line of ["server", "ping"]) {
    assertMatch((await withNumber(line, "two")).stderr, /DENAMO_NODE_NUMBER: expected/);
  }
});

Deno.test("the file, a flag or a variable forbids bootstrapping, and none allows it for a numbered node", async () => {
  const forbidden = [
    await denamo("server", { mayBootstrap: false }),
    await denamo("server --may-bootstrap false"),
    await denamo("server", {}, { DENAMO_MAY_BOOTSTRAP: "false" }),
    await denamo("server --node-number 1", { mayBootstrap: true }),
  ];
  for (const { world } of forbidden) assertEquals([world.started?.mayBootstrap, world.stderr], [false, ""]);
  assertEquals((await denamo("server")).world.started?.mayBootstrap, true);
});
