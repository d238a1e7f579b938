/**
 * Tests Redis commands that make many internal requests, such as `KEYS` or a long transaction. Such a command must stop
 * once its client has disconnected and the default deadline has passed, but must continue for as long as the client
 * waits.
 */

import { Kv } from "../../../actors/kv/kv.ts";
import { encodeCommand, type RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { simulated } from "../../../net/redis/testing/simulated.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

/** A session whose client has hung up is stale this long after its last traffic. */
const STALE_MS = LIMITS.defaultDeadlineMs;
const REQUEST_MS = STALE_MS / 10;
const PAGES = 30;
const EMPTY_PAGES: Readonly<Record<string, object>> = {
  keys: { ok: true, keys: [], next: { partition: 0, after: null } },
  count: { ok: true, count: 0, disputed: [], unfinished: [0] },
};

/** Delays each request, and gives each listing many empty pages. Counts the requests. */
function slowDownRequests({ simulation }: Cluster): { count: number } {
  const { clock } = simulation!.environment("harness");
  const requests = { count: 0 };
  substituteMethod(Kv.prototype, "submit", (submit) =>
    function (this: Kv, user, request, reply) {
      requests.count++;
      clock.after(REQUEST_MS, () => {
        const page = EMPTY_PAGES[request.kind];
        if (page === undefined || requests.count >= PAGES) submit.call(this, user, request, reply);
        else reply.answer(page as never);
      });
    });
  return requests;
}

async function send(client: RedisClient, commands: readonly string[]): Promise<void> {
  for (const command of commands) await client.write(encodeCommand(command.split(" ")));
}

/** Too many keys to read at one instant. */
const KEYS = Array.from({ length: LIMITS.readTransactionKeys + 100 }, (_, index) => `k${index}`);

const LOADS = {
  KEYS: ["KEYS *rare*"],
  DBSIZE: ["DBSIZE"],
  RANDOMKEY: ["RANDOMKEY"],
  FLUSHDB: ["FLUSHDB"],
  "KEYS with commands behind it": ["KEYS *", "DBSIZE", "PING"],
  "a transaction with DBSIZE": ["MULTI", "DBSIZE", "EXEC"],
  "a transaction of SCANs": ["MULTI", ...Array(PAGES).fill("SCAN 0 MATCH *rare* COUNT 1000000"), "EXEC"],
  "a transaction of reads": ["MULTI", ...KEYS.map((key) => `GET ${key}`), "EXEC"],
  MGET: [`MGET ${KEYS.join(" ")}`],
  EXISTS: [`EXISTS ${KEYS.join(" ")}`],
  SUNION: [`SUNION ${KEYS.join(" ")}`],
};

for (const [name, commands] of Object.entries(LOADS)) {
  testWithSubstitutes(
    `${name} stops when its client has left, and the session is stale`,
    () =>
      simulated(1, async (connect, cluster) => {
        const requests = slowDownRequests(cluster);
        for (const patienceMs of [REQUEST_MS, STALE_MS + 2 * REQUEST_MS]) {
          const client = await connect(0);
          await send(client, commands);
          await cluster.sleep(patienceMs);
          client.close();
          await cluster.sleep(Math.max(0, STALE_MS - patienceMs) + REQUEST_MS);
          const { count } = requests;
          assert(count > 0);
          await cluster.sleep(STALE_MS);
          assertEquals(requests.count, count);
        }
      }),
  );

  testWithSubstitutes(
    `${name} goes on for as long as its client waits`,
    () =>
      simulated(1, async (connect, cluster) => {
        const requests = slowDownRequests(cluster);
        const client = await connect(0);
        const replies = await client.pipeline(commands);
        assertEquals(replies.flat().filter((reply) => String(reply).startsWith("-")), []);
        assert(requests.count >= PAGES);
      }),
  );
}
