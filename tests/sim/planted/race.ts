/**
 * A race is a short scenario in which three nodes make atomic calls on one key. Its script decides which messages are
 * delivered, and every node believes that it is the leader. Random faults would hardly ever produce such a race.
 *
 * A script mainly drops and delays messages, and makes nodes choose the wrong leader. Atomic calls must stay
 * linearizable in spite of both. The checker that verifies this is the one that also checks random histories.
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

/**
 * The names that a script uses for the three owners of the key. Node A is last in the key's preference list, so it is
 * the last owner to delete an expired value.
 */
export type RaceRole = "A" | "B" | "C";

/**
 * For each kind of message, the nodes that a sender can reach: "AB" means nodes A and B. An omitted kind reaches all
 * nodes. "D" stands for a node that joins during the race.
 */
interface Reach {
  readonly reads?: string;
  /** The writes with which a leader announces its new term. */
  readonly terms?: string;
  /** The writes with which a leader replicates an atomic change, or writes back a value that it has read. */
  readonly changes?: string;
  /** The writes of a plain `set`. */
  readonly sets?: string;
}

const KEY = "register";
/**
 * How long a script waits for a call before it moves on. This is enough time for a call that is not blocked to finish,
 * and for a lost message to be resent.
 */
const STEP_MS = 400;
const SETTLE_MS = 10;
const CLOCK_ERROR_MS = 50;

/** The controls with which a script makes calls and blocks messages. Initially, only read repairs are dropped. */
export class Race {
  readonly history: History;
  readonly #reach = new Map<RaceRole, Reach>();
  readonly #calls: Promise<unknown>[] = [];
  /** The writes that have been blocked so far, each as a function that sends the write when it is called. */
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

  /** Returns the name of the simulated machine on which node A, B or C runs. */
  nodeName(role: RaceRole): string {
    return nodeName(this.owners[role]);
  }

  /** From now on, node `from` reaches only the given nodes. A string such as "AB" applies to all kinds of messages. */
  limit(from: RaceRole, reach: Reach | string): void {
    const all = (to: string) => ({ reads: to, terms: to, changes: to, sets: to });
    this.#reach.set(from, typeof reach === "string" ? all(reach) : reach);
  }

  /** Removes the writes that have been blocked so far from the list, and returns a function that delivers them. */
  takeStopped(): () => void {
    const stopped = this.#stopped.splice(0);
    return () => stopped.forEach((send) => send());
  }

  /** Sends a command to the Redis port of node `at`. The returned promise resolves when the call has ended. */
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

  /** Makes a call, and waits until it has ended, but for at most {@link STEP_MS}. A blocked call stays in flight. */
  async call(at: RaceRole, verb: AtomicVerb, ttlMs?: number): Promise<void> {
    await this.#waitFor(this.begin(at, verb, ttlMs));
  }

  /**
   * Like {@link Race.call}, but makes a plain `set` with a strict quorum through the native client. Plain writes are
   * not guaranteed to be linearizable, but in these scripts the checker requires this one to act like a Redis SET.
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
    await this.stage.sleep(SETTLE_MS); // give the write time to reach the slowest owner
  }

  /** Changes which nodes `from` reaches, like {@link Race.limit}, and waits until blocked calls have retried. */
  async open(from: RaceRole, reach: Reach | string = {}): Promise<void> {
    this.limit(from, reach);
    await this.stage.sleep(2 * STEP_MS);
  }

  /** Unblocks all messages, and waits until all calls have ended. Then reads the key at node A and at node B. */
  async settle(): Promise<void> {
    this.#reach.clear();
    await Promise.all(this.#calls);
    for (const role of ["A", "B"] as const) await this.begin(role, "GET");
  }
}

/** Makes every owner act as the leader for the atomic calls that it receives, instead of forwarding them. */
export function letEveryNodeLead(): void {
  substituteMethod(Messenger.prototype, "leadersOf", (leadersOf) =>
    function (this: Messenger, key) {
      return leadersOf.call(this, key).filter((owner) => owner === this.self);
    });
}

/**
 * Runs a script on a new cluster, waits for its calls to end, and returns the violations. The calling test must be
 * declared with `testWithSubstitutes`, because the race replaces methods of the nodes.
 */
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
