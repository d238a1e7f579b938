/**
 * Tests that short process pauses, and large values on slow links, do not make the other nodes declare a running member
 * down (item 64 of `tests/FAULTS.md`).
 */

import { Membership, type Round } from "../../../actors/dynamo/gossip/membership.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { IS_DAY } from "../../day.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";
import * as membershipModule from "../../../actors/dynamo/gossip/membership.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

/** The events of a test. */
interface Watched {
  /** Log messages such as `a member is suspect`. */
  readonly news: readonly string[];
  /** The errors of calls that failed. */
  readonly failures: readonly string[];
  /** The incarnation of each member: how often it had to refute a suspicion. */
  readonly incarnations: readonly number[];
}

async function watch(
  play: (stage: Stage, failures: string[]) => Promise<void>,
): Promise<Watched> {
  const news: string[] = [];
  const failures: string[] = [];
  let incarnations: number[] = [];
  const onLog = ({ message }: { readonly message: string }) => {
    if (message.startsWith("a member is")) news.push(message);
  };
  await onStage({ nodes: 3, node: { logLevel: "info" }, onLog }, async (stage) => {
    await stage.sleep(10_000);
    news.length = 0;
    await play(stage, failures);
    await stage.sleep(2_000);
    const client = await stage.cluster.connect();
    const { members } = await client.admin("clusterState", {});
    incarnations = members.map(({ incarnation }) => incarnation);
  });
  return { news, failures, incarnations };
}

// --- pauses --------------------------------------------------------------------------------------------------

/** Pause one node after the other, for the times in `lengths`, while three clients update the same key. */
function pauses(lengths: readonly number[]): Promise<Watched> {
  return watch(async ({ cluster, world, sleep }, failures) => {
    const clients = await Promise.all([0, 1, 2].map((index) => cluster.connect({ to: [index] })));
    let isOver = false;
    const working = clients.map(async (client, index) => {
      for (let n = 0; !isOver; n++) {
        await client.update("hot", () => `${index}.${n}`, { merge: String, timeoutMs: 10_000 }).catch((
          error,
        ) => failures.push(String(error)));
        await sleep(100);
      }
    });
    for (const [round, lengthMs] of lengths.entries()) {
      world.pauseNode(nodeName(round % 3));
      await sleep(lengthMs);
      world.resumeNode(nodeName(round % 3));
      await sleep(1_700);
    }
    isOver = true;
    await Promise.all(working);
  });
}

const SHORT_MS = [200, 700, 1_400, 300, 1_100, 1_400, 900, 1_400, 600, 1_400, 1_400, 1_400];
const LONG_MS = [2_000, 3_000, 5_000, 2_500, 4_000, 5_000];

Deno.test("FAULTS 64: if nodes pause for up to 1.4 s, no member is suspected, and no call fails", async () => {
  const { news, failures, incarnations } = await pauses(SHORT_MS);
  assertEquals([news, failures, incarnations], [[], [], [0, 0, 0]]);
});

Deno.test("FAULTS 64: if nodes pause for up to 5 s, no member counts as down, and no call fails", async () => {
  const { news, failures } = await pauses(LONG_MS);
  assertEquals(news.filter((line) => /down/.test(line)), []);
  assertEquals(failures, []);
});

testWithSubstitutes(
  "FAULTS 64: planted bug: a suspect member counts as down at once, and the test detects that a paused node is declared down",
  async () => {
    class Hasty extends Membership {
      override tick(...now: Parameters<Membership["tick"]>): Round {
        const { sends, changes } = super.tick(...now);
        return { sends, changes: changes.map(({ node }) => ({ node, liveness: "down" })) };
      }
    }
    substitute(membershipModule, () => ({ Membership: Hasty }));
    const { news } = await pauses(LONG_MS);
    assert(news.some((line) => /down/.test(line)));
  },
);

// --- large values ----------------------------------------------------------------------------------------------

/** Eight clients update the same key with values of 1 MiB, over links that carry 2.5 MiB per second. */
function largeAndHot(): Promise<Watched> {
  return watch(async ({ cluster, world }, failures) => {
    const clients = await Promise.all(
      Array.from({ length: 8 }, (_, index) => cluster.connect({ to: [index % 3] })),
    );
    Object.assign(world.network.faults, { delayMinMs: 90, delayMaxMs: 110 });
    const value = new Uint8Array(2 ** 20);
    const until = world.now() + 6_000;
    await Promise.all(clients.map(async (client) => {
      while (world.now() < until) {
        await client.update("hot", () => value, { merge: () => value }).catch((error) =>
          failures.push(String(error))
        );
      }
    }));
  });
}

Deno.test("FAULTS 64: while clients update a value of 1 MiB over slow links, no member is suspected", async () => {
  const { news, incarnations } = await largeAndHot();
  assertEquals([news, incarnations], [[], [0, 0, 0]]);
});

if (!IS_DAY) {
  testWithSubstitutes(
    "FAULTS 64: planted bug: only gossip counts as a sign of life; large values delay the gossip, so a running member is suspected",
    async () => {
      class Deaf extends Membership {
        override tick(nowMs: number): Round {
          return super.tick(nowMs);
        }
      }
      substitute(membershipModule, () => ({ Membership: Deaf }));
      const { news } = await longQueues();
      assert(news.some((line) => /suspect/.test(line)));
    },
  );
}

/** Forty clients each put 1 MiB at one node, over the same slow links. */
function longQueues(): Promise<Watched> {
  return watch(async ({ cluster, world }, failures) => {
    const clients = await Promise.all(Array.from({ length: 40 }, () => cluster.connect({ to: [0] })));
    Object.assign(world.network.faults, { delayMinMs: 90, delayMaxMs: 110 });
    const value = new Uint8Array(2 ** 20);
    const put = (client: Client, index: number) =>
      client.put(`k${index}`, value, { w: 3, timeoutMs: 60_000 });
    await Promise.all(
      clients.map((client, index) => put(client, index).catch((error) => failures.push(String(error)))),
    );
  });
}

Deno.test("FAULTS 64: a connection that needs over ten seconds for its data does not count as dead", async () => {
  const { news, failures } = await longQueues();
  assertEquals([news, failures], [[], []]);
});

Deno.test("FAULTS 64: a put succeeds even if the client needs eight seconds to send the value", () =>
  onStage({ nodes: 1 }, async ({ cluster, world }) => {
    const client = await cluster.connect();
    Object.assign(world.network.faults, { delayMinMs: 250, delayMaxMs: 250 });
    const began = world.now();
    await client.put("k", new Uint8Array(8 * 2 ** 20), { timeoutMs: 30_000 });
    assert(world.now() - began < 10_000, `${world.now() - began} ms`);
  }));
