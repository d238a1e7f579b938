import { Incompatibilities } from "../../../actors/kv/incompatibilities.ts";
import { MAX_INCOMPATIBILITIES } from "../../../actors/messages/overview.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { metricsText, nodeMetrics } from "../../http/metrics.ts";
import { BarePorts } from "../testing/ports.ts";
import { simulated } from "../testing/simulated.ts";
import { NO_PASSWORD } from "../../../actors/admin_rules/testing/users.ts";

const TOO_MANY = Array.from({ length: 1_001 }, (_, n) => `k${n}`).join(" ");

/** Commands, and the one count that they raise; null if they raise none. */
const CASES: readonly (readonly [commands: string, counted: string | null])[] = [
  ["BLPOP secret 0", "unsupported BLPOP"],
  ["hExPiRe secret 1", "unsupported HEXPIRE"],
  ["CONFIG SET requirepass secret", "unsupported CONFIG SET"],
  ["CONFIG secret", "unsupported CONFIG"],
  ["JSON.secret", "unsupported JSON.*"],
  ['secret"} several keys', "unsupported other"],
  ["constructor", "unsupported other"],
  ["FUNCTION LOAD secret", "unsupported FUNCTION LOAD"],
  ["OBJECT ENCODING a", "unsupported OBJECT ENCODING"],
  ["SET a 1 IFNE 2", "unsupported SET"],
  ["PSUBSCRIBE __keyspace@0__:*", "unsupported PSUBSCRIBE"],
  ["MULTI; SUBSCRIBE c; EXEC", "unsupported SUBSCRIBE"],
  ["MULTI; GET a; SET a 1 IFNE 2; EXEC", "unsupported SET"],
  ["EVAL redis.call('keys','secret') 1 a", "script-command EVAL"],
  ["SORT l BY w*", "several-keys SORT"],
  [`WATCH ${TOO_MANY}; MULTI; EXEC`, "several-keys WATCH"],
  [`SUNIONSTORE ${TOO_MANY}`, "several-keys SUNIONSTORE"],
  ["MULTI; INCR n; DBSIZE; EXEC", "several-keys MULTI DBSIZE+INCR"],
  ["MULTI; SET a 1; FLUSHDB; SET c 1; EXEC", "not-isolated FLUSHDB+SET"],
  [`del ${TOO_MANY}`, "not-isolated DEL"],
  [
    "EVAL redis.call('get','secret') 1 a; MSET a 1 b 2; RENAME a b; WATCH a b; MULTI; DECR a; INCR b; EXEC",
    null,
  ],
  ["MULTI; INCR n; EXPIRE n 90; PUBLISH c x; EXEC", null],
  [
    "MULTI; GET a; GET b; MSET a 1 b 2; DISCARD; MSET a 1 a 2; MSET a 1 b; MGET a b; LPUSH a x; GET; EVALSHA 0 0",
    null,
  ],
];

Deno.test("status, the overview and the metrics name each refusal and each run without isolation, and no secret", () =>
  simulated(1, async (connect, cluster) => {
    const redis = await connect(0);
    const admin = await cluster.connect();
    const expected: Record<string, number> = {};
    for (const [commands, counted] of CASES) {
      await redis.pipeline(commands.split("; "));
      if (counted !== null) expected[counted] = (expected[counted] ?? 0) + 1;
      const { incompatibilities } = await admin.admin("status", {});
      const counts = incompatibilities.map(({ reason, command, count }) => [`${reason} ${command}`, count]);
      assertEquals(Object.fromEntries(counts), expected, commands);
    }
    const status = await admin.admin("status", {});
    const metrics = metricsText(nodeMetrics(status));
    assert(
      metrics.includes(
        'denamo_redis_refused_commands_total{command="MULTI DBSIZE+INCR",reason="several-keys"} 1\n',
      ),
    );
    assert(metrics.includes('denamo_redis_multi_key_transactions_total{commands="FLUSHDB+SET"} 1\n'));
    await (await connect(1)).ask("XADD s");
    await cluster.sleep(5_000);
    const { members } = await admin.admin("overview", {});
    assertEquals(
      members.flatMap(({ summary }) => summary!.incompatibilities).length,
      status.incompatibilities.length + 1,
    );
  }));

Deno.test("a forbidden command counts, but a client that has not logged in raises no count", async () => {
  const user = { name: "reader", role: "read", prefixes: [], ...NO_PASSWORD } as const;
  const ports = new BarePorts(1, { logIn: () => user, isCurrent: () => true });
  await ports.simulation.complete(ports.start(1));
  const commands = ["BLPOP a 0", "AUTH reader x", "PUBLISH c x"];
  await ports.simulation.complete(ports.connect(1).then((client) => client.pipeline(commands)));
  assertEquals(ports.metrics.incompatibilities.list(), [{
    reason: "forbidden",
    command: "PUBLISH",
    count: 1,
  }]);
});

Deno.test("many different transactions take a limited number of names, and hide no refusal", () => {
  const incompatibilities = new Incompatibilities();
  for (let i = 0; i < 1_000; i++) incompatibilities.add("not-isolated", `T${i}`);
  incompatibilities.add("unsupported", "XADD");
  const list = incompatibilities.list();
  assertEquals(
    [list.length, list[0]!.command, list.at(-1)!.command],
    [MAX_INCOMPATIBILITIES + 1, "other", "XADD"],
  );
  assertEquals(list.reduce((sum, { count }) => sum + count, 0), 1_001);
});
