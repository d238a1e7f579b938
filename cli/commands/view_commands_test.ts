import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import type { Explanation } from "../../actors/messages/explain_answer.ts";
import type { RingView } from "../../actors/messages/operator_protocol.ts";
import { paint, width } from "../common/paint.ts";
import { run } from "../run.ts";
import { MEMBERS as members, STATE, STATUS, WELL } from "../testing/states.ts";
import { CliWorld } from "../testing/world.ts";
import { showStatus } from "./status.ts";
import { showClusterState, showExplanation, showRing } from "./view_commands.ts";

const plain = paint(false);
const RING: RingView = {
  epoch: 3,
  checksum: 7,
  members,
  owners: Array.from({ length: 128 }, (_, partition) => [partition % 3, (partition + 1) % 3]),
};

const EXPLANATION: Explanation = {
  partition: 17,
  epoch: 3,
  replicas: members.map(({ id, address }, index) => ({
    node: id,
    address,
    liveness: index === 2 ? "down" : "alive",
    answer: index === 2 ? "silent" : "found",
    version: index === 2 ? [] : ["aaaaaaaa:2"],
    siblings: index === 2 ? [] : [{ dot: "aaaaaaaa:2", sizeBytes: 2048, tombstone: index === 1 }],
  })),
};

Deno.test("cluster-state: it shows whether the cluster is healthy, the values of N, R and W, and a table of the members", () => {
  assertEquals(
    showClusterState({ ...STATE, verdict: WELL }, plain),
    `● healthy

shop  1 of 3 alive  N 3 R 2 W 2  ring epoch 3

           node      address         zone     partitions  incarnation  last heard
● alive    11111111  127.0.0.1:3001  default         256            0
◐ suspect  22222222  127.0.0.1:3002  default         256            1  800 ms
○ down     33333333  127.0.0.1:3003  default         256            2  1 min
`,
  );
});

Deno.test("ring: it shows the first owner of each partition, and the share of each member", () => {
  const lines = showRing(RING, plain, 80).split("\n");
  assertEquals(lines[2], `  0 ${"ABC".repeat(22).slice(0, 64)}`);
  assertEquals(lines[3], ` 64 ${"BCA".repeat(22).slice(0, 64)}`);
  const words = lines.at(-2)!.split(/ +/);
  assertEquals(words.slice(0, 7), ["C", "33333333", "127.0.0.1:3003", "default", "1", "42", "85"]);
  assertMatch(words[7]!, /^█{15,16}/);
  assert(showRing(RING, plain, 60).split("\n").every((line) => width(line) <= 84));
});

Deno.test("explain: it lists the answers of the replicas in the order of the preference list", () => {
  const lines = showExplanation("a b", EXPLANATION, plain).split("\n");
  assertEquals(lines[0], `"a b"  partition 17  ring epoch 3`);
  const cells = lines.map((line) => line.split(/ {2,}/));
  assertEquals(cells[3]!.slice(3), ["● alive", "found", "aaaaaaaa:2", "aaaaaaaa:2 2.0 KiB"]);
  assertEquals(cells[4]!.at(-1), "aaaaaaaa:2 tombstone");
  assertEquals(cells[5]!.slice(3), ["○ down", "silent"]);
});

Deno.test("explain: the answer `incomplete` is shown as incomplete", () => {
  const replicas = EXPLANATION.replicas.map((replica) => ({ ...replica, answer: "incomplete" as const }));
  assertEquals(showExplanation("a", { ...EXPLANATION, replicas }, plain).match(/ incomplete\b/g)?.length, 3);
});

Deno.test("status: it shows the state of the node, and everything that may need attention", () => {
  const shown = showStatus(STATUS, plain);
  for (
    const part of [
      ...[
        "● healthy",
        "2 of 3 alive",
        "data in /data/3001",
        "up 1 h 1 min",
        "2 timeout",
        "memory, 5 keys",
        "poisoned",
        "1 alarm",
      ],
      ...[
        "255 of 256 partitions compared with all other owners, all in the last 1 min",
        "5 keys repaired",
        "2 wrong hash trees",
      ],
      "hints       2 held, 2.0 KiB (33333333 2, 2.0 KiB), 3 taken, 1 delivered",
      "disk        100 B in 1 file, 40 B dead, 60 B to be rewritten, 3.3 writes per sync",
      "free space  900 B of 1000 B",
    ]
  ) assert(shown.includes(part), part);
  assertEquals(shown.trimEnd().split("\n").at(-1)!.split(/ +/), ["coordinator", "12345", "0", "0", "1"]);
});

Deno.test("status: it says when tombstones are collected, unless the collection waits for a member", () => {
  const collection = { ...STATUS.collection, says: "", waitedFor: [] };
  assert(showStatus({ ...STATUS, collection }, plain).includes("round 5; collection takes about 5 min"));
  assert(showStatus(STATUS, plain).includes("round 5, waiting for 33333333\n"));
});

Deno.test("commands print tables on a terminal, and otherwise JSON; colours do not change the columns", async () => {
  const admin = { status: STATUS, clusterState: STATE, health: WELL, ring: RING, explain: EXPLANATION };
  const state = { ...STATE, verdict: WELL };
  const json = { "status": STATUS, "cluster-state": state, "ring": RING, "explain": EXPLANATION };
  for (const [command, value] of Object.entries(json)) {
    const line = command === "explain" ? [command, "-k", "a"] : [command];
    for (const [interactive, more] of [[false, []], [true, ["--json"]]] as const) {
      const world = new CliWorld({ interactive, admin });
      assertEquals(await run([...line, ...more], world), 0);
      assertEquals(JSON.parse(world.stdout), value);
    }
    const world = new CliWorld({ interactive: true, admin });
    assertEquals(await run(line, world), 0);
    assert(!world.stdout.startsWith("{") && world.stdout.includes("epoch 3"));
  }
  const shown = (isColoured: boolean) => showClusterState({ ...STATE, verdict: WELL }, paint(isColoured));
  const [coloured, bare] = [shown(true), shown(false)];
  assert(coloured.includes("\x1b[32m"));
  assertEquals(coloured.split("\n").map(width), bare.split("\n").map(width));
});
