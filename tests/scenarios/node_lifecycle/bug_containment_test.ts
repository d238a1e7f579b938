/**
 * A request triggers a bug, and its client sends it repeatedly to every node. Only that request may fail: the bug must
 * be logged and counted, and must not bring down any node (see `actors/calls/bugs.ts`).
 */

import * as change from "../../../actors/dynamo/atomic/change.ts";
import * as draft from "../../../actors/dynamo/atomic/draft.ts";
import * as object from "../../../actors/dynamo/object/object.ts";
import * as range from "../../../actors/key_lister/range.ts";
import { RequestMetrics } from "../../../actors/kv/request_metrics.ts";
import * as validate from "../../../actors/kv/validate.ts";
import { CALL_HIT_BUG } from "../../../actors/calls/bugs.ts";
import type { Client } from "../../../net/client/client.ts";
import * as audit from "../../../net/native/audit.ts";
import * as commandTable from "../../../net/redis/commands/command_table.ts";
import * as glob from "../../../net/redis/datatypes/glob.ts";
import { LIST_COMMANDS } from "../../../net/redis/datatypes/list_commands.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { planOf } from "../../sim/plans/plan.ts";
import { simulate } from "../../sim/simulate.ts";
import { failureOf, nodeName, onStage, statusOf } from "../helpers/stage.ts";

/** More rounds than the supervisors of three nodes would allow crashes. */
const ROUNDS = 40;

function crashOn(input: Uint8Array | null | undefined): void {
  if (input && decodeUtf8(input).includes("poison")) throw new TypeError("planted");
}

/** Runs `hitBug` once a second beside other calls. Each round must log and count one bug, and harm nothing else. */
function survives(
  hitBug: (client: Client, connect: () => Promise<RedisClient>) => Promise<void>,
  hitsPerRound = 1,
): Promise<void> {
  const errors: string[] = [], metrics = new Set<RequestMetrics>();
  substituteMethod(RequestMetrics.prototype, "record", (original) =>
    function (this: RequestMetrics, ...all) {
      metrics.add(this);
      original.apply(this, all);
    });
  return onStage({
    node: { resp: { port: PORT } },
    onLog: ({ level, message }) => void (level === "error" && errors.push(message)),
  }, async (stage) => {
    await using client = await stage.cluster.connect();
    const { network } = stage.world.environment("redis");
    let count = 0;
    const connect = () => RedisClient.connect(network, { host: nodeName(count++ % 3), port: PORT });
    const bystanders = [await connect(), await connect(), await connect()];
    for (let round = 1; round <= ROUNDS; round++) {
      const counts = bystanders.map((redis, index) => redis.ask(`INCR count${index}`));
      await Promise.all([hitBug(client, connect), client.set(`other${round}`, round), stage.sleep(1_000)]);
      assertEquals(await Promise.all(counts), [round, round, round]);
    }
    for (const index of [0, 1, 2]) {
      assertEquals((await statusOf(stage, index)).actors.filter(({ restarts }) => restarts > 0), []);
    }
    assertEquals(new Set(errors), new Set([CALL_HIT_BUG]));
    assertEquals(
      metrics.values().reduce((sum, { internalErrors }) => sum + internalErrors, 0),
      hitsPerRound * ROUNDS,
    );
  });
}

async function failsDefinitely(call: Promise<unknown>): Promise<void> {
  const { code, definite, isTemporary } = await failureOf(call);
  assertEquals([code, definite, isTemporary], ["internal", true, false]);
}

for (const [name, line] of [["lpush", "LPUSH poison x"], ["llen", "LLEN poison"]] as const) {
  testWithSubstitutes(`a bug in ${name} fails only that command, changes nothing, and ends no node`, () => {
    substituteMethod(LIST_COMMANDS[name]!, "run", (original) => (space, parameters) => {
      const reply = original(space, parameters);
      crashOn(parameters[0]);
      return reply;
    });
    return survives(async (_, connect) => {
      const [first, second] = [await connect(), await connect()];
      const [reply] = await Promise.all([first.ask(line), second.ask("RPUSH poison a")]);
      assertMatch(String(reply), /^-ERR internal error/);
      assertEquals(await first.ask("LPOP poison 9"), ["a"]);
    });
  });
}

testWithSubstitutes("a bug in an increment fails only that call", () => {
  substitute(change, (original) => ({
    decideEffect: (change, input) => (crashOn(input.name), original.decideEffect(change, input)),
  }));
  return survives((client) => failsDefinitely(client.increment("poison")));
});

testWithSubstitutes("a bug in the creation of a change's version fails only that call", () => {
  substitute(draft, (original) => ({
    createChange(held, draft, ...rest) {
      if (draft.next !== "same") crashOn(draft.next?.value);
      return original.createChange(held, draft, ...rest);
    },
  }));
  return survives((client) => failsDefinitely(client.compareAndSet("key", "poison")));
});

testWithSubstitutes("a bug in the creation of a plain version fails only that write", () => {
  substitute(object, (original) => ({
    createVersion: (held, write) => (crashOn(write.value), original.createVersion(held, write)),
  }));
  return survives((client) => failsDefinitely(client.set("key", "poison")));
});

testWithSubstitutes("a bug in the validation of a value at a port fails only that write", () => {
  substitute(validate, (original) => ({
    validateChecksum: (value, checksum) => (crashOn(value), original.validateChecksum(value, checksum)),
  }));
  return survives((client) => failsDefinitely(client.set("key", "poison")));
});

testWithSubstitutes("a bug in a listing fails only that listing", () => {
  substitute(range, (original) => ({
    rangesAfter: (prefix, ...rest) => (crashOn(prefix), original.rangesAfter(prefix, ...rest)),
  }));
  return survives((client) => failsDefinitely(Array.fromAsync(client.keys({ prefix: "poison" }))));
});

testWithSubstitutes("a bug in the audit of an operator's request fails only that request", () => {
  substitute(audit, (original) => ({
    audit(log, who, kind, ...rest) {
      if (kind === "ring") throw new TypeError("planted");
      original.audit(log, who, kind, ...rest);
    },
  }));
  return survives(async (client) =>
    assertEquals((await failureOf(client.admin("ring", {}))).code, "internal")
  );
});

testWithSubstitutes("a bug in finding the keys of a Redis command closes only its connection", () => {
  substitute(
    commandTable,
    (original) => ({ findCommand: (words) => (crashOn(words[1]), original.findCommand(words)) }),
  );
  return survives(async (_, connect) => {
    const redis = await connect();
    await assertRejects(() => redis.ask("GET poison"));
  });
});

testWithSubstitutes("a bug in matching a published message skips only that pattern", () => {
  substitute(
    glob,
    (original) => ({ matches: (pattern, text) => (crashOn(pattern), original.matches(pattern, text)) }),
  );
  return survives(async (_, connect) => {
    const [subscriber, publisher] = [await connect(), await connect()];
    await subscriber.pipeline(["PSUBSCRIBE poison*", "PSUBSCRIBE n*"]);
    assertEquals(await publisher.ask("PUBLISH news hello"), 1);
    assertEquals(await subscriber.read(), ["pmessage", "n*", "news", "hello"]);
    subscriber.close();
  }, 2); // a new pattern is also matched with +switch-master
});

testWithSubstitutes("a simulated history fails if one call hits a bug", async () => {
  let count = 0;
  substitute(validate, (original) => ({
    validateChecksum(...all) {
      if (++count === 10) throw new TypeError("planted");
      return original.validateChecksum(...all);
    },
  }));
  const { violations } = await simulate(planOf(1, { nodes: 3, faults: [] }));
  assert(violations.some(({ checker }) => checker === CALL_HIT_BUG));
});
