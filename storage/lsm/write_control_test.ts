import { assertEquals } from "../util/testing/assert.ts";
import { DEFAULTS } from "./options.ts";
import { backlogOf, pressureOf } from "./write_control.ts";

Deno.test("write control: the pressure is 1 when four memtables wait, or when writes are two ahead of compaction", () => {
  const { memtableBytes } = DEFAULTS;
  const ofMemtables = (waiting: number, ahead: number) =>
    pressureOf(waiting * memtableBytes, ahead * memtableBytes, DEFAULTS);
  assertEquals([0, 1, 2.5, 4].map((waiting) => ofMemtables(waiting, 0)), [0, 0, 0.5, 1]);
  assertEquals([0, 2, 4].map((ahead) => ofMemtables(2.5, ahead)), [0.5, 1, 2]);
});

Deno.test("write control: the hard limit holds for the backlog in memory, and for the one in level 0", () => {
  const settings = { ...DEFAULTS, level0Tables: 2, level0MaxTables: 3, memtableBytes: 1, waitingBytes: 2 };
  assertEquals(backlogOf(2, 0, settings), 1);
  assertEquals(backlogOf(0, 3, settings), 1);
  assertEquals(backlogOf(1, 2, settings), 0);
});
