/** Judges what one reader of many keys has seen of the bank. */

import type { Violation } from "../checkers/checkers.ts";
import { BANK, DEEDS, VAULT, VAULT_ACCOUNTS } from "./clerks.ts";

export const TORN = "a reader of many keys shows a part of a transaction";
export const STALE = "a reader of many keys lacks an acknowledged transaction";

/** What a reader has seen of the keys with a prefix. */
export interface Statement {
  readonly prefix: string;
  /** The existing keys. Absent if the reader has asked only for the accounts. */
  readonly keys?: readonly string[];
  /** Absent if the reader returns only names. */
  readonly values?: ReadonlyMap<string, number>;
}

/** The transactions that had been acknowledged when a read began. */
export interface EarlierCommits {
  /** The transfers of the tellers, who count them in the bank. */
  readonly transfers: number;
  readonly vaultTransfers: number;
  readonly renames: ReadonlyMap<string, number>;
}

export function judgeStatement(statement: Statement, acknowledged: EarlierCommits): Violation[] {
  return [...judgeDeeds(statement, acknowledged), ...judgeAccounts(statement, acknowledged)];
}

function* judgeDeeds({ prefix, keys }: Statement, { renames }: EarlierCommits): Generator<Violation> {
  if (keys === undefined) return;
  for (const deed of DEEDS.filter((deed) => deed.startsWith(prefix))) {
    const names = keys.filter((key) => key.startsWith(deed));
    if (names.length !== 1) yield { checker: TORN, detail: `${deed} has the names [${names.join(", ")}]` };
    else if (!(Number(names[0]!.slice(deed.length)) >= renames.get(deed)!)) {
      yield { checker: STALE, detail: `${names[0]} after ${renames.get(deed)} renames` };
    }
  }
}

function* judgeAccounts({ prefix, values }: Statement, acknowledged: EarlierCommits): Generator<Violation> {
  if (values === undefined) return;
  const sumOf = (start: string): number =>
    values.entries().reduce((sum, [key, value]) => key.startsWith(start) ? sum + value : sum, 0);
  for (const start of [`${BANK}account`, VAULT]) {
    if (sumOf(start) !== 0) yield { checker: TORN, detail: `the keys ${start}* add up to ${sumOf(start)}` };
  }
  const counters = [
    [`${BANK}count`, acknowledged.transfers],
    [VAULT_ACCOUNTS[1]!, acknowledged.vaultTransfers],
  ] as const;
  for (const [start, least] of counters) {
    if (!start.startsWith(prefix) || sumOf(start) >= least) continue;
    yield { checker: STALE, detail: `${start}* shows ${sumOf(start)} of ${least} transfers` };
  }
}
