/** The Redis client of the simulated workloads. It has methods for string commands, and can send any other command. */

import { type Endpoint, type Environment, NetworkError } from "../../storage/env/environment.ts";
import { hostOf } from "../../storage/env/simulated/network.ts";
import { concatBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { DenamoError } from "../../net/client/errors.ts";
import type { Cluster } from "../../net/test_cluster/cluster.ts";
import { type Answer, encodeCommand, RedisClient } from "../../net/redis/testing/redis_client.ts";
import type { Unanswered } from "./checkers/history.ts";
import { WRONG_TYPE } from "./checkers/redis_model.ts";
import type { Plan } from "./plans/plan.ts";

/** The Redis port of every node. */
export const REDIS_PORT = 6379;
/** How long a node works on a command before it times out. The client waits {@link GRACE_MS} longer for the reply. */
export const REDIS_TIMEOUT_MS = LIMITS.defaultDeadlineMs;
const GRACE_MS = 250;
const SILENT = "no answer in time";

/** Sends commands to one node. If that fails, the next command goes to another node. */
export class RedisStrings {
  /** How long the client waits for a reply. If undefined, it waits until just after the node's own deadline. */
  giveUpMs: number | undefined;
  readonly #environment: Pick<Environment, "clock" | "network">;
  readonly #hosts: () => readonly string[];
  #hostIndex: number;
  #client: RedisClient | null = null;
  #host = "";
  #hasServed = false;

  /**
   * @param hosts returns the hosts of all running nodes
   * @param hostIndex the index of the first host to use
   */
  constructor(
    environment: Pick<Environment, "clock" | "network">,
    hosts: () => readonly string[],
    hostIndex: number,
    readonly locate = (host: string): Endpoint => ({ host, port: REDIS_PORT }),
  ) {
    this.#environment = environment;
    this.#hosts = hosts;
    this.#hostIndex = hostIndex;
  }

  /** Reads a string with GET. The returned context is empty, because the Redis protocol has no causal contexts. */
  async get(key: string): Promise<{ readonly context: Uint8Array; texts(): string[] }> {
    const answer = await this.ask(`GET ${key}`);
    return { context: new Uint8Array(0), texts: () => answer === null ? [] : [`${answer}`] };
  }

  /** Writes a string with SET, replacing any current value. */
  async set(key: string, value: string, { ttlMs }: { readonly ttlMs?: number } = {}): Promise<void> {
    await this.ask(`SET ${key} ${value}${ttlMs === undefined ? "" : ` PX ${ttlMs}`}`);
  }

  /** The same as {@link RedisStrings.set}. */
  put(key: string, value: string, options: { readonly ttlMs?: number }): Promise<void> {
    return this.set(key, value, options);
  }

  /** Deletes a string with DEL. Rejects if the key does not exist. */
  async delete(key: string): Promise<void> {
    if (await this.ask(`DEL ${key}`) === 0) throw failure("there is no value", true);
  }

  /** Sets a key's time to live with PEXPIRE, or removes it with PERSIST. Rejects if the command changed nothing. */
  async expire(key: string, ttlMs?: number): Promise<void> {
    const answer = await this.ask(ttlMs === undefined ? `PERSIST ${key}` : `PEXPIRE ${key} ${ttlMs}`);
    if (answer === 0) throw failure("there is no value that this could change", true);
  }

  /** Closes the connection. The next command opens a new one. */
  close(): void {
    this.#client?.close();
    this.#client = null;
    this.#hasServed = false;
  }

  /** Send a command and return its reply. Rejects with a `DenamoError` if the reply is an error or is missing. */
  async ask(command: string): Promise<Answer> {
    return (await this.pipeline([command]))[0]!;
  }

  /**
   * Sends several commands at once, and returns their replies. Rejects like {@link RedisStrings.ask}, except that a
   * `WRONGTYPE` error is returned as an ordinary reply.
   */
  async pipeline(commands: readonly string[]): Promise<Answer[]> {
    const answers: Answer[] = [];
    await this.exchange(commands.map((command) => command.split(" ")), (answer) => answers.push(answer));
    return answers.map(checked);
  }

  /**
   * Sends several commands at once, and passes on each reply as it arrives, even an error. Rejects with a `DenamoError`
   * if replies are missing.
   */
  async exchange(commands: readonly (readonly string[])[], onReply: (answer: Answer) => void): Promise<void> {
    const { clock } = this.#environment;
    const giveUpAt = clock.now() + (this.giveUpMs ?? REDIS_TIMEOUT_MS + GRACE_MS);
    try {
      this.#client ??= await this.#connect();
    } catch (error) {
      this.#hostIndex++;
      throw failure((error as Error).message, true);
    }
    const sentAt = clock.now();
    const { promise: late, reject } = Promise.withResolvers<never>();
    const timer = clock.after(Math.max(0, giveUpAt - sentAt), () => reject(new Error(SILENT)));
    const inTime = <T>(step: Promise<T>) =>
      Promise.race([step, late]).catch((error: Error) => {
        const unanswered: Unanswered = {
          node: nodeOf(this.#host),
          waitedMs: clock.now() - sentAt,
          end: error instanceof NetworkError ? "reset" : error.message === SILENT ? "silent" : "closed",
          hasServed: this.#hasServed,
        };
        this.close();
        this.#hostIndex++;
        throw Object.assign(failure(error.message, false), { unanswered });
      });
    const client = this.#client;
    let hasError = false;
    try {
      await inTime(client.write(concatBytes(...commands.map(encodeCommand))));
      for (let left = commands.length; left > 0; left--) {
        const answer = await inTime(client.read());
        hasError ||= [answer].flat().some((part) => errorIn(part) !== null);
        onReply(answer);
      }
    } finally {
      timer.cancel();
    }
    this.#hasServed ||= !hasError;
  }

  #connect(): Promise<RedisClient> {
    const hosts = this.#hosts();
    const host = hosts[this.#hostIndex % hosts.length];
    if (host === undefined) throw new Error("no node runs");
    this.#host = host;
    return RedisClient.connect(this.#environment.network, this.locate(host));
  }
}

/** Returns a reply with each `WRONGTYPE` error shortened to its code. Throws on any other error, even a nested one. */
function checked(answer: Answer): Answer {
  if (Array.isArray(answer)) return answer.map(checked);
  const error = errorIn(answer);
  if (error !== null) throw error;
  return typeof answer === "string" && answer.startsWith("-") ? WRONG_TYPE : answer;
}

/** Returns the failure that a reply reports; null if it is no error, or a `WRONGTYPE`. */
export function errorIn(answer: Answer): DenamoError | null {
  if (typeof answer !== "string" || !answer.startsWith("-") || answer.startsWith(`-${WRONG_TYPE}`)) {
    return null;
  }
  return failure(answer, !answer.includes("may have taken effect"));
}

/** The index of the node with a name such as `node3.invalid`. */
function nodeOf(name: string): number {
  return Number(/\d+/.exec(name)) - 1;
}

function failure(message: string, definite: boolean): DenamoError {
  return new DenamoError({ ok: false, code: "closed", message, definite });
}

/** Creates a Redis client that uses the nodes at `addresses`. Returns null if the plan needs no Redis clients. */
export function stringsOf(
  { types, hosts }: Plan,
  cluster: Cluster,
  addresses: () => readonly string[],
  index: number,
): RedisStrings | null {
  const names = () => addresses().map((address) => hostOf(`node${cluster.indexOf(address) + 1}`));
  const locate = hosts &&
    ((name: string) => ({ host: hostOf(hosts[nodeOf(name)]!), port: REDIS_PORT + nodeOf(name) }));
  return types
    ? new RedisStrings(cluster.simulation!.environment(`redis${index}`), names, index, locate)
    : null;
}
