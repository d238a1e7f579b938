/**
 * A model of values that expire, with the commands of the Redis port and an expirer on each node.
 *
 * Every command reads a majority, and then writes once with the context of that read (`net/redis/store.ts`,
 * `actors/coordinator/lead.ts`). All nodes agree on the cluster's time, which decides about expiry. Their wall clocks,
 * which give the write times, are skewed.
 */

import { decideEffect } from "../../actors/dynamo/atomic/change.ts";
import { canExpire, expiresAt } from "../../actors/dynamo/object/conflicts.ts";
import { type CausalContext, decodeSeen, encodeContext } from "../../actors/dynamo/object/context.ts";
import {
  causalContextOf,
  type SiblingValue,
  type StoredObject,
  type Write,
} from "../../actors/dynamo/object/object.ts";
import { writeTimeOf } from "../../actors/dynamo/object/age.ts";
import { descends } from "../../actors/dynamo/object/version_vector.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { BACKGROUND_SPEEDS, ModelCluster, type ModelNode } from "./cluster.ts";
import { type ExpiryCall, ExpiryChecker } from "./expiry_checker.ts";
import type { Product } from "./product.ts";
import { choose, type Model, type ModelProcess, ModelViolation } from "./scheduler.ts";
import { NAMES, namesIn, requestIdOf, valueOf } from "./values.ts";

const KEY = encodeUtf8("key");
const CLUSTER_ID = "c".repeat(32);
const SECOND_MS = 1_000;

/** The commands that the clients of a run choose from. A number is a time to live in seconds. */
export type ExpiryCommand = "SET" | `SET EX ${number}` | "DEL" | `EXPIRE ${number}` | "PERSIST" | "INCR";

/** The part of a write that a command or the expirer decides. */
type Terms = Pick<Write, "value" | "expiresMs" | "writtenAtMs" | "adds" | "nowMs" | "afterMs">;

/** What the clients of a run may do. */
export interface ExpiryWorkload {
  /** The commands that call A chooses from. */
  readonly first: readonly ExpiryCommand[];
  /** The commands of the other calls. These begin only after something has been written. */
  readonly later: readonly ExpiryCommand[];
  /** Whether the changes that go through a lead happen one at a time. Otherwise a network partition makes two leads. */
  readonly hasOneLead: boolean;
}

const needsLead = (command: string) => /^(EXPIRE|PERSIST|INCR)/.test(command);

/** Returns the model, with the real functions or with a planted bug. */
export function expiryModel(product: Product, { first, later, hasOneLead }: ExpiryWorkload): Model {
  return {
    steps: 70,
    speeds: { ...BACKGROUND_SPEEDS, begins: 0.015, passes: 0.1 },
    start(world, random) {
      const cluster = new ModelCluster(world, product, random, 2 * SECOND_MS);
      const checker = new ExpiryChecker(world, [...first, ...later].includes("INCR"));
      world.spawn("A", client(cluster, checker, "A", () => first));
      const laterOnes = () => {
        if (!checker.calls.some(({ wroteAt }) => wroteAt < Infinity)) return [];
        const isLeadBusy = hasOneLead && checker.calls.some(({ kind, isOver }) => needsLead(kind) && !isOver);
        return isLeadBusy ? later.filter((command) => !needsLead(command)) : later;
      };
      for (const name of NAMES.slice(1)) world.spawn(name, client(cluster, checker, name, laterOnes));
      for (const node of cluster.present()) {
        world.spawn(`the expirer of ${node}`, expirer(cluster, checker, node));
      }
      world.spawn("time", time(cluster));
      // If steps take no time, many versions have the same write time.
      const stepMs = random.pick([0, 1]);
      const check = () => {
        for (const [where, object] of cluster.views()) {
          const shown = cluster.show(object);
          checker.checkRead(shown.values, product.youngest(shown), where);
        }
        world.nowMs += stepMs;
      };
      return { check, describe: () => cluster.describe() };
    },
  };
}

function* time({ world }: ModelCluster): ModelProcess {
  for (;;) {
    yield () => ["passes"];
    world.nowMs += SECOND_MS;
  }
}

/** Makes one call, and records what it has asked and was told. */
function* client(
  cluster: ModelCluster,
  checker: ExpiryChecker,
  name: string,
  commands: () => readonly ExpiryCommand[],
): ModelProcess {
  const { world, product } = cluster;
  const [kind, ...words] = (yield* choose("begins", commands)).split(" ") as [
    ExpiryCall["kind"],
    ...string[],
  ];
  const beganMs = world.nowMs;
  const expiresMs = words.length === 0 ? undefined : beganMs + Number(words.at(-1)) * SECOND_MS;
  const call = checker.begin(name, kind, expiresMs ?? Infinity);
  const found = yield* cluster.read();
  const current = product.youngest(cluster.show(found, beganMs)); // expiry is judged when the read began
  call.readAt = world.step;
  call.saw = current === null ? [] : namesIn([current]);
  const terms = termsOf(call, expiresMs, current);
  if (terms !== undefined) {
    const afterMs = kind === "SET"
      ? Math.max(0, ...found.siblings.map(writeTimeOf))
      : kind === "DEL"
      ? current!.writtenMs
      : undefined;
    const node = yield* choose("writes at", () => cluster.present());
    const object = yield* create(cluster, node, name, requestIdOf(name), causalContextOf(found), {
      ...terms,
      nowMs: beganMs,
      afterMs,
    });
    if (object !== null) {
      call.wroteAt = world.step;
      if (yield* cluster.replicate(node, object)) call.endedAt = world.step;
    }
  }
  call.isOver = true;
}

/** Returns the write of a command that has read `current`; undefined if the command writes nothing. */
function termsOf({ name, kind }: ExpiryCall, expiresMs: number | undefined, current: SiblingValue | null) {
  const value = valueOf(name);
  switch (kind) {
    case "SET":
      return { value, expiresMs };
    case "DEL":
      return decideEffect({ kind: "delete" }, current).write;
    case "INCR":
      return decideEffect({ kind: "increment", amount: decodeUtf8(value), isWhole: true }, current).write;
    case "EXPIRE":
      return decideEffect({ kind: "expire", expiresMs: expiresMs!, only: [] }, current).write;
    case "PERSIST":
      return decideEffect({ kind: "expire", only: ["some"] }, current).write;
  }
}

/** Creates a version at `node`. Returns the new object; null if the replica refuses the write. */
function* create(
  cluster: ModelCluster,
  node: ModelNode,
  name: string,
  requestId: string,
  { vector: context, tally }: CausalContext,
  terms: Terms,
): ModelProcess<StoredObject | null> {
  yield* cluster.catchUp(node, context);
  const { vector, siblings } = cluster.held[node];
  // A stale copy of a counter may lack a change of the expiry time, so `version_creator.ts` refuses the increment.
  const isExpiry = terms.value === null && terms.writtenAtMs !== undefined;
  if (!descends(vector, context) && (isExpiry || terms.adds && siblings.some(canExpire))) return null;
  return cluster.create(node, name, { ...terms, requestId, context, tally });
}

/** Deletes the copy of `node` when it has expired (`actors/replica_store/expiry.ts`, `actors/repair/expirer.ts`). */
function* expirer(cluster: ModelCluster, checker: ExpiryChecker, node: ModelNode): ModelProcess {
  const { world, product } = cluster;
  const isDue = () => cluster.present().includes(node) && expiresAt(cluster.held[node]) <= world.nowMs;
  for (let round = 1; round <= 2; round++) {
    yield () => isDue() ? ["finds its copy expired"] : [];
    const copy = cluster.held[node];
    const times = { writtenAtMs: Math.max(...copy.siblings.map(writeTimeOf)), expiresMs: expiresAt(copy) };
    const [beganMs, keeper] = [world.nowMs, checker.keeperOfKey()];
    const found = yield* cluster.read();
    const read = {
      ...cluster.show(found, beganMs),
      context: encodeContext(causalContextOf(found), KEY, CLUSTER_ID),
    };
    const context = product.expirerContextOf(
      { key: KEY, vector: copy.vector, ...times },
      { ok: true, ...read },
      CLUSTER_ID,
    );
    if (context === null) continue;
    if (keeper !== undefined) {
      throw new ModelViolation(
        "the expirer deletes a live value",
        `the time to live of ${keeper.name} has not passed`,
      );
    }
    yield () => ["writes a tombstone"];
    const requestId = `${node.charCodeAt(0).toString(16)}${round}`.padEnd(32, "0");
    const seen = decodeSeen(context, KEY, CLUSTER_ID)!;
    const name = `tombstone ${round} of ${node}`;
    const object = yield* create(cluster, node, name, requestId, seen, { value: null, ...times });
    if (object !== null) yield* cluster.replicate(node, object);
  }
}
