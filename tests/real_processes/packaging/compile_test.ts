/**
 * Tests `cli/tools/compile.ts`, which builds the standalone executables. It must include the right files for each
 * platform, discard an executable that does not run, and explain its failures.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { LICENCES } from "../../../cli/commands/version.ts";
import { compile, type CompileOptions, TARGETS } from "../../../cli/tools/compile.ts";
import { denoRun, Scratch } from "../helpers/harness.ts";

/** Compile into a temporary directory. Returns the exit code, the text that was printed, and the files. */
async function compiled(options: Omit<CompileOptions, "directory" | "say">) {
  const directory = Deno.makeTempDirSync();
  let said = "";
  try {
    const code = await compile({ ...options, directory, say: (text) => said += text });
    const names = [...Deno.readDirSync(directory)].map(({ name }) => name).sort();
    const files = names.map((name) => [name, Deno.readFileSync(`${directory}/${name}`)] as const);
    return { code, said, files: new Map(files) };
  } finally {
    Deno.removeSync(directory, { recursive: true });
  }
}

/** Write a shell script, and call `task` with its path. */
async function withScript<T>(text: string, task: (path: string) => Promise<T>): Promise<T> {
  const path = Deno.makeTempFileSync();
  try {
    Deno.writeTextFileSync(path, `#!/bin/sh\n${text}\n`);
    Deno.chmodSync(path, 0o755);
    return await task(path);
  } finally {
    Deno.removeSync(path);
  }
}

Deno.test("compile: the executable contains the runtime, the program and the commit hash, but no test-only packages", async () => {
  // The shell is no runtime, so the file does not run, and `compile` removes it. This script keeps a copy.
  using scratch = new Scratch();
  const keep =
    `"${Deno.execPath()}" "$@" && while [ "$1" != --output ]; do shift; done; cp "$2" ${scratch.path}/kept`;
  await withScript(keep, (deno) => compiled({ denort: "/bin/sh", deno }));
  const program = new TextDecoder("latin1").decode(Deno.readFileSync(`${scratch.path}/kept`));
  const commit = Deno.readTextFileSync(new URL("../../../dist/commit", import.meta.url));
  assert(program.includes("denamo_spans_dropped_total"), "a node, which is loaded later");
  assert(commit === "" || program.includes(commit), "the commit");
  assert(!program.includes("chromiumSwitches"), "a package that only tests use");
  assert(program.includes('"code_cache_key":null'), "no bytecode is loaded from the temporary directory");
});

/** The text of a stand-in for `deno compile`. It makes a shell script with the text `program`. */
function making(program: string): string {
  return `while [ "$1" != --output ]; do shift; done\ncat > "$2" <<'END'\n#!/bin/sh\n${program}\nEND\nchmod +x "$2"`;
}

Deno.test("compile: a file that does not run as denamo is not called ready, and is removed", async () => {
  const broken = [
    await compiled({ denort: "/bin/true" }),
    await withScript(making("echo no runtime >&2; exit 3"), (deno) => compiled({ deno })),
    await withScript("true", (deno) => compiled({ deno })),
  ];
  for (const { code, said, files } of broken) {
    assertEquals([code, files.size], [1, 0], said);
    assertMatch(said, /^\S+denamo was not made: the file does not run: /);
  }
});

Deno.test("compile: a file that runs as denamo is ready, and comes with the licence of each of its parts", async () => {
  const program = `exec ${[Deno.execPath(), ...denoRun()].map((word) => `"${word}"`).join(" ")} "$@"`;
  const { code, said, files } = await withScript(making(program), (deno) => compiled({ deno }));
  assertEquals([code, [...files.keys()]], [0, ["NOTICES.txt", "denamo"]], said);
  const notices = new TextDecoder().decode(files.get("NOTICES.txt"));
  const parts = notices.match(/(?<=^== ).*(?= ==$)/gm)!.flatMap((heading) => heading.split(", "));
  assertEquals(parts.sort(), Object.keys(LICENCES).sort());
  assertMatch(notices, new RegExp(`/v${Deno.version.deno}/Cargo.lock[^=]+Mozilla Public License`));
  assertMatch(notices, /== ioredis@\S+ ==[^=]+Copyright[^=]+Permission is hereby granted/);
});

Deno.test("compile: if DENORT_BIN names a file that does not exist, the error says so", async () => {
  const { code, said } = await compiled({ denort: "/no/such/denort" });
  assertEquals(code, 1);
  assertMatch(said, /DENORT_BIN is \/no\/such\/denort, and there is no file \/no\/such\/denort/);
});

Deno.test("compile: the error for a failed download gives advice, and the error for a mistake in the program does not", async () => {
  const offline = 'echo "error: https://example.org/denort-x.zip: dns error" >&2; exit 1';
  const { code, said } = await withScript(offline, (deno) => compiled({ deno }));
  assertEquals(code, 1);
  assertMatch(said, /denamo was not made: \S+denort-x.zip could not be downloaded\n\nDownload denort-/);
  const wrong = await withScript('echo "cannot find module" >&2; exit 1', (deno) => compiled({ deno }));
  assertMatch(wrong.said, /denamo was not made: cannot find module\n$/);
});

Deno.test("compile:all: builds an executable for each platform with the matching runtime, and SHA256SUMS", async () => {
  // Writes the name of the platform and the runtime to the output file.
  const deno = 'while [ "$1" != --target ]; do shift; done; printf "$2 $DENORT_BIN" > "$4"';
  const runtimes = Deno.makeTempDirSync();
  try {
    const targets = Object.keys(TARGETS);
    for (const target of targets.slice(1)) {
      Deno.mkdirSync(`${runtimes}/denort-${target}`);
      Deno.writeTextFileSync(
        `${runtimes}/denort-${target}/denort${target.includes("windows") ? ".exe" : ""}`,
        "",
      );
    }
    const { code, said, files } = await withScript(
      deno,
      (deno) => compiled({ all: true, denort: runtimes, deno }),
    );
    assertEquals(code, 1);
    assertMatch(said, /denamo-linux-x64 was not made: .*no file .*denort-x86_64-unknown-linux-gnu\/denort\n/);
    assertEquals([...files.keys()], [...Object.values(TARGETS).slice(1), "NOTICES.txt", "SHA256SUMS"].sort());
    const text = (name: string) => new TextDecoder().decode(files.get(name));
    assertEquals(
      text("denamo-macos-arm64"),
      `aarch64-apple-darwin ${runtimes}/denort-aarch64-apple-darwin/denort`,
    );
    const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", files.get("denamo-macos-arm64")!));
    assert(text("SHA256SUMS").includes(`${hash.toHex()}  denamo-macos-arm64\n`));
  } finally {
    Deno.removeSync(runtimes, { recursive: true });
  }
});

Deno.test("compiling for all platforms fails if DENORT_BIN is set, because each platform needs its own runtime", async () => {
  const { code, said, files } = await compiled({ all: true, denort: "/bin/sh" });
  assertEquals([code, files.size], [1, 0]);
  assertMatch(said, /DENORT_BIN names one runtime, but each platform needs its own/);
});

Deno.test("compile:all: makes a file for every platform that deno compile knows", async () => {
  const { stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["compile", "--target", "none", "x.ts"],
  })
    .output();
  const [, known] = /possible values: (.*)/.exec(new TextDecoder().decode(stderr))!;
  assertEquals(known!.split(", ").sort(), Object.keys(TARGETS).sort());
});
