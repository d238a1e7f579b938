import * as fc from "fast-check";
import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import denoJson from "../../deno.json" with { type: "json" };
import { type SettingPath, SETTINGS } from "../../actors/node/settings_table.ts";
import { CliWorld } from "../testing/world.ts";
import { flagName, readFile, readVariables, resolve, variableName } from "./config.ts";
import { checkMember, type Member } from "../../actors/dynamo/ring/ring.ts";
import { VERSION } from "../../net/server/node.ts";
import * as config from "./config.ts";
import { parseFlags } from "./flags.ts";
import { PERMISSIONS, V8_FLAGS } from "./local_node.ts";
import { decodeTextFile } from "../../storage/util/text_file.ts";

const RLDB = `{"port":3001,"quorum":{"n":3,"r":2,"w":2},"heartbeat":{"fanout":2,"interval":500}}`;

Deno.test("config: the configuration files of RLDB, denamo's predecessor, are accepted unchanged", () => {
  for (
    const source of [
      RLDB,
      RLDB.replace("{", `{"storage_engine":"in_memory","partitioning_scheme":"consistent_hashing",`),
    ]
  ) {
    const { values, problems } = readFile(source);
    assertEquals(problems, []);
    assertEquals(values, {
      "port": 3001,
      "quorum.n": 3,
      "quorum.r": 2,
      "quorum.w": 2,
      "heartbeat.fanout": 2,
      "heartbeat.interval": 500,
    });
  }
});

Deno.test("config: the sample files are valid", () => {
  for (const name of ["node_1", "node_2", "node_3", "member_1", "member_2", "member_3"]) {
    const source = Deno.readTextFileSync(new URL(`../conf/${name}.json`, import.meta.url));
    const { values, problems } = readFile(source);
    assertEquals(problems, []);
    assertEquals(resolve(values).problems, []);
    // RLDB's files have no seeds. Our own have three, so that a node finds its cluster.
    assertEquals(values.seeds?.length, name.startsWith("node_") ? undefined : 3);
  }
});

Deno.test("config: every problem in a file is reported with the path of its field", () => {
  const cases: [source: string, problems: (string | RegExp)[]][] = [
    ["{", [/^not JSON: /]],
    ["[]", ["expected an object, not []"]],
    [`{"quorum":3}`, ["quorum: expected an object, not 3"]],
    [`{"port":"3001"}`, [`port: expected an integer from 0 to 65535, not "3001"; write it without quotes`]],
    [`{"port":3001.5,"weight":-1}`, [
      /^port: expected an integer/,
      /^weight: expected a number from 0.001 to 1000/,
    ]],
    [`{"quorom":{"n":3}}`, ["quorom: unknown field; did you mean quorum?"]],
    [`{"storage":{"engin":"memory"}}`, ["storage.engin: unknown field; did you mean storage.engine?"]],
    [`{"storage":{"engine":"rocks"}}`, [
      `storage.engine: expected ${SETTINGS["storage.engine"].kind.expected}, not "rocks"`,
    ]],
    [`{"seeds":["127.0.0.1"]}`, [`seeds: expected a list of host:port, not ["127.0.0.1"]`]],
    [`{"storage_engine":"on_disk"}`, [`storage_engine: expected "in_memory", not "on_disk"`]],
    [`{"__proto__":{"port":1}}`, ["__proto__: unknown field"]],
    [`{"constructor":1,"quorum":{"toString":1}}`, [/^constructor: unknown/, /^quorum.toString: unknown/]],
    [`{"port":null}`, ["port: expected an integer from 0 to 65535, not null"]],
  ];
  for (const [source, expected] of cases) {
    const { problems } = readFile(source);
    assertEquals(problems.length, expected.length, source);
    for (const [index, problem] of expected.entries()) {
      if (typeof problem === "string") assertEquals(problems[index], problem);
      else assertMatch(problems[index]!, problem);
    }
  }
});

Deno.test("config: no JSON text makes the reader throw, or changes a prototype", async () => {
  await fc.assert(fc.property(fc.json({ maxDepth: 3 }), (source) => {
    const { problems, values } = readFile(source);
    assert(problems.length > 0 || Object.keys(values).every((path) => path in SETTINGS));
  }));
  assertEquals(({} as Record<string, unknown>)["port"], undefined);
});

Deno.test("config: flags beat variables, which beat the file, which beats defaults", async () => {
  await fc.assert(fc.property(fc.subarray(["flag", "variable", "file"]), (sources) => {
    const line = sources.includes("flag") ? ["--quorum-n", "7"] : [];
    const parsed = parseFlags(line, config.configFlags());
    assert(parsed.ok);
    const variables = readVariables(
      sources.includes("variable") ? { DENAMO_QUORUM_N: "6" } : {},
    );
    const file = readFile(sources.includes("file") ? `{"quorum":{"n":5}}` : "{}");
    const resolution = resolve(config.readFlags(parsed.values), variables.values, file.values);
    assertEquals(resolution.problems, []);
    const expected = sources.includes("flag") ? 7 : sources.includes("variable") ? 6 : sources[0] ? 5 : 3;
    assertEquals(resolution.config["quorum.n"], expected);
  }));
});

Deno.test("config: a setting has the same value whether it is given as a flag, as a variable or in a file, and it reaches the node", () => {
  const samples: { [P in SettingPath]?: [json: unknown, text: string] } = {
    "port": [4001, "4001"],
    "host": ["localhost", "localhost"],
    "advertise": ["db1:3001", "db1:3001"],
    "cluster": ["shop", "shop"],
    "seeds": [["127.0.0.1:3001", "[::1]:3002"], "127.0.0.1:3001, [::1]:3002"],
    "zone": ["a", "a"],
    "weight": [2.5, "2.5"],
    "partitions": [64, "64"],
    "quorum.n": [5, "5"],
    "quorum.sloppy": [false, "false"],
    "quorum.r": [3, "3"],
    "quorum.w": [3, "3"],
    "heartbeat.fanout": [3, "3"],
    "heartbeat.interval": [100, "100"],
    "storage.engine": ["memory", "memory"],
    "storage.path": ["/data", "/data"],
    "storage.sync": [50, "50"],
    "storage.persist": [false, "false"],
    "storage.reserve": [8, "8"],
    "memory": [400, "400"],
    "resp.port": [6379, "6379"],
    "resp.host": ["127.0.0.1", "127.0.0.1"],
    "resp.plaintext": [true, "true"],
    "resp.ordered": [true, "true"],
    "resp.splitTransactions": [true, "true"],
    "resp.cluster": [true, "true"],
    "secret.path": ["/run/secret", "/run/secret"],
    "http.port": [8080, "8080"],
    "http.host": ["::1", "::1"],
    "http.url": ["https://example.com/", "https://example.com/"],
    "http.certificate": ["node.pem", "node.pem"],
    "http.key": ["node.key", "node.key"],
    "log.level": ["debug", "debug"],
    "tracing.endpoint": ["https://h:4318/v1/traces", "https://h:4318/v1/traces"],
    "tracing.sample": [0.5, "0.5"],
    "log.format": ["json", "json"],
  };
  const file: Record<string, Record<string, unknown> | unknown> = {};
  for (const [path, [json]] of Object.entries(samples)) {
    const [group, name] = path.split(".");
    if (name === undefined) file[path] = json;
    else file[group!] = { ...(file[group!] as Record<string, unknown> | undefined), [name]: json };
  }
  const fromFile = readFile(JSON.stringify(file));
  const paths = Object.keys(samples) as SettingPath[];
  const byVariable = Object.fromEntries(paths.map((path) => [variableName(path), samples[path]![1]]));
  const fromVariables = readVariables(byVariable);
  const line = paths.flatMap((path) => [`--${flagName(path)}`, samples[path]![1]]);
  const parsed = parseFlags(line, config.configFlags());
  assert(parsed.ok);
  assertEquals([...fromFile.problems, ...fromVariables.problems], []);
  assertEquals(fromVariables.values, fromFile.values);
  assertEquals(config.readFlags(parsed.values), fromFile.values);
  assertEquals(resolve(fromFile.values).problems, []);

  const world = new CliWorld({ files: { "node.pem": "C", "node.key": "K" } });
  const { secret: _secret, log: _log, memory: _memory, ...same } = file;
  const options = config.nodeOptions(fromFile.values as config.Config, world);
  assertEquals<unknown>(options, {
    ...same,
    ...{ secretPath: "/run/secret", logLevel: "debug", logFormat: "json", memoryBytes: 400 << 20 },
    storage: {
      engine: "memory",
      path: "/data",
      sync: { intervalMs: 50 },
      persist: false,
      reserveBytes: 8 << 20,
    },
    resp: { ...same["resp"]!, certificate: "C", key: "K" },
    http: { ...same["http"]!, certificate: "C", key: "K" },
  });
  const { http, resp } = config.nodeOptions(
    { ...fromFile.values as config.Config, "http.port": undefined },
    world,
  );
  assertEquals([http, resp], [undefined, options.resp]);
});

Deno.test("config: invalid zones, cluster names, weights and addresses are refused, wherever they are given", () => {
  const cases: [path: SettingPath, good: unknown[], bad: unknown[]][] = [
    ["zone", ["a", "é".repeat(128), "a b"], ["", "é".repeat(128) + "x", "a\nb", "a\x00", "\x9b", "\ud800"]],
    ["cluster", ["a".repeat(256)], ["a".repeat(257), "\t", ""]],
    ["weight", [0.001, 1, 2.5, 1000], [0, 0.0009, 1000.5, 1001, -1, "x"]],
    [
      "advertise",
      ["db1:3001", "10.0.0.1:1", "[::1]:3001", "0.example:1"],
      [...["0.0.0.0:3001", "0:3001", "*:3001", "[::]:3001", "[0:0::0]:3001", "[::ffff:0.0.0.0]:3001"], ...[
        "db1",
        `${"a".repeat(300)}:1`,
      ]],
    ],
  ];
  const member = { id: "0".repeat(32), address: "a:1", zone: "z", weight: 1 };
  for (const [path, good, bad] of cases) {
    for (const value of [...good, ...bad]) {
      const problems = [
        readFile(JSON.stringify({ [path]: value })).problems,
        readVariables({ [variableName(path)]: String(value) || "\n" }).problems,
      ];
      const parsed = parseFlags([`--${flagName(path)}=${value}`], config.configFlags());
      const wrong = bad.includes(value);
      // A variable that contains only white space counts as not set.
      const wrongBySource = [wrong, wrong && String(value).trim() !== ""];
      const counts = problems.map((list) => list.length);
      assertEquals(counts, wrongBySource.map(Number), `${path} ${value}: ${problems.flat()}`);
      assertEquals(parsed.ok, !wrong, `--${flagName(path)}=${value}`);
      assert(
        problems.flat().every((problem) => problem.includes(path) || problem.includes(variableName(path))),
      );
      const joins = path === "advertise" ? { address: value } : { [path]: value };
      if (!wrong && path !== "cluster") assertEquals(checkMember({ ...member, ...joins } as Member), null);
    }
  }
});

Deno.test("FAULTS 73: variables that Kubernetes and Docker set for a service named denamo are not settings", () => {
  const links = {
    // A Service `denamo` with a port named `native`, and a Service `denamo-http`.
    DENAMO_SERVICE_HOST: "10.0.0.1",
    DENAMO_SERVICE_PORT: "3001",
    DENAMO_SERVICE_PORT_NATIVE: "3001",
    DENAMO_PORT: "tcp://10.0.0.1:3001",
    DENAMO_PORT_3001_TCP: "tcp://10.0.0.1:3001",
    DENAMO_PORT_3001_TCP_PROTO: "tcp",
    DENAMO_PORT_3001_TCP_PORT: "3001",
    DENAMO_PORT_3001_TCP_ADDR: "10.0.0.1",
    DENAMO_HTTP_PORT: "tcp://10.0.0.2:80",
    DENAMO_HTTP_SERVICE_HOST: "10.0.0.2",
    // A linked container called `denamo`.
    DENAMO_NAME: "/web/denamo",
    DENAMO_ENV_PATH: "/usr/bin",
  };
  const { values, problems, ignored } = readVariables({ ...links, DENAMO_QUORUM_N: "5" });
  assertEquals([values, problems], [{ "quorum.n": 5 }, []]);
  assertEquals(ignored.map((line) => line.split(":")[0]), ["DENAMO_PORT", "DENAMO_HTTP_PORT"]);
  for (const name of ["DENAMO_PROT", "DENAMO_SERVICE", "DENAMO_QUORUM_PORT", "DENAMO_NAME"]) {
    assertMatch(readVariables({ [name]: "3001" }).problems[0]!, new RegExp(`^${name}: unknown variable`));
  }
  assertEquals(readVariables({ DENAMO_PORT: "http" }).problems.length, 1);
});

Deno.test("FAULTS 73: quotes, spaces and line breaks around the value of a variable are ignored", () => {
  for (const text of ["4001", "4001\n", "4001\r\n", ' "4001" ', "'4001'\r", "\ufeff4001"]) {
    assertEquals(readVariables({ DENAMO_PORT: text }).values, { port: 4001 }, JSON.stringify(text));
  }
  const { values } = readVariables({ DENAMO_LOG_LEVEL: "INFO", DENAMO_QUORUM_SLOPPY: "False" });
  assertEquals(values, { "log.level": "info", "quorum.sloppy": false });
  for (const text of ["", " ", "\r", '""', "''\n"]) {
    const { values, problems } = readVariables({
      DENAMO_PORT: text,
      DENAMO_SEEDS: text,
      DENAMO_CLUSTER: text,
    });
    assertEquals([values, problems], [{}, []], JSON.stringify(text));
  }
  const seeds = ["localhost:3001", "db1:3002"];
  for (
    const text of ["localhost:3001,db1:3002", "localhost:3001, db1:3002,", " localhost:3001  db1:3002 \n"]
  ) {
    assertEquals(readVariables({ DENAMO_SEEDS: text }).values, { seeds }, JSON.stringify(text));
  }
});

Deno.test("FAULTS 73: a configuration file may have a byte order mark, CR LF line ends, or UTF-16 text", () => {
  const source = `{\r\n  "port": 4001,\r\n  "zone": "é"\r\n}\r\n`;
  const utf16 = (text: string, isLittle: boolean) => {
    const bytes = new Uint8Array(2 * text.length);
    const view = new DataView(bytes.buffer);
    for (let i = 0; i < text.length; i++) view.setUint16(2 * i, text.charCodeAt(i), isLittle);
    return bytes;
  };
  const files = [
    new TextEncoder().encode(source),
    new TextEncoder().encode(`\ufeff${source}`),
    ...[true, false].map((isLittle) => utf16(`\ufeff${source}`, isLittle)),
  ];
  for (const bytes of files) {
    assertEquals(readFile(decodeTextFile(bytes)), { values: { port: 4001, zone: "é" }, problems: [] });
  }
  // The error names the invisible character.
  assertMatch(
    readFile(`{\u00a0"port": 4001}`).problems[0]!,
    /^not JSON: .*; it contains U\+00A0, an invisible character$/,
  );
});

Deno.test("config: R and W cannot be larger than N", () => {
  const cases: [config.PartialConfig, RegExp][] = [
    [{ "quorum.n": 1 }, /^quorum.r: expected at most quorum.n, 1, not 2/],
    [{ "quorum.w": 4 }, /^quorum.w: expected at most quorum.n, 3, not 4/],
  ];
  for (const [values, says] of cases) {
    assertMatch(resolve(values).problems[0]!, says);
  }
});

Deno.test("permissions: the tasks in deno.json grant exactly the permissions that denamo needs", () => {
  const inSet = Object.entries(denoJson.permissions.default)
    .map(([name, value]) => `--allow-${name}${Array.isArray(value) ? `=${value}` : ""}`);
  assertEquals(["--no-prompt", ...inSet], [...PERMISSIONS]);
  assertEquals(denoJson.tasks.install.command.match(/--(allow|no-prompt)\S*/g)?.slice(), [...PERMISSIONS]);
  for (const task of ["denamo", "install"] as const) {
    assert(denoJson.tasks[task].command.split(" ").includes(V8_FLAGS), "a node runs without its V8 flags");
  }
});

Deno.test("version: net/server/node.ts and deno.json contain the same version", () =>
  assertEquals(VERSION, denoJson.version));
