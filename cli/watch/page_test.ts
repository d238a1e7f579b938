import fc from "fast-check";
import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { paint, width } from "../common/paint.ts";
import { OVERVIEW } from "../testing/states.ts";
import type { ClusterSnapshot } from "./observer.ts";
import { drawPage, formatStatusLine, type Page } from "./page.ts";

const HELP = [
  { purpose: "start it again, and then check it with", command: "denamo health --host 10.0.0.7 -p 3001" },
  {
    purpose: "if it will not come back, remove it",
    command: "denamo force-remove 10.0.0.7:3001 --host 10.0.0.1 -p 3001",
  },
];

/** A cluster of this size. Its seventh member is down, if it has so many. */
function pageOf(count: number, isChanging = false): Page {
  const [own] = OVERVIEW.members;
  const members: ClusterSnapshot["members"] = Array.from({ length: count }, (_, index) => ({
    ...own!,
    id: String(index).padStart(32, "0"),
    address: `10.0.0.${index + 1}:3001`,
    zone: "west",
    owns: 8,
    liveness: index === 6 ? "down" : "alive",
    ...index === 6
      ? { summary: null, rates: null }
      : { rates: { reads: 1_000, writes: 0.25, failures: 0, repairs: 0, cpu: 0.5 } },
  }));
  const problem = {
    ...{ code: "member-down", severity: "degraded", forMs: 9_000, by: ["10.0.0.1:3001"] } as const,
    ...{ member: "10.0.0.7:3001", message: "10.0.0.7:3001 is down", help: HELP },
  };
  const change = {
    ...{ since: 3, joining: "4".repeat(32), leaving: null, isGone: false, copying: 182, settling: 10 },
    ...{ bytesLeft: 70_000_000, away: [], hintsLeft: null, flows: [] },
  };
  const look: ClusterSnapshot = {
    ...OVERVIEW,
    asked: "10.0.0.1:3001",
    members,
    severity: count < 7 ? "healthy" : "degraded",
    problems: count < 7 ? [] : [problem],
    change: isChanging ? change : null,
    movesLeftMs: 12_000,
    news: [],
    sample: { ...OVERVIEW.sample, reads: 1_000 * count, writes: 0.25 * count, hints: 2 * count },
  };
  return { look, history: { samples: [look.sample], news: [] }, silentMs: 0, skipped: 0 };
}

const plain = paint(false);

Deno.test("denamo watch: the page about three healthy nodes fits into a terminal of 80 by 24 characters", async (test) => {
  const { lines } = drawPage(pageOf(3), { columns: 80, rows: 24 }, plain);
  await test.assertSnapshot(lines.map((line) => line.trimEnd()).join("\n"));
});

Deno.test("denamo watch: in a large cluster, the table shows members that are down first, and the arrow keys scroll it", () => {
  const page = pageOf(100, true);
  const something = { atMs: 0, kind: "member", isGood: null, text: "something" } as const;
  page.history.news.push(something);
  const { lines } = drawPage(page, { columns: 80, rows: 24 }, plain);
  const shown = lines.join("\n");
  const table = lines.filter((line) => /^(● alive|○ down) /.test(line));
  assertMatch(table[0]!, /^○ down +10\.0\.0\.7:3001/);
  assertMatch(shown, new RegExp(`↑ ↓ show the other ${100 - table.length} members`));
  assertMatch(shown, /44444444 joins: 182 partitions to copy, about 66\.8 MiB,.*\n.*about 12\.0 s left/);
  assertMatch(shown, /something/);
  assertMatch(shown, /force-remove 10\.0\.0\.7:3001 --host 10\.0\.0\.1( \\\n *| )-p 3001/);
  const end = drawPage({ ...page, skipped: 1_000 }, { columns: 80, rows: 24 }, plain);
  assertEquals(end.skipped, 100 - table.length);
  assert(end.lines.some((line) => line.includes("10.0.0.100:3001")));
});

Deno.test("denamo watch: the page is never larger than the terminal, and colours do not change its text", () => {
  const size = fc.record({
    columns: fc.integer({ min: 10, max: 200 }),
    rows: fc.integer({ min: 5, max: 80 }),
  });
  const event = fc.record({ atMs: fc.nat(), text: fc.string({ maxLength: 200 }) });
  const events = fc.array(event.map((one) => ({ ...one, kind: "member", isGood: null }) as const));
  fc.assert(
    fc.property(size, fc.nat(120), fc.boolean(), events, (size, count, isChanging, events) => {
      const page = pageOf(count + 1, isChanging);
      page.history.news.push(...events);
      const { lines } = drawPage(page, size, plain);
      assertEquals(lines.length, size.rows);
      assert(lines.every((line) => width(line) <= size.columns));
      // deno-lint-ignore no-control-regex
      const bare = drawPage(page, size, paint(true)).lines.map((line) => line.replace(/\x1b\[\d+m/g, ""));
      assertEquals(bare, lines);
    }),
    { numRuns: 50 },
  );
});

Deno.test("denamo watch: if the output is not a terminal, one line describes the state of the cluster", () => {
  assertEquals(
    formatStatusLine(pageOf(3).look),
    "healthy: 3 of 3 alive, 3,000 reads/s, 0.8 writes/s, 0 failures/s, p99 2.5 ms, 6 hints",
  );
});
