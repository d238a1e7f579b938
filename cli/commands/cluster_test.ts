import { assertEquals } from "../../storage/util/testing/assert.ts";
import { paint } from "../common/paint.ts";
import { CliWorld } from "../testing/world.ts";
import { memoryNote, welcome } from "./cluster.ts";

Deno.test("cluster: the nodes are listed by their letters, also if the third one joined before the second", () => {
  const letters = new Map([["host:1", "A"], ["host:2", "C"], ["host:3", "B"]]);
  const nodes = [...letters.keys()]
    .map((address, pid) => ({ name: address, address, pid, directory: "data", isRunning: true }));
  const text = welcome(nodes, letters, [4, 5, 6], [7, 8, 9], "data", false, paint(false));
  assertEquals(text.match(/\w {2}host:\d/g)?.slice(), ["A  host:1", "B  host:3", "C  host:2"]);
});

Deno.test("cluster: it warns if its nodes together exceed the memory of the machine", async () => {
  const cases = [
    [3, 959, {}, "3 × 320 MiB exceed the 959 MiB"],
    [3, 960, {}, null],
    [20, 6_000, {}, "20 × 320 MiB exceed the 6000 MiB"],
    [20, 24_000, {}, null],
    [3, 2_999, { DENAMO_MEMORY: "1000" }, "3 × 1000 MiB exceed the 2999 MiB"],
    [3, 3_000, { DENAMO_MEMORY: "1000" }, null],
  ] as const;
  for (const [nodes, machineMiB, variables, expected] of cases) {
    const note = await memoryNote(nodes, new CliWorld({ variables }).terminal, machineMiB * 2 ** 20);
    assertEquals(note?.split(" of this")[0] ?? null, expected);
  }
});
