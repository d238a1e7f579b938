/**
 * A model of writes that are retried (`actors/dynamo/quorum/attempts.ts` explains the rules).
 *
 * A client sends its write to a coordinator, which forwards it to a replica. Both the client and the coordinator may
 * retry. Processes are named after the request's path: "A" is a client, "A.2" is the coordinator of its second attempt,
 * and "A.2.1" is the replica that receives that coordinator's first attempt. A coordinator that is itself a replica is
 * modelled as forwarding the write to itself.
 */

import { Attempts, CLIENT_STRIDE, NODE_STRIDE } from "../../actors/dynamo/quorum/attempts.ts";
import { newestWriteMs, NOTHING } from "../../actors/dynamo/object/object.ts";
import type { VersionVector } from "../../actors/dynamo/object/version_vector.ts";
import { BACKGROUND_SPEEDS, ModelCluster } from "./cluster.ts";
import type { Product } from "./product.ts";
import { checkRead, isBlind, KINDS, type RetryCall, SKEW_MS } from "./retry_checker.ts";
import { choose, type Model, type ModelProcess } from "./scheduler.ts";
import { NAMES, namesIn, requestIdOf, valueOf } from "./values.ts";

const CLIENTS = 4;
/** A client or coordinator gives up on a write after this many attempts. */
const ATTEMPTS = 3;
const TICK_MS = 100;
const NODE_LEASE_MS = TICK_MS;
const CLIENT_LEASE_MS = 2 * TICK_MS;

/** One attempt of a write, as it is sent. */
interface Request {
  readonly call: RetryCall;
  /** The name of the process that receives the request. */
  readonly name: string;
  readonly attempt: number;
  /** The end of the attempt's lease: from then on, no replica may apply it. Infinity if the write needs no lease. */
  readonly createBy: number;
  readonly context: VersionVector;
  /** For a `set` or `delete`: the newest timestamp among the versions that its coordinator read before writing. */
  readonly afterMs?: number;
}

/**
 * The response to an attempt. `sloppy` is a success whose preceding read reached fewer replicas than a quorum.
 * `refused` means that definitely no version was created, and `in doubt` that one may have been.
 */
type Answer = "ok" | "sloppy" | "refused" | "in doubt";

/** Returns the model, with the real functions or with a planted bug. */
export function retryModel(product: Product): Model {
  return {
    steps: 70,
    speeds: {
      ...BACKGROUND_SPEEDS,
      begins: 0.05,
      passes: 1,
      "re-sends": 0.5,
      gives: 0.05,
      skips: 0.1,
      hears: 3,
    },
    start(world, random) {
      const cluster = new ModelCluster(world, product, random, SKEW_MS);
      const calls: RetryCall[] = [];
      for (const name of NAMES.slice(0, CLIENTS)) world.spawn(name, client(cluster, calls, name));
      world.spawn("time", time(cluster));
      return {
        check: () =>
          cluster.views().forEach((object, where) => checkRead(calls, cluster.show(object), where)),
        describe: () => cluster.describe(),
      };
    },
  };
}

function* time({ world }: ModelCluster): ModelProcess {
  for (;;) {
    yield () => ["passes"];
    world.nowMs += TICK_MS;
  }
}

/** A client process, which makes one random call and records its request and outcome for the checker. */
function* client(cluster: ModelCluster, calls: RetryCall[], name: string): ModelProcess {
  const { world } = cluster;
  const kind = yield* choose("begins", () => KINDS);
  const times = { beganAt: world.step, endedAt: Infinity, beganMs: world.nowMs, endedMs: Infinity };
  const call: RetryCall = { name, kind, ...times, outcome: "unknown", saw: [] };
  calls.push(call);
  let context: VersionVector = [];
  let isReadSloppy = false;
  if (kind === "update") {
    const how = yield () => ["asks a majority", "skips a silent replica", "skips all replicas"];
    isReadSloppy = how !== "asks a majority";
    let found = NOTHING;
    if (how === "asks a majority") found = yield* cluster.read();
    if (how === "skips a silent replica") {
      found = cluster.held[yield* choose("reads", () => cluster.present())];
    }
    const { values, hasTombstone } = cluster.show(found);
    const deletes = hasTombstone ? calls.filter((call) => call.kind === "delete") : [];
    call.saw = [...namesIn(values), ...deletes.map((deletion) => deletion.name)];
    context = found.vector;
  }
  const request = { call, name, attempt: 0, createBy: Infinity, context };
  const answer = yield* send(cluster, request, CLIENT_STRIDE, CLIENT_LEASE_MS, coordinator);
  call.endedAt = world.step;
  call.endedMs = world.nowMs;
  if (answer === "ok" || answer === "sloppy") {
    call.outcome = cluster.product.saysSloppy(isReadSloppy, answer === "sloppy") ? "sloppy" : "ok";
  }
}

/**
 * A coordinator process, which forwards a write to a replica (`plain/put.ts`). For a `set` or `delete`, it first reads
 * the key's context once, and sends that same context with every attempt.
 */
function* coordinator(cluster: ModelCluster, request: Request): ModelProcess<Answer> {
  if (!isBlind(request.call)) return yield* send(cluster, request, NODE_STRIDE, NODE_LEASE_MS, replica);
  const isShort = (yield () => ["asks a majority", "skips a silent replica"]) !== "asks a majority";
  const found = isShort
    ? cluster.held[yield* choose("reads", () => cluster.present())]
    : yield* cluster.read();
  const answer = yield* send(
    cluster,
    { ...request, context: found.vector, afterMs: Math.max(0, newestWriteMs(found.siblings)) },
    NODE_STRIDE,
    NODE_LEASE_MS,
    replica,
  );
  return answer === "ok" && isShort ? "sloppy" : answer;
}

/** A replica process, which creates the version unless the lease has expired, and copies it to a second replica. */
function* replica(
  cluster: ModelCluster,
  { call, name, attempt, createBy, context, afterMs }: Request,
): ModelProcess<Answer> {
  const node = yield* choose("arrives at", () => cluster.present());
  yield* cluster.catchUp(node, context);
  if (cluster.product.isLate(cluster.world.nowMs, createBy)) return "refused";
  const value = call.kind === "delete" ? null : valueOf(call.name);
  const object = cluster.create(node, name, {
    requestId: requestIdOf(call.name),
    attempt,
    context,
    afterMs,
    value,
  });
  if (object === null) return "in doubt"; // a later attempt has already created a version
  return (yield* cluster.replicate(node, object)) ? "ok" : "in doubt";
}

/** Sends a write until it succeeds or the sender gives up. Clients and coordinators follow the same rules. */
function* send(
  cluster: ModelCluster,
  request: Request,
  stride: number,
  leaseMs: number,
  receiver: (cluster: ModelCluster, request: Request) => ModelProcess<Answer>,
): ModelProcess<Answer> {
  const { world, product } = cluster;
  const attempts = new Attempts(request.attempt, stride);
  const answers: (Answer | undefined)[] = [];
  const needsLease = isBlind(request.call);
  for (;;) {
    // A coordinator's attempt must not outlive the lease that the coordinator itself received from the client.
    const createBy = needsLease ? Math.min(request.createBy, world.nowMs + leaseMs) : Infinity;
    const attempt = attempts.begin(needsLease ? createBy : -Infinity);
    const at = answers.push(undefined) - 1;
    const name = `${request.name}.${at + 1}`;
    const serve = function* (): ModelProcess {
      answers[at] = yield* receiver(cluster, { ...request, name, attempt, createBy });
    };
    world.spawn(name, serve());
    const goOn = () => {
      if (attempts.isLeased(world.nowMs)) return [];
      const mayResend = answers.length < ATTEMPTS && !product.isLate(world.nowMs, request.createBy);
      return mayResend ? ["re-sends", "gives up"] : ["gives up"];
    };
    let next = yield () =>
      product.answerOf(answers) ? [`hears ${product.answerOf(answers)}`, ...goOn()] : goOn();
    if (next.startsWith("hears")) {
      const answer = product.answerOf(answers)!;
      if (answer === "ok" || answer === "sloppy") return answer;
      attempts.end(answer === "refused");
      next = yield goOn;
    }
    if (next === "gives up") return attempts.isInDoubt ? "in doubt" : "refused";
  }
}
