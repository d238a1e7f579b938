import type { TopReport } from "../../actors/messages/top_protocol.ts";
import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { width } from "../common/paint.ts";
import { run } from "../run.ts";
import { CliWorld } from "../testing/world.ts";

const rows = Array.from(
  { length: 20 },
  (_, at) => ({
    name: `${"long:".repeat(30)}${at}`,
    callsPerS: 20_000 - at,
    bytesPerS: 2 ** at,
    failedPerS: at,
  }),
);
const top: TopReport = {
  members: 3,
  silent: ["node3:3001"],
  total: { callsPerS: 500_000, bytesPerS: 2 ** 21, failedPerS: 200 },
  ...{ keys: rows, tags: rows, users: rows },
  slowest: rows.map(({ name }, at) => ({
    ...{ member: "node1:3001", command: "GET", key: name, ageMs: 9_000, durationMs: 900 - at },
    cause: at === 19 ? "blocking" : "waiting",
  })),
};

Deno.test("top: in a pipe it prints one sample with whole names, and with --json it prints JSON", async () => {
  const [piped, json] = [
    new CliWorld({ admin: { top } }),
    new CliWorld({ admin: { top }, interactive: true }),
  ];
  assertEquals([await run(["top"], piped), await run(["top", "--json"], json)], [0, 0]);
  assert(rows.every(({ name }) => piped.stdout.includes(`  ${name}\n`)));
  assertEquals(JSON.parse(json.stdout), top);
});

Deno.test("top: it refreshes within 80 by 24, with the leaders by calls and bytes and each cause of slowness", async () => {
  const world = new CliWorld({ admin: { top }, interactive: true });
  const screens: string[] = [];
  world.out = (text) => void (world.abandoned = screens.push(text) === 3);
  await run(["top"], world);
  assertEquals(world.asked.length, 2);
  const lines = screens[2]!.split("\n");
  assert(lines.length <= 24 && lines.every((line) => width(line) <= 80));
  assertMatch(screens[2]!, /No answer from node3:3001.*long:0\n.*long:19\n.*blocking/s);
});
