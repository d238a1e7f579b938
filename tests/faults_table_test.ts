/**
 * Checks that the table of faults lists exactly the tests that are named after faults. Every fault needs at least
 * one test.
 */

import { assert, assertEquals, assertMatch } from "../actors/runtime/testing/assert.ts";
import { allRows, ANCESTORS, type FaultRow, listed, readTable, rowsOf, untested } from "./faults_table.ts";

const TABLE = new URL("FAULTS.md", import.meta.url);

/** The mistake in a table that should have the rows `wanted`. */
function problems(table: readonly FaultRow[], wanted: readonly FaultRow[]): string[] {
  const said = ({ fault, name, path }: FaultRow) => `${fault}: "${name}" in ${path}`;
  const [has, wants] = [new Set(table.map(said)), new Set(wanted.map(said))];
  const found = [
    ...wants.difference(has).values().map((row) => `the table lacks ${row}`),
    ...has.difference(wants).values().map((row) => `there is no ${row}`),
  ];
  return [...found, ...untested(wanted).map((fault) => `fault ${fault} has no test`)];
}

Deno.test("FAULTS.md is up to date; if it is not, run `deno task faults --write`", () => {
  assertEquals(problems(readTable(Deno.readTextFileSync(TABLE)), allRows()), []);
});

Deno.test("planted bug is caught: a fault has no test, or FAULTS.md omits a test, or FAULTS.md lists a test that does not exist", () => {
  const all = allRows();
  const without = all.filter(({ fault }) => fault !== 61);
  assertEquals(problems(without, without), ["fault 61 has no test"]);
  assertMatch(listed(without), /^fault 1\n {2}FAULTS 1: .*\n {4}net\/[^]*\nfault 61 has no test\n$/);
  const [first, ...rest] = all;
  const renamed = { ...first!, name: "1: nothing" };
  assertEquals(problems([renamed, ...rest], all).map((line) => line.slice(0, 14)), [
    "the table lack",
    "there is no 1:",
  ]);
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

Deno.test("FAULTS.md names a test for each known bug of similar databases, and each of these tests exists", () => {
  const table = Deno.readTextFileSync(TABLE);
  for (const [bug, test, path] of ANCESTORS) {
    assert(table.includes(bug) && table.includes(test), `the table lacks ${bug}`);
    const source = Deno.readTextFileSync(new URL(`../${path}`, import.meta.url));
    assert(source.includes(`"${test}"`), `${path} lacks ${test}`);
  }
});
