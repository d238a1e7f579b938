/**
 * Checks that an operator can recover from the loss of a machine during a membership change. The main test tries every
 * combination of a cluster layout, a first change, how far that change has progressed, whether it is cancelled, which
 * machine is then lost, and the manual's two remedies (force-remove and replace). The other tests check when the
 * commands warn or ask for confirmation.
 */

import { selectReplaced } from "../../actors/admin_rules/member_names.ts";
import { machineOf } from "../../actors/dynamo/ring/machines.ts";
import * as moves from "../../actors/dynamo/ring/moves.ts";
import { hasMajority } from "../../actors/dynamo/ring/paxos.ts";
import type { Refusal } from "../../actors/dynamo/ring/refusal.ts";
import { preferenceList } from "../../actors/dynamo/ring/ring.ts";
import type { ChangeNotes } from "../../actors/messages/operator_protocol.ts";
import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { CommandWorld, PARTITIONS } from "./command_world.ts";

/**
 * The cluster layouts. A key has one letter per node, which names the node's machine. Its value says whether each
 * machine is configured as a separate zone.
 */
const LAYOUTS = { abc: true, abcd: false, abcde: false, aabbcc: true, aaabbbccc: true, aabbccdd: true };

const FIRST_CHANGES: Record<string, (world: CommandWorld) => unknown> = {
  "nothing": () => {},
  "join": (world) => world.admit(world.create("x")),
  "add a machine": async (world) => {
    for (const _ of world.on("a")) await world.admit(world.create("x", { isStaged: true }));
    await world.rebalance();
  },
  "add cores": async (world) => {
    const hosts = new Set(world.ring.members.map(({ address }) => machineOf(address)));
    for (const host of hosts) await world.admit(world.create(host, { isStaged: true }));
    await world.rebalance();
  },
  "reweigh": async (world) => {
    world.weights.set(world.on("a")[0]!.id, 3);
    await world.rebalance();
  },
  "leave": (world) => world.leave(world.on("c")),
  "replace living": (world) =>
    world.admit(world.create("x", { zone: world.on("c")[0]!.zone }), world.on("c")[0]),
  "replace lost": async (world) => {
    for (const old of world.lose("c")) await world.admit(world.create("x", { zone: old.zone }), old);
  },
  "replace in place": async (world) => {
    for (const old of world.lose("c")) await world.admit(world.create("c", { address: old.address }), old);
  },
  "remove lost": (world) => world.remove(world.lose("c")),
};

const PROGRESS = {
  "begun": { limit: 0, votes: 0 },
  "half settling": { limit: PARTITIONS / 2, votes: 1 },
  "half moved": { limit: PARTITIONS / 2, votes: 2 },
  "all settling": { limit: PARTITIONS, votes: 1 },
};

const lostOf = ({ ring, dead }: CommandWorld) => ring.members.filter(({ id }) => dead.has(id));

const REMEDIES: Record<string, (world: CommandWorld) => Promise<unknown>> = {
  "force-remove": (world) => world.remove(lostOf(world)),
  "replace": async (world) => {
    for (const address of new Set(lostOf(world).map(({ address }) => address))) {
      const members = world.ring.members.map((member) => {
        const pair = moves.replacementsOf(world.ring).find(([, { id }]) => id === member.id);
        return { ...member, liveness: world.livenessOf(member.id), ...pair && { replaces: pair[0].id } };
      });
      const old = selectReplaced(members, address);
      if (typeof old === "string" || moves.isBeingRemoved(world.ring, old.id)) continue;
      await world.admit(world.create("y", { zone: old.zone, weight: old.weight }), old);
    }
  },
};

/**
 * Repeats a remedy for as long as it changes the ring. Returns whether the cluster ends up with no lost members and no
 * membership change in progress.
 */
async function applyRemedy(world: CommandWorld, remedy: string): Promise<boolean> {
  for (let round = 0; round < 8; round++) {
    await world.drive();
    if (lostOf(world).length === 0 && world.ring.change === null) return true;
    const { epoch } = world.ring;
    await REMEDIES[remedy]!(world);
    if (world.ring.epoch === epoch) break;
  }
  return false;
}

/**
 * Yields a cluster for every possible combination of first change, progress, cancellation and lost machine, in its
 * state just after the machine is lost.
 */
async function* situationsOf(layout: string, hasZones: boolean) {
  for (const [first, begin] of Object.entries(FIRST_CHANGES)) {
    for (const [progress, { limit, votes }] of Object.entries(PROGRESS)) {
      for (const cancels of [false, true]) {
        for (const host of ["nothing", "a", "c", "x"]) {
          const world = new CommandWorld(layout, hasZones);
          await begin(world);
          if (world.ring.change === null && (votes > 0 || cancels)) continue;
          await world.drive(limit, votes);
          if (cancels && !(await world.cancel()).ok) continue;
          if (host !== "nothing" && !world.on(host).some(({ id }) => world.isAlive(id))) continue;
          world.lose(host);
          yield { world, name: `${layout}, ${first}, ${progress}${cancels ? ", cancel" : ""}, lose ${host}` };
        }
      }
    }
  }
}

async function playTable(layouts: Readonly<Record<string, boolean>>) {
  const found = { rows: 0, stuck: [] as string[], weakened: [] as string[] };
  for (const [layout, hasZones] of Object.entries(layouts)) {
    for (const remedy of Object.keys(REMEDIES)) {
      for await (const { world, name } of situationsOf(layout, hasZones)) {
        const row = `${name}, ${remedy}`;
        const canVote = hasMajority(world.ring, world.isAlive);
        const isAtRest = await applyRemedy(world, remedy);
        found.rows++;
        if (canVote && !isAtRest) found.stuck.push(row);
        if (world.weakened.size > 0) found.weakened.push(row);
        assertEquals(world.unsoundRings, 0, row);
      }
    }
  }
  return found;
}

Deno.test("table of commands: each remedy brings a living majority to rest, and leaves no partition with one copy", async () => {
  assertEquals(await playTable(LAYOUTS), { rows: 2606, stuck: [], weakened: [] });
});

testWithSubstitutes(
  "table of commands: a planted bug is caught: lost members are only given up",
  async () => {
    substitute(moves, () => ({ cancelChange: () => ({ ok: false, code: "too-late", message: "" }) }));
    const { stuck, weakened } = await playTable({ abc: true });
    for (const rows of [stuck, weakened]) assert(rows.includes("abc, leave, begun, lose a, replace"));
  },
);

function inWords(outcome: ({ readonly ok: true } & ChangeNotes) | Refusal): string {
  return outcome.ok ? ["ok", ...outcome.warnings ?? []].join(": ") : `${outcome.code}: ${outcome.message}`;
}

Deno.test("force-remove asks before it cancels a change, says that it did, and asks nothing when it is repeated", async () => {
  const world = new CommandWorld("abc", true);
  await world.leave(world.on("c"));
  const { ring } = world;
  const lost = world.lose("b");
  assertMatch(inWords(await world.remove(lost, false)), /^unconfirmed: only 2 copies/);
  assertEquals(world.ring, ring);
  assertMatch(inWords(await world.remove(lost)), /^ok: cancelled the running change \(leave of c:3\)/);
  assertEquals(inWords(await world.remove(lost, false)), "ok");
});

Deno.test("a member that is only down cancels no change", async () => {
  const world = new CommandWorld("abcde", true);
  await world.leave(world.on("c"));
  world.lose("a");
  assertEquals(inWords(await world.remove(world.lose("c"), false)), "ok");
  assertEquals(world.ring.cancelEpoch, undefined);
});

for (const [first, host] of [["remove lost", "a"], ["replace lost", "a"], ["join", "x"]] as const) {
  Deno.test(`replace does not cancel the change "${first}" after the loss of ${host}`, async () => {
    const world = new CommandWorld("abcde", true);
    await FIRST_CHANGES[first]!(world);
    world.lose(host);
    assert(await applyRemedy(world, "replace"));
    assertEquals(world.ring.cancelEpoch, undefined);
  });
}

Deno.test("a command asks about two copies on one machine only if it makes that worse", async () => {
  const spread = new CommandWorld("aabbcc", true);
  assertMatch(
    inWords(await spread.leave(spread.on("c"), false)),
    /^unconfirmed: 12 partitions .* on one machine/,
  );
  for (const layout of ["aabb", "aaaa"]) {
    const crowded = new CommandWorld(layout, true);
    assertMatch(inWords(await crowded.leave(crowded.on("a").slice(1, 2), false)), /^ok/);
  }
});

Deno.test("rebalance asks if it puts two copies on one machine, and a join only warns", async () => {
  for (const isStaged of [true, false]) {
    const world = new CommandWorld("abc", false);
    const joined = inWords(await world.admit(world.create("a", isStaged ? { isStaged } : {})));
    assertMatch(joined, isStaged ? /^ok$/ : /^ok: .* on one machine/);
    if (isStaged) assertMatch(inWords(await world.rebalance(false)), /^unconfirmed: .* on one machine/);
  }
});

Deno.test("a command that leaves too few copies asks nothing if the cluster had no more before", async () => {
  const world = new CommandWorld("ab", true);
  await world.admit(world.create("x"));
  assertMatch(inWords(await world.remove(world.lose("x"), false)), /^ok: cancelled/);
  assertEquals(world.ring.members.length, 2);
});

Deno.test("leave warns of members that are down and of uneven votes, and asks nothing if it cannot succeed", async () => {
  const outcomes = {
    abc: /^unreachable/,
    abcde: /^ok: .*are down: b:2/,
    aaabcd: /^ok: a will have 3 of 5 votes/,
  };
  for (const [layout, outcome] of Object.entries(outcomes)) {
    const world = new CommandWorld(layout, true);
    world.lose("b");
    assertMatch(inWords(await world.leave(world.on("c"), false)), outcome);
  }
});

Deno.test("a force-remove that has to wait for its turn names the risks that it has accepted", async () => {
  const world = new CommandWorld("abcde", true);
  await world.remove(world.lose("c"));
  assertMatch(
    inWords(await world.remove(world.lose("a"))),
    /^change-under-way: .*can lose acknowledged writes/,
  );
});

Deno.test("replace refuses the last of a partition's three lost owners, and force-remove gives it up", async () => {
  const world = new CommandWorld("abcdefg", true);
  const hosts = preferenceList(world.ring, 0).map(({ address }) => machineOf(address));
  const outcomes: string[] = [];
  for (const old of hosts.flatMap((host) => world.lose(host))) {
    outcomes.push(inWords(await world.admit(world.create("x", { zone: old.zone }), old)));
  }
  assertEquals(outcomes.map((text) => /last copy.*force-remove/.test(text)), [false, false, true]);
  assert(await applyRemedy(world, "force-remove"));
});
