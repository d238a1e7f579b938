/** Checks that every fault has a line in `FAULTS.md`, and at least one test. */

import { assert, assertEquals, assertMatch } from "../storage/util/testing/assert.ts";
import { allRows, ANCESTORS, listed, rowsOf, untested } from "./faults_table.ts";

const LIST = Deno.readTextFileSync(new URL("FAULTS.md", import.meta.url));

Deno.test("every fault has a test, and FAULTS.md has one line for each fault", () => {
  const rows = allRows();
  assertEquals(untested(rows), []);
  const numbers = [...LIST.matchAll(/^(\d+)\. .+: .+\.$/gm)].map(([, fault]) => Number(fault));
  assertEquals(numbers, [...new Set(rows.map(({ fault }) => fault))]);
});

Deno.test("planted bug is caught: a fault that FAULTS.md lists has no test", () => {
  const without = allRows().filter(({ fault }) => fault !== 61);
  assertEquals(untested(without), [61]);
  assertMatch(listed(without), /^fault 1\n {2}FAULTS 1: .*\n {4}net\/[^]*\nfault 61 has no test\n$/);
});

Deno.test("faults table: a test is listed under every fault in its title", () => {
  const name = "FAULTS 41, 56: damaged or forged; 57: or old";
  const source = `Deno.test("${name}", () => {}); const other = "12: 3 of them"; // 7: none\n`;
  assertEquals(
    rowsOf("a_test.ts", source),
    [41, 56, 57].map((fault) => ({ fault, name, path: "a_test.ts" })),
  );
  assertEquals(rowsOf("storage/testing/checks.ts", source).map(({ fault }) => fault), [41, 56, 57, 12]);
});

Deno.test("FAULTS.md lists the known bugs of similar databases, and each of them has a test", () => {
  for (const [bug, test, path] of ANCESTORS) {
    assert(LIST.includes(bug), `FAULTS.md lacks ${bug}`);
    const source = Deno.readTextFileSync(new URL(`../${path}`, import.meta.url));
    assert(source.includes(`"${test}"`), `${path} lacks ${test}`);
  }
});
