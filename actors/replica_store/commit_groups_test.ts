import { EngineError } from "../../storage/engine/engine.ts";
import { fake } from "../runtime/testing/fake.ts";
import { assert, assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { ledgerKeyOf, termKeyOf } from "../dynamo/object/stored_key.ts";
import { CommitGroups } from "./commit_groups.ts";

const KEY = Uint8Array.of(1);
const RECORD = Uint8Array.of(2);

/** Commit groups with a fake engine. All writes share one promise until the test settles it. */
function open() {
  const heard: string[] = [];
  let group = Promise.withResolvers<void>();
  const engine = { write: () => group.promise, sync: () => group.promise };
  const groups = new CommitGroups(
    engine,
    fake().environment.log,
    (waiters, answer) => {
      const outcome = answer.ok ? "ok" : answer.definite ? "refused" : "in doubt";
      heard.push(...waiters.map(({ correlationId }) => `${correlationId} ${outcome}`));
    },
    () => heard.push("crash"),
    undefined,
    64 * 1024 * 1024,
  );
  return {
    heard,
    groups,
    write: (correlationId: number) => groups.write(0, KEY, RECORD, { correlationId, from: "n" }),
    join: (correlationId: number) => groups.join(0, { correlationId, from: "n" }),
    async settle(error?: EngineError) {
      const settling = group;
      group = Promise.withResolvers();
      if (error === undefined) settling.resolve();
      else settling.reject(error);
      for (let tick = 0; tick < 5; tick++) await undefined;
    },
  };
}

Deno.test("commit groups: all writes of a group are acknowledged together, when the group is durable", async () => {
  const { heard, groups, write, join, settle } = open();
  for (const correlationId of [1, 0, 2]) assertEquals(write(correlationId), null);
  assert(join(3));
  const first = groups.newest!;
  await settle();
  assert(first.isSettled);
  assertEquals(groups.newest, null);
  assertEquals(heard, ["1 ok", "2 ok", "3 ok"]);
  assert(join(4), "a durable write is acknowledged at once");
  assertEquals(heard.at(-1), "4 ok");
});

Deno.test("commit groups: after a group of writes has failed, no write is acknowledged until a later group is durable", async () => {
  const { heard, groups, write, join, settle } = open();
  write(1);
  await settle(new EngineError("full", "no space"));
  assert(!join(2) && !groups.isPoisoned);
  assertEquals(write(2), null);
  assert(join(3));
  assertEquals(heard, ["1 in doubt"]);
  await settle();
  assert(join(4));
  assertEquals(heard, ["1 in doubt", "2 ok", "3 ok", "4 ok"]);
  write(5);
  await settle(new EngineError("poisoned", "a sync failed"));
  assert(groups.isPoisoned && !join(6));
});

Deno.test("commit groups: a read of the ledger waits only for the ledger and the term", async () => {
  const { heard, groups, write, settle } = open();
  const read = () => groups.afterSync(0, (isDurable) => heard.push(`${isDurable}`), 0, true);
  write(0);
  read();
  assertEquals(heard.splice(0), ["true"]);
  for (const key of [ledgerKeyOf(0), termKeyOf(0)]) {
    groups.write(0, key, new Uint8Array(1), { correlationId: 0, from: "n" });
    read();
    assertEquals(heard, []);
    await settle(new EngineError("full", "no space"));
    read();
    await settle();
    assertEquals(heard.splice(0), ["false", "true"]);
  }
});

Deno.test("commit groups: an atomic read waits for the sync of its own partition, and fails with that sync", async () => {
  const { heard, groups, write, settle } = open();
  const read = (partition: number) =>
    groups.afterSync(partition, (isDurable) => heard.push(`${partition} ${isDurable}`));
  write(0);
  [0, 1].forEach(read);
  assertEquals(heard.splice(0), ["1 true"]);
  await settle();
  read(0);
  assertEquals(heard.splice(0), ["0 true", "0 true"]);
  write(0);
  read(0);
  await settle(new EngineError("full", "no space"));
  read(0);
  await settle(new EngineError("full", "no space"));
  assertEquals(
    heard.splice(0),
    ["0 false", "0 false"],
    "the engine still returns the record that it has not synced",
  );
  write(0);
  await settle();
  read(0);
  assertEquals(heard, ["0 true"]);
});

Deno.test("commit groups: the reads that wait for a disk that hangs keep a limited amount of memory", async () => {
  for (const [sizeBytes, waiting] of [[0, 65_536], [8 * 1024 * 1024, 8]] as const) {
    const { groups, write, settle } = open();
    const outcomes: boolean[] = [];
    write(0);
    for (let n = 0; n <= waiting; n++) {
      groups.afterSync(0, (isDurable) => outcomes.push(isDurable), sizeBytes);
    }
    assertEquals(outcomes.splice(0), [false]);
    await settle();
    assertEquals(outcomes.filter((isDurable) => isDurable).length, waiting);
  }
});

Deno.test("group commit: if the storage engine refuses a write, that is logged, unless the engine is only overloaded", () => {
  const refusing = (code: "overloaded" | "full") => {
    const write = () => {
      throw new EngineError(code, "no");
    };
    const { environment: { log }, lines } = fake();
    const groups = new CommitGroups({ write, sync: write }, log, () => {}, () => {});
    return [groups.write(0, KEY, RECORD, { correlationId: 1, from: "n" }), lines.length];
  };
  assertEquals([refusing("overloaded"), refusing("full")], [["overloaded", 0], ["unavailable", 1]]);
});

Deno.test("commit groups: an assertion that has failed in the engine crashes the store; a failed sync does not", async () => {
  const { heard, write, settle } = open();
  const refusal = new EngineError("poisoned", "poisoned");
  write(1);
  await settle(refusal);
  assertEquals(heard, ["1 in doubt"]);
  refusal.cause = assertThrows(() => assert(false));
  write(2);
  await settle(refusal);
  assertEquals(heard, ["1 in doubt", "2 in doubt", "crash"]);
  const refuse = () => {
    throw refusal;
  };
  const groups = new CommitGroups(
    { write: refuse, sync: refuse },
    fake().environment.log,
    () => {},
    () => {},
  );
  assertThrows(() => groups.write(0, KEY, RECORD, { correlationId: 3, from: "n" }), EngineError);
});

Deno.test("commit groups: a read ends the doubt of a passing fault with a sync, but never that of a failed fsync", async () => {
  for (const code of ["full", "exhausted", "poisoned"] as const) {
    const { heard, groups, write, join, settle } = open();
    const isPassing = code !== "poisoned";
    const read = (partition: number) =>
      groups.afterSync(partition, (isDurable) => heard.push(`${partition} ${isDurable}`));
    write(0);
    await settle(new EngineError(code, "no"));
    assert(groups.hasDoubt);
    [0, 1].forEach(read);
    assertEquals(heard.splice(0), isPassing ? ["1 true"] : ["0 false", "1 false"]);
    await settle();
    read(0);
    assertEquals(heard, isPassing ? ["0 true", "0 true"] : ["0 false"]);
    assertEquals([join(1), groups.hasDoubt], [isPassing, !isPassing]);
  }
});
