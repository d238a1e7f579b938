/**
 * Runs `retry_model.ts` under many schedules, to check that retrying a write never loses, duplicates or revives a
 * value. Planted bugs show that the model detects violations.
 */

import { expectCaught, expectNone, RUNS } from "./expect.ts";
import { PRODUCT, type Product } from "./product.ts";
import { retryModel } from "./retry_model.ts";
import { search } from "./scheduler.ts";

const planted = (bug: Partial<Product>) => retryModel({ ...PRODUCT, ...bug });

Deno.test("re-sent writes: none is lost, no replaced value returns, and no write is two siblings", () => {
  expectNone(search(retryModel(PRODUCT), 3 * RUNS));
});

Deno.test("planted bug is caught: an attempt has no lease", () => {
  expectCaught(planted({ isLate: () => false }), "an acknowledged write is lost");
});

Deno.test("planted bug is caught: an update without a read quorum does not say sloppy", () => {
  expectCaught(planted({ saysSloppy: (_, isWriteSloppy) => isWriteSloppy }), "a replaced value returns");
});

Deno.test("planted bug is caught: a re-sent attempt has no retry marker", () => {
  const model = planted({
    createVersion: (held, write) => PRODUCT.createVersion(held, { ...write, attempt: 0 }),
  });
  expectCaught(model, "one write is two siblings");
});

Deno.test("planted bug is caught: the answer to an older attempt counts", () => {
  const model = planted({
    answerOf: (answers) => answers.find((answer) => answer === "ok") ?? answers.at(-1),
  });
  expectCaught(model, "an acknowledged write is lost", "a replaced value returns");
});

Deno.test("planted bug is caught: merge keeps its first object if both have as many clock entries", () => {
  const model = planted({ merge: (a, b) => a.vector.length === b.vector.length ? a : PRODUCT.merge(a, b) });
  expectCaught(model, "merge is no join");
});

Deno.test("planted bug is caught: a set is not marked as an overwrite", () => {
  const model = planted({
    createVersion: (held, write) => PRODUCT.createVersion(held, { ...write, afterMs: undefined }),
  });
  expectCaught(model, "a set that has lost is shown");
});
