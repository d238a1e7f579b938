import { assertEquals } from "../testing/assert.ts";
import { fake } from "../testing/fake.ts";
import { FULL_TURN, ReadRounds } from "./read_rounds.ts";

function crowded() {
  const { clock, environment } = fake();
  const rounds = new ReadRounds(environment.clock);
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

Deno.test("after full turns of the event loop, connections wait until a turn is not full", async () => {
  const { turn } = crowded();
  assertEquals([await turn(FULL_TURN, 1), await turn(FULL_TURN, 1), await turn(FULL_TURN, 1)], [0, 0, 0]);
  assertEquals(await turn(FULL_TURN - 1), 4 * FULL_TURN - 1);
  assertEquals(await turn(1), 4 * FULL_TURN);
});

Deno.test("waiting connections read again if no other connection reads after a full turn", async () => {
  const { turn } = crowded();
  assertEquals([await turn(FULL_TURN), await turn(0, 10)], [0, FULL_TURN]);
});

Deno.test("connections never wait for each other while there are only few of them", () => {
  const { rounds } = crowded();
  rounds.connections = FULL_TURN - 1;
  assertEquals(rounds.onRead(), null);
});
