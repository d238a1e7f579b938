/**
 * Tests that another account on a node's machine can neither run code in the denamo process, through the debugger or a
 * planted package, nor make root run such code.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import {
  denoRun,
  freePorts,
  outputOf,
  ROOT,
  Running,
  runs,
  Scratch,
  ServerProcess,
  until,
} from "../helpers/harness.ts";

const ignore = Deno.build.os !== "linux" || !runs("env", ["--block-signal=USR1", "true"]);
const read = (path: string) => Deno.readTextFileSync(new URL(path, ROOT));
/** The bit of SIGUSR1 in the signal masks of `/proc`. */
const SIGUSR1 = 1n << 9n;

/** The words before `denamo` in the command of a unit. */
function unitPrefix(name: string): string[] {
  return /^ExecStart=(.*?)\S+\/denamo /m.exec(read(`cli/conf/${name}`))![1]!.split(" ").slice(0, -1);
}

/** The words before `denamo` in the entry point of the image, without the init process. */
function imagePrefix(): string[] {
  const [, json] = /^ENTRYPOINT (.*)$/m.exec(read("cli/conf/Containerfile"))!;
  const words: string[] = JSON.parse(json!);
  return words.slice(words.indexOf("--") + 1, words.indexOf("denamo"));
}

const PREFIXES = {
  "the systemd unit": unitPrefix("denamo.service"),
  "the systemd template": unitPrefix("denamo@.service"),
  "the image": imagePrefix(),
};

for (const [name, prefix] of Object.entries(PREFIXES)) {
  Deno.test(`SIGUSR1 never opens the debugger of a node that ${name} starts`, { ignore }, async () => {
    using scratch = new Scratch();
    // `deno task install` makes a script like this one.
    const script = `${scratch.path}/denamo`;
    const deno = [Deno.execPath(), ...denoRun()].map((word) => `"${word}"`).join(" ");
    Deno.writeTextFileSync(script, `#!/bin/sh\nexec ${deno} "$@"\n`, { mode: 0o755 });
    const flags = ["--stop-with-input", `--port=${freePorts(1)}`, `--storage-path=${scratch.path}/data`];
    const [program, ...args] = [...prefix, script, "server", ...flags];
    await using server = new Running({ program: program!, args });
    await server.said(/serving on/);
    server.signal("SIGUSR1");
    // Every thread blocks the signal, so it stays pending. A thread may end before it is read.
    const status = await outputOf("/", "sh", "-c", `cat /proc/${server.pid}/task/*/status; true`);
    const masks = status.match(/(?<=^(SigBlk|ShdPnd):\t)\w+/gm)!;
    assert(masks.every((mask) => BigInt(`0x${mask}`) & SIGUSR1), "the signal was delivered");
    server.signal("SIGTERM");
    assertEquals(await server.ended, 0);
  });
}

Deno.test("a node that was started by hand closes the debugger that SIGUSR1 opens", { ignore }, async () => {
  using scratch = new Scratch();
  const [port, debuggerPort] = freePorts(2) as [number, number];
  // The signal would open port 9229, which other programs may use. So the debugger is open from the start.
  const runtimeFlags = [`--inspect=127.0.0.1:${debuggerPort}`];
  await using server = new ServerProcess([`--port=${port}`, `--storage-path=${scratch.path}/data`], {
    runtimeFlags,
  });
  await server.serving();
  const isOpen = (port: number) =>
    Deno.connect({ port }).then((socket) => (socket.close(), true), () => false);
  assert(await isOpen(debuggerPort));
  server.signal("SIGUSR1");
  await until("the debugger to close", async () => !await isOpen(debuggerPort), 15_000);
  assert(await isOpen(port));
});

Deno.test("the image raises the limit of open files from 1,024 to the hard limit", { ignore }, async () => {
  const container = ["sh", "-c", 'ulimit -Sn 1024 && ulimit -Hn 4096 && exec "$@"', "sh"];
  const limit = await outputOf("/", ...container, ...PREFIXES["the image"], "sh", "-c", "ulimit -n");
  assertEquals(Number(limit), 4096);
});

Deno.test("the compiled program does not load a package that was planted above its directory", async () => {
  using scratch = new Scratch();
  Deno.mkdirSync(`${scratch.path}/node_modules/supports-color`, { recursive: true });
  Deno.writeTextFileSync(`${scratch.path}/node_modules/supports-color/index.js`, 'console.log("planted");');
  Deno.mkdirSync(`${scratch.path}/program`);
  Deno.writeTextFileSync(`${scratch.path}/program/debug.cjs`, 'try { require("supports-color"); } catch {}');
  Deno.writeTextFileSync(
    `${scratch.path}/program/main.js`,
    `import { confinePackages } from "${new URL("cli/common/before_loading.ts", ROOT)}";
    if (Deno.args[0] === "confined") await confinePackages(new URL("./", import.meta.url));
    await import("./debug.cjs");
    await import("ioredis");
    await import("${new URL("net/sockets/x509.ts", ROOT)}");`,
  );
  const run = (mode: string) =>
    outputOf(scratch.path, Deno.execPath(), ...denoRun(`${scratch.path}/program/main.js`), mode);
  assertEquals([(await run("free")).trim(), await run("confined")], ["planted", ""]);
});
