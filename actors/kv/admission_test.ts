import { assertEquals } from "../../storage/util/testing/assert.ts";
import { BURST_MS } from "../calls/timeouts.ts";
import { fake } from "../runtime/testing/fake.ts";
import { Admission, type PermitWaiter } from "./admission.ts";
import { AdmissionLimit } from "./admission_limit.ts";

/** An admission with a limit of two calls. The first letter of a call's name is its client. */
function created(lagMs = Infinity) {
  const { clock } = fake();
  const admission = new Admission(clock, new AdmissionLimit(() => 0, 2, () => lagMs));
  const waiters = new Map<string, PermitWaiter>(), begun: string[] = [];
  /** Returns the calls that have begun since it was last called. */
  const takeBegun = () => begun.splice(0).join(" ");
  const enter = (names: string) => {
    for (const name of names.split(" ")) {
      const waiter = { client: name[0], permitRound: -1, admittedAt: 0 };
      waiters.set(name, waiter);
      if (admission.tryEnter(waiter, clock.now())) begun.push(name);
      else admission.wait(waiter, () => begun.push(name));
    }
    return takeBegun();
  };
  const leave = (name: string) => (admission.leave(waiters.get(name)!, true, clock.now()), takeBegun());
  const advance = async (ms: number) => (await clock.advance(ms), takeBegun());
  return { admission, enter, leave, advance };
}

Deno.test("admission: calls beyond the limit begin in order, and a call that gives up never begins", () => {
  const { admission, enter, leave } = created();
  assertEquals([enter("a1 a2 a3 a4 a5"), admission.waiting], ["a1 a2", 3]);
  assertEquals(["a3", "a1", "a1", "a2", "a4"].map(leave), ["", "a4", "", "a5", ""]);
  assertEquals(admission.waiting, 0);
});

Deno.test("admission: a few calls of another client pass a flood, and then the two clients alternate", () => {
  const { enter, leave } = created();
  enter("a1 a2 a3 a4 a5");
  const ahead = "b1 b2 b3 b4 b5 b6 b7 b8";
  assertEquals(enter(ahead + " b9 b10"), ahead);
  assertEquals(ahead.split(" ").map(leave).join(""), "");
  assertEquals(["a1", "a2", "a3", "b9", "a4"].map(leave), ["a3", "b9", "a4", "b10", "a5"]);
});

Deno.test("admission: clients that pass the queue do not starve a client that waits in it", () => {
  const { enter, leave } = created();
  assertEquals(enter("a1 b1 c1 d1"), "a1 b1 d1");
  assertEquals(leave("a1"), "c1");
});

Deno.test("admission: the permits of calls that hang lapse, and are not given back twice", async () => {
  const { enter, leave, advance } = created();
  enter("a1 a2 a3 a4 a5 b1");
  assertEquals([await advance(1_900), await advance(700)], ["", "a3 a4"]);
  assertEquals(["a1", "b1", "a3"].map(leave), ["", "", "a5"]);
});

Deno.test("admission: permits lapse sooner if a fast call shows that there is no queue", async () => {
  const { enter, leave, advance } = created();
  enter("a1 a2 a3");
  assertEquals([await advance(800), enter("b1"), leave("b1")], ["", "b1", "a3"]);
});

Deno.test("admission: a node sheds load only while a queue lasts", async () => {
  const { admission, enter, leave, advance } = created();
  const state = () => [admission.isSaturated, admission.isShedding];
  for (let at = 0; at < 30; at++) {
    enter([0, 1, 2, 3].map((more) => "a" + (4 * at + more)).join(" "));
    await advance(100);
    leave("a" + at);
    if (at === 3) assertEquals(state(), [true, false]);
  }
  assertEquals(state(), [true, true]);
  for (let at = 30; at < 120; at++) leave("a" + at);
  await advance(BURST_MS);
  assertEquals(state(), [false, false]);
});

Deno.test("admission: slow calls raise the limit in steps, and only while probes meet no queue", async () => {
  const { clock } = fake();
  let queueMs = 50;
  const admission = new Admission(clock, new AdmissionLimit(() => 0, Infinity, () => queueMs));
  for (let count = 0; count < 1_000; count++) {
    const waiter = { client: "a", permitRound: -1, admittedAt: 0 };
    if (!admission.tryEnter(waiter, clock.now())) admission.wait(waiter, () => {});
  }
  const after = async (
    ms: number,
  ) => (await clock.advance(ms), [admission.maxInFlight, admission.hasHeadroom()]);
  assertEquals(await after(500), [32, false]);
  queueMs = 0;
  assertEquals([await after(50), await after(50)], [[64, true], [96, true]]);
  queueMs = 50;
  assertEquals(await after(500), [32, false]);
});

Deno.test("admission: short queues that keep returning are an overload only if the CPU is busy", async () => {
  for (const [lagMs, isShedding] of [[0, false], [20, true]] as const) {
    const { admission, enter, leave, advance } = created(lagMs);
    for (let round = 0; round < 30; round++) {
      enter("a1 a2 a3");
      ["a1", "a2", "a3"].forEach(leave);
      await advance(100);
    }
    assertEquals(admission.isShedding, isShedding);
  }
});
