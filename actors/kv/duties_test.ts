/** Every kind of call has the same duties, at every port that offers it. A new kind needs its row to compile. */

import type { Cluster } from "../../net/test_cluster/cluster.ts";
import { contextText } from "../../net/http/contexts.ts";
import { type SendToNode, simulatedHttp } from "../../net/http/testing/simulated.ts";
import { RedisClient } from "../../net/redis/testing/redis_client.ts";
import { PORT } from "../../net/redis/testing/simulated.ts";
import { Channel } from "../../net/wire/channel.ts";
import { connectTo, greet } from "../../net/wire/greet.ts";
import { ADMIN, ADMIN_REPLY } from "../../net/wire/messages/control.ts";
import { CHANGE, FAILED, GET, PUT } from "../../net/wire/messages/key_messages.ts";
import { type Message, readMessage } from "../../net/wire/messages/message.ts";
import { TRANSACT } from "../../net/wire/messages/transaction_messages.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../storage/util/testing/substitute.ts";
import { type CallActor, definiteFailure, type WriteKind } from "../messages/coordinator_protocol.ts";
import { LISTER_GRACE_MS, PORT_GRACE_MS, TICK_MS } from "../calls/timeouts.ts";
import { Budget } from "../runtime/budget.ts";
import { Kv } from "./kv.ts";
import type { KvRequest } from "./kv_request.ts";
import { RequestMetrics } from "./request_metrics.ts";

interface Site {
  readonly cluster: Cluster;
  readonly send: SendToNode;
  /** Each call has a key of its own. */
  readonly key: string;
}

/** Makes one call, without a client that would repeat it. Resolves to whether it has succeeded. */
type MakeCall = (site: Site) => Promise<boolean>;

const timeoutMs = LIMITS.defaultDeadlineMs;
/** A call on an idle node ends within this time. */
const SOON_MS = 100;

function native<T>(message: Message<T>, bodyOf: (key: Uint8Array) => NoInfer<T>): MakeCall {
  return async ({ cluster, key }) => {
    const { network, clock } = cluster.simulation!.environment("caller");
    const channel = new Channel(await connectTo(network, cluster.addresses[0]!), clock);
    await greet(channel, null);
    channel.send(message, { number: 1, remainingMs: timeoutMs }, bodyOf(encodeUtf8(key)));
    return await new Promise((resolve) =>
      channel.run((frame) => {
        if (frame.number !== 1) return;
        if (frame.message !== ADMIN_REPLY.number) return resolve(frame.message !== FAILED.number);
        const answer = readMessage(ADMIN_REPLY, frame);
        resolve(answer.ok && (answer.reply as { ok: boolean }).ok);
      })
    );
  };
}

function nativeWrite(kind: WriteKind): MakeCall {
  const rest = { w: 0, forwarded: false, requestId: "ab".repeat(16), context: null };
  return native(PUT, (key) => ({ kind, key, value: key, crc32c: crc32c(key), ...rest }));
}

function http(method: string, target: string, headers = {}): MakeCall {
  return async ({ send, key }) => {
    const { status } = await send(0, method, target.replace("KEY", key), { headers });
    return status < 300 || status === 404;
  };
}

/** The stream sends some text after each read: the state, or a comment if the read has failed. */
async function httpWatch({ send, key }: Site): Promise<boolean> {
  const { begin } = await send(0, "GET", `/v1/watch/${key}`);
  const first = Promise.withResolvers<string>();
  const leave = begin!((text) => first.resolve(typeof text === "string" ? text : decodeUtf8(text)), () => {});
  return (await first.promise.finally(leave)).startsWith("event: state");
}

function redis(command: string): MakeCall {
  return async ({ cluster, key }) => {
    const { network } = cluster.simulation!.environment("caller");
    const client = await RedisClient.connect(network, { host: "node1", port: PORT });
    return !String(await client.ask(command.replace("KEY", key))).startsWith("-");
  };
}

const PORTS = ["native", "http", "redis"] as const;

/** A port has null if its protocol lacks the call. */
interface Row extends Record<typeof PORTS[number], MakeCall | null> {
  readonly counts: "read" | "write";
  readonly actor: CallActor;
}

const READ = { counts: "read", actor: "coordinator" } as const;
const WRITE = { counts: "write", actor: "coordinator" } as const;
const LISTING = { counts: "read", actor: "key_lister" } as const;

const TABLE: Record<KvRequest["kind"], Row> = {
  get: {
    ...READ,
    native: native(GET, (key) => ({ key, r: 0 })),
    http: http("GET", "/v1/keys/KEY"),
    redis: redis("DENAMO.GET KEY"),
  },
  "linearizable-get": {
    ...READ,
    native: native(GET, (key) => ({ key, r: 0, isLinearizable: true })),
    http: http("GET", "/v1/keys/KEY?linearizable=true"),
    redis: redis("GET KEY"),
  },
  watch: {
    ...READ,
    native: native(GET, (key) => ({ key, r: 0, isWatched: true })),
    http: httpWatch,
    redis: null,
  },
  put: {
    ...WRITE,
    native: nativeWrite("put"),
    http: http("PUT", "/v1/keys/KEY", { "x-denamo-context": contextText({ context: new Uint8Array(0) }) }),
    redis: redis("DENAMO.PUT KEY v"),
  },
  set: { ...WRITE, native: nativeWrite("set"), http: http("PUT", "/v1/keys/KEY"), redis: null },
  import: { ...WRITE, native: nativeWrite("import"), http: null, redis: null },
  change: {
    ...WRITE,
    native: native(
      CHANGE,
      (key) => ({ key, change: { kind: "increment" as const, isWhole: true, amount: "1" } }),
    ),
    http: http("PUT", "/v1/keys/KEY", { "if-none-match": "*" }),
    redis: redis("INCR KEY"),
  },
  transaction: {
    ...WRITE,
    native: native(TRANSACT, (key) => ({
      parts: [key, Uint8Array.of(...key, 0)].map((key) => ({
        key,
        checks: [],
        changes: [{ kind: "overwrite" as const, value: key }],
      })),
    })),
    http: async ({ send, key }) => {
      const writes = [key, `${key}2`].map((key) => ({ op: "put", key, value: "v" }));
      return (await send(0, "POST", "/v1/transaction", { body: JSON.stringify({ writes }) })).status === 200;
    },
    redis: null,
  },
  list: {
    ...LISTING,
    native: native(
      ADMIN,
      (key) => ({
        kind: "list",
        body: {
          prefix: Uint8Array.of(...key, ...encodeUtf8("{t}")),
          from: null,
          to: null,
          cursor: null,
          limit: 1,
          timeoutMs,
        },
      }),
    ),
    http: http("GET", "/v1/list?prefix={KEY}"),
    redis: null,
  },
  keys: {
    ...LISTING,
    native: native(ADMIN, (prefix) => ({ kind: "keys", body: { prefix, place: null, limit: 1, timeoutMs } })),
    http: http("GET", "/v1/keys"),
    redis: redis("SCAN 0"),
  },
  count: { ...LISTING, native: null, http: null, redis: redis("DBSIZE") },
  notes: {
    ...LISTING,
    native: native(ADMIN, (prefix) => ({ kind: "notes", body: { prefix, position: null } })),
    http: null,
    redis: null,
  },
};

/** Notes the kinds of the calls and what the budget feels, and holds back the actors' answers. */
function tap() {
  const kinds = new Set<string>();
  const feltMs: number[] = [];
  let release = (_fails: boolean) => {};
  substituteMethod(Kv.prototype, "submit", (original) =>
    function (this: Kv, user, request, reply) {
      kinds.add(request.kind);
      original.call(this, user, request, reply);
    });
  substituteMethod(Kv.prototype, "onAnswer", (original) =>
    function (this: Kv, correlationId, outcome) {
      release = (fails) =>
        original.call(this, correlationId, fails ? definiteFailure("quorum-unmet", "too few") : outcome);
    });
  substituteMethod(Budget.prototype, "observe", () => (elapsedMs) => void feltMs.push(elapsedMs));
  return {
    kinds,
    feltMs,
    release: ({ fails = false } = {}) => release(fails),
    [Symbol.dispose]: removeSubstitutes,
  };
}

/** Makes five calls that end in different ways. Returns the duties that the node has not met. */
async function unmetDuties(kind: string, { counts, actor }: Row, make: MakeCall): Promise<string[]> {
  using tapped = tap();
  const node = { partitions: 16, storage: { engine: "memory" }, resp: { port: PORT } } as const;
  return await simulatedHttp({ seed: 1, nodes: 1, node }, async (send, cluster) => {
    /** Returns whether the call has succeeded at most `waitMs` after `act`; undefined if it has no answer. */
    const play = async (key: string, act: () => unknown, waitMs = SOON_MS) => {
      let isOk: boolean | undefined;
      void make({ cluster, send, key }).then((result) => isOk = result);
      await cluster.sleep(SOON_MS);
      await act();
      await cluster.sleep(waitMs);
      const seen = isOk;
      tapped.release(); // a second or a late answer must not count
      return seen;
    };
    await cluster.sleep(1_000);
    assertEquals(await play("a", tapped.release), true);
    const failed = await play("b", () => tapped.release({ fails: true }));
    const graceMs = actor === "key_lister" ? LISTER_GRACE_MS : PORT_GRACE_MS;
    const silent = await play("c", () => {}, timeoutMs + graceMs + TICK_MS);
    // A write waits for the end of its lease.
    const lost = await play("d", () => cluster.node(0).crash(actor), counts === "write" ? timeoutMs : 1_000);
    const { gets, puts, failures } = (await (await cluster.connect()).admin("status", {})).coordinator;
    const lines = (await send(0, "GET", "/metrics")).text.split("\n");
    const isCounted = (outcome: string) =>
      lines.includes(`denamo_requests_total{operation="${counts}",outcome="${outcome}"} 1`);
    let stopped;
    const drained = await play("e", () => {
      stopped = cluster.stop(0);
      return cluster.sleep(2_000).then(() => tapped.release());
    });
    await stopped;
    assertEquals([...tapped.kinds], [kind]);
    const duties = {
      "counted once": isCounted("ok") && gets + puts === 1 && (counts === "read" ? gets : puts) === 1,
      "timed once": lines.includes("denamo_request_duration_seconds_count 4"),
      "felt by the budget": tapped.feltMs.length === 5 && tapped.feltMs.every((ms) => ms > SOON_MS / 2),
      "failure shown": failed === false && isCounted("quorum-unmet") && failures["quorum-unmet"] === 1,
      // A stop does not wait for event streams, because they never end.
      "answered while draining": make === httpWatch ? drained !== undefined : drained === true,
      "answered by the deadline": silent === false,
      "answered if the actor crashes": lost === false,
    };
    return Object.entries(duties).filter(([, isMet]) => !isMet).map(([duty]) => duty);
  });
}

for (const [kind, row] of Object.entries(TABLE)) {
  for (const port of PORTS) {
    const make = row[port];
    if (make === null) continue;
    Deno.test(`the call ${kind} at the ${port} port meets all duties`, async () => {
      assertEquals(await unmetDuties(kind, row, make), []);
    });
    Deno.test(`planted bug: no call is recorded; the row ${kind} fails at the ${port} port`, async () => {
      substituteMethod(RequestMetrics.prototype, "record", () => () => {});
      const unmet = await unmetDuties(kind, row, make);
      assertEquals(unmet, ["counted once", "timed once", "felt by the budget", "failure shown"]);
    });
  }
}
