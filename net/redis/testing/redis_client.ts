/** A small Redis client for tests. It runs in a simulation. */

import { ReplyWriter } from "../datatypes/reply.ts";
import { concatBytes, decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import type { Connection, Endpoint, Network } from "../../../storage/env/environment.ts";

/** A reply: errors begin with `-`, doubles with `,`, bulk strings are texts, and integers are as small as possible. */
export type Answer = string | number | bigint | null | readonly Answer[];

/** Write a command as an array of bulk strings. */
export function encodeCommand(words: readonly (string | Uint8Array)[]): Uint8Array<ArrayBuffer> {
  return encodeCommands([words]);
}

function encodeCommands(commands: readonly (readonly (string | Uint8Array)[])[]): Uint8Array<ArrayBuffer> {
  const writer = new ReplyWriter();
  for (const words of commands) {
    writer.write(words.map((word) => typeof word === "string" ? encodeUtf8(word) : word));
  }
  return new Uint8Array(writer.result);
}

/** A connection to a Redis port. */
export class RedisClient {
  readonly #connection: Connection;
  readonly #buffer = new Uint8Array(65_536);
  #waiting: Uint8Array = new Uint8Array(0);

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  static async connect(network: Network, endpoint: Endpoint): Promise<RedisClient> {
    return new RedisClient(await network.connect(endpoint, 1_000));
  }

  /** Send a command, given as words that are separated by spaces, and return the reply. */
  async ask(command: string): Promise<Answer> {
    return (await this.pipeline([command]))[0]!;
  }

  /** Send several commands at once, and return their replies. */
  async pipeline(commands: readonly (string | readonly (string | Uint8Array)[])[]): Promise<Answer[]> {
    await this.write(
      encodeCommands(commands.map((command) => typeof command === "string" ? command.split(" ") : command)),
    );
    const answers: Answer[] = [];
    while (answers.length < commands.length) answers.push(await this.read());
    return answers;
  }

  async write(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) at += await this.#connection.write(bytes.subarray(at));
  }

  /** Return the next reply. Rejects if the connection is closed. */
  async read(): Promise<Answer> {
    const line = await this.readLine();
    const [type, rest] = [line[0], line.slice(1)];
    if (type === "+" || type === "_") return type === "_" ? null : rest;
    if (type === ":") return Number.isSafeInteger(Number(rest)) ? Number(rest) : BigInt(rest);
    if (type === "-" || type === ",") return line;
    const count = Number(rest);
    if (count < 0) return null;
    if (type === "$") return decodeUtf8((await this.#take(() => count + 2)).subarray(0, count));
    const items: Answer[] = [];
    for (let left = type === "%" ? 2 * count : count; left > 0; left--) items.push(await this.read());
    return items;
  }

  /** Returns the next line, such as the header of an array. */
  async readLine(): Promise<string> {
    return decodeUtf8(await this.#take((bytes) => bytes.indexOf(10) + 1)).slice(0, -2);
  }

  close(): void {
    this.#connection.close();
  }

  /** Take the number of bytes that `size` returns, once so many have arrived. */
  async #take(size: (bytes: Uint8Array) => number): Promise<Uint8Array> {
    for (;;) {
      const count = size(this.#waiting);
      if (count > 0 && count <= this.#waiting.length) {
        const taken = this.#waiting.subarray(0, count);
        this.#waiting = this.#waiting.subarray(count);
        return taken;
      }
      const read = await this.#connection.read(this.#buffer);
      if (read === null) throw new Error("the connection is closed");
      this.#waiting = concatBytes(this.#waiting, this.#buffer.subarray(0, read));
    }
  }
}
