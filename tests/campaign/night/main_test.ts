/** Tests of the command line of the campaigns. */

import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { naiveEngine } from "../../../storage/testing/naive_engine.ts";
import { rangesOf } from "../flip_campaign.ts";
import { main } from "../main.ts";
import { historyCampaign } from "../history_campaign.ts";
import { maxCalls } from "../strace.ts";

async function run(line: string) {
  const world = new CliWorld();
  const code = await main(line.split(" "), world);
  return { code, out: world.stdout, err: world.stderr };
}

Deno.test("campaign: a wrong command line is explained, with exit code 2", async () => {
  for (
    const [line, why] of [
      ["--kills 5", /say which: kill, flip, histories, sets, absence, grow/],
      ["burn", /say which: kill, flip, histories, sets, absence, grow/],
      ["kill flip", /say which: kill, flip, histories, sets, absence, grow/],
      ["kill --engine paper", /--engine: expected one of "memory", "bitcask", "lsm", "node", not "paper"/],
      ["upgrade", /upgrade needs --from COMMIT/],
      ["grow --from 3", /no other campaign takes it/],
      ["flip --bits 0", /--bits: expected an integer from 1 to/],
    ] as const
  ) {
    const { code, err } = await run(line);
    assertEquals(code, 2, line);
    assertMatch(err, why);
  }
});

Deno.test("campaign: --help lists the campaigns and the flags", async () => {
  const { code, out } = await run("--help");
  assertEquals(code, 0);
  assertMatch(out, /deno task campaign kill .*\n.* flip .*\n.* histories [^]*--kills[^]*--bits/);
});

Deno.test("campaign flip: prints a table of how flipped bits were detected, and exits with 0 if none was missed", async () => {
  const { code, out } = await run("flip --engine node --bits 1024 --workers 1");
  assertMatch(out, /^file +flips +refused +open +cut tail +read +verify +log +unnoticed +wrong\n/);
  assertMatch(out, /\nnode: journal +1024 /);
  assertMatch(out, /\nall is well, in /);
  assertEquals(code, 0);
});

Deno.test("the command `campaign histories` runs random tests of a storage engine, and prints how many passed or a minimal failing sequence of steps", async () => {
  const { code, out } = await run("histories --engine memory --histories 5");
  assertMatch(out, /^memory: 5 histories from seed 1 ended well\nall is well, in /);
  assertEquals(code, 0);
  const subject = naiveEngine("forgets to write removals");
  const problem = await historyCampaign({ subject, histories: 300, seed: 1 });
  assertMatch(
    problem!,
    /^naive \(forgets .*\), seed 1, in world 0:\n {2}{"kind":"write".*}\n {2}{.*}\n.* shows /,
  );
});

Deno.test("rangesOf: a list of byte positions is printed as ranges, for example 3 to 5", () => {
  assertEquals(rangesOf([]), "");
  assertEquals(rangesOf([9, 3, 4, 5, 12, 11]), "3 to 5, 9, 11 to 12");
});

Deno.test("strace: system calls are counted for each thread; rename and renameat2 count as the same call", () => {
  const trace = [
    '10 renameat2(AT_FDCWD, "a", AT_FDCWD, "b", 0) = 0',
    '10 rename("a", "b") = 0',
    "11 fdatasync(3 <unfinished ...>",
    "10 fdatasync(4)                 = 0",
    "11 <... fdatasync resumed>)     = 0",
    "11 fdatasync(3)                 = 0",
    "12 openat(AT_FDCWD) = 3",
    "+++ exited with 0 +++",
  ].join("\n");
  assertEquals([...maxCalls(trace)], [["rename", 2], ["fdatasync", 2]]);
});
