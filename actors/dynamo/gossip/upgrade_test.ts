import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { findMissing, nextStage, STAGE, type UpgradeEvidence } from "./upgrade.ts";

const { upgraded, marked, closed, complete } = STAGE;
const EPOCH = 5;

type Other = Omit<UpgradeEvidence["others"][number], "node">;

const SILENT: Other = { report: undefined, isConnected: true };
const at = (stage: number, epoch = EPOCH): Other => ({ report: { stage, epoch }, isConnected: true });
const down = (other: Other): Other => ({ ...other, isConnected: false });

function evidenceOf(stage: number, others: readonly Other[], isWanted = false): UpgradeEvidence {
  return { stage, epoch: EPOCH, isWanted, others: others.map((other, i) => ({ ...other, node: "bc"[i]! })) };
}

const CASES: readonly [title: string, own: number, others: Other[], next: number, missing: string[]][] = [
  ["a member on 0.2.0 keeps the way back open", upgraded, [at(upgraded), SILENT], upgraded, ["c"]],
  ["a node marks its directory when all are upgraded", upgraded, [at(upgraded), at(upgraded)], marked, []],
  ["a member that has stopped without a mark does not count", upgraded, [down(at(upgraded))], upgraded, [
    "b",
  ]],
  ["a member that has stopped with its mark counts", marked, [down(at(marked))], closed, []],
  ["old peers are accepted until all have a mark", marked, [at(marked), at(upgraded)], marked, ["c"]],
  ["a member that was rolled back is missing", marked, [at(marked), SILENT], marked, ["c"]],
  ["transactions wait until all refuse old peers", closed, [at(closed), at(marked)], closed, ["c"]],
  ["transactions begin when all refuse old peers", closed, [at(closed), at(closed)], complete, []],
  ["a report from a newer ring does not count", closed, [at(closed, EPOCH + 1)], closed, ["b"]],
  ["a report from an older ring counts", closed, [at(closed, EPOCH - 1)], complete, []],
  ["one member that is ahead is enough to catch up", upgraded, [at(complete), down(SILENT)], complete, ["c"]],
  ["a complete upgrade needs nobody", complete, [down(SILENT), down(SILENT)], complete, []],
];

for (const [title, own, others, next, missing] of CASES) {
  Deno.test(`upgrade: ${title}`, () => {
    const evidence = evidenceOf(own, others);
    assertEquals([nextStage(evidence), findMissing(evidence)], [next, missing]);
  });
}

Deno.test("upgrade: a node that is alone completes it only for a transaction, and no other node does so", () => {
  assertEquals(nextStage(evidenceOf(upgraded, [])), upgraded);
  assertEquals(nextStage(evidenceOf(upgraded, [], true)), complete);
  assertEquals(nextStage(evidenceOf(upgraded, [SILENT], true)), upgraded);
});
