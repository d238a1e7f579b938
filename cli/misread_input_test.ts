/** Input that could be misread is either read as it was meant, or rejected with its cause, at every entrance. */

import { Buffer } from "node:buffer";
import type { UserChange } from "../actors/messages/access_protocol.ts";
import type { NodeOptions } from "../actors/node/options.ts";
import { SecretFile } from "../actors/node/secret_file.ts";
import { resolveSettings } from "../actors/node/settings.ts";
import { secretStepSchema } from "../actors/admin_rules/secrets.ts";
import type { ConnectOptions } from "../net/client/client_options.ts";
import { Client } from "../net/client/client.ts";
import { Node } from "../net/server/node.ts";
import { makeDurableDirectory, writeAll } from "../storage/engine/files.ts";
import { writeFile } from "../actors/node/directories.ts";
import { Simulation } from "../storage/env/simulated/simulation.ts";
import { decodeUtf8 } from "../storage/util/bytes.ts";
import {
  assert,
  assertEquals,
  assertMatch,
  assertRejects,
  assertThrows,
} from "../storage/util/testing/assert.ts";
import { secretsFrom } from "./common/keys.ts";
import { run } from "./run.ts";
import { CliWorld, FakeRequestError, type WorldOptions } from "./testing/world.ts";

const SECRET = "x7Kq9ZpL2mWv8RtB4nYc6HsD1fGj3AeU";
const OTHER = "Pz5uE0wNk8TbQ3rXh6LmV9cJy2GdS7aF";

/** Runs a command that must be rejected before it starts or contacts a node, and returns its error output. */
async function refusal(line: readonly string[], options: WorldOptions = {}): Promise<string> {
  const world = new CliWorld(options);
  const code = await Promise.race([run(line, world), world.nodeStarts.promise]);
  assertEquals([code, world.addresses], [2, []], `${line}: ${JSON.stringify(options)}`);
  return world.stderr;
}

function refusalOfFile(settings: unknown): Promise<string> {
  return refusal(["server", "--config-path", "node.json"], {
    files: { "node.json": JSON.stringify(settings) },
  });
}

/** Connects in a simulated network that has no nodes. */
function connect(options: ConnectOptions): Promise<Client> {
  const environment = new Simulation({ seed: 1 }).environment("client");
  return Client.connect("node:1", { ...options, environment });
}

function assertIncludes(text: string, part: string): void {
  assert(text.includes(part), `expected "${part}" in: ${text}`);
}

const BAD_PATHS: readonly (readonly [path: string, cause: string])[] = [
  ["~/backups", "begins with ~"],
  ["~anna/data", "begins with ~"],
  ["~\\data", "begins with ~"],
  ["$HOME/data", "an unexpanded variable"],
  ["/var/lib/${NODE}", "an unexpanded variable"],
  ["/data/$(hostname)", "an unexpanded variable"],
  ["$env:APPDATA\\denamo", "an unexpanded variable"],
  ["%APPDATA%\\denamo", "an unexpanded variable"],
  ["%S/denamo", "an unexpanded variable"],
  ["/data/{{ name }}", "an unexpanded variable"],
  ["data # the SSD", "a comment"],
  ["D:\temp\node", "in JSON, write each \\ as \\\\"],
  ['C:\\my data"', "a stray quote"],
  ["\u200b/data", "an invisible character"],
  ["s3://bucket/monday", "a URL"],
];

Deno.test("a data directory with a leftover of a shell or an editor is rejected at every entrance", async () => {
  const environment = new Simulation({ seed: 1 }).environment("node");
  for (const [path, cause] of BAD_PATHS) {
    const messages = [
      await refusal(["server", "--storage-path", path]),
      await refusal(["server"], { variables: { DENAMO_STORAGE_PATH: path } }),
      await refusalOfFile({ storage: { path } }),
      (await assertRejects(() => Node.start({ storage: { path } }, environment), RangeError)).message,
    ];
    for (const message of messages) assertIncludes(message, cause);
  }
  for (const path of ["data ", "data\r", "'data'", "Donn\ufffdes"]) {
    assertIncludes(await refusalOfFile({ storage: { path } }), "expected a literal path");
  }
  const numbered = ["server", "--node-number", "1", "--zone", "a", "--memory", "400"];
  const files = { f: '{"storage":{"path":"data "}}' };
  assertIncludes(await refusal([...numbered, "--config-path", "f"], { files }), "white space");
});

Deno.test("a folder that exists is accepted at every entrance, whatever its name", async () => {
  const simulation = new Simulation({ seed: 1 });
  for (const [n, folder] of ["Team #general", "App$PROD", "\u200f\u200fתיקיה חדשה"].entries()) {
    const environment = simulation.environment(`node${n}`);
    const path = `${folder}/data`;
    environment.disk.makeDirectory(folder);
    const options: NodeOptions = { storage: { path, reserveBytes: 0 }, partitions: 4, logLevel: "silent" };
    await simulation.complete(Node.start(options, environment).then((node) => node.stop()));

    const files = { [folder]: "", f: JSON.stringify({ storage: { path } }) };
    const entrances: [line: string[], variables: Record<string, string>][] = [
      [["server", "--storage-path", path], {}],
      [["server", "--config-path", "f"], {}],
      [["server"], { DENAMO_STORAGE_PATH: path }],
    ];
    for (const [line, variables] of entrances) {
      const world = new CliWorld({ environment, files, variables });
      const running = run(line, world);
      await Promise.race([running, world.nodeStarts.promise]);
      assertEquals(world.started?.storage?.path, path, world.stderr);
      world.giveUp("the test has ended");
      await running;
    }
    const unreachable = new FakeRequestError("connect", true);
    assertEquals(await run(["backup", path], new CliWorld({ files, unreachable })), 6);
  }
});

Deno.test("commands reject such a directory as an argument too", async () => {
  for (const [path, cause] of BAD_PATHS) {
    for (const line of [["backup", "--all"], ["backup"], ["restore", "monday"], ["cluster", "--data"]]) {
      assertIncludes(await refusal([...line, path]), cause);
    }
  }
});

Deno.test("a zone with a leftover is rejected by nodes and clients", async () => {
  const zones = {
    "east ": "white space",
    "\u00a0east": "white space",
    "New\u00a0York": "a no-break space",
    "'east'": "quotes",
    "${ZONE}": "an unexpanded variable",
    "Rack # 3": 'contains " #", which looks like a comment',
  };
  for (const [zone, cause] of Object.entries(zones)) {
    assertIncludes(await refusal(["server", "--zone", zone]), cause);
    assertIncludes(await refusalOfFile({ zone }), cause);
    assertIncludes(await refusal(["get", "key", "--zone", zone]), cause);
    assertThrows(() => resolveSettings({ zone }), RangeError, cause);
    await assertRejects(() => connect({ zone }), Error, cause);
  }
  assertIncludes(await refusal(["server", "--zone", "Rack # 3"]), 'expected a literal name, not "Rack # 3"');
  assertIncludes(await refusal(["server", "--zone", "z".repeat(257)]), "it must have 1 to 256 bytes");
});

Deno.test("a number with a unit is rejected with the unit that the setting has", async () => {
  assertIncludes(await refusalOfFile({ memory: "2GB" }), "a number of MiB without a unit");
  assertIncludes(await refusal(["server", "--storage-reserve", "1.5 GiB"]), "a number of MiB");
  const variables = { DENAMO_HEARTBEAT_INTERVAL: "1s" };
  assertIncludes(await refusal(["server"], { variables }), "a number of milliseconds");
});

Deno.test("the error for a number in another unit, or for the wrong JSON type, says what to write", async () => {
  const cases: [settings: object, advice: string][] = [
    [{ memory: 2 }, "not 2; write a number of MiB without a unit, such as 2048 for 2 GiB"],
    [{ heartbeat: { interval: 0.5 } }, "not 0.5; write a number of milliseconds"],
    [{ zone: 1 }, "not 1; write it in quotes\n"],
    [{ zone: null }, "not null\n"],
    [{ cluster: 2027 }, "not 2027; write it in quotes"],
    [{ port: "3001" }, 'not "3001"; write it without quotes'],
    [{ seeds: "a:1,b:1" }, 'not "a:1,b:1"; write it as a JSON array'],
  ];
  for (const [settings, advice] of cases) assertIncludes(await refusalOfFile(settings), advice);
  assertIncludes(await refusal(["server", "--memory", "2"]), "a number of MiB");
});

const USER_COMMANDS = [["user", "add", "shop", "shop.user"], ["user", "rights", "shop"]]
  .map((line) => [...line, "--role", "read"]);

Deno.test("each --prefix is stored literally, and printed", async () => {
  const prefixes = ['["tenant",42,', "Acme, Inc:", "$SYS/", "m%C3%BCller%40example.com:", "New ", "-", "a*b"];
  for (const line of USER_COMMANDS) {
    const world = new CliWorld({ admin: { users: { authority: "" }, changeUser: { ok: true } } });
    assertEquals(await run([...line, ...prefixes.flatMap((prefix) => ["--prefix", prefix])], world), 0);
    const [, change] = world.asked.at(-1) as [string, UserChange];
    assertEquals(change.rights, { role: "read", prefixes });
    assertEquals(JSON.parse(world.stdout), { message: "Ok", role: "read", prefixes });
  }
});

Deno.test("user list shows where each prefix ends", async () => {
  const users = [{ name: "shop", role: "read", prefixes: ["Acme, Inc:", "cart:"] }];
  const world = new CliWorld({ admin: { users: { users, ageMs: 0 } }, interactive: true });
  await run(["user", "list"], world);
  assertIncludes(world.stdout, '"Acme, Inc:", cart:');
});

Deno.test("an empty prefix, a control character, a final * and the flag --prefixes are rejected", async () => {
  for (const line of USER_COMMANDS) {
    for (const text of ["", "a:\nb:", "cart:*"]) {
      const message = await refusal([...line, "--prefix", "a:", "--prefix", text]);
      assertIncludes(message, "--prefix: expected literal text");
    }
    for (const flag of [["--prefixes", "a:,b:"], ["--prefixes=a:"]]) {
      assertIncludes(
        await refusal([...line, ...flag]),
        "--prefixes is not supported; give each prefix its own",
      );
    }
  }
});

Deno.test("a server rejects an empty variable that would leave it without its secret, certificate or data", async () => {
  for (
    const name of ["SECRET", "SECRET_PATH", "STORAGE_PATH", "CONFIG_PATH", "HTTP_CERTIFICATE", "HTTP_KEY"]
  ) {
    for (const text of ["", "\n", '""']) {
      const variables = { [`DENAMO_${name}`]: text };
      assertIncludes(await refusal(["server"], { variables }), `DENAMO_${name}: is empty`);
    }
  }
});

Deno.test("an empty variable counts as unset if another source has the setting, or if that is harmless", async () => {
  const world = new CliWorld({
    environment: new Simulation({ seed: 1 }).environment("node"),
    files: { "node.json": '{"secret":{"path":"s"},"storage":{"path":"data"}}', s: SECRET },
    variables: { DENAMO_SECRET: "", DENAMO_STORAGE_PATH: "", DENAMO_CONFIG_PATH: "", DENAMO_SEEDS: "" },
  });
  const running = run(["server", "--config-path", "node.json"], world);
  await Promise.race([running, world.nodeStarts.promise]);
  assertEquals([world.started?.secrets, world.started?.storage?.path], [[SECRET], "data"], world.stderr);
  world.giveUp("the test has ended");
  await running;
});

Deno.test("a configuration with single backslashes is told to double them", async () => {
  const refusalOf = (f: string) => refusal(["server", "--config-path", "f"], { files: { f } });
  for (const path of [String.raw`C:\Users\x`, String.raw`C:\users`]) {
    assertIncludes(await refusalOf(`{"storage":{"path":"${path}"}}`), "double each backslash");
  }
  assert(!(await refusalOf(String.raw`{"storage":{"path":"C:\\Users\u00e9"},}`)).includes("backslash"));
});

Deno.test("a reference to a secret is not taken as the secret, and is not shown", async () => {
  const references = [
    "/run/credentials/denamo.service/cluster.secret",
    "/run/secrets/production/europe/keyvalue",
    "/Users/Anna/Library/Application Support/denamo/Cluster.secret",
    "secrets/production/europe-west/key-value",
    "C:\\ProgramData\\denamo\\ProductionCluster",
    "$CREDENTIALS_DIRECTORY/productionCluster",
    "${KEY_VALUE_STORE_PRODUCTION_SHARED_TOKEN}",
    "$KEY_VALUE_STORE_PRODUCTION_SHARED_TOKEN",
    "%KEY_VALUE_STORE_PRODUCTION_SHARED_TOKEN%",
    "$(cat /etc/denamo/production/cluster.secret)",
    "{{ vault_key_value_store_production_token }}",
    "op://Production/KeyValueStore/SharedToken",
  ];
  for (const reference of references) {
    const message = await refusal(["server"], { variables: { DENAMO_SECRET: reference } });
    assertMatch(message, /name a file in DENAMO_SECRET_PATH/);
    assert(!message.includes(reference));
    assertIncludes(
      await refusal(["server", "--secret-path", "s"], { files: { s: reference } }),
      "s: the secret ",
    );
    assertThrows(() => resolveSettings({ secrets: [reference] }), RangeError, "pass only the secret itself");
    assertThrows(() => secretStepSchema({ step: "add", secret: reference }, ""));
  }
  const existing = "/Volumes/SSD/KeyValue/ProductionToken1";
  const options = { variables: { DENAMO_SECRET: existing }, files: { [existing]: SECRET } };
  assertIncludes(await refusal(["server"], options), "DENAMO_SECRET_PATH");
});

Deno.test("a secret in base64 may begin with a slash, also during a rotation", () => {
  const secrets = [`/${SECRET}/a`, `${OTHER}-_`];
  assertEquals(
    secretsFrom(new CliWorld({ variables: { DENAMO_SECRET: secrets.join(" ") } }), undefined),
    secrets,
  );
});

Deno.test("the API rejects a secret or a password that the command line would have read differently", async () => {
  const cases = {
    [`${SECRET}\n`]: "ends with a newline",
    [`${SECRET}\r\n`]: "ends with a newline",
    [`\ufeff${SECRET}`]: "white space",
    [`"${SECRET}"`]: "quotes",
    [`${SECRET} ${OTHER}`]: "several secrets",
  };
  for (const [secret, cause] of Object.entries(cases)) {
    const options: NodeOptions = { secrets: [secret] };
    assertThrows(() => resolveSettings(options), RangeError, cause);
    const { message } = await assertRejects(
      () => connect({ secrets: [secret] }),
      Error,
      cause,
    );
    assert(!message.includes(SECRET));
  }
  const login = { user: "shop", password: `${SECRET}\n`, authority: "" };
  await assertRejects(() => connect(login), Error, "password ends with a newline");
});

Deno.test("the error for a secret file names a wrapped secret, a comment, quotes, a variable and a user", async () => {
  const cases = {
    [`${SECRET}${OTHER}\n${SECRET.slice(0, 22)}==\n`]: "wrapped over several lines",
    [`${SECRET} # production\n`]: "remove comments",
    [`"${SECRET}" \r\n`]: "quotes",
    [`DENAMO_SECRET=${SECRET}\n`]: "the name of a variable",
    [`${JSON.stringify({ user: "shop", password: SECRET, authority: "-----BEGIN CERTIFICATE-----" })}\n`]:
      "DENAMO_USER_PATH",
  };
  for (const [s, cause] of Object.entries(cases)) {
    assertIncludes(await refusal(["server", "--secret-path", "s"], { files: { s } }), cause);
  }
});

Deno.test("a secret file in UTF-16 can be rotated", async () => {
  const world = new Simulation({ seed: 1 });
  const { disk } = world.environment("a");
  const bytes = Buffer.from(`\ufeff${SECRET}\r\n`, "utf16le");
  await world.complete(makeDurableDirectory(disk, "etc"));
  await world.complete(writeFile(disk, "etc/secret", (file) => writeAll(file, [bytes], 0)));
  assertEquals(
    await world.complete(new SecretFile(disk, "etc/secret").save({ step: "add", secret: OTHER })),
    null,
  );
  assertEquals(decodeUtf8(world.disk("a").snapshot().get("etc/secret")!), `${SECRET}\n${OTHER}\n`);
});

Deno.test("control characters in results and errors are printed as escapes", async () => {
  const [raw, escaped] = ["a\n\x1b[31m\x9bb", "a\\n\\u001b[31m\\u009bb"];
  const admin = { users: { users: [{ name: raw, role: "read", prefixes: [raw] }], ageMs: 0 } };
  const unreachable = Object.assign(new FakeRequestError("connect", true), { message: raw });
  const cases: [line: string[], options: WorldOptions][] = [
    [["user", "list"], { admin, interactive: true }],
    [["user", "list"], { admin }],
    [["user", "list"], { unreachable }],
    [["server", "--config-path", "f"], { files: { f: raw } }],
    [["server", "--config-path", "f"], { files: { f: JSON.stringify({ [raw]: 1 }) } }],
    [["status", "--config-path", "f"], { files: { f: raw } }],
    [["server"], { variables: { DENAMO_PORT: raw } }],
    [["status", raw], {}],
    [["import", "f"], { files: { f: JSON.stringify({ key: "k", values: [], [raw]: 1 }) } }],
    [["completions", raw], {}],
    [["health"], { unreachable }],
    [["health"], { admin: { health: { severity: "degraded", problems: [{ message: raw, forMs: 0 }] } } }],
    [[raw], {}],
  ];
  for (const [line, options] of cases) {
    const world = new CliWorld(options);
    await run(line, world);
    const output = world.stdout + world.stderr;
    assertIncludes(output, escaped);
    assert(!/[^\n\P{Cc}]/u.test(output), output);
  }
});

Deno.test("on a terminal, get quotes a value that would change the direction of the text", async () => {
  const world = new CliWorld({ interactive: true });
  world.store.set("k", [Buffer.from("a\u202eb")]);
  await run(["get", "k"], world);
  assertEquals(world.stdout, '"a\\xe2\\x80\\xaeb"\n');
});
