/**
 * Tests the user tables of three members. A test can cut the connections of a member.
 *
 * @module
 */

import * as fc from "fast-check";
import type { NodeId } from "../dynamo/object/ids.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { decodeMsgpack, encodeMsgpack } from "../../storage/util/msgpack.ts";
import { ActorSystem } from "../runtime/system.ts";
import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { fake } from "../runtime/testing/fake.ts";
import { oneForOne } from "../runtime/testing/stage.ts";
import { Access, access } from "./access.ts";
import { LoginGate, MAJORITY_WAIT_MS } from "./login_gate.ts";
import type {
  AccessProtocol,
  RequestedChange,
  UserChange,
  UserOutcome,
} from "../messages/access_protocol.ts";
import {
  decodeUsers,
  encodeUsers,
  mayDo,
  mergeUsers,
  ROLES,
  type User,
  type Users,
} from "../admin_rules/users.ts";
import type { Envelope } from "../runtime/messages.ts";
import { NO_PASSWORD } from "../admin_rules/testing/users.ts";

const IDS = ["a0", "b0", "c0"].map((digits) => digits.repeat(16)) as [NodeId, NodeId, NodeId];
const [A, B, C] = IDS;

/** Fake hashes of passwords, which take no time to compute. */
const PASSWORDS = {
  createVerifier: (password: string) => `verifier of ${password}`,
  isRight: (password: string, verifier: string) => verifier === `verifier of ${password}`,
};

const ANN: UserChange = { name: "ann", rights: { role: "write", prefixes: [] }, password: "secret" };
const GONE = { rights: null, password: null };

async function begin() {
  const { environment, clock } = fake();
  const cut = new Set<NodeId>();
  const full = new Set<NodeId>();
  const saved = new Map<NodeId, Uint8Array>();
  const tables = new Map<NodeId, Access>();
  const systems = new Map<NodeId, ActorSystem>();
  const transport = {
    send(envelope: Envelope) {
      const { from, to } = envelope;
      if (!cut.has(from.node) && !cut.has(to.node)) {
        queueMicrotask(() => systems.get(to.node)!.deliver(envelope));
      }
      return true;
    },
  };
  /** What the gates see. `stalledMs` is the time that has passed without a timer. */
  const seen = { clusterId: "first", stalledMs: 0 };
  const now = () => clock.now() + seen.stalledMs;
  const start = async (node: NodeId, isCopy = false) => {
    await systems.get(node)?.stop();
    const gate = new LoginGate({
      node,
      environment: { ...environment, clock: { now, after: (ms, task) => clock.after(ms, task) } },
      voters: () => IDS,
      clusterId: () => seen.clusterId,
      isCopy,
    });
    const save = (bytes: Uint8Array) => {
      if (!full.has(node)) saved.set(node, bytes);
      return Promise.resolve(!full.has(node));
    };
    const table = new Access({
      node,
      members: () => IDS,
      voters: () => IDS,
      gate,
      saved: saved.get(node) ?? null,
      save,
      passwords: PASSWORDS,
      authority: () => null,
    });
    const system = new ActorSystem({ node, environment, transport });
    tables.set(node, table);
    systems.set(node, system);
    await system.start(oneForOne(access(table)));
  };
  for (const node of IDS) await start(node);
  return {
    start,
    seen,
    /** Logs in as a port does. */
    async logInAtPort(node: NodeId) {
      await tables.get(node)!.untilUsersSynced();
      return tables.get(node)!.logIn("ann", "secret");
    },
    clock,
    cut,
    full,
    saved,
    async change(node: NodeId, change: Partial<RequestedChange>): Promise<UserOutcome> {
      const keeper = systems.get(node)!.ref<AccessProtocol>("access");
      const outcome = keeper.ask("change", { ...ANN, ...change }, { timeoutMs: 10_000 });
      await clock.advance(5_000);
      return await outcome;
    },
    /** Sends a table to a member, as another member does. */
    write: (node: NodeId, users: Uint8Array) =>
      systems.get(node)!.ref<AccessProtocol>("access").ask("write", { users }, { timeoutMs: 1_000 }),
    describe: (node: NodeId) => tables.get(node)!.describe(clock.now()),
    logIn: (node: NodeId, password = "secret") => tables.get(node)!.logIn("ann", password),
    tables,
    async stop() {
      for (const system of systems.values()) await system.stop();
    },
  };
}

Deno.test("users: a user who was added at one member can log in at every member, but only with the right password", async () => {
  const { change, logIn, stop } = await begin();
  assertEquals(await change(A, {}), { ok: true });
  for (const node of IDS) {
    assertEquals((logIn(node))?.role, "write");
    assertEquals(await logIn(node, "guess"), null);
  }
  await stop();
});

Deno.test("users: an isolated member cannot change users, and checks logins with its old table of users", async () => {
  const { change, cut, clock, describe, logIn, stop } = await begin();
  await change(A, {});
  await clock.advance(5_000);
  assert(describe(C).ageMs! < 10_000);
  cut.add(C);
  const refusal = await change(C, { name: "bob" });
  assert(!refusal.ok && refusal.definite);
  assertMatch(refusal.message, /only 1 of 3 members answer.*nothing was changed/);
  assertEquals(await change(A, GONE), { ok: true });
  await clock.advance(60_000);
  assertEquals([await logIn(A), (await logIn(C))?.name], [null, "ann"]);
  assert(describe(C).ageMs! > 60_000);
  assertEquals(describe(A).users, []);
  cut.delete(C);
  await clock.advance(5_000);
  assertEquals(await logIn(C), null);
  await stop();
});

Deno.test("users: a member that missed an update of the user table can still make the next update, and all members accept it", async () => {
  const { change, cut, clock, logIn, stop, tables } = await begin();
  cut.add(C);
  assertEquals(await change(A, {}), { ok: true });
  cut.delete(C);
  cut.add(A);
  assertEquals(await change(C, { rights: null, password: "new" }), { ok: true });
  cut.delete(A);
  await clock.advance(10_000);
  for (const node of IDS) {
    assertEquals([await logIn(node), (await logIn(node, "new"))?.role], [null, "write"]);
  }
  assertEquals(new Set(IDS.map((node) => tables.get(node)!.digest)).size, 1);
  await stop();
});

Deno.test("users: a change that no majority has saved fails, but may still take effect later", async () => {
  const { change, clock, full, logIn, start, stop } = await begin();
  await change(A, {});
  full.add(B).add(C);
  const failure = await change(A, { rights: null, password: "new" });
  assert(!failure.ok && !failure.definite);
  await start(C);
  assertEquals((logIn(C))?.name, "ann");
  full.clear();
  await clock.advance(10_000);
  assertEquals((logIn(C, "new"))?.name, "ann");
  await stop();
});

Deno.test("users: a login ends when its user is changed, but not when another user is changed", async () => {
  const { change, logIn, tables, stop } = await begin();
  await change(A, {});
  const user = (await logIn(B))!;
  await change(A, { name: "bob" });
  assertEquals(tables.get(B)!.isCurrent(user), true);
  await change(A, { rights: null, password: "new" });
  assertEquals(tables.get(B)!.isCurrent(user), false);
  await stop();
});

Deno.test("users: new rights keep the password, end open logins, and reach a member that was away", async () => {
  const { change, clock, cut, logIn, tables, stop } = await begin();
  await change(A, {});
  const before = IDS.map((node) => logIn(node)!);
  cut.add(C);
  assertEquals(await change(A, { rights: { role: "read", prefixes: ["a"] }, password: null }), { ok: true });
  cut.clear();
  await clock.advance(5_000);
  for (const [index, node] of IDS.entries()) {
    assertEquals([logIn(node)?.role, logIn(node)?.prefixes], ["read", ["a"]]);
    assertEquals(tables.get(node)!.isCurrent(before[index]!), false);
  }
  await change(A, GONE);
  assertEquals((await change(A, { password: null })).ok, false);
  assertEquals(logIn(A), null);
  await stop();
});

Deno.test("users: a removal wins against a change of rights or password at the same time", async () => {
  const { change, logIn, stop } = await begin();
  for (let round = 0; round < 8; round++) {
    await change(A, {});
    await Promise.all([change(A, GONE), change(B, round % 2 === 0 ? { password: null } : { rights: null })]);
    assertEquals(IDS.map((node) => logIn(node)), [null, null, null]);
  }
  await stop();
});

Deno.test("users: if rights and password are changed at the same time, both changes count", async () => {
  const { change, logIn, stop } = await begin();
  await change(A, {});
  for (const role of ROLES) {
    const password = `for ${role}`;
    await Promise.all([
      change(A, { rights: { role, prefixes: [] }, password: null }),
      change(B, { rights: null, password }),
    ]);
    assertEquals(IDS.map((node) => logIn(node, password)?.role), [role, role, role]);
  }
  await stop();
});

Deno.test("users: invalid changes are refused, and the error code gives the reason", async () => {
  const { change, stop } = await begin();
  const codeOf = async (more: Partial<UserChange>) => {
    const outcome = await change(A, more);
    return outcome.ok ? "" : outcome.code;
  };
  assertEquals(await codeOf(GONE), "unknown");
  assertEquals(await codeOf({ rights: null }), "unknown");
  assertEquals(await codeOf({ password: null }), "unknown");
  assertEquals(await codeOf({ rights: { role: "admin", prefixes: ["a"] } }), "bad-request");
  assertEquals([await codeOf({}), await codeOf({})], ["", "exists"]);
  await stop();
});

Deno.test("users: after a restart, a member uses the table of users that it has saved", async () => {
  const { change, saved, stop } = await begin();
  await change(A, {});
  const again = new Access({
    node: C,
    members: () => IDS,
    voters: () => IDS,
    saved: saved.get(C)!,
    gate: null,
    save: () => Promise.resolve(true),
    passwords: PASSWORDS,
    authority: () => null,
  });
  assertEquals((await again.logIn("ann", "secret"))?.role, "write");
  await stop();
});

Deno.test("users: each role has all rights of the weaker roles, and a user can be limited to some key prefixes", () => {
  const user = (role: User["role"], ...prefixes: string[]) => ({
    name: "ann",
    ...NO_PASSWORD,
    role,
    prefixes,
  });
  const key = encodeUtf8("cart:7");
  assertEquals(ROLES.map((needed) => mayDo(user("write"), needed, key)), [true, true, false]);
  assertEquals(ROLES.map((needed) => mayDo(user("admin"), needed)), [true, true, true]);
  assertEquals(mayDo(user(null), "read", key), false);
  assertEquals(
    [mayDo(user("read", "a", "cart:"), "read", key), mayDo(user("read", "carts"), "read", key)],
    [true, false],
  );
  assertEquals(mayDo(user("admin", "cart:"), "admin"), false);
  assertEquals(mayDo(user("read", "cart:77"), "read", key), false);
});

Deno.test("users: merging two tables gives the same result in either order", async () => {
  const users = fc.array(fc.record({
    name: fc.constantFrom("ann", "bob"),
    role: fc.constantFrom(null, ...ROLES),
    version: fc.integer({ min: 1, max: 3 }),
    stamp: fc.constantFrom("0".repeat(16), "1".repeat(16)),
    ofVerifier: fc.record({
      version: fc.integer({ min: 1, max: 3 }),
      stamp: fc.constantFrom("0".repeat(16), "1".repeat(16)),
    }),
  })).map((list): Users => {
    // Real records with the same version and stamp are identical. So the other fields are derived from these two.
    const records = list.map((fields): User => ({
      ...fields,
      role: fields.version === 3 ? null : ROLES[fields.version]!,
      prefixes: [],
      verifier: JSON.stringify(fields.ofVerifier),
    }));
    return records.reduce<Users>(
      (all, record) => mergeUsers(all, new Map([[record.name, record]])),
      new Map(),
    );
  });
  await fc.assert(fc.property(users, users, (a, b) => {
    const merged = mergeUsers(a, b);
    assertEquals(encodeUsers(merged), encodeUsers(mergeUsers(b, a)));
    assertEquals(mergeUsers(merged, b), merged);
    assertEquals(decodeUsers(encodeUsers(merged)), new Map([...merged].sort()));
  }));
});

const LOWERED = { rights: { role: "read", prefixes: [] }, password: null } as const;
const NEW_PASSWORD = { rights: null, password: "new" };

Deno.test("users: after a start, a stall or a join, the first login has the change that the member missed", async () => {
  for (
    const [missed, role] of [
      [GONE, undefined],
      [NEW_PASSWORD, undefined],
      [LOWERED, "read"],
      [ANN, "write"],
    ] as const
  ) {
    for (const absence of ["start", "stall", "join"]) {
      const { change, clock, cut, logInAtPort, seen, start, stop } = await begin();
      if (missed !== ANN) await change(A, {});
      cut.add(C);
      assertEquals(await change(A, missed), { ok: true });
      if (absence === "start") await start(C);
      if (absence === "stall") seen.stalledMs += 60_000;
      if (absence === "join") seen.clusterId = "second";
      const login = logInAtPort(C);
      await clock.advance(500); // its first questions are lost
      cut.add(A).delete(C);
      await clock.advance(200);
      assertEquals((await login)?.role, role, absence);
      await stop();
    }
  }
});

Deno.test("users: a restored member does not count its own table towards the majority", async () => {
  const { change, clock, cut, logInAtPort, saved, start, stop } = await begin();
  await change(A, {});
  const backup = saved.get(C)!;
  cut.add(B);
  await change(A, GONE);
  cut.add(A).delete(B);
  saved.set(C, backup);
  await start(C, true);
  const login = logInAtPort(C);
  await clock.advance(500);
  cut.clear();
  await clock.advance(200);
  assertEquals(await login, null);
  await stop();
});

Deno.test("users: a member that starts without a majority serves with its own table, but a changed admin changes no user", async () => {
  for (const missed of [GONE, NEW_PASSWORD, LOWERED]) {
    const { change, clock, cut, describe, logInAtPort, start, stop, tables } = await begin();
    await change(A, { rights: { role: "admin", prefixes: [] } });
    assertEquals(await change(C, { name: "bob", admin: (await logInAtPort(C))! }), { ok: true });
    cut.add(C);
    await change(A, missed);
    await start(C);
    await clock.advance(MAJORITY_WAIT_MS - 200);
    assert(tables.get(C)!.untilUsersSynced() !== null);
    await clock.advance(400);
    const admin = (await logInAtPort(C))!;
    assertEquals(admin.role, "admin");
    cut.clear();
    const outcome = await change(C, { name: "eve", admin });
    assertEquals(outcome.ok || [outcome.code, outcome.definite], ["forbidden", true]);
    assert(describe(A).users.every(({ name }) => name !== "eve"));
    await stop();
  }
});

Deno.test("users: a member with a full disk refuses a removed user at once, and saves the removal later", async () => {
  const { change, clock, full, logIn, start, stop } = await begin();
  await change(A, {});
  full.add(C);
  assertEquals([await change(A, GONE), logIn(C)], [{ ok: true }, null]);
  full.clear();
  await clock.advance(5_000);
  await start(C);
  assertEquals(logIn(C), null);
  await stop();
});

for (
  const [what, fields, mayLogIn] of [
    ["an unknown role, which grants nothing", { role: "auditor" }, false],
    ["unknown fields", { ofVerifier: { version: 1, stamp: "00".repeat(8), atMs: 5 }, team: ["shop"] }, true],
    ["more prefixes", { prefixes: [..."abcdefghijklmnopqrstuvwxyz"] }, true],
  ] as const
) {
  Deno.test(`users: the table of a later release applies, and is stored and passed on unchanged, if a user has ${what}`, async () => {
    const { change, write, clock, start, saved, tables, logIn, stop } = await begin();
    await change(A, {});
    const ann = tables.get(A)!.users.get("ann")!;
    const records = [{ ...ann, role: null, version: 2 }, { ...ann, name: "bob", ...fields }];
    await write(A, encodeMsgpack(records));
    await clock.advance(5_000);
    await start(C);
    for (const node of IDS) {
      assertEquals(logIn(node), null, "the removal of the other user applies");
      assertEquals(decodeMsgpack(saved.get(node)!), records);
      const table = tables.get(node)!;
      assertEquals(table.logIn("bob", "secret") !== null, mayLogIn);
      assertEquals(mayDo(table.users.get("bob")!, "read", encodeUtf8("a")), mayLogIn);
    }
    assertEquals(await change(B, { name: "bob", ...GONE }), { ok: true });
    await stop();
  });
}
