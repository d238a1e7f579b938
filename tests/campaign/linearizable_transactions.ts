/**
 * The clients of the campaign `linearizable` that run transactions on a group of three keys, and record them. Some use
 * the native port, and some the Redis port. Porcupine treats a group as one object, so a linearizable history of a
 * group is a strictly serializable one of its transactions. `porcupine/transactions.go` explains how a transaction is
 * written down.
 *
 * Like a key of `linearizable_clients.ts`, a group is retired after a few calls in doubt.
 */

import type { Client } from "../../net/client/client.ts";
import { DenamoError } from "../../net/client/errors.ts";
import type { GetResult } from "../../net/client/results.ts";
import type { Fleet, NodeNumber } from "../real_processes/helpers/fleet.ts";
import { sleep, until } from "../real_processes/helpers/harness.ts";
import {
  AGAIN_MS,
  isInDoubt,
  type Line,
  lineTo,
  MAX_CALLS,
  MAX_DOUBTS,
  pick,
} from "./linearizable_clients.ts";
import {
  drawAfterWatch,
  type DrawnKey,
  type DrawnTransaction,
  drawRedisTransaction,
  readOf,
} from "./linearizable_redis_transactions.ts";
import type { RecordedCall } from "./porcupine.ts";

/** How long each of a node's clients at one port waits for a reply. */
const TIMEOUTS_MS = [1_000, 15_000];
const KEYS = [0, 1, 2];
/** The keys of one transaction. A transaction on a single key is an ordinary atomic call. */
const KEY_SETS = [[0], [1], [2], [0, 1], [1, 2], [2, 0], [0, 1], [1, 2], [2, 0], KEYS, KEYS];
/** What a transaction does to one key: it checks, sets or increments it, in the notation of a history. */
const OPERATORS = ["?", "?=", "?=", "=", "+", "?+"];
const DELETE_SHARE = 0.15;
const WATCH_SHARE = 0.25;
/** Matches a step that changes a key. */
const WRITE = /[=+~]/;

interface KeyGroup {
  readonly name: string;
  calls: number;
  doubts: number;
}

/** A client, and the group that it uses at the moment. */
interface Session<Connection = Client> {
  readonly number: number;
  readonly client: Connection;
  readonly group: KeyGroup;
}

/** Clients that work until they are stopped. */
export class TransactionClients implements AsyncDisposable {
  /** The transactions that have committed or are in doubt, and the reads that were answered. */
  readonly calls: RecordedCall[] = [];
  /** The number of native transactions that have committed writes of several keys. */
  committed = 0;
  /** The same for the Redis port. */
  redisCommitted = 0;
  /** The number of calls that have certainly had no effect, including the transactions with a failed check. */
  failed = 0;
  readonly #groups: KeyGroup[] = [];
  readonly #loops: readonly Promise<void>[];
  #written = 0;
  #isStopping = false;

  /** Starts clients for the nodes with numbers below `maxNodes`. Only the nodes in `members` get calls. */
  constructor(readonly fleet: Fleet, readonly members: ReadonlySet<NodeNumber>, maxNodes: number) {
    const count = maxNodes * TIMEOUTS_MS.length;
    this.#loops = Array.from({ length: count }, (_, number) => [
      this.#work(number),
      this.#workAtRedis(count + number, Math.floor(number / TIMEOUTS_MS.length)),
    ]).flat();
  }

  /** Stops the clients, and reads every group at every member. Rejects if a group cannot be read. */
  async finish(): Promise<void> {
    await this[Symbol.asyncDispose]();
    await Promise.all([...this.members].map(async (place) => {
      await using client = await this.fleet.connect(place);
      for (const group of this.#groups) {
        const session = { number: place * TIMEOUTS_MS.length, client, group };
        await until(`a last read of ${group.name}`, async () => await this.#read(session, KEYS) !== null);
      }
    }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#loops);
  }

  async #work(number: number): Promise<void> {
    const place = Math.floor(number / TIMEOUTS_MS.length);
    const mayCall = () => !this.#isStopping && this.members.has(place);
    while (!this.#isStopping) {
      await using client = mayCall() ? await this.fleet.connect(place).catch(() => null) : null;
      let isAnswered = true;
      while (client !== null && isAnswered && mayCall()) {
        isAnswered = await this.#readAndCommit({ number, client, group: this.#currentGroup() });
      }
      await sleep(AGAIN_MS);
    }
  }

  async #workAtRedis(number: number, place: NodeNumber): Promise<void> {
    using client = lineTo(this.fleet, this.members, place);
    while (!this.#isStopping) {
      if (await client.open() && await this.#useRedis({ number, client, group: this.#currentGroup() })) {
        continue;
      }
      client[Symbol.dispose](); // closing the connection cancels a WATCH
      await sleep(AGAIN_MS);
    }
  }

  /** Sends a random transaction to the Redis port. Returns whether it was answered. */
  async #useRedis(session: Session<Line>): Promise<boolean> {
    const drawTargets = (): DrawnKey[] =>
      pick(KEY_SETS).map((number) => ({
        number,
        name: keyOf(session, number),
        value: `${++this.#written}000`,
      }));
    const targets = drawTargets();
    if (Math.random() >= WATCH_SHARE) {
      return await this.#send(session, drawRedisTransaction(targets)) !== undefined;
    }
    const found = await this.#send(session, readOf(targets, true));
    return typeof found === "string" &&
      await this.#send(session, drawAfterWatch(targets, found, drawTargets())) !== undefined;
  }

  /** Returns the reply as {@link DrawnTransaction.replyOf} does. */
  async #send(
    session: Session<Line>,
    { steps, lines, replyOf }: DrawnTransaction,
  ): Promise<string | null | undefined> {
    let reply: string | null | undefined;
    await this.#record(session, steps, async (timeoutMs) => {
      const answer = await session.client.ask(lines, timeoutMs);
      reply = answer === undefined ? undefined : replyOf(answer);
      if (reply !== undefined) return reply;
      throw new DenamoError({
        ok: false,
        code: "closed",
        message: `${answer}`,
        definite: !isInDoubt(answer),
      });
    });
    const written = new Set(steps.filter((step) => WRITE.test(step)).map((step) => step[0]));
    if (typeof reply === "string" && written.size > 1) this.redisCommitted++;
    return reply;
  }

  /** Reads some keys, and commits a random transaction on them. Returns whether both calls were answered. */
  async #readAndCommit(session: Session): Promise<boolean> {
    const keys = pick(KEY_SETS);
    const found = await this.#read(session, keys);
    if (found === null) return false;
    const operation = session.client.atomic();
    const [checks, writes, incremented]: [string[], string[], string[]] = [[], [], []];
    for (const [at, number] of keys.entries()) {
      const key = keyOf(session, number);
      const operators = pick(OPERATORS);
      const value = `${++this.#written}000`;
      if (operators.includes("?")) {
        operation.check({ key, context: found[at]!.context });
        checks.push(`${number}?${found[at]!.texts()}`);
      }
      if (operators.includes("+")) {
        operation.increment(key, 1);
        writes.push(`${number}+1`);
        incremented.push(key);
      } else if (operators.includes("=") && Math.random() < DELETE_SHARE) {
        operation.delete(key);
        writes.push(`${number}=`);
      } else if (operators.includes("=")) {
        operation.set(key, value, { contentType: null });
        writes.push(`${number}=${value}`);
      }
    }
    return await this.#record(session, [...checks, ...writes], async (timeoutMs) => {
      const result = await operation.commit({ timeoutMs });
      if (!result.isCommitted) return null;
      if (writes.length > 1) this.committed++;
      return incremented.map((key) => result.sumOf(key)).join();
    });
  }

  /** Reads keys at one instant. Returns null if that fails. */
  async #read(session: Session, keys: readonly number[]): Promise<GetResult[] | null> {
    let found: GetResult[] | null = null;
    await this.#record(session, keys.map((number) => `${number}>`), async (timeoutMs) => {
      const names = keys.map((number) => keyOf(session, number));
      found = await session.client.getMany(names, { linearizable: true, timeoutMs });
      return found.map((result) => result.texts().join(" and ") || "nil").join();
    });
    return found;
  }

  /** Makes a call, which returns its reply, or null if a check has failed. Returns whether it was answered. */
  async #record(
    { number: client, group }: Session<unknown>,
    steps: readonly string[],
    call: (timeoutMs: number) => Promise<string | null>,
  ): Promise<boolean> {
    const startUs = Math.floor(performance.now() * 1_000);
    const outcome = await call(TIMEOUTS_MS[client % TIMEOUTS_MS.length]!).catch((error: unknown) => {
      if (!(error instanceof DenamoError)) throw error;
      return error;
    });
    const endUs = Math.ceil(performance.now() * 1_000);
    const mayHaveWritten = outcome instanceof DenamoError && !outcome.definite &&
      steps.some((step) => WRITE.test(step));
    const reply = typeof outcome === "string" ? outcome : null;
    if (reply === null && !mayHaveWritten) this.failed++;
    else {
      const argument = steps.join(" ");
      this.calls.push({ client, key: group.name, command: "transaction", argument, startUs, endUs, reply });
      group.calls++;
      if (mayHaveWritten) group.doubts++;
    }
    return !(outcome instanceof DenamoError);
  }

  #currentGroup(): KeyGroup {
    const last = this.#groups.at(-1);
    if (last !== undefined && last.calls < MAX_CALLS && last.doubts < MAX_DOUBTS) return last;
    this.#groups.push({ name: `group-${this.#groups.length}`, calls: 0, doubts: 0 });
    return this.#groups.at(-1)!;
  }
}

function keyOf({ group }: Session<unknown>, number: number): string {
  return `${group.name}:${number}`;
}
