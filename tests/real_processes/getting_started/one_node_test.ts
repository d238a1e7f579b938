/**
 * Follows the manual's page "Start with one node" in an empty directory outside the checkout: its commands and programs
 * must work as described. Directories replace the page's machines, and free local ports replace its addresses.
 */

import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { Client } from "../../../net/api/client_mod.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import {
  denoRun,
  freePorts,
  newSecret,
  outputOf,
  ROOT,
  Running,
  Scratch,
  until,
} from "../helpers/harness.ts";

/** Returns the code blocks of a page in `cli/docs/start/`, in order. */
function blocksOf(page: string): string[] {
  const text = Deno.readTextFileSync(new URL(`cli/docs/start/${page}`, ROOT));
  return Array.from(text.matchAll(/^```.+\n([^]*?)^```/gm), ([, code]) => code!);
}

const BLOCKS = blocksOf("one-node.md");

/** Returns the only code block of the page that contains `text`. */
function blockWith(text: string): string {
  const blocks = BLOCKS.filter((block) => block.includes(text));
  assertEquals(blocks.length, 1, `the code blocks that contain "${text}"`);
  return blocks[0]!;
}

const DB = blockWith("Node.start");
const MAIN = blockWith("export default");
/** The arguments of `deno` that start the page's application. `run.ts` serves it without `deno serve`. */
const SERVE = "serve -A --host 127.0.0.1 --port 8000 main.ts";
const RUN = "run -A run.ts";
/** Stands in for the installed command. */
const DENAMO = [Deno.execPath(), ...denoRun()].map((word) => `"${word}"`).join(" ");

/** Runs commands of the page, which must succeed, and returns their output. `port` replaces the default port. */
function run(cwd: string, port: number, commands: string): Promise<string> {
  const path = `PATH=${dirname(Deno.execPath())}:${Deno.env.get("PATH")}`;
  const script = `denamo() { ${DENAMO} "$@"; }\n${commands}`;
  return outputOf(cwd, "env", path, `DENAMO_PORT=${port}`, "sh", "-ec", script);
}

/** The reader's project, next to a link to this checkout. Disposal kills its processes and removes its files. */
class Project implements AsyncDisposable {
  readonly stack = new AsyncDisposableStack();
  readonly parent = this.stack.use(new Scratch()).path;
  readonly folder = `${this.parent}/app`;
  readonly nodePort = freePorts(1)[0]!;
  readonly #httpPort = freePorts(1)[0]!;

  constructor() {
    Deno.symlinkSync(fileURLToPath(ROOT), `${this.parent}/denamo`);
    Deno.mkdirSync(this.folder);
    Deno.writeTextFileSync(`${this.folder}/deno.json`, blocksOf("tutorial.md")[0]!);
    Deno.writeTextFileSync(`${this.folder}/main.ts`, MAIN);
    Deno.writeTextFileSync(
      `${this.folder}/run.ts`,
      `import app from "./main.ts"; Deno.serve({ hostname: "127.0.0.1", port: ${this.#httpPort} }, app.fetch);`,
    );
  }

  /** Saves `code` as `db.ts`, and runs the application without waiting for its web server. */
  spawn(code: string, command = SERVE): Running {
    Deno.writeTextFileSync(`${this.folder}/db.ts`, code.replace("port: 3001", `port: ${this.nodePort}`));
    const args = command.replace("8000", `${this.#httpPort}`).split(" ");
    return this.stack.use(new Running({ args, cwd: this.folder }));
  }

  /** Starts the application, and waits until its web server listens. */
  async start(code = DB, command = SERVE): Promise<Running> {
    const app = this.spawn(code, command);
    await until("the application", () => !app.alive || app.err.some((line) => line.includes("Listening")));
    assert(app.alive, app.err.join("\n"));
    return app;
  }

  /** Counts a visit, and returns the new count. */
  async visit(): Promise<number> {
    return await (await fetch(`http://127.0.0.1:${this.#httpPort}`)).json();
  }

  /** Runs commands of the page in the project's folder. */
  run(commands: string): Promise<string> {
    return run(this.folder, this.nodePort, commands);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stack.disposeAsync();
  }
}

/** The lines that the application's node has logged to standard error, without their times and node names. */
function logOf(app: Running): string[] {
  return app.err.flatMap((line) => /^\S+Z (\w+) +\S+ (.*)/.exec(line)?.slice(1).join(" ") ?? []);
}

/** Sends a signal to the application, which must then exit cleanly. */
async function stop(app: Running, signal: Deno.Signal): Promise<void> {
  app.signal(signal);
  await until("the application to exit", () => !app.alive);
  assertEquals(await app.ended, 0, app.err.join("\n"));
}

Deno.test("an embedded node reports degraded, locks its directory, and keeps its data after kill -9", async () => {
  await using project = new Project();
  const app = await project.start();
  await project.run("deno check main.ts");
  const [command, expected] = blockWith("degraded").slice("$ ".length).split(/…?\n/) as [string, string];
  assertEquals((await project.run(command)).slice(0, expected.length), expected);

  const onAnyPort = DB.replace("port: 3001", "port: 0");
  const second = project.spawn(onAnyPort);
  assertEquals(await second.ended, 1);
  assertMatch(second.err.join("\n"), /another process has locked/);

  assertEquals([await project.visit(), await project.visit()], [1, 2]);
  await app.kill();
  const restarted = await project.start(onAnyPort);
  assertEquals(await project.visit(), 3);
  await stop(restarted, "SIGINT");
  assertEquals([...logOf(app), ...logOf(restarted)], []);
});

for (const command of [RUN, SERVE]) {
  Deno.test(`under deno ${command}, db.ts stops its node at the first signal, and logs nothing`, async () => {
    await using project = new Project();
    for (const [index, signal] of (["SIGINT", "SIGTERM"] as const).entries()) {
      const app = await project.start(DB, command);
      assertEquals(await project.visit(), index + 1);
      await project.run(`deno task denamo backup --all backups/${signal}`);
      await stop(app, signal);
      assertEquals([logOf(app), app.out], [[], []]);
    }
  });
}

for (const command of [RUN, SERVE].map((plain) => plain.replace("-A", "-A --watch"))) {
  Deno.test(`under deno ${command}, the node restarts after an edit, and keeps its data`, async () => {
    await using project = new Project();
    const app = await project.start(DB, command);
    assertEquals(await project.visit(), 1);
    Deno.writeTextFileSync(`${project.folder}/main.ts`, `console.log("edited");`, { append: true });
    await app.said(/edited/);
    assertEquals(await until("the restarted application", () => project.visit()), 2);
    await stop(app, "SIGINT");
    const restarts = app.err.filter((line) => line.includes("Restarting"));
    assertEquals(restarts.length, 1, "the node's files cause no restart");
    assertEquals(logOf(app), []);
  });
}

Deno.test("db.ts keeps its node and client if it is evaluated again, as Vite does after an edit", async () => {
  await using project = new Project();
  // Another query string makes Deno evaluate the module again in the same process.
  Deno.writeTextFileSync(
    `${project.folder}/main.ts`,
    `const first = await import("./db.ts?t=1");
    await first.client.increment("visits");
    const { client } = await import("./db.ts?t=2");
    console.log(client === first.client ? "one client" : "two clients");
    ${MAIN.replace(/^import .*/, "")}`,
  );
  const app = await project.start();
  assertEquals(await project.visit(), 2);
  await stop(app, "SIGINT");
  assertEquals([app.out, logOf(app)], [["one client"], []]);
});

Deno.test("an embedded node logs warnings to standard error, unless it has another level or LogTape", async () => {
  await using project = new Project();
  const logWith = async (options: string, more = "") => {
    // The node believes that its machine has too little memory, so it warns while it starts.
    const code = DB.replace(
      `"data" } }`,
      `"data" }, memoryBytes: 2 ** 30, ${options} }, undefined, { machineBytes: 2 ** 29 }`,
    );
    const app = await project.start(more + code);
    await stop(app, "SIGTERM");
    return { levels: new Set(logOf(app).map((line) => line.split(" ")[0])), out: app.out };
  };
  assertEquals((await logWith("")).levels, new Set(["WARN"]));
  assertEquals((await logWith(`logLevel: "info",`)).levels, new Set(["WARN", "INFO"]));
  assertEquals((await logWith(`logLevel: "silent",`)).levels, new Set());

  const { levels, out } = await logWith(
    "",
    `import { configureSync } from "${import.meta.resolve("@logtape/logtape")}";
    configureSync({
      sinks: { out: ({ level }) => console.log(level) },
      loggers: [{ category: "denamo", sinks: ["out"] }, { category: ["logtape", "meta"], sinks: [] }],
    });`,
  );
  assertEquals([levels, new Set(out)], [new Set(), new Set(["warning", "info"])]);
});

Deno.test("an embedded node leaves the application's files in its data directory alone", async () => {
  await using project = new Project();
  const paths = ["snapshot/probe", "reserve", "reserve.tmp", "lock", "probe"]
    .map((name) => `${project.folder}/data/${name}`);
  Deno.mkdirSync(`${project.folder}/data/snapshot`, { recursive: true });
  for (const path of paths) Deno.writeTextFileSync(path, "mine");
  const app = await project.start();
  await project.run(blockWith("denamo backup"));
  await stop(app, "SIGTERM");
  for (const path of paths) assertEquals(Deno.readTextFileSync(path), "mine", path);
});

Deno.test("an embedded node with a secret serves only the commands that know the secret", async () => {
  await using project = new Project();
  const secret = newSecret();
  const option = `secrets: ["${secret}"]`;
  await project.start(
    DB.replace("storage:", `${option}, $&`).replace("node.address", `$&, { ${option} }`),
  );
  assertEquals(await project.visit(), 1);
  assertEquals(await project.run(`DENAMO_SECRET=${secret} deno task denamo get visits`), "1");
  assertMatch(await project.run("! deno task denamo get visits 2>&1"), /secret/);
});

Deno.test("an embedded node is restored from a backup, grows to three servers, and keeps all keys", async () => {
  await using project = new Project();
  const keys = Array.from({ length: 200 }, (_, index) => `key:${index}`);
  const original = await project.start();
  {
    await using client = await Client.connect(`127.0.0.1:${project.nodePort}`);
    await Promise.all(keys.map((key) => client.set(key, key)));
  }
  assertEquals(await project.visit(), 1);
  await project.run(blockWith("denamo backup"));
  assertEquals(await project.visit(), 2);
  await stop(original, "SIGTERM");

  Deno.removeSync(`${project.folder}/data`, { recursive: true });
  await project.run(blockWith("denamo restore"));
  const restored = await project.start();
  assertEquals(await project.visit(), 2, "the count continues from the backup");
  await stop(restored, "SIGINT");

  const ports = freePorts(3);
  const withPorts = (text: string) =>
    text.replaceAll(/node(\d)\.example:3001/g, (_, number) => `127.0.0.1:${ports[number - 1]}`);
  const machines = ports.map((_, index) => `${project.parent}/node${index + 1}`);
  for (const machine of machines) Deno.mkdirSync(machine);
  const runOnFirst = (commands: string) => run(machines[0]!, ports[0]!, commands);
  Deno.renameSync(`${project.folder}/data`, `${machines[0]}/data`);
  await runOnFirst(blockWith("denamo secret new"));
  await runOnFirst("cp cluster.secret ../node2 && cp cluster.secret ../node3");
  const servers = machines.map((cwd, index) => {
    const command = blockWith("denamo server").replace("--advertise node1", `--advertise node${index + 1}`)
      .replace("denamo server", `exec ${DENAMO} server --stop-with-input -p ${ports[index]}`);
    return project.stack.use(new Running({ program: "sh", args: ["-c", withPorts(command)], cwd }));
  });
  assertMatch(await until("three copies", () => runOnFirst(blockWith("health --strict"))), /^healthy/);
  Deno.copyFileSync(`${machines[0]}/app.user`, `${project.folder}/app.user`);

  // The first server fails as soon as the page says that it may, so the other two must already have every key.
  await servers[0]!.kill();
  const user = JSON.parse(Deno.readTextFileSync(`${project.folder}/app.user`));
  await using client = await Client.connect(`127.0.0.1:${ports[1]}`, user);
  await until("a new leader for the counter", () => client.get("visits", { linearizable: true }));
  assertEquals(await Promise.all(keys.map(async (key) => (await client.get(key)).text())), keys);
  const app = await project.start(
    DB.replace(/^import \{ Node .*\n/m, "").replace(
      /^async function connect[^]*?^\}\n/m,
      withPorts(blockWith("JSON.parse")),
    ),
  );
  assertEquals(await project.visit(), 3);
  await stop(app, "SIGTERM");
});
