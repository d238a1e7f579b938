import * as fc from "fast-check";
import { decide, type Strategy } from "./restart_policy.ts";
import { type Child, Supervisor } from "./supervisor.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../storage/util/testing/assert.ts";
import { type Fake, fake } from "./testing/fake.ts";

/**
 * A child that crashes, or fails to start, when the test says so. All children write to one diary: `+` for a start,
 * `!` for a failed start, `*` for a crash, and `-` for a stop, followed by the name.
 */
class Puppet implements Child {
  up = false;
  starts = 0;
  failNextStart = false;
  /** If set, each start waits for this promise. */
  gate: Promise<void> | undefined;
  crash: (error: unknown) => void = () => {};

  constructor(readonly name: string, readonly diary: string[]) {}

  async start(onCrash: (error: unknown) => void): Promise<void> {
    await this.gate;
    this.starts++;
    if (this.failNextStart) {
      this.failNextStart = false;
      this.diary.push(`!${this.name}`);
      throw new Error(`${this.name} cannot start`);
    }
    assert(!this.up, `${this.name} started twice`);
    this.up = true;
    this.diary.push(`+${this.name}`);
    this.crash = (error) => {
      this.up = false;
      this.diary.push(`*${this.name}`);
      onCrash(error);
    };
  }

  async stop(): Promise<void> {
    await undefined;
    if (this.up) this.diary.push(`-${this.name}`);
    this.up = false;
  }
}

interface Stage extends Fake {
  readonly puppets: readonly Puppet[];
  readonly diary: string[];
  readonly supervisor: Supervisor;
  readonly escalations: string[];
  start(): Promise<void>;
}

function stage(strategy: Strategy, restarts = 3, decideRestart: typeof decide = decide): Stage {
  const world = fake();
  const diary: string[] = [];
  const puppets = ["a", "b", "c"].map((name) => new Puppet(name, diary));
  const spec = { name: "top", strategy, intensity: { restarts, withinMs: 1000 } };
  const supervisor = new Supervisor(spec, puppets, world.environment, decideRestart);
  const escalations: string[] = [];
  const start = () => supervisor.start((error) => void escalations.push((error as Error).message));
  return { ...world, puppets, diary, supervisor, escalations, start };
}

async function diaryOf(strategy: Strategy, ...crashing: number[]): Promise<string> {
  const { puppets, diary, start, clock, supervisor } = stage(strategy);
  await start();
  diary.length = 0;
  for (const index of crashing) puppets[index]?.crash(new Error("boom"));
  await clock.advance(900);
  const restarts = diary.join(" ");
  await supervisor.stop(true);
  return restarts;
}

Deno.test("children start in order and stop in reverse order", async () => {
  const { diary, supervisor, start } = stage("one-for-one");
  await start();
  await supervisor.stop(true);
  assertEquals(diary.join(" "), "+a +b +c -c -b -a");
});

Deno.test("one-for-one restarts the child that crashed", async () => {
  assertEquals(await diaryOf("one-for-one", 1), "*b +b");
});

Deno.test("one-for-all stops the other children in reverse order, and starts all children in order", async () => {
  assertEquals(await diaryOf("one-for-all", 1), "*b -c -a +a +b +c");
});

Deno.test("rest-for-one restarts the child that crashed and those after it", async () => {
  assertEquals(await diaryOf("rest-for-one", 1), "*b -c +b +c");
});

Deno.test("children that crash at the same time are restarted together, only once", async () => {
  assertEquals(await diaryOf("one-for-all", 0, 1, 2), "*a *b *c +a +b +c");
  assertEquals(await diaryOf("rest-for-one", 0, 2), "*a *c -b +a +b +c");
});

Deno.test("one-for-one can restart several children at the same time", async () => {
  const { puppets, diary, start, clock, supervisor } = stage("one-for-one");
  await start();
  const [a, , c] = puppets;
  assert(a && c);
  const { promise, resolve } = Promise.withResolvers<void>();
  a.gate = promise; // a slow start must not delay the other child
  a.crash(new Error("boom"));
  c.crash(new Error("boom"));
  await clock.advance(100);
  assertEquals(diary.slice(3).join(" "), "*a *c +c");
  resolve();
  await clock.advance(0);
  await supervisor.stop(true);
});

Deno.test("if a child crashes while its supervisor is still starting the other children, the restart waits until all of them have started", async () => {
  const { puppets, diary, start, clock, supervisor } = stage("one-for-all");
  const [a, , c] = puppets;
  assert(a && c);
  const { promise, resolve } = Promise.withResolvers<void>();
  c.gate = promise;
  const started = start();
  await clock.advance(0);
  a.crash(new Error("boom"));
  await clock.advance(500);
  assertEquals(diary.join(" "), "+a +b *a");
  resolve();
  await started;
  await clock.advance(500);
  assertEquals(diary.slice(3).join(" "), "+c -c -b +a +b +c");
  await supervisor.stop(true);
});

Deno.test("a supervisor that has given up restarts no more children", async () => {
  const { puppets, start, clock, escalations, supervisor } = stage("one-for-one", 1);
  await start();
  puppets[0]?.crash(new Error("boom"));
  await clock.advance(1); // the supervisor still waits before it restarts this child
  puppets[1]?.crash(new Error("boom"));
  await clock.advance(500);
  assertEquals([escalations.length, puppets[0]?.up, puppets[1]?.up], [1, false, false]);
  await supervisor.stop(true);
});

Deno.test("a supervisor waits for the backoff time before a restart", async () => {
  const { puppets, start, clock, supervisor } = stage("one-for-one");
  await start();
  puppets[0]?.crash(new Error("boom"));
  await clock.advance(4);
  assertEquals(puppets[0]?.up, false);
  await clock.advance(6);
  assertEquals(puppets[0]?.up, true);
  await supervisor.stop(true);
});

Deno.test("if a child fails to start during a restart, that counts as another crash", async () => {
  const { puppets, diary, start, clock, supervisor } = stage("rest-for-one");
  await start();
  diary.length = 0;
  const [a, b] = puppets;
  assert(a && b);
  b.failNextStart = true;
  a.crash(new Error("boom"));
  await clock.advance(900);
  assertEquals(diary.join(" "), "*a -c -b +a !b +b +c");
  await supervisor.stop(true);
});

Deno.test("after too many restarts a supervisor gives up, and reports the reason", async () => {
  const { puppets, start, clock, escalations, supervisor } = stage("one-for-one", 2);
  await start();
  for (let crash = 0; crash < 3; crash++) {
    assertEquals(escalations, []);
    puppets[1]?.crash(new Error("out of luck"));
    await clock.advance(100);
  }
  assertEquals(escalations.length, 1);
  assertMatch(escalations[0] ?? "", /top gave up: b failed, and 2 restarts within 1000 ms .* out of luck/);
  await supervisor.stop(true);
});

Deno.test("a supervisor never gives up if there is enough time between the crashes", async () => {
  const { puppets, start, clock, escalations, supervisor } = stage("one-for-one", 1);
  await start();
  for (let crash = 0; crash < 20; crash++) {
    puppets[1]?.crash(new Error("boom"));
    await clock.advance(1200);
  }
  assertEquals(escalations, []);
  await supervisor.stop(true);
});

Deno.test("if a child fails at the first start, the children before it are stopped and start() rejects", async () => {
  const { puppets, diary, start } = stage("one-for-one");
  const [, , c] = puppets;
  assert(c);
  c.failNextStart = true;
  await assertRejects(start, Error, "c cannot start");
  assertEquals(diary.join(" "), "+a +b !c -b -a");
});

Deno.test("a supervisor that is stopped while it waits before a restart starts no child", async () => {
  const { puppets, start, clock, supervisor } = stage("one-for-all");
  await start();
  puppets[0]?.crash(new Error("boom"));
  await clock.advance(1);
  await supervisor.stop(true);
  await clock.advance(5000);
  assertEquals(puppets.map((puppet) => puppet.up), [false, false, false]);
  assertEquals(clock.pending, 0);
});

Deno.test("a supervisor that is stopped and started again forgets earlier restarts", async () => {
  const { puppets, start, clock, escalations, supervisor } = stage("one-for-one", 1);
  for (let restart = 0; restart < 3; restart++) {
    await start();
    puppets[0]?.crash(new Error("boom"));
    await clock.advance(100);
    await supervisor.stop(false);
  }
  assertEquals(escalations, []);
});

/**
 * Crash random children at random times. Check that each crash restarts the children that the strategy names, and
 * that in the end all children run, or the supervisor has given up once.
 */
async function keepsItsChildrenUp(decideRestart: typeof decide, numRuns = 60): Promise<void> {
  const strategies = fc.constantFrom<Strategy>("one-for-one", "one-for-all", "rest-for-one");
  const events = fc.array(
    fc.record({ child: fc.nat(2), waitMs: fc.nat(30), failsNext: fc.boolean() }),
    { maxLength: 8 },
  );
  await fc.assert(
    fc.property(strategies, events, fc.nat(10), async (strategy, events, restarts) => {
      const { puppets, start, clock, escalations, supervisor } = stage(strategy, restarts, decideRestart);
      await start();
      for (const { child, waitMs, failsNext } of events) {
        const puppet = puppets[child];
        if (!puppet?.up || escalations.length > 0) continue;
        const before = puppets.map((other) => other.starts);
        puppet.failNextStart = failsNext;
        puppet.crash(new Error("boom"));
        await clock.advance(waitMs);
        if (waitMs < 25) continue; // the next crash comes before the restart is sure to have finished
        await clock.advance(30_000);
        if (escalations.length > 0) continue;
        puppets.forEach((other, index) => {
          const shares = strategy === "one-for-all" || index === child ||
            (strategy === "rest-for-one" && index > child);
          if (shares) assert(other.starts > (before[index] ?? 0), `${other.name} was not restarted`);
        });
      }
      await clock.advance(30_000);
      assert(escalations.length <= 1, "gave up twice");
      if (escalations.length === 0) assertEquals(puppets.map((puppet) => puppet.up), [true, true, true]);
      await supervisor.stop(true);
      await clock.advance(30_000);
      assertEquals(puppets.map((puppet) => puppet.up), [false, false, false]);
      assertEquals(clock.pending, 0);
    }),
    { numRuns },
  );
}

Deno.test("after random crashes, a supervisor has restarted its children or has given up", async () => {
  await keepsItsChildrenUp(decide);
});

/** One run in twelve shows the first bug. The search ends at that run, so a high limit costs nothing. */
const SEARCH_RUNS = 1_000;

Deno.test("planted bug: a supervisor always restarts only the crashed child; the test detects it", async () => {
  await assertRejects(() =>
    keepsItsChildrenUp(
      (policy, history, failure) => decide({ ...policy, strategy: "one-for-one" }, history, failure),
      SEARCH_RUNS,
    )
  );
});

Deno.test("planted bug: a supervisor restarts the wrong child; the test detects it", async () => {
  await assertRejects(() =>
    keepsItsChildrenUp(
      (policy, history, failure) =>
        decide(policy, history, { ...failure, child: (failure.child + 1) % failure.children }),
      SEARCH_RUNS,
    )
  );
});
