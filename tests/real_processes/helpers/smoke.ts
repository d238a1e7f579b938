/**
 * A smoke test for a packaged denamo. It exercises the parts that packaging can break: child processes, dynamically
 * imported modules, the dashboard's files, and the Lua interpreter.
 *
 * Usage: `deno run -A tests/real_processes/helpers/smoke.ts COMMAND [ARGUMENT…]`
 *
 * The release workflow runs it on each compiled executable, including those for Windows.
 * `../packaging/night/jsr_package_test.ts` runs it on the installed command.
 */

import { basename, resolve } from "node:path";
import denoJson from "../../../deno.json" with { type: "json" };
import * as texts from "../../../net/http/page/texts.ts";
import { encodeCommand } from "../../../net/redis/testing/redis_client.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { freePorts, outputOf, Running, Scratch } from "./harness.ts";

/** Throws unless the command works as denamo. */
export async function smokeTest(command: readonly string[]): Promise<void> {
  using scratch = new Scratch();
  const denamo = (line: string) => outputOf(scratch.path, ...command, ...line.split(" "));
  assertEquals(JSON.parse(await denamo("version --json")).denamo, denoJson.version);
  assertMatch(await denamo("learn conflict"), /sibling/);
  const demo = await denamo("demo --seconds 1 --clients 4");
  for (
    const told of [
      /1383588930.*1093081014|1093081014.*1383588930/,
      /3289643150/,
      / 0 missing/,
      /all results were correct/,
    ]
  ) {
    assertMatch(demo, told);
  }
  await assertServes(command);
  await assertIgnoresTemporaryDirectory(command);
}

/** Throws if the command loads a package from the temporary directory, or keeps bytecode there. */
async function assertIgnoresTemporaryDirectory(command: readonly string[]): Promise<void> {
  using scratch = new Scratch();
  const planted = `${scratch.path}/node_modules/supports-color`; // optional for a dependency of ioredis
  Deno.mkdirSync(planted, { recursive: true });
  Deno.writeTextFileSync(`${planted}/index.js`, 'console.log("planted");');
  const [port] = freePorts(1);
  const [program, ...args] = [...command, "import", `--from=redis://127.0.0.1:${port}`, `--port=${port}`];
  const env = { TMPDIR: scratch.path, TMP: scratch.path };
  const { stdout, stderr } = await new Deno.Command(program!, { args, env }).output();
  assertMatch(new TextDecoder().decode(stderr), new RegExp(`:${port}`)); // it got as far as connecting
  assertEquals(new TextDecoder().decode(stdout), "");
  assertEquals(Array.from(Deno.readDirSync(scratch.path), ({ name }) => name), ["node_modules"]);
}

/** Throws unless the command runs a node that serves all three ports with TLS. */
export async function assertServes(command: readonly string[]): Promise<void> {
  using scratch = new Scratch();
  const cwd = scratch.path;
  const denamo = (line: string) => outputOf(cwd, ...command, ...line.split(" "));
  const hostname = "127.0.0.1";
  await denamo("secret new secret");
  await denamo(`certificate new ${hostname}`);
  const caCerts = [Deno.readTextFileSync(`${cwd}/authority.pem`)];
  const [port, respPort, httpPort] = freePorts(3) as [number, number, number];
  const http = { port: httpPort, certificate: `${hostname}.pem`, key: `${hostname}.key` };
  const settings = { port, secret: { path: "secret" }, resp: { port: respPort }, http };
  Deno.writeTextFileSync(`${cwd}/node.json`, JSON.stringify(settings));
  const config = "--config-path=node.json";
  const [program, ...args] = [...command, "server", "--stop-with-input", config];
  await using server = new Running({ program: program!, args, cwd });
  await server.said(/serving on/);

  await denamo(`set ${config} --timeout 30000 foo -- -bar`);
  await denamo(`user add ${config} ann ann.user`);
  const { user, password } = JSON.parse(Deno.readTextFileSync(`${cwd}/ann.user`));

  using redis = await Deno.connectTls({ hostname, port: respPort, caCerts });
  await redis.write(encodeCommand(["AUTH", user, password]));
  await redis.write(encodeCommand(["EVAL", "return {ok = redis.call('GET', KEYS[1]):upper()}", "1", "foo"]));
  let replies = "";
  for await (const bytes of redis.readable) {
    replies += new TextDecoder().decode(bytes);
    if (replies.split("\n").length > 2) break;
  }
  assertEquals(replies, "+OK\r\n+-BAR\r\n");

  using client = Deno.createHttpClient({ caCerts });
  const headers = { authorization: `Basic ${btoa(`${user}:${password}`)}` };
  const { page, css, icon, theme, uplotCss, ...scripts } = texts;
  const expected = [
    ["v1/keys/foo", "-bar"],
    ["", page],
    ["page/page.css", theme + css],
    ["page/uplot.css", uplotCss],
    ["page/icon.svg", icon],
    ...Object.entries(scripts).map(([name, text]) => [`page/${name}.js`, text]),
  ];
  for (const [path, text] of expected) {
    const response = await fetch(`https://${hostname}:${httpPort}/${path}`, { client, headers });
    assertEquals(await response.text(), text, `/${path}`);
  }
}

if (import.meta.main) {
  const [program = "denamo", ...args] = Deno.args;
  await smokeTest([basename(program) === program ? program : resolve(program), ...args]);
  // deno-lint-ignore no-console
  console.log(`${program} has passed the smoke test`);
}
