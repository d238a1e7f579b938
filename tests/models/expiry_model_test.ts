import { encodeContext } from "../../actors/dynamo/object/context.ts";
import { writeTimeOf } from "../../actors/dynamo/object/age.ts";
import { expectBroken, expectCaught, expectNone, RUNS } from "./expect.ts";
import { type ExpiryCommand, expiryModel, type ExpiryWorkload } from "./expiry_model.ts";
import { PRODUCT, type Product } from "./product.ts";
import { play, search } from "./scheduler.ts";

const CHANGES: ExpiryCommand[] = ["EXPIRE 1", "EXPIRE 3", "PERSIST"];
const OVERWRITES: ExpiryCommand[] = ["DEL", "SET", "SET EX 1", "SET EX 3"];
const ONE_VALUE: ExpiryWorkload = { first: ["SET EX 2", "SET"], later: CHANGES, hasOneLead: false };
const MANY_VALUES: ExpiryWorkload = { first: ["SET EX 2"], later: OVERWRITES, hasOneLead: false };
const COUNTER: ExpiryWorkload = {
  first: ["SET EX 2", "INCR"],
  later: [...CHANGES, "INCR", "INCR"],
  hasOneLead: true,
};
const STRINGS: ExpiryWorkload = {
  first: ["SET EX 2"],
  later: [...CHANGES, ...OVERWRITES],
  hasOneLead: false,
};
const ANYTHING: ExpiryWorkload = { ...COUNTER, later: [...COUNTER.later, ...OVERWRITES], hasOneLead: false };

const real = (workload: ExpiryWorkload) => expiryModel(PRODUCT, workload);
const planted = (bug: Partial<Product>, workload: ExpiryWorkload) =>
  expiryModel({ ...PRODUCT, ...bug }, workload);

Deno.test("a value lives until its latest acknowledged time; of concurrent changes, the longer counts", () => {
  expectNone(search(real(ONE_VALUE), RUNS));
});

Deno.test("values that expire, and are set and deleted concurrently, follow all rules", () => {
  expectNone(search(real(MANY_VALUES), RUNS));
});

Deno.test("a counter with one lead keeps all increments until its latest acknowledged time", () => {
  expectNone(search(real(COUNTER), RUNS));
});

Deno.test("changes of the time to live beside SET and DEL follow all rules", () => {
  expectNone(search(real(STRINGS), RUNS));
});

Deno.test("with counters, two leads and all commands, merge is a join and nothing counts twice", () => {
  expectNone(search(real(ANYTHING), RUNS));
});

// --- planted bugs ----------------------------------------------------------------------------------------------------

Deno.test("planted bug is caught: the expirer trusts its own copy", () => {
  const bug: Partial<Product> = {
    expirerContextOf: ({ key, vector }, _read, id) => encodeContext({ vector }, key, id),
  };
  for (const workload of [ONE_VALUE, COUNTER]) {
    expectCaught(planted(bug, workload), "the expirer deletes a live value");
  }
});

Deno.test("planted bug is caught: the tombstone of an expired value wins a tie of ages", () => {
  const shownValues: Product["shownValues"] = (policy, object, wallMs) => {
    const goneMs = Math.max(-1, ...object.siblings.filter((one) => one.tombstone).map(writeTimeOf));
    return { ...PRODUCT.shownValues(policy, object, wallMs), goneMs };
  };
  const youngest: Product["youngest"] = ({ values, goneMs = -1 }) =>
    PRODUCT.youngest({ values, goneMs: goneMs + 1 });
  expectCaught(planted({ shownValues, youngest }, ONE_VALUE), "the ports disagree");
});

Deno.test("planted bug is caught: of concurrent changes of the time to live, the shorter counts", () => {
  const shownValues: Product["shownValues"] = (policy, { vector, siblings }, wallMs) => {
    const soonestMs = Math.min(
      ...siblings.map((one) => one.tombstone ? Infinity : one.expiresMs ?? Infinity),
    );
    const soonest = siblings.filter((one) => (one.expiresMs ?? Infinity) === soonestMs);
    return PRODUCT.shownValues(policy, { vector, siblings: soonest }, wallMs);
  };
  expectCaught(planted({ shownValues }, ONE_VALUE), "a value is gone too early");
});

// --- single schedules ------------------------------------------------------------------------------------------------

/** Replicas x and y hold the value A, which expires after two seconds. */
const STORED = "A: begins SET EX 2; A: reads x; A: reads y; A: writes at x; A: replicates to y";
/** PERSIST and another command have both read A. */
const persistBeside = (command: ExpiryCommand) =>
  `${STORED}; B: begins PERSIST; B: reads x; B: reads y; C: begins ${command}; C: reads x; C: reads y`;

Deno.test("PERSIST beside DEL or SET leaves no old value, at whichever replica the two meet", () => {
  const forgetful: Product["createVersion"] = (held, write) => {
    const outcome = PRODUCT.createVersion(held, write);
    if (!outcome.ok) return outcome;
    const siblings = outcome.object.siblings.map(({ isOverwrite: _, ...rest }) => rest);
    return { ...outcome, object: { ...outcome.object, siblings } };
  };
  for (const [command, node] of [["DEL", "x"], ["DEL", "y"], ["SET EX 3", "x"], ["SET", "y"]] as const) {
    const schedule = `${persistBeside(command)}
      B: writes at x; C: writes at ${node}; B: replicates to z; C: replicates to z`;
    expectNone(play(real(STRINGS), 1, schedule));
    expectBroken(
      play(planted({ createVersion: forgetful }, STRINGS), 1, schedule),
      "the ports disagree",
      "a value outlives its DEL",
      "a value outlives its SET",
    );
  }
});

Deno.test("a change of the time to live keeps the age of its value, on a stale replica whose clock is behind", () => {
  const schedule = `
    A: begins SET EX 2; A: reads y; A: reads x; A: writes at z
    D: begins EXPIRE 3; D: reads z; D: reads y; B: begins EXPIRE 3; B: reads y; B: reads z
    B: writes at y; B: fetches for y from x; a late copy of A: reaches x; D: writes at x`;
  expectNone(play(real(STRINGS), 1780, schedule)); // with this seed, the clock of z is 1.6 seconds ahead
});

Deno.test("a counter stays readable if only its outlived tombstone has a tally", () => {
  const schedule = `${STORED}
    B: begins PERSIST; B: reads x; B: reads y; C: begins EXPIRE 3; C: reads x; C: reads y
    D: begins INCR; D: reads x; D: reads y; D: writes at x; D: replicates to y; time: passes; time: passes
    the expirer of x: finds its copy expired; the expirer of x: reads x; the expirer of x: reads y
    the expirer of x: writes a tombstone; B: writes at x; C: writes at x`;
  expectNone(play(real(ANYTHING), 1, schedule));
});

Deno.test("with two leads, an increment does not reset a counter that PERSIST has kept", () => {
  const schedule = `${persistBeside("INCR")}
    B: writes at y; B: replicates to z; time: passes; time: passes; C: writes at x`;
  expectNone(play(real(ANYTHING), 1, schedule));
});
