import { assert, assertEquals } from "../util/testing/assert.ts";
import { CountedLog } from "./counted_log.ts";
import { fake } from "../../actors/runtime/testing/fake.ts";

Deno.test("counted log: an event that occurs every second fills at most 8 lines an hour and 32 a day", async () => {
  const { clock, lines, environment } = fake();
  const log = new CountedLog(environment);
  const hour = async () => {
    for (let second = 0; second < 3600; second++) {
      log.with({ actor: "peers" }).info("cannot reach peer", { peer: "b" });
      await clock.advance(1000);
    }
  };
  await hour();
  assertEquals(lines.slice(0, 3), [
    `info cannot reach peer {"actor":"peers","peer":"b"}`,
    `info cannot reach peer (again 59 times in 1 min) {"actor":"peers","peer":"b"}`,
    `info cannot reach peer (again 120 times in 2 min) {"actor":"peers","peer":"b"}`,
  ]);
  assert(lines.length <= 8, `${lines.length}`);
  for (let n = 1; n < 24; n++) await hour();
  assert(lines.length <= 32, `${lines.length}`);
  log.close();
  assertEquals(clock.pending, 0);
});

Deno.test("counted log: a message that was not repeated for a while is written in full the next time", async () => {
  const { clock, lines, environment } = fake();
  const log = new CountedLog(environment);
  for (let n = 0; n < 3; n++) log.warn("it hurts");
  await clock.advance(300_000);
  log.warn("it hurts");
  assertEquals(lines, ["warn it hurts {}", "warn it hurts (again 2 times in 1 min) {}", "warn it hurts {}"]);
});

Deno.test("counted log: a message is logged again if its fields differ, but at most 20 times per period", async () => {
  const { clock, lines, environment } = fake();
  const log = new CountedLog(environment);
  for (const peer of ["b", "c", "b", "c"]) log.info("lost", { peer });
  assertEquals(lines.length, 2);
  for (let port = 0; port < 10_000; port++) log.info("refused", { port });
  assertEquals(lines.length, 22);
  await clock.advance(60_000);
  assertEquals(lines.slice(22), [
    `info lost (again 2 times in 1 min) {"peer":"c"}`,
    `info refused (again 9980 times in 1 min) {"port":9999}`,
  ]);
});

Deno.test("counted log: successful actions of administrators are always written, even if repeated", () => {
  const { lines, environment } = fake();
  const log = new CountedLog(environment);
  const done = { audit: "action", outcome: "ok" };
  for (let n = 0; n < 30; n++) log.info("administration: changeUser", { ...done, name: `u${n}` });
  for (const change of ["new", "removed", "new"]) log.info("administration", { ...done, change });
  assertEquals(lines.length, 33);
  assertEquals(lines.at(-1), `info administration {"audit":"action","outcome":"ok","change":"new"}`);
});

Deno.test("counted log: the counts of suppressed repetitions are logged after a minute, and again when the log is closed", async () => {
  const { clock, lines, environment } = fake();
  const log = new CountedLog(environment);
  for (let n = 0; n < 3; n++) {
    log.info("a member is alive");
    log.info("a member is down");
  }
  await clock.advance(60_000);
  assertEquals(lines.at(-1), "info a member is down (again 2 times in 1 min) {}");
  log.info("a member is alive");
  log.close();
  assertEquals(lines.at(-1), "info a member is alive (again once in 1 min) {}");
});

Deno.test("counted log: with isVerbose, every line is written", async () => {
  const { clock, lines, environment } = fake();
  const log = new CountedLog({ log: environment.log, clock, isVerbose: true });
  for (let n = 0; n < 3; n++) log.info("again");
  for (let n = 0; n < 3; n++) log.debug("detail");
  await clock.advance(60_000);
  assertEquals(lines.length, 6);
});

Deno.test("counted log: it remembers a limited number of messages, and accepts fields with circular references", () => {
  const { lines, environment } = fake();
  const log = new CountedLog(environment);
  for (let n = 0; n < 2000; n++) log.info(`message ${n}`);
  assertEquals(lines.length, 2000);
  log.info("message 1999");
  log.info("message 0"); // the log has forgotten this message, so it writes it again
  assertEquals(lines.length, 2001);
  const circular: Record<string, unknown> = {};
  circular.self = circular;
  const shown = new CountedLog({ log: { ...environment.log, info: () => {} }, clock: environment.clock });
  shown.info("circular", circular);
});
