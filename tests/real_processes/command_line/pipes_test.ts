/**
 * Tests `denamo export` and `denamo import` with standard streams that are slow, non-blocking, closed or full. They
 * must transfer every line exactly once, or exit with an error.
 */

import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { denoRun, Scratch, VARIABLES } from "../helpers/harness.ts";

const hasPerl = Deno.build.os === "linux" &&
  new Deno.Command("sh", { args: ["-c", "perl -MFcntl -MSocket -e 1"] }).outputSync().success;

/**
 * Runs a command whose output is a non-blocking pipe or socket, and copies the output. It reads only when the pipe is
 * full or the command has ended. Like Node, it makes the pipe non-blocking again while the command writes.
 */
const SLOW_READER = `
  use Fcntl; use Socket; use POSIX ":sys_wait_h";
  if (shift eq "pipe") { pipe(R, W) } else { socketpair(R, W, AF_UNIX, SOCK_STREAM, 0) }
  fcntl(W, F_SETFL, O_NONBLOCK);
  unless ($pid = fork) { open(STDOUT, ">&", W); exec @ARGV }
  vec($w, fileno(W), 1) = 1;
  until (waitpid($pid, WNOHANG)) {
    select(undef, undef, undef, 0.002);
    next if select(undef, $ready = $w, undef, 0);
    fcntl(W, F_SETFL, O_NONBLOCK); sysread(R, $bytes, 5000); print $bytes;
  }
  $status = $?; close W; print $bytes while sysread(R, $bytes, 65536);
  exit($status ? 1 : 0);`;

/** Runs a command whose input is a non-blocking pipe, which is often empty. */
const SLOW_WRITER = `
  use Fcntl;
  pipe(R, W); fcntl(R, F_SETFL, O_NONBLOCK);
  unless ($pid = fork) { open(STDIN, "<&", R); exec @ARGV }
  close R;
  while (sysread(STDIN, $bytes, 30000)) { syswrite(W, $bytes); select(undef, undef, undef, 0.02) }
  close W; waitpid($pid, 0); exit($? ? 1 : 0);`;

/** Run a line of bash, in which `"$@"` is denamo with the arguments `args`. */
async function shell(line: string, args: readonly string[]) {
  const { code, stdout, stderr } = await new Deno.Command("bash", {
    args: ["-o", "pipefail", "-c", line, "bash", Deno.execPath(), ...denoRun(), ...args],
    env: { ...VARIABLES, SLOW_READER, SLOW_WRITER },
  }).output();
  return { code, out: new TextDecoder().decode(stdout), err: new TextDecoder().decode(stderr) };
}

const KEYS = 300;

function withKeys(name: string, test: (port: string[], client: Client, path: string) => Promise<void>): void {
  Deno.test({
    name,
    ignore: !hasPerl,
    async fn() {
      using scratch = new Scratch();
      const storage = { path: `${scratch.path}/data`, persist: false, reserveBytes: 0 };
      await using node = await Node.start({ port: 0, storage, logLevel: "silent" });
      await using client = await Client.connect(node.address);
      await Promise.all(Array.from({ length: KEYS }, (_, n) => client.set(`k${n}`, "v".repeat(20 * n))));
      await test(["-p", String(node.endpoint.port)], client, scratch.path);
    },
  });
}

withKeys("export writes each line exactly once to a pipe or a socket that does not block", async (port) => {
  const whole = await shell(`"$@"`, ["export", ...port]);
  assertEquals(whole.out.split("\n").length, KEYS + 1);
  for (const kind of ["pipe", "socket"]) {
    const { code, out, err } = await shell(`perl -e "$SLOW_READER" ${kind} "$@"`, ["export", ...port]);
    assertEquals([code, err, out.length, out === whole.out], [0, "", whole.out.length, true], kind);
  }
});

withKeys("import reads all of a pipe that does not block", async (port, client, path) => {
  assertEquals((await shell(`"$@"`, ["export", `${path}/keys`, ...port])).code, 0);
  await Promise.all(Array.from({ length: KEYS }, (_, n) => client.delete(`k${n}`)));
  const { code, out, err } = await shell(`perl -e "$SLOW_WRITER" "$@" < ${path}/keys`, [
    "import",
    "-",
    ...port,
  ]);
  assertEquals([code, err, JSON.parse(out).keys], [0, "", KEYS]);
});

withKeys("export does not exit 0 if its reader has left, or if the disk is full", async (port, _, path) => {
  const left = await shell(`"$@" | head -c 1`, ["export", ...port]);
  assertEquals([left.code, left.err], [1, ""]);
  const full = await shell(`"$@" > /dev/full`, ["export", ...port]);
  assertEquals(full.code, 1);
  assertMatch(full.err, /^denamo: cannot write to standard output: No space left.*\n$/);
  const cut = await shell(`trap "" XFSZ; ulimit -f 500; "$@"`, ["export", `${path}/keys`, ...port]);
  assertEquals([cut.code, [...Deno.readDirSync(path)].filter(({ isFile }) => isFile)], [1, []]);
  assertMatch(cut.err, /^denamo export: cannot write \S+keys: File too large.*\n$/);
});
