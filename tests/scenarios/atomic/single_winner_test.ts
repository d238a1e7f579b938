/**
 * Tests conditional writes that race: two clients send the same call for each of 100 keys at the same moment. Exactly
 * one client must win each key (item 81 of `tests/FAULTS.md`).
 */

import { letEveryNodeLead } from "../../sim/planted/race.ts";
import * as leaderModule from "../../../actors/dynamo/atomic/leader.ts";
import * as termModule from "../../../actors/dynamo/atomic/term.ts";
import { NO_TERM } from "../../../actors/dynamo/object/winner.ts";
import * as conditionsModule from "../../../net/http/conditions.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { type SendToNode, simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { type Answer, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { nodeName } from "../helpers/stage.ts";

const KEYS = Array.from({ length: 100 }, (_, i) => `k${i}`);
/** A planted bug shows with fewer keys. */
const FEW_KEYS = KEYS.slice(0, 20);

/** Makes one client's call for a key, and returns whether the client has won. */
type Racer = (key: string) => Promise<boolean>;
/** Prepares the cluster, and returns the two clients. */
type Race = (cluster: Cluster, send: SendToNode) => Promise<readonly Racer[]>;

/** Two Redis clients at the first two nodes. The reply `won` says that a client has won. */
function redisRace(command: string, won: Answer, { isCut = false, keysExist = false }): Race {
  return async (cluster) => {
    const world = cluster.simulation!;
    const { network } = world.environment("redis");
    const clients = await Promise.all(
      [0, 1].map((node) => RedisClient.connect(network, { host: nodeName(node), port: PORT })),
    );
    if (keysExist) await clients[0]!.pipeline(KEYS.map((key) => `SET ${key} x`));
    if (isCut) {
      world.network.partition([nodeName(0)], [nodeName(1)]);
      await cluster.sleep(5_000); // after this time, changes must succeed again
    }
    return clients.map((client) => async (key) => await client.ask(command.replace("KEY", key)) === won);
  };
}

const HTTP_RACE: Race = (_, send) => {
  const headers = { "if-none-match": "*" };
  const create: Racer = async (key) => (await send(0, "PUT", `/v1/keys/${key}`, { headers })).status === 204;
  return Promise.resolve([create, create]);
};

const AT_TWO_NODES: Readonly<Record<string, Race>> = {
  "DEL answers 1": redisRace("DEL KEY", 1, { keysExist: true }),
  "SET NX succeeds while a link is cut": redisRace("SET KEY x NX", "OK", { isCut: true }),
  "INCR answers 1 while a link is cut": redisRace("INCR KEY", 1, { isCut: true }),
  "compareAndSet creates the key": async (cluster) => {
    const clients = await Promise.all([0, 1].map((node) => cluster.connect({ to: [node] })));
    return clients.map((client) => (key) =>
      client.compareAndSet(key, "x").then(({ isWritten }) => isWritten, () => false)
    );
  },
};

/** Counts the keys that no client, one client and both clients have won. */
function countWinners(race: Race, keys = KEYS): Promise<{ none: number; one: number; both: number }> {
  const node = { partitions: 16, resp: { port: PORT } };
  return simulatedHttp({ seed: 1, node }, async (send, cluster) => {
    const racers = await race(cluster, send);
    const counts = { none: 0, one: 0, both: 0 };
    for (const key of keys) {
      const winners = (await Promise.all(racers.map((racer) => racer(key)))).filter(Boolean);
      counts[(["none", "one", "both"] as const)[winners.length]!]++;
    }
    return counts;
  });
}

for (
  const [title, race] of Object.entries({ "HTTP's If-None-Match: * succeeds": HTTP_RACE, ...AT_TWO_NODES })
) {
  Deno.test(`FAULTS 81: of two clients, exactly one sees that ${title}`, async () => {
    assertEquals(await countWinners(race), { none: 0, one: KEYS.length, both: 0 });
  });
}

// Nodes agree on the leader even while a link is cut. So these races need terms only if the nodes stop agreeing.
for (const [title, race] of Object.entries(AT_TWO_NODES)) {
  testWithSubstitutes(
    `planted bug: every node leads; only without terms do both see that ${title}`,
    async () => {
      letEveryNodeLead();
      const withTerms = await countWinners(race, FEW_KEYS);
      assert(withTerms.both === 0 && withTerms.one > 0, JSON.stringify(withTerms));
      substitute(termModule, () => ({ isTermOf: () => true }));
      substitute(leaderModule, () => ({
        *takeTerm() {
          yield* [];
          return NO_TERM;
        },
      }));
      assert((await countWinners(race, FEW_KEYS)).both > 0);
    },
  );
}

// One node runs one batch of a key at a time, so the race at one node needs no terms. It needs the atomic change.
testWithSubstitutes(
  "planted bug: HTTP checks a condition and then makes a plain write; both clients win",
  async () => {
    substitute(conditionsModule, () => ({
      async writeIfMet(kv, _, { user, key, value }) {
        const found = await kv.ask(user, { kind: "linearizable-get", key });
        if (!found.ok) return found;
        const { values, context } = found;
        if (values.length > 0) return { ok: true, isWritten: false, values };
        await kv.ask(user, { kind: "put", key, value, context });
        return { ok: true, isWritten: true, tag: null, context };
      },
    }));
    assert((await countWinners(HTTP_RACE, FEW_KEYS)).both > 0);
  },
);
