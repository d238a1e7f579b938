import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { FakeClock } from "../../actors/runtime/testing/fake.ts";
import "../commands.ts"; // loads the commands now, and not while the test waits for them
import { run } from "../run.ts";
import { OVERVIEW } from "../testing/states.ts";
import { CliWorld, FakeRequestError } from "../testing/world.ts";

function started(interactive: boolean) {
  const clock = new FakeClock();
  const environment = { clock } as unknown as Environment;
  const admin: Record<string, unknown> = { overview: OVERVIEW };
  const world = new CliWorld({ interactive, environment, admin });
  return { clock, admin, world, ended: run(["watch"], world) };
}

Deno.test("watch: it writes only the lines that have changed, and restores the terminal after q", async () => {
  const { clock, admin, world, ended } = started(true);
  await clock.advance(0);
  assertMatch(world.stdout, /shop.*1 of 3 alive.*asking 127\.0\.0\.1:3001 {3}q quits/);
  world.stdout = "";
  admin["overview"] = { ...OVERVIEW, members: OVERVIEW.members.slice(0, 2) };
  await clock.advance(1_000);
  assertMatch(world.stdout, /1 of 2 alive.*127\.0\.0\.1:3003 is no longer a member/);
  assert(!world.stdout.includes("q quits"));
  world.press!("x");
  assert(world.press !== null);
  world.press!("q");
  assertEquals([await ended, world.press, world.open], [0, null, 0]);
});

Deno.test("watch: without a terminal it prints one line after the other, and a signal ends it", async () => {
  const { clock, admin, world, ended } = started(false);
  await clock.advance(9_000);
  assertMatch(world.stdout, /^\d\d:\d\d:\d\d {2}healthy: 1 of 3 alive, .*\n$/);
  admin["overview"] = { ...OVERVIEW, members: OVERVIEW.members.slice(0, 2) };
  await clock.advance(2_000);
  const [, event, state, ...others] = world.stdout.trimEnd().split("\n");
  assertMatch(event!, /127\.0\.0\.1:3003 is no longer a member/);
  assertMatch(state!, /healthy: 1 of 2 alive/);
  assertEquals(others, []);
  world.signal();
  assertEquals([await ended, world.open], [0, 0]);
});

Deno.test("watch: if no node answers at the address, it exits with 6", async () => {
  const world = new CliWorld({ unreachable: new FakeRequestError("connect", true), interactive: true });
  assertEquals([await run(["watch"], world), world.press], [6, null]);
});
