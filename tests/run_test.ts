import { assertEquals } from "../storage/util/testing/assert.ts";
import { countsLine, readSummary } from "./run.ts";
import { planRun, PRODUCT, readSelection } from "./run_plan.ts";

Deno.test("run: the numbers of passed and failed tests are read from the output of `deno test`, coloured or not", () => {
  const cases: [summary: string, counts: string | undefined][] = [
    ["ok | 3 passed | 0 failed (12ms)\n", "3 passed, 0 failed"],
    [
      "\n\x1b[0m\x1b[32mok\x1b[0m | 36 passed (2 steps) | 0 failed \x1b[38;5;245m(8ms)\x1b[0m\n",
      "36 passed, 0 failed",
    ],
    ["FAILED | 1 passed (1 step) | 2 failed (1 step) | 4 ignored (7ms)", "1 passed, 2 failed, 4 skipped"],
    ["ok | 5 passed | 0 failed | 1 ignored (1 step) | 3 filtered out (1s)", "5 passed, 0 failed, 1 skipped"],
    ["ok | 1 passed | 0 failed (1ms)\nok | 2 passed | 0 failed (1ms)", "2 passed, 0 failed"],
    ["error: Type checking failed.", undefined],
    ["x ok | 9 passed | 0 failed", undefined],
  ];
  for (const [summary, counts] of cases) {
    const found = readSummary(summary);
    assertEquals(found && countsLine(found), counts);
  }
});

Deno.test("test runner: by default it runs only the product's tests; --all selects all tests, and a path selects the tests in it", () => {
  const pathsOf = (...given: string[]) => readSelection(given).paths;
  assertEquals([pathsOf(), pathsOf("--reporter", "dot")], [PRODUCT, PRODUCT]);
  assertEquals([pathsOf("--all"), pathsOf("--frozen", "--all")], [[...PRODUCT, "tests"], [
    ...PRODUCT,
    "tests",
  ]]);
  const options = ["--fail-fast", "tests/sim"];
  assertEquals(readSelection(options), { paths: null, options, checksTypes: true });
  const { options: passed, checksTypes } = readSelection(["--all", "--frozen", "--no-check"]);
  assertEquals([passed, checksTypes], [["--frozen"], false]);
});

Deno.test("test runner: every file runs exactly once; real nodes and snapshots are in no group", () => {
  const many = Array.from({ length: 30 }, (_, n) => `net/redis/${n}_test.ts`);
  const paths = [
    ...many,
    "net/redis/deep/a_test.ts",
    "cli/a_test.ts",
    "cli/shot_test.ts",
    "tests/outside/a_test.ts",
  ];
  const { real, alone, groups } = planRun(
    paths.map((path) => ({ path, hasSnapshots: path.includes("shot") })),
  );
  assertEquals([real, alone], [["tests/outside/a_test.ts"], ["cli/shot_test.ts"]]);
  assertEquals([...groups.keys()], ["cli.1", "net.redis.1", "net.redis.2", "net.redis.3"]);
  assertEquals([...real, ...alone, ...[...groups.values()].flat()].sort(), paths.sort());
});
