import { dirname, extname, join } from "node:path";
import denoJson from "../../deno.json" with { type: "json" };
import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import toolsJson from "../deno.json" with { type: "json" };
import { outputOf, ROOT, Scratch } from "../real_processes/helpers/harness.ts";
import { argumentsOf, BACKGROUND_FOLDERS, joinDots, SATURATING_TESTS, TEST_TOOL_FOLDERS } from "../run.ts";

const MANIFEST = JSON.stringify({ imports: { "fast-check": denoJson.imports["fast-check"] } });

/** Writes a file; for a folder, its `a_test.ts`. */
function writeIn(project: Scratch, path: string, text: string): void {
  const file = join(project.path, path, extname(path) === "" ? "a_test.ts" : "");
  Deno.mkdirSync(dirname(file), { recursive: true });
  Deno.writeTextFileSync(file, text);
}

/** Runs the task. The summary has its exit code and its counts. */
function runIn(project: Scratch, ...flags: string[]): { summary: unknown[]; output: string } {
  writeIn(project, "deno.json", MANIFEST);
  const args = ["run", "-A", "--no-config", import.meta.resolve("../run.ts"), ...flags];
  const { code, stdout } = new Deno.Command(Deno.execPath(), { args, cwd: project.path }).outputSync();
  const output = new TextDecoder().decode(stdout);
  return { summary: [code, /\d+ passed \| \d+ failed/.exec(output)?.[0]], output };
}

Deno.test("only the tests in tests/ fetch the tools of the tests", () => {
  using scratch = new Scratch();
  const fetchesTools = (line: string) =>
    argumentsOf(line.split(" "), scratch.path).includes("--config=tests/deno.json");
  const lines = ["--frozen", "net/redis", "--all", "--night", "./tests/sim"];
  assertEquals(lines.map(fetchesTools), [false, false, true, true, true]);
});

Deno.test("--night runs the tests that --all and its three parts leave out, and a failure gives the exit code 1", () => {
  for (const path of [...TEST_TOOL_FOLDERS, ...BACKGROUND_FOLDERS]) {
    assert(Deno.statSync(new URL(`../../${path}`, import.meta.url)).isDirectory, path);
  }
  using project = new Scratch();
  const write = (path: string, text: string) => writeIn(project, path, text);
  write("tests/deno.json", "{}");
  for (const path of [...denoJson.test.include, ...BACKGROUND_FOLDERS]) write(path, "");
  for (const path of ["actors", "tests/sim", "tests/scenarios/disks"]) {
    write(path, 'Deno.test("day", () => {});');
  }
  const night = [...TEST_TOOL_FOLDERS, "tests/night", "tests/new/night/deep", "tests/scenarios/disks/night"];
  for (const path of night) write(path, 'Deno.test("night", () => Promise.reject(1));');
  const run = (...flags: string[]) => runIn(project, ...flags).summary;
  assertEquals(run("--all"), [0, "3 passed | 0 failed"]);
  assertEquals(run("--short"), [0, "1 passed | 0 failed"]);
  assertEquals(run("--foreground"), [0, "1 passed | 0 failed"]);
  assertEquals(run("--background"), [0, "1 passed | 0 failed"]);
  assertEquals(run("--night"), [1, `0 passed | ${night.length} failed`]);
  assertEquals(run("--all", "--night"), [1, `3 passed | ${night.length} failed`]);
});

Deno.test("the tests that saturate a cluster run once, after all others, and their failure counts", () => {
  using project = new Scratch();
  writeIn(project, "tests/deno.json", "{}");
  for (const path of TEST_TOOL_FOLDERS) writeIn(project, path, 'Deno.test("other", () => {});');
  for (const path of SATURATING_TESTS) {
    assert(Deno.statSync(new URL(`../../${path}`, import.meta.url)).isFile, path);
    writeIn(project, path, 'Deno.test("load", () => Promise.reject(1));');
  }
  const { summary: [code], output } = runIn(project, "--night");
  assertEquals(
    [code, ...output.match(/\d+ passed \| \d+ failed/g)!],
    [1, `${TEST_TOOL_FOLDERS.length} passed | 0 failed`, `0 passed | ${SATURATING_TESTS.length} failed`],
  );
});

Deno.test("a variant that the day leaves out runs once at night, and when its file is named", () => {
  using project = new Scratch();
  writeIn(project, "tests/deno.json", "{}");
  for (const path of [...denoJson.test.include, ...TEST_TOOL_FOLDERS]) writeIn(project, path, "");
  const text = `import { IS_DAY } from "${import.meta.resolve("../day.ts")}";
    Deno.test("day", () => {});
    if (!IS_DAY) Deno.test("night", () => Promise.reject(1));`;
  for (const path of ["tests/real_processes", "tests/scenarios"]) writeIn(project, path, text); // alone, and in a group
  const run = (...flags: string[]) => runIn(project, ...flags).summary;
  assertEquals(run("--all"), [0, "2 passed | 0 failed"]);
  assertEquals(run("--night"), [1, "2 passed | 2 failed"]);
  assertEquals(run("--all", "--night"), [1, "2 passed | 2 failed"]);
  assertEquals(run("tests/real_processes/a_test.ts"), [1, "1 passed | 1 failed"]);
});

Deno.test("groups run each file once, a file with a hook runs alone, and a failure names its own file", () => {
  using project = new Scratch();
  for (const path of denoJson.test.include) writeIn(project, path, "");
  writeIn(project, "net/loads.ts", "export const loads = [];");
  const load =
    'import { loads } from "./loads.ts"; loads.push(1); Deno.test(`load ${loads.length}`, () => {});';
  for (let number = 0; number < 20; number++) writeIn(project, `net/load_${number}_test.ts`, load);
  writeIn(project, "net/hook_test.ts", "Deno.test.afterEach(() => Promise.reject(1));");
  writeIn(project, "net/wrong_test.ts", 'Deno.test("wrong", () => Promise.reject(1));');
  const { summary, output } = runIn(project, "--reporter=pretty");
  assertEquals(summary, [1, "20 passed | 1 failed"]);
  assertMatch(output, /load 2 /);
  assertMatch(output, /wrong => .*net\/wrong_test\.ts:1/);
  assertEquals([...Deno.readDirSync(join(project.path, "dist"))], []);
  assertEquals(runIn(project, "--ignore=net/wrong_test.ts").summary, [0, "20 passed | 0 failed"]);
  assertEquals(runIn(project, "net/load_0_test.ts").summary, [0, "1 passed | 0 failed"]);
});

Deno.test("the default tests draw the same values in every run, and --all draws fresh ones", () => {
  using project = new Scratch();
  writeIn(project, "tests/deno.json", MANIFEST);
  for (const path of denoJson.test.include) writeIn(project, path, "");
  const text = `import * as fc from "fast-check";
    Deno.writeTextFileSync("drawn", [await fc.sample(fc.nat(), 9), Math.random(), crypto.randomUUID()].join(" "));`;
  writeIn(project, "net", text);
  const draw = (flags: string[]) => {
    runIn(project, ...flags);
    return Deno.readTextFileSync(join(project.path, "drawn")).split(" ");
  };
  const distinct = (...flags: string[]) => new Set([...draw(flags), ...draw(flags)]).size;
  assertEquals([distinct(), distinct("--all"), distinct("--short")], [3, 6, 6]);
});

/** Runs `.ci/run` on a project with one passing test in each part, and these files. `check` is the task's command. */
function runCi(files: Readonly<Record<string, string>>, check = "true") {
  using project = new Scratch();
  const write = (path: string, text: string) => writeIn(project, path, text);
  const test = `deno run -A --no-config ${import.meta.resolve("../run.ts")}`;
  write("deno.json", JSON.stringify({ tasks: { check, test } }));
  write("tests/deno.json", "{}");
  write("tests/print_failures.ts", `import "${import.meta.resolve("../print_failures.ts")}";`);
  for (const path of [...denoJson.test.include, ...BACKGROUND_FOLDERS]) write(path, "");
  for (const path of ["actors", "tests/real_processes", "tests/long"]) {
    write(path, 'Deno.test("good", () => {});');
  }
  for (const [path, text] of Object.entries(files)) write(path, text);
  const script = Deno.readTextFileSync(new URL(".ci/run", ROOT));
  write(".ci/run.sh", script.replace(/npx -y deno@[\d.]+/, `"${Deno.execPath()}"`));
  Deno.writeTextFileSync(join(project.path, ".ci/tools"), "");
  const { code, stdout } = new Deno.Command("bash", { args: [".ci/run.sh"], cwd: project.path }).outputSync();
  const output = new TextDecoder().decode(stdout);
  return { summary: [code, output.trimEnd().split("\n").at(-1)], output };
}

Deno.test(".ci/run counts each test once, and stops with its counts after a failed check or default test", () => {
  const bad = 'Deno.test("bad", () => Promise.reject(1));';
  assertEquals(runCi({ net: 'Deno.test.ignore("a", () => {});' }).summary, [
    0,
    "3 passed, 0 failed, 1 skipped",
  ]);
  assertEquals(runCi({}, "false").summary, [1, "1 passed, 1 failed"]);
  assertEquals(runCi({ net: bad }).summary, [1, "1 passed, 1 failed"]);
  const { summary, output } = runCi({ "tests/models": bad, "tests/sim": bad });
  assertEquals(summary, [1, "3 passed, 2 failed"]);
  assertMatch(output, /bad => .*tests\/models\/a_test\.ts:1/);
});

Deno.test(".ci/run prints the error of a test or step at once, so that it survives a run that breaks off", () => {
  const text = `Deno.test({ name: "first", fn: () => Promise.reject(new Error("one")) });
    Deno.test("steps", async (t) => void await t.step("second", () => Promise.reject(new Error("two"))));
    Deno.test("end", () => Deno.kill(Deno.pid, "SIGKILL"));`;
  const { summary, output } = runCi({ "tests/models": text });
  assertEquals(summary, [1, "2 passed, 1 failed"]);
  assertMatch(output, /FAILED: first\n.*Error: one\n.*FAILED: second\n.*Error: two\n/s);
});

Deno.test("plain deno test works without permissions, and reports a planted bug as ignored", () => {
  const { code, stdout } = new Deno.Command(Deno.execPath(), {
    args: ["test", "--no-check", "actors/dynamo/ring/moves_test.ts"],
    cwd: new URL("../../", import.meta.url),
    env: { NO_COLOR: "1" },
  }).outputSync();
  assertMatch(new TextDecoder().decode(stdout), /0 failed \| \d+ ignored/);
  assertEquals(code, 0);
});

Deno.test("the default tests fit into a command line of Windows, with room for long paths", () => {
  using scratch = new Scratch();
  const { length } = argumentsOf([], scratch.path).join('" "');
  assert(length < 28_000, `${length} of 32,767 characters`);
});

Deno.test("Git with the settings of Windows changes no line end of a page or of a fixture", async () => {
  using project = new Scratch();
  const git = (line: string) => outputOf(project.path, "git", "-c", "core.autocrlf=true", ...line.split(" "));
  const files = Object.entries({ "README.md": "one\ntwo\n", "tests/fixtures/1.seg": "+OK\r\n" });
  for (const [path, text] of files) writeIn(project, path, text);
  Deno.copyFileSync(new URL(".gitattributes", ROOT), join(project.path, ".gitattributes"));
  for (const line of ["init", "add .", "checkout-index --all --prefix=clone/"]) await git(line);
  for (const [path, text] of files) {
    assertEquals(Deno.readTextFileSync(join(project.path, "clone", path)), text);
  }
});

Deno.test("a reporter on the command line replaces the dots", () => {
  using scratch = new Scratch();
  assert(argumentsOf([], scratch.path).includes("--reporter=dot"));
  assert(!argumentsOf(["--reporter", "pretty"], scratch.path).includes("--reporter=dot"));
});

Deno.test("a log has a hundred dots on a line, and all other lines as they are", async () => {
  const output = ReadableStream.from([".\n".repeat(101), "!", "\nerror: a.b\n\nFAI", "LED"]);
  const text = (await Array.fromAsync(joinDots(output))).join("");
  assertEquals(text, `${".".repeat(100)}\n.!\nerror: a.b\n\nFAILED`);
});

Deno.test("the tests' manifest has the product's compiler options, and locks the same versions of its packages", () => {
  assertEquals(toolsJson.compilerOptions, denoJson.compilerOptions);
  const locked = (path: string) => JSON.parse(Deno.readTextFileSync(new URL(path, import.meta.url))).npm;
  const tools = locked("../deno.lock");
  assertEquals(Object.keys(locked("../../deno.lock")).filter((name) => !(name in tools)), []);
});
