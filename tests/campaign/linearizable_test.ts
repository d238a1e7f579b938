/** Tests of the campaign `linearizable`: a short run, and wrong histories that it must refuse. */

import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { CliWorld } from "../../cli/testing/world.ts";
import { RedisClient } from "../../net/redis/testing/redis_client.ts";
import { removeSubstitutes, substituteMethod } from "../../storage/util/testing/substitute.ts";
import { IS_DAY } from "../day.ts";
import { Scratch } from "../real_processes/helpers/harness.ts";
import { type LinearizableOutcome, problemsOfRun } from "./linearizable_campaign.ts";
import { interpret } from "./linearizable_clients.ts";
import { main } from "./main.ts";
import { canBuildPorcupine, Porcupine, type RecordedCall } from "./porcupine.ts";

const ignore = !canBuildPorcupine();

/** A command, its argument, its reply, and optionally its start and end. Without times it follows the call before. */
type Row = [RecordedCall["command"], string, string | null, number?, number?];

function historyOf(keys: Readonly<Record<string, readonly Row[]>>): RecordedCall[] {
  return Object.entries(keys).flatMap(([key, rows]) =>
    rows.map(([command, argument, reply, start, end], client) => {
      return {
        client,
        key,
        command,
        argument,
        reply,
        startUs: start ?? 10 * client,
        endUs: end ?? 10 * client + 5,
      };
    })
  );
}

const RIGHT: Readonly<Record<string, readonly Row[]>> = {
  "all-commands": [
    ["DEL", "", "0"],
    ["INCR", "", "1"],
    ["SET NX", "5", "nil"],
    ["APPEND", "23", "3"],
    ["INCR", "", "124"],
    ["GETSET", "9223372036854775807", "124"],
    ["INCR", "", "no integer"],
    ["DEL", "", "1"],
    ["GET", "", "nil"],
    ["SET NX", "5", "OK"],
    ["SET", "6", "OK"],
    ["GET", "", "6"],
  ],
  "collections": [
    ["HSETNX", "1", "1"],
    ["EVAL swap", "2", "nil"],
    ["RPUSH", "3", "WRONGTYPE"],
    ["MULTI HMGET DEL HSET", "4", "2,1,1,1"],
    ["HDEL", "", "0"],
    ["SET", "5", "OK"],
    ["MULTI INCR INCR", "", "6,7"],
    ["DEL", "", "1"],
    ["ZADD", "10", "1"],
    ["EVAL limit", "9", "1"],
    ["EVAL limit", "11", "0"],
    ["MULTI ZPOPMIN ZADD ZRANGE", "12", "9,9,1,10,12"],
    ["DEL", "", "1"],
    ["MULTI LPOP RPUSH", "13", "nil,1"],
    ["LPOP", "", "13"],
    ["MULTI GET HMGET ZRANGE LRANGE", "", "nil,nil,nil,,"],
  ],
  "transactions": [
    ["transaction", "0? 0=5 1+1", "1"],
    ["transaction", "0?5 0= 2=7", null],
    ["transaction", "0?4 1=9", null],
    ["transaction", "0> 1> 2>", "nil,1,7"],
    ["transaction", "0~1", "absent"],
    ["transaction", "2~0", "moved"],
    ["transaction", "0# 1# 2# 1=", "2"],
    ["transaction", "0> 1> 2>", "7,nil,nil"],
  ],
  "overlapping": [["INCR", "", "2", 0, 9], ["INCR", "", "1", 1, 8]],
  "doubt-late": [["SET", "1", null], ["GET", "", "nil"], ["GET", "", "1"]],
  "doubt-never": [["INCR", "", null], ["GET", "", "nil"]],
};

const WRONG: Readonly<Record<string, readonly Row[]>> = {
  "two-winners": [["SET NX", "1", "OK", 0, 9], ["SET NX", "2", "OK", 1, 8]],
  "two-deletes": [["SET", "1", "OK"], ["DEL", "", "1", 10, 19], ["DEL", "", "1", 11, 18]],
  "same-number": [["INCR", "", "1", 0, 9], ["INCR", "", "1", 1, 8]],
  "two-pops": [["RPUSH", "1", "1"], ["LPOP", "", "1", 10, 19], ["LPOP", "", "1", 11, 18]],
  "two-types": [["HSET", "1", "1", 0, 9], ["ZADD", "2", "1", 1, 8]],
  "over-limit": [["ZADD", "1", "1"], ["EVAL limit", "2", "1", 10, 19], ["EVAL limit", "3", "1", 11, 18]],
  "split-multi": [["MULTI INCR INCR", "", "1,3", 0, 9], ["INCR", "", "2", 1, 8]],
  "half-seen": [["transaction", "0=1 1=1", "", 0, 9], ["transaction", "0> 1>", "1,nil", 1, 8]],
  "half-done": [["transaction", "0=1 1=1", null], ["transaction", "0>", "1"], ["transaction", "1>", "nil"]],
  "write-skew": [["transaction", "0? 1=1", "", 0, 9], ["transaction", "1? 0=2", "", 1, 8]],
  "half-moved": [
    ["transaction", "0=1", ""],
    ["transaction", "0~1", "moved", 10, 19],
    ["transaction", "0# 1#", "2", 11, 18],
  ],
  "stale-read": [["SET", "1", "OK"], ["GETSET", "2", "1"], ["GET", "", "1"]],
  "lost-append": [["APPEND", "1", "1"], ["APPEND", "2", "1"]],
  "doubt-twice": [["INCR", "", null], ["GET", "", "2"]],
  "doubt-undone": [["SET", "1", null], ["GET", "", "1"], ["GET", "", "nil"]],
  "doubt-early": [["GET", "", "1"], ["SET", "1", null]],
};

Deno.test("Porcupine accepts right histories, and wrong ones are refused and saved", { ignore }, async () => {
  using porcupine = await Porcupine.build();
  using scratch = new Scratch();
  const verdicts = await porcupine.check(historyOf({ ...RIGHT, ...WRONG }), scratch.path);
  assertEquals(verdicts, { keys: 22, wrong: Object.keys(WRONG), undecided: [] });
  assertEquals(JSON.parse(Deno.readTextFileSync(`${scratch.path}/history.json`)), historyOf(WRONG));
  assertEquals([...Deno.readDirSync(scratch.path)].filter(({ name }) => name.endsWith(".html")).length, 3);

  const takenBack: Row[] = [["RPUSH", "1", null], ["LPOP", "", "nil"], ["LRANGE", "", "1"]];
  const reported = historyOf({ ...RIGHT, reported: takenBack, ended: takenBack.with(2, ["LRANGE", "", ""]) })
    .map((call): RecordedCall => call.reply === null ? { ...call, isReported: true } : call);
  const { wrong } = await porcupine.check(
    [...reported, ...historyOf({ unanswered: takenBack })],
    scratch.path,
  );
  assertEquals(wrong, ["reported"]);

  // No order of the appends explains the read, and there are too many orders to try.
  const appends = Array.from({ length: 30 }, (_, n): Row => ["APPEND", `${n}`, null]);
  const hard = historyOf({ hard: [...appends, ["GET", "", "x"]] });
  assertEquals(await porcupine.check(hard, scratch.path, 20), { keys: 1, wrong: [], undecided: ["hard"] });
});

Deno.test("a write without a certain outcome is in doubt, and a refused call is left out of the history", () => {
  assertEquals([interpret("GET", null), interpret("INCR", 7)], [{ reply: "nil" }, { reply: "7" }]);
  assertEquals(interpret("INCR", "-ERR value is not an integer or out of range"), { reply: "no integer" });
  assertEquals(interpret("MULTI LPOP RPUSH", [null, "-WRONGTYPE no"]), { reply: "nil,WRONGTYPE" });
  assertEquals(interpret("MULTI LPOP RPUSH", [null, "-CLUSTERDOWN few"]), { reply: null });
  for (const answer of [undefined, "-TIMEOUT late", "-CLUSTERDOWN few; the command may have taken effect"]) {
    assertEquals([interpret("SET", answer), interpret("GET", answer)], [{ reply: null }, "failed"]);
  }
  assertEquals(
    [interpret("DEL", "-CLUSTERDOWN few"), interpret("DEL", "-TRYAGAIN busy")],
    ["failed", "failed"],
  );
});

Deno.test("a run fails if it is wrong, undecided, cut short, without faults, or has too few answers or commits", () => {
  const run = { scenario: "kill", nodes: 3, seconds: 60, flags: [], directory: "saved" } as const;
  const counts = {
    answered: 1_200,
    failed: 0,
    inDoubt: 0,
    committed: 10,
    redisCommitted: 10,
    keys: 9,
    longestStallMs: 0,
  };
  const good: LinearizableOutcome = { ...counts, wrong: [], undecided: [], faults: ["kill"], error: null };
  assertEquals(problemsOfRun(run, good), []);
  const failures = [
    { wrong: ["a"] },
    { undecided: ["a"] },
    { error: "x" },
    { faults: [] },
    { committed: 9 },
    { redisCommitted: 9 },
    {
      answered: 1_199,
    },
  ];
  for (const failure of failures) {
    assertEquals(problemsOfRun(run, { ...good, ...failure }).length, 1, JSON.stringify(failure));
  }
});

Deno.test(
  "real processes: Porcupine finds Redis commands and transactions linearizable while a link is cut",
  { ignore },
  async () => {
    const world = new CliWorld();
    const code = await main(["linearizable", "--scenarios", "cut", "--seconds", "1"], world);
    assert(code === 0, world.stdout + world.stderr);
    assertMatch(world.stdout, /\ncut +\d+ +\d+ +\d+ +\d+ +\d+ +\d+ +1 cut .* linearizable\n/);
  },
);

if (!IS_DAY) {
  Deno.test("planted bug, real processes: a MULTI runs its commands one by one; Porcupine catches it", {
    ignore,
  }, async () => {
    // The nodes are other processes, so the bug sits between them and the recorded clients, as in a faulty proxy.
    substituteMethod(
      RedisClient.prototype,
      "pipeline",
      (original) =>
        async function (this: RedisClient, commands) {
          if (commands[0] !== "MULTI") return await original.call(this, commands);
          const replies = [];
          for (const command of commands.slice(1, -1)) replies.push(...await original.call(this, [command]));
          return [replies];
        },
    );
    using scratch = new Scratch();
    const world = new CliWorld();
    const flags = ["--scenarios", "calm", "--seconds", "1", "--out", scratch.path];
    assertEquals(await main(["linearizable", ...flags], world).finally(removeSubstitutes), 1);
    assertMatch(world.stdout, /\ncalm .* NOT LINEARIZABLE\n/);
  });
}
