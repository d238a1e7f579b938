/**
 * Tests that a node refuses, with a clear error, to start with an unusable data directory or configuration, to join a
 * cluster with different settings, and to accept connections with an incompatible protocol.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { Client } from "../../../mod.ts";
import { PROTOCOL_VERSION } from "../../../storage/util/protocol_version.ts";
import { Fleet } from "../helpers/fleet.ts";
import {
  type CommandResult,
  denamo,
  denoRun,
  Scratch,
  ServerProcess,
  VARIABLES,
} from "../helpers/harness.ts";
import { ClientWorkload } from "../helpers/workload.ts";

/** Check that a start was refused: the exit code, nothing on standard output, and a last line that matches `last`. */
function refused({ code, out, err }: CommandResult, last: RegExp, exitCode = 1): void {
  assertEquals([code, out], [exitCode, ""], err);
  assertMatch(err.trimEnd().split("\n").at(-1)!, last);
}

function server(path: string, ...flags: string[]): Promise<CommandResult> {
  return denamo(["server", "--port", "0", "--storage-path", path, "--stop-with-input", ...flags]);
}

/** Create a data directory: run a node on it, write one key, and stop the node. */
async function usedDirectory(path: string): Promise<void> {
  await using node = new ServerProcess(["--port", "0", "--storage-path", path]);
  await using client = await Client.connect(`127.0.0.1:${await node.serving()}`);
  await client.put("foo", "bar");
  node.signal("SIGTERM");
  assertEquals(await node.ended, 0);
}

/** Every file below a directory, with its bytes. */
function contents(path: string): Map<string, string> {
  const files = new Map<string, string>();
  for (const { name, isDirectory } of Deno.readDirSync(path)) {
    const inner = `${path}/${name}`;
    if (isDirectory) { for (const entry of contents(inner)) files.set(...entry); }
    else files.set(inner, Deno.readFileSync(inner).toHex());
  }
  return files;
}

/** Increase the format version in both copies of a segment's header, and correct their checksums. */
function raiseFormat(path: string): void {
  const bytes = Deno.readFileSync(path);
  const view = new DataView(bytes.buffer);
  for (const copy of [0, 32]) {
    view.setUint32(copy + 8, 8);
    view.setUint32(copy + 28, crc32c(bytes.subarray(copy, copy + 28)));
  }
  Deno.writeFileSync(path, bytes);
}

Deno.test("FAULTS 46: a second process on the same data directory exits, and the first process keeps serving", async () => {
  using scratch = new Scratch();
  const path = `${scratch.path}/data`;
  await using first = new ServerProcess(["--port", "0", "--storage-path", path]);
  const port = await first.serving();
  refused(await server(path), /^denamo server: .*\/data is in use: stop its node first$/);
  await using client = await Client.connect(`127.0.0.1:${port}`);
  await client.put("foo", "bar");
  assertEquals((await client.get("foo")).texts(), ["bar"]);
});

Deno.test("FAULTS 47: a node does not start on files of a newer format, and does not change them", async () => {
  using scratch = new Scratch();
  await Promise.all(["node", "lsm/wal", "lsm/manifest"].map(async (part) => {
    const path = `${scratch.path}/${part.replace("/", "-")}`;
    await usedDirectory(path);
    raiseFormat(`${path}/${part}/0000000001.seg`);
    const before = contents(`${path}/${part}`);
    refused(
      await server(path),
      new RegExp(
        `^denamo server: .*/${part}/0000000001\\.seg has format 8, this release reads [67].*nothing was changed`,
      ),
      9,
    );
    assertEquals(contents(`${path}/${part}`), before);
  }));
});

Deno.test("FAULTS 48: if the configuration file is missing or wrong, the start fails, and the error names the file", async () => {
  using scratch = new Scratch();
  const broken = `${scratch.path}/broken.json`;
  Deno.writeTextFileSync(broken, `{"prot": 3001}`);
  const [missing, wrong] = await Promise.all([
    denamo(["server", "--config-path", `${scratch.path}/none.json`]),
    denamo(["server", "--config-path", broken]),
  ]);
  assertEquals([missing.code, missing.out], [2, ""]);
  assertMatch(missing.err, /^denamo server: .*\/none\.json: cannot be read: /);
  assertEquals(
    [wrong.code, wrong.err],
    [2, `denamo server: ${broken}: prot: unknown field; did you mean port?\n`],
  );
});

Deno.test("FAULTS 48: a node does not start if one of its data files is a symbolic link", async () => {
  using scratch = new Scratch();
  const path = `${scratch.path}/data`;
  await usedDirectory(path);
  const file = `${path}/lsm/wal/0000000001.seg`;
  Deno.renameSync(file, `${scratch.path}/elsewhere.seg`);
  Deno.symlinkSync(`${scratch.path}/elsewhere.seg`, file);
  refused(await server(path), /^denamo server: .*0000000001\.seg.*symbolic link/);
});

Deno.test("FAULTS 48: if the data directory is a file or not writable, the start fails, and the error names it", async () => {
  using scratch = new Scratch();
  const occupied = `${scratch.path}/occupied`;
  Deno.writeTextFileSync(occupied, "a file");
  refused(await server(occupied), /^denamo server: .*\/occupied\b/);

  const locked = `${scratch.path}/locked`;
  Deno.mkdirSync(locked);
  Deno.chmodSync(locked, 0o500);
  refused(
    await bound(["server", "--port", "0", "--storage-path", locked]),
    /^denamo server: .*\/locked\b.*denied/,
  );
});

/** Run `denamo` so that it must obey the modes of files, even if the tests run as root. */
async function bound(args: readonly string[]): Promise<CommandResult> {
  const { stdout } = await new Deno.Command("id", { args: ["-u"] }).output();
  const [program, ...leading] = new TextDecoder().decode(stdout).trim() === "0"
    ? ["setpriv", "--bounding-set=-dac_override,-dac_read_search", Deno.execPath()]
    : [Deno.execPath()];
  const output = await new Deno.Command(program!, {
    args: [...leading, ...denoRun(), ...args],
    env: VARIABLES,
  })
    .output();
  const decoder = new TextDecoder();
  return { code: output.code, out: decoder.decode(output.stdout), err: decoder.decode(output.stderr) };
}

Deno.test("if the port is in use, the start fails with an error that names the port", async () => {
  using scratch = new Scratch();
  using taken = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = taken.addr;
  const flags = ["--port", String(port), "--storage-path", `${scratch.path}/data`];
  const ended = await denamo(["server", ...flags]);
  refused(
    ended,
    new RegExp(
      `^denamo server: cannot listen on .*:${port}: the port is in use, perhaps by a node that is already running`,
    ),
  );
  assert(!ended.err.includes("bootstraps a new cluster"), ended.err);
});

Deno.test("if a node creates a new cluster and then fails to start, its output still says that a cluster was created", async () => {
  using scratch = new Scratch();
  using taken = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const ended = await server(`${scratch.path}/data`, "--http-port", String(taken.addr.port));
  refused(ended, /http: cannot listen/);
  assertMatch(ended.err, /bootstraps a new cluster/);
});

Deno.test("FAULTS 52: if a running node's data directory is copied and started, only one node survives", async () => {
  await using fleet = await Fleet.start();
  using scratch = new Scratch();
  await using workload = ClientWorkload.at(fleet.addresses(), 3);
  await workload.progress(100);
  const copies = await Promise.all(["elsewhere", "pretender"].map(async (name) => {
    const copy = `${scratch.path}/${name}`;
    const { code } = await new Deno.Command("cp", { args: ["-r", fleet.directory(2), copy] }).output();
    assertEquals(code, 0);
    return copy;
  }));
  refused(
    await server(copies[0]!),
    new RegExp(
      `^denamo server: .*/elsewhere is a copy of the directory of the member at ${fleet.address(2)}`,
    ),
    9,
  );

  await using copy = new ServerProcess([
    ...["--port", "0", "--storage-path", copies[1]!, "--advertise", fleet.address(2)],
  ]);
  assertEquals(await copy.ended, 1, copy.err.join("\n"));
  assertMatch(
    copy.err.at(-1)!,
    new RegExp(`^denamo server: advertise: another node answers at ${fleet.address(2)}`),
  );
  assert(fleet.servers[2]!.alive, "the original goes on");
  const after = workload.failures.length;
  await workload.progress(100);
  await workload.stop();
  assertEquals(workload.failures.slice(after), []);
});

Deno.test("FAULTS 53: a node with another N, partition count or cluster name cannot join", async () => {
  using scratch = new Scratch();
  const start = async (name: string, ...flags: string[]) => {
    const node = new ServerProcess(["--port", "0", "--storage-path", `${scratch.path}/${name}`, ...flags]);
    return { node, port: String(await node.serving()) };
  };
  const cases = [
    { flags: ["--quorum-n", "5"], names: /N: 3 in the cluster, 5 at / },
    { flags: ["--partitions", "64"], names: /partition count: 256 in the cluster, 64 at / },
    { flags: ["--cluster", "other"], names: /cluster name: denamo in the cluster, other at / },
  ];
  await using stack = new AsyncDisposableStack();
  const { node, port } = await start("host");
  stack.use(node);
  await Promise.all(cases.map(async ({ flags, names }, index) => {
    const candidate = await start(`candidate${index}`, ...flags);
    stack.use(candidate.node);
    const joined = await denamo([
      ...["join-cluster", "-p", candidate.port, "--known-cluster-node", `127.0.0.1:${port}`],
    ]);
    assertEquals([joined.code, joined.out], [1, ""]);
    const { error } = JSON.parse(joined.err) as { error: { code: string; message: string } };
    assertEquals(error.code, "mismatch");
    assertMatch(error.message, names);
  }));
  const state = await denamo(["cluster-state", "-p", port]);
  assertEquals((JSON.parse(state.out) as { members: unknown[] }).members.length, 1);
});

Deno.test("a node does not start if its directory was created with another N, partition count, name or engine", async () => {
  using scratch = new Scratch();
  const path = `${scratch.path}/data`;
  await usedDirectory(path);
  refused(
    await server(path, "--quorum-n", "2", "--quorum-r", "1"),
    /created with N = 3, but the configuration says 2$/,
    9,
  );
  refused(
    await server(path, "--partitions", "8"),
    /created with partitions = 256, but the configuration says 8$/,
    9,
  );
  refused(
    await server(path, "--cluster", "other"),
    /created with the name denamo, but the configuration says other$/,
    9,
  );
  refused(await server(path, "--storage-engine", "bitcask"), /holds data of the lsm engine/, 9);
});

/** The hello of a client that speaks this version, as PROTOCOL.md defines it. */
function hello(major: number, minor: number): Uint8Array<ArrayBuffer> {
  const frame = new Uint8Array(8 + 18 + 9);
  const view = new DataView(frame.buffer);
  view.setUint32(0, frame.length - 8);
  frame[8] = 1; // hello; the rest of the header stays 0
  frame.set(new TextEncoder().encode("DNMO"), 26);
  view.setUint16(30, major);
  view.setUint16(32, minor);
  view.setUint32(4, crc32c(frame.subarray(8)));
  return frame;
}

/** Send bytes to a port. Returns the answer when the other side closes the connection, or after `enough` bytes. */
async function exchange(
  port: number,
  bytes: Uint8Array<ArrayBuffer>,
  enough = Infinity,
): Promise<Uint8Array> {
  using connection = await Deno.connect({ hostname: "127.0.0.1", port });
  for (let sent = 0; sent < bytes.length;) sent += await connection.write(bytes.subarray(sent));
  const answer: number[] = [];
  const chunk = new Uint8Array(4096);
  while (answer.length < enough) {
    const count = await connection.read(chunk).catch(() => null); // a reset ends the answer too
    if (count === null) break;
    answer.push(...chunk.subarray(0, count));
  }
  return Uint8Array.from(answer);
}

Deno.test("FAULTS 16, 54: a node accepts a newer minor protocol version, and refuses another major version and TLS or HTTP traffic", async () => {
  using scratch = new Scratch();
  await using node = new ServerProcess(["--port", "0", "--storage-path", `${scratch.path}/data`]);
  const port = await node.serving();
  const { major, minor } = PROTOCOL_VERSION;
  const refusal = await exchange(port, hello(major + 1, 0)); // until the node closes the connection
  assertEquals([refusal[8], refusal[26]], [3, 1], "refused, for the version");
  assertEquals(
    new TextDecoder().decode(refusal.subarray(27)),
    `127.0.0.1:${port} speaks protocol ${major}.${minor}, and the connecting side speaks ${major + 1}.0: ` +
      `the node at 127.0.0.1:${port} is too old; upgrade nodes and clients one release at a time`,
  );

  const welcome = await exchange(port, hello(major, 7), 30);
  assertEquals(
    [welcome[8], ...welcome.subarray(26, 30)],
    [2, 0, major, 0, minor],
    "welcome, with the older of the two minor versions",
  );

  const tls = Uint8Array.of(0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03);
  const http = new TextEncoder().encode("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
  for (const garbage of [tls, http, new Uint8Array(64).fill(0xff), new Uint8Array(64)]) {
    assertEquals(await exchange(port, garbage), new Uint8Array(0), "closed without an answer");
  }
  await using client = await Client.connect(`127.0.0.1:${port}`);
  await client.ping();
});
