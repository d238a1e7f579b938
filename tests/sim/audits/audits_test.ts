/** Shows that the audits meet transactions: without the readers' proofs, they find parts of them. */

import { WholePages } from "../../../actors/key_lister/whole_pages.ts";
import { Rereader } from "../../../actors/kv/rereader.ts";
import { GetOperation } from "../../../actors/coordinator/plain/get_operation.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { onStage } from "../../scenarios/helpers/stage.ts";
import { READER_NAMES, type ReaderName } from "../plans/audits.ts";
import { planOf } from "../plans/plan.ts";
import { REDIS_PORT } from "../redis_strings.ts";
import { Audits } from "./audits.ts";
import { TORN } from "./statement.ts";

/** Audits a healthy cluster, with one reader after the other. */
async function audit(names: readonly ReaderName[]): Promise<Audits> {
  const audits = new Audits({
    ...planOf(1, { kind: "transactions" }),
    quorum: { n: 3, r: 2, w: 2 },
    audits: names.map((name) => ({ atMs: 0, readers: [name] })),
  });
  await onStage(
    { node: { resp: { port: REDIS_PORT } } },
    ({ cluster }) =>
      audits.run({ cluster, connect: () => cluster.connect(), addresses: () => cluster.addresses }),
  );
  return audits;
}

Deno.test("on a healthy cluster, every reader is judged, and passes", async () => {
  const { counts, violations } = await audit(READER_NAMES);
  assertEquals(violations, []);
  for (const name of READER_NAMES) assert(counts[`judged ${name}`] > 0, name);
});

for (const name of ["list", "getMany", "KEYS", "JSON export", "Redis export"] as const) {
  Deno.test(`planted bug is caught: ${name} reads each key only once`, async () => {
    using _ = replacementScope();
    replaceMethod(WholePages.prototype, "prove", () => () => Promise.resolve("whole"));
    replaceMethod(Rereader.prototype, "finish", () => () => Promise.resolve("whole"));
    replaceMethod(GetOperation.prototype, "withBallot", () => (outcome) => outcome);
    const { violations } = await audit(Array(name === "getMany" ? 12 : 4).fill(name));
    assert(violations.some(({ checker }) => checker === TORN));
  });
}
