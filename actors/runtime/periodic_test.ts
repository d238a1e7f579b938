import type { ActorSpec } from "./actor.ts";
import { periodic } from "./periodic.ts";
import { AskError } from "./messages.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { oneForOne, stage } from "./testing/stage.ts";

type WorkerProtocol = { work: [Record<never, never>, void] };

/** Starts an actor that calls `work` every 10 ms, with the number of earlier calls. */
async function begin(work: (calls: number) => void | Promise<void>) {
  const calledAt: number[] = [];
  const worker: ActorSpec<WorkerProtocol> = {
    name: "worker",
    reentrant: true,
    start(context) {
      const { clock } = context.environment;
      const startedAt = clock.now();
      const noted = () => work(calledAt.push(clock.now() - startedAt) - 1);
      return { work: periodic(context, "work", noted, () => 10) };
    },
  };
  const { system, clock } = await stage(oneForOne(worker));
  return { calledAt, clock, tell: () => system.ref<WorkerProtocol>("worker").tell("work", {}) };
}

Deno.test("periodic: the pause between two runs begins when the first run ends, even if it has failed", async () => {
  const { calledAt, clock } = await begin((calls) => {
    if (calls === 1) throw new AskError("timeout", { node: "n2", actor: "a" }, "q");
  });
  await clock.advance(45);
  assertEquals(calledAt, [10, 20, 30, 40]);
});

Deno.test("periodic: a message starts the work at once, or, during a run, causes one more run afterwards", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const { calledAt, clock, tell } = await begin((calls) => calls === 0 ? promise : undefined);
  await clock.advance(3);
  tell();
  await clock.advance(2);
  for (let time = 0; time < 3; time++) tell();
  await clock.advance(20);
  assertEquals(calledAt, [3]);
  resolve();
  await clock.advance(15);
  assertEquals(calledAt, [3, 25, 35]);
});
