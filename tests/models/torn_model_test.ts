/**
 * Runs `torn_model.ts` under many schedules, to check when a replica whose log was cut short by a power failure may
 * serve reads again. Planted bugs show that the model detects violations.
 */

import { expectCaught, expectNone, RUNS } from "./expect.ts";
import { search } from "./scheduler.ts";
import { TORN_RULES, tornModel } from "./torn_model.ts";

const { mayCountTorn, trustInStore } = TORN_RULES;
const planted = (bug: Partial<typeof TORN_RULES>) => tornModel({ ...TORN_RULES, ...bug });

Deno.test("torn tails: a majority serves, and hides a damaged record only while its other copies are away", () => {
  expectNone(search(tornModel(TORN_RULES), RUNS));
});

Deno.test("planted bug is caught: a torn copy waits for all owners", () => {
  expectCaught(planted({ mayCountTorn: () => false }), "a majority does not serve");
});

Deno.test("planted bug is caught: a torn copy leaves out an owner that it reaches", () => {
  const model = planted({ mayCountTorn: (outcome) => mayCountTorn({ ...outcome, reachable: [] }) });
  expectCaught(model, "a copy hides a record that it could have fetched");
});

Deno.test("planted bug is caught: a torn copy needs no majority", () => {
  const model = planted({ mayCountTorn: (outcome) => mayCountTorn({ ...outcome, owners: outcome.merged }) });
  expectCaught(model, "a copy counts in a minority");
});

Deno.test("planted bug is caught: a restart ends the duty to compare", () => {
  const model = planted({
    trustInStore: (before, store) => trustInStore({ ...before, missing: "nothing" }, store),
  });
  expectCaught(model, "a lost record is never fetched");
});

Deno.test("planted bug is caught: after a restart, a corrupt copy is taken for a torn one", () => {
  const model = planted({
    trustInStore: (before, store) => trustInStore({ ...before, missing: "last" }, store),
  });
  expectCaught(model, "a corrupt copy counts");
});
