/** The backups of a set are one instant of the cluster, so a restored bank has neither lost nor made money. */

import { BackupMeeting } from "../../../actors/admin/backup_meeting.ts";
import { MEETING_MS } from "../../../actors/admin/backups.ts";
import * as freezeModule from "../../../actors/admin/store_freeze.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { ENGINES } from "../../../storage/engine/engines.ts";
import { OLDEST_MINOR, PROTOCOL_VERSION } from "../../../storage/util/protocol_version.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import {
  assertTotals,
  backUpMember,
  backUpMembers,
  copyDirectory,
  manifestOf,
  restoreMembers,
  startTellers,
} from "../helpers/backup_sets.ts";
import { type } from "../helpers/operator.ts";
import { nodeName, onStage, others, type Stage } from "../helpers/stage.ts";

const FIVE = others(5);
const TORN = "a part of a transfer";

type MeetingHandlers = ReturnType<BackupMeeting["handlers"]>;

/** Replaces handlers of all members' meetings. Call it before the nodes start. */
function intercept(make: (node: string, original: MeetingHandlers) => Partial<MeetingHandlers>): void {
  replaceMethod(BackupMeeting.prototype, "handlers", (handlers) =>
    function (this: BackupMeeting) {
      const original = handlers.call(this);
      return { ...original, ...make(this.options.node, original) };
    });
}

/** The indexes of the members, sorted by id. The first one sends the freeze. */
function byId({ cluster }: Stage): number[] {
  return FIVE.toSorted((a, b) => cluster.node(a).id < cluster.node(b).id ? -1 : 1);
}

/** Takes a set beside transfers. Returns what the commands said, and the tellers with their count before the set. */
async function backUpBesideTransfers(stage: Stage, indexes: readonly number[], to = indexes, pauseMs = 5) {
  const tellers = await startTellers(stage, to, pauseMs);
  await stage.until(() => tellers.acknowledged >= 10);
  const before = tellers.acknowledged;
  const said = await backUpMembers(stage, indexes);
  await tellers.stop();
  return { said, before, tellers };
}

for (const engine of ENGINES) {
  for (const nodes of engine === "lsm" ? [1, 3, 5] : [5]) {
    Deno.test(`the backups of ${nodes} members restore whole transfers, and no transfer fails (${engine})`, () =>
      onStage({ nodes, node: { storage: { engine } } }, async (stage) => {
        const all = others(nodes);
        const { said, before, tellers } = await backUpBesideTransfers(stage, all);
        assertEquals([said, tellers.failures], [all.map(() => "0"), []]);
        assert(tellers.slowestMs < 100, `a transfer took ${tellers.slowestMs} ms`);
        const instants = all.map((index) => manifestOf(stage, index).instant);
        const replies = await restoreMembers(stage, all);
        await assertTotals(stage, before);
        assertEquals(instants[0]?.members.length, nodes);
        assertEquals(
          replies.map(({ code, instant, risks }) => [code, instant, risks]),
          all.map(() => [0, instants[0], []]),
        );
      }));
  }
}

Deno.test("commands that begin a minute apart wait for each other, and show for whom", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const first = await stage.cluster.connect({ to: [0] });
    const begun = await first.admin("backup", { directory: "/set" });
    assert(begun.ok);
    const waitingFor = async () => {
      const progress = await first.admin("backupProgress", { number: begun.number });
      return progress.ok && progress.waitingFor?.toSorted();
    };
    await stage.sleep(30_000);
    assertEquals(await waitingFor(), ["node2.invalid:3002", "node3.invalid:3003"]);
    const second = backUpMember(stage, 1);
    await stage.sleep(30_000);
    assertEquals(await waitingFor(), ["node3.invalid:3003"]);
    const { said, before } = await backUpBesideTransfers(stage, [2], [0, 1, 2], 20);
    assertEquals([...said, await second], ["0", "0"]);
    await stage.until(() => stage.world.environment(nodeName(0)).disk.exists("/set/backup.json"));
    await restoreMembers(stage, others(3));
    await assertTotals(stage, before);
  }));

Deno.test("backup --all is one instant, and storage verify and restore name it", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const tellers = await startTellers(stage, FIVE, 5);
    await stage.until(() => tellers.acknowledged >= 10);
    const before = tellers.acknowledged;
    const made = await type(stage, 0, "denamo backup --all /all --host node1.invalid -p 3001");
    await tellers.stop();
    assertEquals([made.code, tellers.failures], [0, []]);
    for (const index of FIVE) {
      copyDirectory(stage, [0, `/all/${nodeName(index)}.invalid_${3001 + index}`], [index, "/set"]);
    }
    const { at, id } = manifestOf(stage, 0).instant ?? {};
    for (const line of ["storage verify /all", "storage verify /set", "restore --all --trial /all /trial"]) {
      const cli = new CliWorld({ environment: stage.world.environment(nodeName(0)), interactive: true });
      assertEquals(await run(line.split(" "), cli), 0);
      const out = cli.stdout;
      assert(out.includes(`instant: ${at} (${id})`) || out.includes(`instant ${at} (${id})`), out);
    }
    await restoreMembers(stage, FIVE);
    await assertTotals(stage, before);
  }));

Deno.test("a member that is down costs only its own backup, and the others do not wait for it", () =>
  onStage({ nodes: 5 }, async (stage) => {
    await stage.cluster.kill(4);
    await stage.sleep(30_000);
    const startMs = stage.world.now();
    const { said, before, tellers } = await backUpBesideTransfers(stage, others(4), [0, 1], 20);
    assert(stage.world.now() - startMs < 10_000);
    for (const text of said) assertMatch(text, /^8 .*node5.invalid:3005 took no part .* must be replaced/);
    assertEquals(tellers.failures, []);
    await restoreMembers(stage, others(4));
    await assertTotals(stage, before);
  }));

Deno.test("a member whose command begins too late is left out, and its own machine skips its backup", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const startMs = stage.world.now();
    for (const said of await backUpMembers(stage, others(4))) assertMatch(said, /^8 node5\S+ took no part/);
    assert(stage.world.now() - startMs >= MEETING_MS);
    const tellers = await startTellers(stage, FIVE, 5);
    await stage.until(() => tellers.acknowledged >= 50);
    await tellers.stop();
    assertMatch(await backUpMember(stage, 4), /^8 .* took no part .* restored in part/);
    const replies = await restoreMembers(stage, FIVE);
    assertEquals(
      replies.map(({ code, restored }) => [code, restored]),
      FIVE.map((n) => n < 4 ? [0, true] : [8, false]),
    );
    await assertTotals(stage, 0);
  }));

/** The members at `slow` in the order of ids get each `thaw` only after their leases have ended. */
async function withLateThaws(
  slow: readonly number[],
  play: (stage: Stage, indexes: number[]) => Promise<void>,
  seed = 1,
) {
  using _scope = replacementScope();
  let delay: (node: string) => Promise<void> = () => Promise.resolve();
  intercept((node, { thaw }) => ({ thaw: async (...message) => (await delay(node), thaw(...message)) }));
  await onStage({ nodes: 5, seed }, async (stage) => {
    const indexes = slow.map((rank) => byId(stage)[rank]!);
    const ids = indexes.map((index) => stage.cluster.node(index).id);
    delay = (node) => ids.includes(node) ? stage.sleep(1_000) : Promise.resolve();
    await play(stage, indexes);
  });
}

for (const [who, rank] of [["a member", 3], ["the freeze's sender", 0]] as const) {
  Deno.test(`if the lease of ${who} keeps lapsing, restore skips only its backup, and no transfer fails`, () =>
    withLateThaws([rank], async (stage, [slow]) => {
      const { said, before, tellers } = await backUpBesideTransfers(stage, FIVE, [0, 1], 50);
      assertMatch(said[slow!]!, /^8 .* took no part .* skips this backup/);
      assertEquals(tellers.failures, []);
      assert(tellers.slowestMs < 1_000, `${tellers.slowestMs} ms`);
      const replies = await restoreMembers(stage, FIVE);
      assertEquals(replies.filter(({ restored }) => !restored).map(({ index, code }) => [index, code]), [[
        slow,
        8,
      ]]);
      await assertTotals(stage, before);
    }));
}

Deno.test("if a partition would lack a majority without the backups that were left out, they are restored with a risk", () =>
  withLateThaws([3, 4], async (stage) => {
    for (const said of await backUpMembers(stage, FIVE)) assertMatch(said, /^8 .* restored in part/);
    for (const { restored, instant, risks } of await restoreMembers(stage, FIVE)) {
      assertEquals([restored, instant], [true, null]);
      assertMatch(risks.at(-1), /not of one instant/);
    }
  }));

for (const step of ["thaw", "backupInstant"] as const) {
  Deno.test(`if the sender dies before its ${step}, writes go on within a second, and the others make the set`, async () => {
    using _scope = replacementScope();
    let killSender: (() => void) | null = null;
    let isLost = () => false;
    intercept((_, original) => ({
      [step]: (...message: [never, never]) => {
        killSender?.();
        return isLost() ? false : original[step](...message);
      },
    }));
    await onStage({ nodes: 5 }, async (stage) => {
      const [sender, ...rest] = byId(stage);
      const client = await stage.cluster.connect({ to: [rest[0]!] });
      let written: Promise<number> | null = null;
      killSender = () => {
        killSender = null;
        const diedMs = stage.world.now();
        isLost = () => stage.world.now() < diedMs + 100;
        void stage.sleep(0).then(() => stage.cluster.kill(sender!));
        written = client.set("key", "value").then(() => stage.world.now() - diedMs);
      };
      const tellers = await startTellers(stage, rest.slice(0, 2), 200);
      await (await stage.cluster.connect({ to: [sender!] })).admin("backup", { directory: "/set" });
      const said = await backUpMembers(stage, rest);
      await tellers.stop();
      assert(written !== null && await written < 1_000);
      for (const text of said) assertMatch(text, /^8 .* took no part .* must be replaced/);
      assertEquals(new Set(rest.map((index) => manifestOf(stage, index).instant!.id)).size, 1);
      await restoreMembers(stage, rest);
      await assertTotals(stage, 1);
    });
  });
}

Deno.test("--alone waits for nobody, and restore says that such a set is not of one instant", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const startMs = stage.world.now();
    for (const index of others(3)) assertEquals(await backUpMember(stage, index, "/set --alone"), "0");
    assert(stage.world.now() - startMs < 3_000);
    for (const { code, instant, risks } of await restoreMembers(stage, others(3))) {
      assertEquals([code, instant, risks.length], [0, null, 1]);
      assertMatch(risks[0], /not of one instant/);
    }
  }));

Deno.test("Ctrl-C ends the wait for the other members, so that another backup can begin", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const cli = new CliWorld({ environment: stage.world.environment(nodeName(0)) });
    cli.connect = () => stage.cluster.connect({ to: [0] });
    const ended = run(["backup", "/set"], cli);
    await stage.sleep(5_000);
    cli.signal();
    assertEquals(await ended, 1);
    assertEquals(await backUpMember(stage, 0, "/set --alone"), "0");
  }));

Deno.test("while a member runs the release before, a backup waits for nobody, and reports the risk", () => {
  const old = { ...PROTOCOL_VERSION, minor: OLDEST_MINOR };
  return onStage({ nodes: 3, internals: (index) => index === 2 ? { version: old } : {} }, async (stage) => {
    const startMs = stage.world.now();
    assertMatch(
      await backUpMember(stage, 0),
      /^8 node3.invalid:3003 must be upgraded: .* not of one instant/,
    );
    assert(stage.world.now() - startMs < 3_000);
  });
});

/** Two members get each freeze 80 ms after the others. With `firstLeaseMs`, the others' first lease is that short. */
async function backUpWithLatePins(firstLeaseMs?: number): Promise<void> {
  using _scope = replacementScope();
  let delay: (node: string) => Promise<void> = () => Promise.resolve();
  intercept((node, { freeze }) => {
    let freezes = 0;
    return {
      freeze: async ({ id, leaseMs }, ...rest) => {
        await delay(node);
        return await freeze({ id, leaseMs: freezes++ === 0 ? firstLeaseMs ?? leaseMs : leaseMs }, ...rest);
      },
    };
  });
  await onStage({ nodes: 5 }, async (stage) => {
    const late = byId(stage).slice(3).map((index) => stage.cluster.node(index).id);
    delay = (node) => late.includes(node) ? stage.sleep(80) : Promise.resolve();
    const { said, before } = await backUpBesideTransfers(stage, FIVE, FIVE, 10);
    assertEquals(said, FIVE.map(() => "0"));
    await restoreMembers(stage, FIVE);
    await assertTotals(stage, before);
  });
}

/** Makes every store continue `afterMs(leaseMs)` after its pin, although the freeze still counts as unbroken. */
function plantEarlyEnd(afterMs: (leaseMs: number) => number): void {
  substitute(freezeModule, ({ StoreFreeze }) => ({
    StoreFreeze: class extends StoreFreeze {
      constructor(...[id, leaseMs, clock, copy]: ConstructorParameters<typeof StoreFreeze>) {
        super(id, 10_000, clock, (freeze) => {
          const onPinned = () => Promise.race([freeze!.onPinned(), sleep(clock, afterMs(leaseMs))]);
          return copy({ ...freeze!, onPinned });
        });
      }
    },
  }));
}

Deno.test("the stores stay frozen until the last member has pinned its copy", () => backUpWithLatePins());

testWithSubstitutes("planted bug is caught: a store writes while it is frozen", async () => {
  plantEarlyEnd(() => 0);
  await assertRejects(() => backUpWithLatePins(), Error, TORN);
});

Deno.test("after a lapsed lease, the members freeze their stores again", () => backUpWithLatePins(10));

testWithSubstitutes("planted bug is caught: a lapsed lease counts as a success", async () => {
  plantEarlyEnd((leaseMs) => leaseMs);
  await assertRejects(() => backUpWithLatePins(10), Error, TORN);
});
