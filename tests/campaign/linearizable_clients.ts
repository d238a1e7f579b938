/**
 * The clients of the campaign `linearizable`. They send commands to the Redis ports of all members, and record them.
 *
 * The time that a check takes can double with each call in doubt, because such a call never ends. So a key is retired
 * after a few of them, and from then on it is only read. A few keys are hot at a time, so that calls collide. They
 * take turns with other keys, so that a value also has to outlast faults during which nobody writes it.
 */

import type { Answer, RedisClient } from "../../net/redis/testing/redis_client.ts";
import { sleep, until } from "../real_processes/helpers/harness.ts";
import type { Fleet, NodeNumber } from "../real_processes/helpers/fleet.ts";
import { connectToRedis } from "../real_processes/helpers/security.ts";
import {
  COMMANDS,
  isRead,
  linesOf,
  MIXES,
  READ_ANY,
  type RecordedCommand,
  takesValue,
} from "./linearizable_commands.ts";
import type { RecordedCall } from "./porcupine.ts";

/** How long each of a node's clients waits for a reply. An impatient client leaves late commands in a paused node. */
const TIMEOUTS_MS = [1_000, 1_000, 15_000, 15_000];
/** A client pauses this long after a failure. */
export const AGAIN_MS = 50;
const HOT_KEYS = 3;
const COLD_KEYS = 30;
/** A hot key turns cold after about this many calls. */
const CALLS_PER_ROTATION = 40;
/** A key is retired after this many calls, or this many calls in doubt. */
export const MAX_CALLS = 1_000;
export const MAX_DOUBTS = 3;
/** The share of calls that read one of the keys that were retired last. */
const RETIRED_SHARE = 0.05;
/** So many keys measure progress. Every node of a small cluster probably leads one of them. */
const PROBES = 12;
const PROBE_EVERY_MS = 200;
const PROBE_TIMEOUT_MS = 1_000;
/** The share of calls that ignore the usual type of their key. They change its type, or get `WRONGTYPE`. */
const STRAY_SHARE = 0.1;
/** A paused node accepts connections, but does not answer the handshake. */
const CONNECT_MS = 1_000;

interface UsedKey {
  readonly name: string;
  /** The commands for its usual type. */
  readonly mix: readonly RecordedCommand[];
  calls: number;
  doubts: number;
}

/** Says what a reply means for the history. `answer` is undefined if no reply came. */
export function interpret(
  command: RecordedCommand,
  answer: Answer | undefined,
): Pick<RecordedCall, "reply"> | "failed" {
  const parts = answer === undefined ? ["-TIMEOUT"] : partsOf(answer);
  const errors = parts.filter((part) => part.startsWith("-"));
  if (errors.length === 0) return { reply: parts.join() };
  return !isRead(command) && isInDoubt(answer) ? { reply: null } : "failed";
}

/** The parts of a reply as texts. Only errors that say nothing about the key's value begin with `-`. */
function partsOf(answer: Answer): string[] {
  if (Array.isArray(answer)) return answer.length === 0 ? [""] : answer.flatMap(partsOf);
  const text = String(answer ?? "nil");
  if (text.startsWith("-WRONGTYPE")) return ["WRONGTYPE"];
  return [/^-ERR .*(not an integer|overflow)/.test(text) ? "no integer" : text];
}

/** Clients that work until they are stopped. */
export class RecordingClients implements AsyncDisposable {
  /** The calls that were answered or are in doubt. */
  readonly calls: RecordedCall[] = [];
  /** The nodes that get calls. A new node is a cluster of its own until it has joined, so it must get none. */
  readonly members: Set<NodeNumber>;
  /** The number of calls that were answered. */
  answered = 0;
  /** The number of calls that have certainly had no effect. */
  failed = 0;
  /** The longest time for which one of the probed keys could not be changed. */
  longestStallMs = 0;
  readonly #fleet: Fleet;
  readonly #keys: UsedKey[] = [];
  /** The keys that are written. The first ones are hot. */
  readonly #active = Array.from({ length: HOT_KEYS + COLD_KEYS }, () => this.#newKey());
  readonly #retired: UsedKey[] = [];
  readonly #loops: Promise<void>[] = [];
  #written = 0;
  #isStopping = false;

  /** Starts clients for the nodes with numbers below `maxNodes`. The nodes that run now must be members. */
  constructor(fleet: Fleet, maxNodes: number) {
    this.#fleet = fleet;
    this.members = new Set(fleet.places);
    for (let client = 0; client < maxNodes * TIMEOUTS_MS.length; client++) {
      this.#loops.push(this.#work(client));
    }
    for (let probe = 0; probe < PROBES; probe++) this.#loops.push(this.#probe(probe));
  }

  /** Stops the clients, and reads every key at every member. Rejects if a key cannot be read. */
  async finish(): Promise<void> {
    await this[Symbol.asyncDispose]();
    await Promise.all([...this.members].map(async (place) => {
      using line = this.#lineTo(place);
      const client = place * TIMEOUTS_MS.length;
      for (const key of this.#keys) {
        await until(`a last read of ${key.name}`, () => this.#call(line, client, key, READ_ANY));
      }
    }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#loops);
  }

  async #work(client: number): Promise<void> {
    using line = this.#lineTo(Math.floor(client / TIMEOUTS_MS.length));
    while (!this.#isStopping) {
      const isRetired = this.#retired.length > 0 && Math.random() < RETIRED_SHARE;
      const key = isRetired ? pick(this.#retired.slice(-COLD_KEYS)) : this.#hotKey();
      const command = isRetired ? READ_ANY : pick(Math.random() < STRAY_SHARE ? COMMANDS : key.mix);
      if (!await this.#call(line, client, key, command)) await sleep(AGAIN_MS);
    }
  }

  /** Makes one call and records it. Returns whether it was answered. */
  async #call(line: Line, client: number, key: UsedKey, command: RecordedCommand): Promise<boolean> {
    if (!await line.open()) return false;
    const argument = this.#argumentOf(command);
    const lines = linesOf(command, key.name, argument);
    const startUs = Math.floor(performance.now() * 1_000);
    const answer = await line.ask(lines, TIMEOUTS_MS[client % TIMEOUTS_MS.length]!);
    const endUs = Math.ceil(performance.now() * 1_000);
    const meaning = interpret(command, answer);
    if (meaning === "failed") {
      this.failed++;
      return false;
    }
    const report = meaning.reply === null && answer !== undefined && { isReported: true } as const;
    this.calls.push({ client, key: key.name, command, argument, startUs, endUs, ...meaning, ...report });
    key.calls++;
    if (meaning.reply === null) key.doubts++;
    else this.answered++;
    return meaning.reply !== null;
  }

  /** Values are numbers, so that INCR can follow any command. They are far apart, so that a reply names its cause. */
  #argumentOf(command: RecordedCommand): string {
    if (command === "APPEND") return `${10 + this.#written++ % 90}`;
    return takesValue(command) ? `${++this.#written}000` : "";
  }

  #hotKey(): UsedKey {
    const active = this.#active;
    const hot = Math.floor(Math.random() * HOT_KEYS);
    if (Math.random() < 1 / CALLS_PER_ROTATION) {
      const cold = HOT_KEYS + Math.floor(Math.random() * COLD_KEYS);
      [active[hot], active[cold]] = [active[cold]!, active[hot]!];
    }
    const key = active[hot]!;
    if (key.calls < MAX_CALLS && key.doubts < MAX_DOUBTS) return key;
    this.#retired.push(key);
    return active[hot] = this.#newKey();
  }

  #newKey(): UsedKey {
    const key = {
      name: `key-${this.#keys.length}`,
      mix: MIXES[this.#keys.length % MIXES.length]!,
      calls: 0,
      doubts: 0,
    };
    this.#keys.push(key);
    return key;
  }

  /** Increments one key outside the history, at another member after each failure, and times the gaps. */
  async #probe(probe: number): Promise<void> {
    let changedAt = performance.now();
    const measure = () => this.longestStallMs = Math.max(this.longestStallMs, performance.now() - changedAt);
    for (let round = probe; !this.#isStopping; round++) {
      using line = this.#lineTo([...this.members][round % this.members.size]!);
      while (!this.#isStopping && await line.open()) {
        if (typeof await line.ask([`INCR probe-${probe}`], PROBE_TIMEOUT_MS) !== "number") break;
        measure();
        changedAt = performance.now();
        await sleep(PROBE_EVERY_MS);
      }
      await sleep(AGAIN_MS);
    }
    measure();
  }

  #lineTo(place: NodeNumber): Line {
    return lineTo(this.#fleet, this.members, place);
  }
}

/** Returns a connection to the Redis port of a node, which opens only while the node is among `members`. */
export function lineTo(
  { security, redisPorts }: Fleet,
  members: ReadonlySet<NodeNumber>,
  place: NodeNumber,
): Line {
  return new Line(() => connectToRedis(security, redisPorts[place]!, CONNECT_MS), () => members.has(place));
}

/** Whether a write may have taken effect, although it got this error or no reply. */
export function isInDoubt(answer: Answer | undefined): boolean {
  // If EXEC has an array of replies, the transaction has run at least in part.
  return answer === undefined || Array.isArray(answer) || /^-TIMEOUT|may have taken effect/.test(`${answer}`);
}

/** A connection to the Redis port of one node. It never sends a command twice. */
export class Line implements Disposable {
  #redis: RedisClient | null = null;

  constructor(readonly connect: () => Promise<RedisClient>, readonly isMember: () => boolean) {}

  /** Connects if necessary. Returns whether a command may be sent. */
  async open(): Promise<boolean> {
    if (!this.isMember()) return false;
    this.#redis ??= await this.connect().catch(() => null);
    return this.#redis !== null && this.isMember();
  }

  /** Returns the reply to the last command. If none comes in time, it closes the connection and returns undefined. */
  async ask(commands: readonly string[], timeoutMs: number): Promise<Answer | undefined> {
    const late = Promise.withResolvers<undefined>();
    const timer = setTimeout(() => late.resolve(undefined), timeoutMs);
    const asked = this.#redis!.pipeline(commands).then((answers) => answers.at(-1), () => undefined);
    const answer = await Promise.race([asked, late.promise]);
    clearTimeout(timer);
    if (answer === undefined) this[Symbol.dispose]();
    return answer;
  }

  [Symbol.dispose](): void {
    this.#redis?.close();
    this.#redis = null;
  }
}

/** Returns a random element. */
export function pick<T>(list: readonly T[]): T {
  return list[Math.floor(Math.random() * list.length)]!;
}
