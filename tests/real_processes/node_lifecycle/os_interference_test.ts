/**
 * Tests that a node copes with port scanners, exhausted file descriptors, log output that nobody reads, and a SIGTERM
 * right after its start (items 66 to 69 of `tests/FAULTS.md`).
 */

import { connect } from "node:net";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../mod.ts";
import {
  denoRun,
  freePorts,
  joined,
  ROOT,
  Running,
  Scratch,
  ServerProcess,
  until,
} from "../helpers/harness.ts";
import { addUser, createSecurity } from "../helpers/security.ts";

/** Connect and reset the connection at once, as port scanners and some health checks do. */
function scan(port: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1", () => socket.resetAndDestroy());
    socket.on("close", () => resolve()).on("error", reject);
  });
}

Deno.test("FAULTS 66: 100 connections that are reset before they are accepted do not delay a client", async () => {
  using scratch = new Scratch();
  const security = await createSecurity(scratch.path);
  const [port] = freePorts(1) as [number];
  await using server = new ServerProcess([
    ...security.secretFlags,
    "--port",
    String(port),
    "--storage-path",
    `${scratch.path}/n1`,
  ]);
  await server.serving();
  server.signal("SIGSTOP"); // now all connections wait in the queue of the listening socket
  for (let i = 0; i < 100; i++) await scan(port);
  const connecting = Client.connect(`127.0.0.1:${port}`, security.operator);
  server.signal("SIGCONT");
  const since = performance.now();
  await using client = await connecting;
  await client.ping();
  const waitedMs = performance.now() - since;
  assert(waitedMs < 3_000, `the client waited ${Math.round(waitedMs)} ms`);
});

Deno.test("FAULTS 67: idle clients that use all file descriptors do not stop writes, status and joins", async () => {
  using scratch = new Scratch();
  const security = await createSecurity(scratch.path);
  const [port, other] = freePorts(2) as [number, number];
  const address = `127.0.0.1:${port}`;
  await using server = new ServerProcess([
    ...security.secretFlags,
    "--port",
    String(port),
    "--storage-path",
    `${scratch.path}/n1`,
  ], {
    files: 300,
  });
  await server.serving();
  await using root = await Client.connect(address, security.operator);
  await addUser(security, root);
  const idle: Client[] = [];
  const refusals: string[] = [];
  let timeouts = 0;
  /** Every client must be let in or refused. On a busy machine, that may need another attempt. */
  const isAnswered = () =>
    Client.connect(address, security.login).then((client) => idle.push(client) > 0, (error) => {
      const isRefusal = /no file descriptors left|closed the connection during the handshake/.test(
        String(error),
      );
      if (isRefusal) refusals.push(String(error));
      else timeouts++;
      return isRefusal;
    });
  try {
    // In groups, because a busy machine needs longer for 400 TLS handshakes than a client waits.
    while (idle.length + refusals.length < 400) {
      await Promise.all(Array.from({ length: 20 }, () => until("an answer to a client", isAnswered)));
    }
    assert(timeouts < 200, `the node has stopped accepting: ${timeouts} attempts got no answer`);
    assert(idle.length > 50, `only ${idle.length} clients are let in`);
    const value = new Uint8Array(1 << 20);
    for (let i = 0; i < 40; i++) await idle[0]!.put(`key ${i}`, value); // more than one log file can hold
    await until("an operator who is let in", async () => {
      await using operator = await Client.connect(address, security.operator);
      return await operator.admin("status", {});
    });
    await using member = new ServerProcess([
      ...security.secretFlags,
      "--port",
      String(other),
      "--storage-path",
      `${scratch.path}/n2`,
    ]);
    await member.serving();
    await using client = await Client.connect(`127.0.0.1:${other}`, security.operator);
    await joined(client, address);
  } finally {
    await Promise.all(idle.map((client) => client.close()));
  }
});

Deno.test("FAULTS 68: if nobody reads the log output of a node, it still serves, counts the dropped lines, and can stop", async () => {
  using scratch = new Scratch();
  const [port] = freePorts(1) as [number];
  const address = `127.0.0.1:${port}`;
  const fifo = `${scratch.path}/log`;
  // `cat` reads the log from a pipe. The test pauses `cat` later, so that nobody reads the log.
  const script = `mkfifo "$1" && { cat "$1" & echo "reader $!"; } && shift && exec "$0" "$@" 2> "${fifo}"`;
  const flags = ["--port", String(port), "--storage-path", `${scratch.path}/data`, "--log-level", "debug"];
  await using server = new Running({
    program: "sh",
    args: ["-c", script, Deno.execPath(), fifo, ...denoRun(), "server", "--stop-with-input", ...flags],
  });
  await server.said(/^denamo: serving on/);
  const reader = Number((await server.said(/^reader (\d+)$/))[1]);
  Deno.kill(reader, "SIGSTOP");
  try {
    // At this log level, each client that disconnects causes a line. A pipe holds about 500 lines, the process 1 MiB.
    for (let i = 0; i < 120; i++) {
      const clients = await Promise.all(Array.from({ length: 100 }, () => Client.connect(address)));
      await Promise.all(clients.map((client) => client.close()));
    }
    await using client = await Client.connect(address);
    await client.put("key", "value");
  } finally {
    Deno.kill(reader, "SIGCONT");
  }
  await until("a line that says how many were dropped", async () => {
    await (await Client.connect(address)).close();
    return server.out.some((line) => /log lines were dropped.* count=\d+/.test(line));
  });
  Deno.kill(reader, "SIGSTOP");
  server.signal("SIGTERM");
  // The process ends although nobody reads its last lines. Its output stays open until `cat` ends.
  await until("the end of the process", () => !isRunning(server.pid));
  Deno.kill(reader, "SIGCONT");
  assertEquals(await server.ended, 0);
});

/** Whether a process is running. One that has ended, but was not waited for, is not. */
function isRunning(pid: number): boolean {
  try {
    return !/^State:\s+Z/m.test(statusOf(pid));
  } catch {
    return false;
  }
}

/** The status of a process, as Linux shows it. `cat` reads it, because these tests lack the permission. */
function statusOf(pid: number, file = "status"): string {
  const { success, stdout } = new Deno.Command("cat", { args: [`/proc/${pid}/${file}`], stderr: "null" })
    .outputSync();
  if (!success) throw new Error(`there is no process ${pid}`);
  return new TextDecoder().decode(stdout);
}

/** Whether a process has listeners for both SIGTERM and SIGINT. */
function catchesStop(pid: number): boolean {
  const [, mask] = /^SigCgt:\s*([0-9a-f]+)$/m.exec(statusOf(pid))!;
  return (BigInt(`0x${mask}`) & 0x4002n) === 0x4002n;
}

/** The CPU time of a process's main thread, in ticks of 10 ms. */
function ticksOf(pid: number): number {
  const fields = statusOf(pid, `task/${pid}/stat`).split(") ")[1]!.split(" ");
  return Number(fields[11]) + Number(fields[12]);
}

/** Whether a process can get its own process namespace on this machine, in which its id is 1. */
const canBeFirst = Deno.build.os === "linux" &&
  new Deno.Command("sh", { args: ["-c", "unshare --pid --fork true"], stdout: "null", stderr: "null" })
    .outputSync().success;

for (const isFirst of [false, true]) {
  const what = isFirst ? "process 1 of a container" : "a node";
  Deno.test({
    name: `FAULTS 69: SIGTERM stops ${what} as soon as it listens for signals`,
    ignore: Deno.build.os !== "linux" || isFirst && !canBeFirst,
    async fn() {
      using scratch = new Scratch();
      const [port] = freePorts(1);
      const args = ["server", "--port", String(port), "--storage-path", `${scratch.path}/data`];
      const command = [Deno.execPath(), ...denoRun(), ...args];
      const [program, ...rest] = isFirst
        ? ["unshare", "--pid", "--fork", "--kill-child", ...command]
        : command;
      await using server = new Running({ program: program!, args: rest });
      const pid = isFirst ? await until("the node's process", () => childOf(server.pid)) : server.pid;
      await until("a process that listens for signals", () => catchesStop(pid));
      // Deno catches the signals a moment before it has registered the listener. A signal in between ends the process.
      const ticks = ticksOf(pid);
      await until("the registration of the listener", () => ticksOf(pid) >= ticks + 2);
      Deno.kill(pid, "SIGTERM");
      assertEquals(await server.ended, 0, server.err.join("\n"));
    },
  });
}

const hasTini = canBeFirst &&
  new Deno.Command("sh", { args: ["-c", "command -v tini"] }).outputSync().success;

Deno.test({
  name: "FAULTS 69: SIGTERM stops the image's entry point as process 1, before denamo listens for signals",
  ignore: !hasTini,
  async fn() {
    using scratch = new Scratch();
    // This program stands for a Deno that is still starting: it has no listener for signals.
    const program = `${scratch.path}/denamo`;
    Deno.writeTextFileSync(program, "#!/bin/sh\necho starting\nexec sleep 600\n", { mode: 0o755 });
    const image = Deno.readTextFileSync(new URL("cli/conf/Containerfile", ROOT));
    const entry = (JSON.parse(/^ENTRYPOINT (.*)$/m.exec(image)![1]!) as string[])
      .map((word) => word === "denamo" ? program : word);
    const args = ["--pid", "--fork", "--kill-child", ...entry, "server"];
    await using container = new Running({ program: "unshare", args });
    await container.said(/starting/);
    Deno.kill(childOf(container.pid)!, "SIGTERM");
    await until("the end of the container", () => !container.alive);
    assertEquals(await container.ended, 0);
  },
});

function childOf(pid: number): number | null {
  const args = ["-c", `cat /proc/${pid}/task/${pid}/children`];
  const { stdout } = new Deno.Command("sh", { args, stderr: "null" }).outputSync();
  return Number(new TextDecoder().decode(stdout).trim()) || null;
}

Deno.test("FAULTS 69: the program listens for signals before it loads its other modules", async () => {
  const main = new URL("cli/main.ts", ROOT).href;
  const { stdout } = await new Deno.Command(Deno.execPath(), { args: ["info", "--json", main] }).output();
  const { modules } = JSON.parse(new TextDecoder().decode(stdout)) as { modules: LoadedModule[] };
  const loaded = new Set([main]);
  for (const specifier of loaded) {
    const { dependencies = [] } = modules.find((module) => module.specifier === specifier)!;
    for (const { isDynamic, code } of dependencies) if (!isDynamic && code) loaded.add(code.specifier);
  }
  const first = ["cli/common/before_loading.ts"].map((path) => new URL(path, ROOT).href);
  assertEquals([...loaded], [main, ...first]);
});

/** A module in the output of `deno info`. */
interface LoadedModule {
  readonly specifier: string;
  readonly dependencies?: readonly {
    readonly isDynamic?: boolean;
    readonly code?: { readonly specifier: string };
  }[];
}
