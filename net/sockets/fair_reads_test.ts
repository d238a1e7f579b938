import { assertEquals } from "../../storage/util/testing/assert.ts";
import { fake } from "../../actors/runtime/testing/fake.ts";
import { FairReads, FULL_TURN, SHORT_ROUND } from "./fair_reads.ts";

function crowded() {
  const { clock, environment } = fake();
  const rounds = new FairReads(environment.clock);
  rounds.connections = 1_000;
  let readingAgain = 0;
  /** Lets `reads` connections read in one turn. Returns how many connections may read again so far. */
  const turn = async (reads: number, elapsedMs = 0) => {
    for (let i = 0; i < reads; i++) void rounds.onRead()!.then(() => readingAgain++);
    await clock.advance(elapsedMs);
    return readingAgain;
  };
  return { rounds, turn };
}

Deno.test("fair reads: a connection's next read is held back while the event loop is saturated", async () => {
  const { turn } = crowded();
  assertEquals([await turn(FULL_TURN), await turn(FULL_TURN), await turn(FULL_TURN)], [0, 0, 0]);
  assertEquals(await turn(FULL_TURN - 1), 4 * FULL_TURN - 1);
  assertEquals(await turn(1), 4 * FULL_TURN);
});

Deno.test("fair reads: connections that were held back read again as soon as the event loop is idle", async () => {
  const { turn } = crowded();
  assertEquals([await turn(SHORT_ROUND), await turn(0, 5)], [0, SHORT_ROUND]);
  assertEquals(await turn(FULL_TURN), SHORT_ROUND, "the next round begins at once");
});

Deno.test("fair reads: a round goes on if reads complete in the same turn as its timer", async () => {
  const due = new Set<() => void>();
  const after = (_: number, task: () => void) => (due.add(task), { cancel: () => void due.delete(task) });
  const runDue = () => [...due].forEach((task) => due.delete(task) && task());
  const rounds = new FairReads({ after, now: () => 0 });
  rounds.connections = 1_000;
  let readingAgain = 0;
  for (let turn = 0; turn < 3; turn++) {
    runDue(); // the timers
    for (let i = 0; i < FULL_TURN; i++) void rounds.onRead()?.then(() => readingAgain++);
    runDue(); // the end of the turn
  }
  await undefined;
  assertEquals(readingAgain, 0);
});

Deno.test("fair reads: if holding back reads has left the event loop idle, no reads are held back for a short time", async () => {
  const { rounds, turn } = crowded();
  assertEquals(await turn(FULL_TURN, 5), FULL_TURN);
  assertEquals(rounds.onRead(), null);
  await turn(0, 50);
  assertEquals(await turn(FULL_TURN), FULL_TURN);
});

Deno.test("fair reads: socket writes also count as load on the event loop", async () => {
  const { rounds, turn } = crowded();
  for (let i = 1; i < FULL_TURN; i++) rounds.onWrite(Promise.resolve());
  assertEquals(await turn(1), 0);
});

Deno.test("fair reads: socket reads are never delayed while only a few connections are open", () => {
  const { rounds } = crowded();
  rounds.connections = FULL_TURN - 1;
  assertEquals(rounds.onRead(), null);
});
