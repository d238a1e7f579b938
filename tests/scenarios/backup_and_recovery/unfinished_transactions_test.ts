/**
 * The operator's tools meet the intents of unfinished transactions. None may show an intent as a value, a backup must
 * contain every acknowledged transaction, and no key may stay held after a restore or the loss of a ledger.
 */

import { LeaderRouter } from "../../../actors/coordinator/atomic/leader_router.ts";
import { until as untilTick } from "../../../actors/coordinator/common/operation.ts";
import { verifyDirectory } from "../../../actors/node/offline/inspect.ts";
import type { Client } from "../../../net/client/client.ts";
import { nodeMetrics } from "../../../net/http/metrics.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { backUpMembers } from "../helpers/backup_sets.ts";
import { BACKUP, backUp, lose, putBack } from "../helpers/backups.ts";
import { recoverWithout } from "../helpers/disaster_recovery.ts";
import { withoutStore } from "../helpers/lost_copies.ts";
import { addressOf, recoverAll, type } from "../helpers/operator.ts";
import { failureOf, nodeName, onStage, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";
// The command loads this module when it needs it, and a simulation cannot wait for that.
import "../../../actors/node/offline/dump.ts";

/** With one copy of each key, the coordinator's disk is the only place of its ledger. */
const ONE_COPY = { quorum: { n: 1, r: 1, w: 1 } };
const OWNER = 0, COORDINATOR = 2;
const ALL = [0, 1, 2];

interface Held extends Stage {
  /** A client of the node `COORDINATOR`. */
  readonly client: Client;
  /** Two keys of the node `OWNER`. Both have the value `old` at first. */
  readonly keys: readonly [string, string];
  /** Makes all steps of one kind wait, or none. */
  delay(kind: "commit" | "finish" | null): void;
  /** Sets both keys to `new`. */
  commit(): Promise<unknown>;
}

async function withTwoKeys(play: (held: Held) => Promise<void>): Promise<void> {
  using _scope = replacementScope();
  let delayed: string | null = null;
  replaceMethod(LeaderRouter.prototype, "send", (send) =>
    function* (this: LeaderRouter, key, step, options) {
      if (step.kind === delayed) yield* untilTick(() => step.kind !== delayed, Infinity);
      return yield* send.call(this, key, step, options);
    });
  await onStage({ nodes: 3, node: ONE_COPY }, async (stage) => {
    await using client = await stage.cluster.connect({ to: [COORDINATOR] });
    const found: string[] = [];
    for (let number = 0; found.length < 2; number++) {
      if ((await replicasOf(client, `key${number}`))[0] === OWNER) found.push(`key${number}`);
    }
    const keys = [found[0]!, found[1]!] as const;
    for (const key of keys) await client.set(key, "old");
    const commit = () => client.atomic().set(keys[0], "new").set(keys[1], "new").commit();
    await play({ ...stage, client, keys, delay: (kind) => delayed = kind, commit });
  });
}

/** Leaves both keys with the intents of a transaction that has not committed. */
async function prepareOnly({ delay, commit }: Held): Promise<void> {
  delay("commit");
  assert(!(await failureOf(commit())).definite);
}

async function explain({ cluster }: Stage, key: string) {
  await using client = await cluster.connect({ to: [OWNER] });
  return (await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 })).replicas[0]!;
}

/** Waits until both keys are free, which they must become without being read. Returns their values. */
async function readWhenFree(held: Held): Promise<string[]> {
  for (const key of held.keys) {
    await held.until(async () => {
      const { answer, heldBy } = await explain(held, key);
      return answer === "found" && heldBy === undefined;
    });
  }
  await using client = await held.cluster.connect({ to: [OWNER] });
  const results = await Promise.all(held.keys.map((key) => client.get(key, { linearizable: true })));
  return results.flatMap((result) => result.texts());
}

async function restoreAll(held: Held): Promise<void> {
  for (const index of ALL) lose(held, index);
  held.delay(null);
  for (const index of ALL) await putBack(held, index, true);
  for (const index of ALL) await held.cluster.start(index);
}

Deno.test("status and the metrics count transactions, and report a key that stays held until its ledger is back", () =>
  withTwoKeys(async (held) => {
    const { cluster, client, keys, until } = held;
    await client.atomic().set(keys[0], "old").set(keys[1], "old").commit();
    await client.atomic().check({ key: keys[0], context: null }).set(keys[1], "new").commit();
    const metrics = nodeMetrics(await statusOf(held, COORDINATOR));
    assertEquals(metrics.denamo_transactions_committed_total![2], 1);
    assertEquals(metrics.denamo_transactions_aborted_total![2], 1);

    await prepareOnly(held);
    await using other = await cluster.connect({ to: [OWNER] });
    const waiting = failureOf(other.increment(keys[0]));
    await until(async () =>
      nodeMetrics(await statusOf(held, OWNER)).denamo_transactions_waiting![2] as number > 0
    );
    await cluster.kill(COORDINATOR);
    held.delay(null);
    const findProblem = async () =>
      (await statusOf(held, OWNER)).health.problems.find(({ code }) => code === "keys-held");
    assertEquals(await findProblem(), undefined);
    await until(async () => /holding 2 keys for over 10 s/.test((await findProblem())?.message ?? ""));
    assertEquals((await waiting).code, "quorum-unmet");
    const read = await other.get(keys[0]);
    assertEquals([read.texts(), read.sloppy], [["old"], true]);

    await cluster.start(COORDINATOR);
    assertEquals(await readWhenFree(held), ["old", "old"]);
    assertEquals(await findProblem(), undefined);
  }));

Deno.test("explain and storage dump show an intent apart from the values, and no tool counts a ledger as a key", () =>
  withTwoKeys(async (held) => {
    const { cluster, world, client, keys } = held;
    await client.atomic().set(keys[0], "old").set(keys[1], "old").commit();
    await prepareOnly(held);
    const { siblings, heldBy } = await explain(held, keys[0]);
    assertEquals([siblings.length, heldBy?.coordinator], [1, cluster.node(COORDINATOR).id]);
    const { partitions } = await client.admin("partitions", {});
    assertEquals(partitions.filter(({ keys }) => keys !== 0), []);

    for (const index of ALL) cluster.kill(index);
    const dump = async (index: number) => (await type(held, index, "denamo storage dump data")).out;
    const lines = (await dump(OWNER)).trim().split("\n").map((line) => JSON.parse(line));
    assertEquals(lines.length, 2);
    for (const { siblings, intents } of lines) {
      assertEquals(siblings.map(({ value }: { value: string }) => value), ["old"]);
      assertEquals(intents.map(({ effect }: { effect: string }) => effect), ["value"]);
    }
    assertEquals(await dump(COORDINATOR), "");
    for (const [index, keys] of [[OWNER, 2], [COORDINATOR, 0]] as const) {
      const { whole, stores } = await verifyDirectory(world.environment(nodeName(index)), "data", () => {});
      assertEquals([whole, stores[0]!.keys], [true, keys]);
    }
  }));

Deno.test("an export has an acknowledged transaction that is unfinished, and none that has not committed", () =>
  withTwoKeys(async (held) => {
    const { cluster, sleep } = held;
    const exportValues = async () => {
      const exported = type(held, OWNER, `denamo export --host ${nodeName(OWNER)}.invalid -p 3001`);
      await sleep(2_000);
      held.delay(null);
      const { code, out, err } = await exported;
      assertEquals(code, 0, err);
      return out.match(/"(old|new)"/g);
    };
    await prepareOnly(held);
    await cluster.kill(COORDINATOR);
    await cluster.start(COORDINATOR);
    assertEquals(await exportValues(), ['"old"', '"old"']);
    held.delay("finish");
    await held.commit();
    assertEquals(await exportValues(), ['"new"', '"new"']);
  }));

Deno.test("a backup set has an acknowledged transaction that is unfinished, and a restore finishes it", () =>
  withTwoKeys(async (held) => {
    held.delay("finish");
    await held.commit();
    assertEquals(await backUpMembers(held, ALL, BACKUP), ["0", "0", "0"]);
    await restoreAll(held);
    assertEquals(await readWhenFree(held), ["new", "new"]);
  }));

Deno.test("a backup set has a transaction that its ledger forgets between the starts of the members' backups", () =>
  withTwoKeys(async (held) => {
    held.delay("finish");
    await held.commit();
    const first = backUpMembers(held, [OWNER], BACKUP);
    await held.sleep(2_000);
    held.delay(null);
    await held.sleep(500);
    await held.client.atomic().set("other", "1").set("another", "2").commit();
    assertEquals([...await backUpMembers(held, [1, COORDINATOR], BACKUP), ...await first], ["0", "0", "0"]);
    await restoreAll(held);
    assertEquals(await readWhenFree(held), ["new", "new"]);
  }));

Deno.test("a restore frees the keys of a transaction that had not committed", () =>
  withTwoKeys(async (held) => {
    await prepareOnly(held);
    for (const index of ALL) await backUp(held, index);
    await restoreAll(held);
    assertEquals(await readWhenFree(held), ["old", "old"]);
  }));

for (const remedy of ["force-remove", "recover", "a start with an empty store"] as const) {
  Deno.test(`if every copy of a ledger is lost, its keys are free after ${remedy}`, () =>
    withTwoKeys(async (held) => {
      const { cluster, world } = held;
      await prepareOnly(held);
      await cluster.kill(COORDINATOR);
      held.delay(null);
      if (remedy === "force-remove") {
        await held.sleep(20_000);
        const line = `denamo force-remove ${addressOf(COORDINATOR)} --yes --host node1.invalid -p 3001`;
        const { code, err } = await type(held, OWNER, line);
        assertEquals(code, 0, err);
      } else if (remedy === "recover") {
        for (const index of [0, 1]) cluster.kill(index);
        await recoverAll(held, [0, 1], recoverWithout(COORDINATOR));
      } else {
        const disk = world.disk(nodeName(COORDINATOR));
        disk.restore(withoutStore(disk.snapshot(), "lsm"));
        await cluster.start(COORDINATOR);
      }
      assertEquals(await readWhenFree(held), ["old", "old"]);
    }));
}
