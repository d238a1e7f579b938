import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { LeaderFailure } from "../../dynamo/atomic/leader.ts";
import { RECOVERY_MS } from "../../calls/timeouts.ts";
import { boom } from "../../runtime/testing/stage.ts";
import { leaderStage } from "../testing/leader_stage.ts";
import { OWNERS } from "../testing/operation_stage.ts";

const [A, B] = OWNERS;
const BUSY: LeaderFailure = { ok: false, code: "overloaded", message: "", definite: true };
const NEVER = () => new Promise<undefined>(() => {});

Deno.test("leader: changes that arrive during a read form the next batch of their key, and other keys do not wait", async () => {
  const firstRead = Promise.withResolvers<undefined>();
  const { change, events, world, clock, system } = await leaderStage(A, { read: () => firstRead.promise });
  const first = change();
  await clock.advance(0);
  world.read = () => undefined;
  const later = [change(), change(), change()];
  assertEquals([await change({ key: Uint8Array.of(2) }), events], ["1", ["read 1", "read 2"]]);
  firstRead.resolve(undefined);
  assertEquals(await Promise.all([first, ...later]), ["1", "2", "3", "4"]);
  assertEquals(events, ["read 1", "read 2", "read 1"]);
  await system.stop();
});

Deno.test("an increment that was reported as definitely failed is not applied when a duplicate of its request arrives (seed 9107195)", async () => {
  const { apply, answers, world, clock, system } = await leaderStage(A, { create: () => BUSY });
  void apply(1);
  const refused = apply(1);
  await clock.advance(5_000);
  assertEquals(await refused, "overloaded");
  world.create = () => undefined;
  system.crash("coordinator", new Error("the test says so"));
  await clock.advance(1_000);
  void apply(1);
  await clock.advance(1_000);
  assertEquals(answers, ["overloaded"]);
  assertEquals(await apply(2), "1");
  await system.stop();
});

Deno.test("leader: a node passes a change on to its leader once, even if the first message could not be sent", async () => {
  const { apply, events, clock, system } = await leaderStage(A, { apply: () => BUSY });
  assertEquals([await apply(1, { leader: B }), events], ["overloaded", ["to b2"]]);
  let sent = 0;
  system.setTransport({ send: () => sent++ > 0 });
  assertEquals(await apply(2, { leader: B }), "unavailable");
  void apply(2, { leader: B });
  await clock.advance(0);
  assertEquals(sent, 1);
  await system.stop();
});

Deno.test("leader: it refuses a change whose leader is no member", async () => {
  const { apply, ref, events, system } = await leaderStage(A);
  const nonMember = "99".repeat(16);
  system.setTransport({ send: ({ to }) => to.node !== nonMember });
  assertEquals(await apply(2, { leader: nonMember }), "ring-changing");
  assertEquals([await ref.ask("reaches", { node: nonMember }, { timeoutMs: 1 }), events], [false, []]);
  await system.stop();
});

Deno.test("leader: a change is in doubt if the store crashes while it creates the version, and is not repeated", async () => {
  const { change, answers, world, events, clock, system } = await leaderStage(A, { create: boom });
  void change();
  await clock.advance(1_000);
  assertEquals([answers, events], [["timeout, in doubt"], ["read 1"]]);
  world.create = () => undefined;
  await clock.advance(1_000);
  assertEquals(await change(), "1");
  await system.stop();
});

Deno.test("leader: if the store never answers a read, the change fails, and the node gives up the lead for a while", async () => {
  const { apply, world, clock, system } = await leaderStage(A, { read: NEVER });
  const [unanswered, queued] = [apply(2), apply(3, { timeoutMs: 1_000 })];
  await clock.advance(6_000);
  assertEquals(await Promise.all([unanswered, queued]), ["unavailable", "overloaded"]);
  world.read = () => undefined;
  assertEquals(await apply(4), "unavailable");
  await clock.advance(RECOVERY_MS);
  assertEquals(await apply(5), "1");
  await system.stop();
});

Deno.test("leader: after a crash of the actor, its old queue makes no change beside the new one", async () => {
  const read = Promise.withResolvers<undefined>();
  const { change, clock, system } = await leaderStage(A, { read: () => read.promise });
  const old = [change(), change()];
  await clock.advance(0);
  system.crash("coordinator", new Error("the test says so"));
  read.resolve(undefined);
  await clock.advance(1_000);
  assertEquals(await Promise.all([...old, change()]), ["abandoned", "abandoned", "1"]);
  await system.stop();
});

Deno.test("leader: after a crash, it tells the other coordinators, and announces its leader priority again", async () => {
  const { events, clock, system } = await leaderStage(A);
  system.crash("coordinator", new Error("the test says so"));
  await clock.advance(1_000);
  assertEquals(events.sort(), ["announce well", "restarted b2", "restarted c3"]);
  await system.stop();
});

Deno.test("leader: a stopping node finishes its batch, then announces the stop, and declines senders that have not heard of it", async () => {
  const read = Promise.withResolvers<undefined>();
  const { apply, ref, events, clock, system } = await leaderStage(A, { read: () => read.promise });
  const drain = () => ref.ask("drain", {}, { timeoutMs: 1 });
  const taken = [apply(1), apply(2)];
  await clock.advance(0);
  assertEquals([await drain(), events], [{ waiting: 2, isTransferred: false }, ["read 1"]]);
  read.resolve(undefined);
  await clock.advance(100);
  assertEquals([await Promise.all(taken), events], [["1", "unavailable"], ["read 1", "announce stopping"]]);
  assertEquals(await drain(), { waiting: 0, isTransferred: true });
  assertEquals(await apply(3, { believed: { demotionReason: "stopping" } }), "2");
  await system.stop();
});
