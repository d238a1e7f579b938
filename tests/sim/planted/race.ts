/**
 * A race is a short script of atomic calls on three nodes. The script decides which messages get through, and every
 * node believes that it leads. Random faults would hardly ever produce such a race.
 *
 * The script only loses and delays messages, and makes nodes choose the wrong leader. Linearizability must not depend
 * on either. The checker is the same as for histories.
 *
 * @module
 */

import { Messenger } from "../../../actors/coordinator/common/messenger.ts";
import { isTermKey } from "../../../actors/dynamo/object/stored_key.ts";
import type { Client } from "../../../net/client/client.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { AtomicCaller } from "../atomic_caller.ts";
import type { Violation } from "../checkers/checkers.ts";
import { type AtomicVerb, describe, History } from "../checkers/history.ts";
import { atomicCallsAreLinearizable } from "../checkers/linearizable.ts";
import { uniqueValue } from "../plans/key_types.ts";
import { REDIS_PORT, REDIS_TIMEOUT_MS, RedisStrings } from "../redis_strings.ts";
import { nodeName, onStage, replicasOf, type Stage } from "../../scenarios/helpers/stage.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";

/** The owners of the key. A is the last one of its preference list, so it is the last to delete an expired value. */
export type RaceRole = "A" | "B" | "C";

/** The owners that the messages of a node reach, such as "AB", for each kind of message. D is a newcomer. */
interface Reach {
  readonly reads?: string;
  /** The writes of terms. */
  readonly terms?: string;
  /** The writes of a leader: changes, rewrites, and values that it writes back. */
  readonly changes?: string;
  /** The writes of a plain `set`. */
  readonly sets?: string;
}

const KEY = "register";
/** A call that can succeed does so within this time, and a lost message is sent again. */
const STEP_MS = 400;
const SETTLE_MS = 10;
const CLOCK_ERROR_MS = 50;

/** The controls of a script. At first all messages get through, except for read repair. */
export class Race {
  readonly history: History;
  readonly #reach = new Map<RaceRole, Reach>();
  readonly #calls: Promise<unknown>[] = [];
  /** For each write that did not get through: a function that sends it after all. */
  #stopped: (() => void)[] = [];

  /** @param owners the index of the node for each role */
  constructor(
    readonly stage: Stage,
    readonly client: Client,
    readonly owners: Readonly<Record<RaceRole, number>>,
  ) {
    this.history = new History(() => stage.world.now());
    const roles = new Map(
      Object.entries(owners).map(([role, at]) => [stage.cluster.node(at).id, role as RaceRole]),
    );
    const passes = (from: string, to: string, kind: keyof Reach) =>
      this.#reach.get(roles.get(from)!)?.[kind]?.includes(roles.get(to) ?? "D") ?? true;
    const stop = (send: () => void) => this.#stopped.push(send) > 0;
    substituteMethod(Messenger.prototype, "read", (read) =>
      function (this: Messenger, to, body) {
        return decodeUtf8(body.key) === KEY && !passes(this.self, to, "reads") || read.call(this, to, body);
      });
    substituteMethod(Messenger.prototype, "write", (write) =>
      function (this: Messenger, to, body) {
        const kind = isTermKey(body.key) ? "terms" : body.isAtomic ? "changes" : "sets";
        if (body.correlationId === 0) return true;
        return passes(this.self, to, kind)
          ? write.call(this, to, body)
          : stop(() => write.call(this, to, body));
      });
  }

  /** The machine of a role. */
  nodeName(role: RaceRole): string {
    return nodeName(this.owners[role]);
  }

  /** From now on, the messages of `from` reach only these owners. A text stands for all kinds of messages. */
  limit(from: RaceRole, reach: Reach | string): void {
    const all = (to: string) => ({ reads: to, terms: to, changes: to, sets: to });
    this.#reach.set(from, typeof reach === "string" ? all(reach) : reach);
  }

  /** Takes the writes that did not get through so far. The returned function delivers them late. */
  takeStopped(): () => void {
    const stopped = this.#stopped.splice(0);
    return () => stopped.forEach((send) => send());
  }

  /** Begins a call at the Redis port of a node. */
  begin(at: RaceRole, verb: AtomicVerb, ttlMs?: number): Promise<unknown> {
    const { world, cluster } = this.stage;
    const name = `redis${this.#calls.length}`;
    const host = cluster.node(this.owners[at]).address.split(":")[0]!;
    const strings = new RedisStrings(world.environment(name), () => [host], 0);
    const caller = new AtomicCaller(at, this.client, strings, this.history);
    const call = caller.call(verb, KEY, ttlMs === undefined ? {} : { ttlMs }).finally(() => strings.close());
    this.#calls.push(call);
    return call;
  }

  /** Makes a call, and waits until it has ended or is stuck. */
  async call(at: RaceRole, verb: AtomicVerb, ttlMs?: number): Promise<void> {
    await this.#waitFor(this.begin(at, verb, ttlMs));
  }

  /**
   * Like {@link Race.call}, for a strict `set` of the native client. A plain write is outside the atomic promise, but
   * in these scripts it must act like a SET.
   */
  async set(at: RaceRole): Promise<void> {
    const { history } = this;
    const client = await this.stage.cluster.connect({ to: [this.owners[at]] });
    const [value, timeoutMs] = [uniqueValue(KEY, history.operations.length), REDIS_TIMEOUT_MS];
    const operation = history.begin({
      ...{ client: at, kind: "atomic", verb: "SET", key: KEY, value, timeoutMs, isFinal: false, quorum: 1 },
    });
    const call = client.set(KEY, value, { sloppy: false, contentType: null, timeoutMs })
      .then(() => history.succeed(operation, ["OK"]), (error) => history.fail(operation, error))
      .finally(() => client.close());
    this.#calls.push(call);
    await this.#waitFor(call);
  }

  async #waitFor(call: Promise<unknown>): Promise<void> {
    await Promise.race([call, this.stage.sleep(STEP_MS)]);
    await this.stage.sleep(SETTLE_MS); // the slowest owner gets the write, too
  }

  /** Like {@link Race.limit}, and waits until the calls that were stuck have sent their messages again. */
  async open(from: RaceRole, reach: Reach | string = {}): Promise<void> {
    this.limit(from, reach);
    await this.stage.sleep(2 * STEP_MS);
  }

  /** Lets all messages through, and waits until all calls have ended. Then A and B read the key. */
  async settle(): Promise<void> {
    this.#reach.clear();
    await Promise.all(this.#calls);
    for (const role of ["A", "B"] as const) await this.begin(role, "GET");
  }
}

/** From now on, each owner leads the changes that reach it, and passes none on. */
export function letEveryNodeLead(): void {
  substituteMethod(Messenger.prototype, "leadersOf", (leadersOf) =>
    function (this: Messenger, key) {
      return leadersOf.call(this, key).filter((owner) => owner === this.self);
    });
}

/** Plays a script, lets it settle, and returns the findings. Needs `testWithSubstitutes`. */
export async function playRace(script: (race: Race) => Promise<void>): Promise<Violation[]> {
  stopAntiEntropy();
  letEveryNodeLead();
  let history!: History;
  await onStage({ nodes: 3, node: { resp: { port: REDIS_PORT } } }, async (stage) => {
    await using client = await stage.cluster.connect();
    const [C, B, A] = await replicasOf(client, KEY);
    const race = new Race(stage, client, { A: A!, B: B!, C: C! });
    history = race.history;
    await script(race);
    await race.settle();
  });
  const { operations } = history;
  const violations = atomicCallsAreLinearizable({ operations, clockErrorMs: CLOCK_ERROR_MS });
  if (operations.at(-1)!.outcome !== "ok") {
    violations.push({ checker: "unreadable after healing", detail: "" });
  }
  return violations.map((violation) => ({ ...violation, detail: operations.map(describe).join("\n") }));
}
