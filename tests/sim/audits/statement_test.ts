import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { BANK, DEEDS, VAULT, VAULT_ACCOUNTS } from "./clerks.ts";
import { judgeStatement, STALE, TORN } from "./statement.ts";

const [LEFT, RIGHT] = VAULT_ACCOUNTS as [string, string];
const DEED = DEEDS[0]!;
const ACKNOWLEDGED = { transfers: 2, vaultTransfers: 2, renames: new Map(DEEDS.map((deed) => [deed, 2])) };
const WHOLE = {
  ...Object.fromEntries(DEEDS.map((deed) => [`${deed}2`, 0])),
  "bank/account0": -5,
  "bank/account1": 5,
  "bank/count0": 2,
  [LEFT]: -2,
  [RIGHT]: 2,
};

/** Judges a whole bank with these changes. Null removes a key. */
function judge(changes: Record<string, number | null>, prefix = BANK): string[] {
  const entries = Object.entries({ ...WHOLE, ...changes });
  const values = new Map(
    entries.flatMap(([key, value]) => value !== null && key.startsWith(prefix) ? [[key, value]] : []),
  );
  return judgeStatement({ prefix, keys: [...values.keys()], values }, ACKNOWLEDGED).map(({ checker }) =>
    checker
  );
}

Deno.test("a statement passes if it is whole, also with later transactions, and with the vault alone", () => {
  assertEquals(judge({}), []);
  assertEquals(judge({ [`${DEED}2`]: null, [`${DEED}10`]: 0, [LEFT]: -3, [RIGHT]: 3 }), []);
  assertEquals(judge({}, VAULT), []);
});

Deno.test("a statement is torn by half a transfer, and by a deed with no name or two", () => {
  for (const half of [{ "bank/account0": -6 }, { [RIGHT]: 3 }, { [`${DEED}2`]: null }, { [`${DEED}3`]: 0 }]) {
    assertEquals(judge(half), [TORN]);
  }
});

Deno.test("a statement is stale without an acknowledged transfer or rename", () => {
  const older = [{ "bank/count0": 1 }, { [LEFT]: -1, [RIGHT]: 1 }, { [`${DEED}2`]: null, [`${DEED}1`]: 0 }];
  for (const changes of older) assertEquals(judge(changes), [STALE]);
});
