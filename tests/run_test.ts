import { existsSync } from "node:fs";
import denoJson from "../deno.json" with { type: "json" };
import { assert, assertEquals } from "../storage/util/testing/assert.ts";
import toolsJson from "./deno.json" with { type: "json" };
import { argumentsOf, joinDots, NIGHT_TESTS } from "./run.ts";

Deno.test("only the tests in tests/ fetch the tools of the tests", () => {
  const fetchesTools = (line: string) => argumentsOf(line.split(" ")).includes("--config=tests/deno.json");
  const lines = ["--frozen", "net/redis", "--all", "--night", "./tests/sim"];
  assertEquals(lines.map(fetchesTools), [false, false, true, true, true]);
});

Deno.test("--night runs the tests that --all leaves out, and they exist", () => {
  const ignored = (...line: string[]) =>
    argumentsOf(line).flatMap((one) => /^--ignore=(.*)/.exec(one)?.[1]?.split(",") ?? []);
  assertEquals(argumentsOf(["--night"]).filter((one) => one.startsWith("tests")), ignored("--all"));
  assertEquals(ignored("--all", "--night"), []);
  for (const path of NIGHT_TESTS) assert(existsSync(new URL(`../${path}`, import.meta.url)), path);
});

Deno.test("a reporter on the command line replaces the dots", () => {
  assert(argumentsOf([]).includes("--reporter=dot"));
  assert(!argumentsOf(["--reporter", "pretty"]).includes("--reporter=dot"));
});

Deno.test("a log has a hundred dots on a line, and all other lines as they are", async () => {
  const output = ReadableStream.from([".\n".repeat(101), "!", "\nerror: a.b\n\nFAI", "LED"]);
  const text = (await Array.fromAsync(joinDots(output))).join("");
  assertEquals(text, `${".".repeat(100)}\n.!\nerror: a.b\n\nFAILED`);
});

Deno.test("the tests' manifest has the product's compiler options, and locks the same versions of its packages", () => {
  assertEquals(toolsJson.compilerOptions, denoJson.compilerOptions);
  const locked = (path: string) => JSON.parse(Deno.readTextFileSync(new URL(path, import.meta.url))).npm;
  const tools = locked("deno.lock");
  assertEquals(Object.keys(locked("../deno.lock")).filter((name) => !(name in tools)), []);
});
