/**
 * The leadership transfer after a new ring. `tests/scenarios/membership/grow_and_shrink_test.ts` shows it in whole
 * clusters.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { LeaderFailure } from "../../dynamo/atomic/leader.ts";
import { LEADERSHIP_TRANSFER_MS } from "../../calls/timeouts.ts";
import { leaderStage } from "../testing/leader_stage.ts";
import { OWNERS, RING } from "../testing/operation_stage.ts";

const [A, B, C] = OWNERS;
const epoch = RING.epoch + 1;
/** The next ring, in which C leads in place of A. */
const ring = { ...RING, epoch, owners: RING.owners.map((owners) => owners.toReversed()) };

Deno.test("leadership transfer: a new leader waits for its ring, asks each member once, and gives up on silent ones", async () => {
  const { apply, ref, events, answers, clock, system } = await leaderStage(C);
  void apply(1, { epoch }), void apply(2, { epoch, key: Uint8Array.of(2) });
  await clock.advance(100);
  assertEquals(events, []);
  ref.tell("ring", { ring });
  await clock.advance(100);
  assertEquals(events, RING.members.filter(({ id }) => id !== C).map(({ id }) => `settle ${id.slice(0, 2)}`));
  await clock.advance(LEADERSHIP_TRANSFER_MS);
  assertEquals(answers, ["1", "1"]);
  await system.stop();
});

Deno.test("leadership transfer: a member answers when it has the ring, and its changes at a former owner have ended", async () => {
  const { change, ref, answers, clock, system } = await leaderStage(B);
  const withoutA = { ...ring, n: 2, owners: ring.owners.map((owners) => owners.slice(0, 2)) };
  void ref.ask("settle", { node: C, epoch }, { timeoutMs: 5_000 }).then(() => answers.push("settled"));
  await clock.advance(100);
  void change({ timeoutMs: 300 });
  await clock.advance(100);
  ref.tell("ring", { ring: withoutA });
  await clock.advance(700);
  assertEquals(answers, ["timeout, in doubt", "settled"]);
  await system.stop();
});

Deno.test("leadership transfer: if the old leader declines with a newer ring, the change goes to the leader of that ring", async () => {
  const declined: LeaderFailure = {
    ok: false,
    code: "unavailable",
    message: "",
    definite: true,
    declined: "newer-ring",
  };
  const { change, ref, events, clock, system } = await leaderStage(B, {
    apply: (node) => node === A ? declined : undefined,
  });
  void change();
  await clock.advance(100);
  ref.tell("ring", { ring });
  await clock.advance(100);
  assertEquals(events, ["to a1", "to c3"]);
  await system.stop();
});

Deno.test("leadership transfer: after a member's new distance, a new leader passes the news on before it takes a term", async () => {
  const { apply, ref, events, answers, clock, system } = await leaderStage(A);
  ref.tell("leaderPriority", { node: B, priority: { distanceMs: 90 } });
  void apply(1);
  await clock.advance(100);
  assertEquals([events.includes("announce well"), answers], [true, []]);
  await clock.advance(LEADERSHIP_TRANSFER_MS);
  assertEquals(answers, ["1"]);
  await system.stop();
});
