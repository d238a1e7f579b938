import { assertEquals } from "../util/testing/assert.ts";
import { DEFAULTS } from "./options.ts";
import { backlogOf } from "./write_control.ts";

Deno.test("write control: the hard limit holds for the backlog in memory, and for the one in level 0", () => {
  const settings = { ...DEFAULTS, level0Tables: 2, level0MaxTables: 3, memtableBytes: 1, waitingBytes: 2 };
  assertEquals(backlogOf(2, 0, settings), 1);
  assertEquals(backlogOf(0, 3, settings), 1);
  assertEquals(backlogOf(1, 2, settings), 0);
});
