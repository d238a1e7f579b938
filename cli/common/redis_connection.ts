/** The connection of `denamo import --from` to its source. Its errors never show the password. */

import { Redis } from "ioredis";
import { formatAddress } from "../../storage/env/address.ts";
import { CommandError, EXIT, reasonOf } from "./command.ts";
import { TlsConnector } from "./redis_tls_connector.ts";

/** The import fails if the source sends nothing for this long while a command waits. */
const SILENT_MS = 60_000;

export interface RedisAddress {
  readonly host: string;
  readonly port: number;
  readonly isEncrypted: boolean;
  /** The arguments of AUTH; empty if the URL has no user and no password. */
  readonly login: readonly string[];
  /** The only database to copy; null for all. */
  readonly database: number | null;
}

export type RedisWord = string | number | Uint8Array;

/** An error reply of the source. Unlike a lost connection, it may concern only one key. */
class SourceRefusal extends CommandError {
  constructor(message: string, readonly reply: string) {
    super(message);
  }
}

export class SourceConnection implements Disposable {
  /** How messages refer to the source. */
  readonly name: string;
  readonly #redis: Redis;
  /** Why the connection was closed. It is kept here because the errors of the failed commands do not include it. */
  #problem: string | null = null;

  constructor(readonly address: RedisAddress) {
    const { host, port, isEncrypted } = address;
    this.name = `the Redis at ${formatAddress(address)}`;
    this.#redis = new Redis({
      host,
      port,
      ...(isEncrypted && { Connector: TlsConnector }),
      protocol: 2,
      lazyConnect: true,
      enableReadyCheck: false,
      disableClientInfo: true,
      socketTimeout: SILENT_MS,
      // Never reconnect: a SCAN cursor is invalid after Redis restarts, so resuming the scan could miss keys.
      retryStrategy: null,
    });
    this.#redis.on("error", (error) => this.#problem ??= reasonOf(error));
  }

  [Symbol.dispose](): void {
    if (this.#redis.status !== "end") this.#redis.disconnect();
  }

  /** Connects and logs in. */
  async open(): Promise<void> {
    const { login } = this.address;
    await this.#redis.connect().catch((error) => {
      throw new CommandError(`cannot reach ${this.name}: ${this.#problem ?? reasonOf(error)}`, EXIT.connect);
    });
    // Never show the reply to AUTH: Redis echoes the arguments of an unknown command, which would reveal the password.
    if (login.length > 0 && await this.send("auth", ...login).catch(nullIfRefused(/^/)) === null) {
      throw new CommandError(`${this.name} rejected the user name or password`, EXIT.connect);
    }
  }

  /**
   * Sends a command immediately, so that the commands of one `MULTI` stay together. Keys must be passed as the
   * `Buffer`s that an earlier reply returned.
   */
  async send<T>(command: string, ...words: RedisWord[]): Promise<T> {
    try {
      // With a lower-case name, ioredis would turn the reply to HGETALL into an object, which garbles binary fields.
      return await this.#redis.callBuffer(command.toUpperCase(), words as string[]) as T;
    } catch (error) {
      if (error instanceof Error && error.name === "ReplyError") throw this.refusal(command, error);
      throw new CommandError(
        `lost the connection to ${this.name}: ${this.#problem ?? "it closed the connection"}`,
        EXIT.connect,
      );
    }
  }

  refusal(command: string, { message }: Error): SourceRefusal {
    return new SourceRefusal(`${this.name} refuses ${command.toUpperCase()}: ${message}`, message);
  }
}

/** Returns a handler that turns an error reply into null if it matches, and throws every other error. */
export function nullIfRefused(reply: RegExp): (error: unknown) => null {
  return (error) => {
    if (error instanceof SourceRefusal && reply.test(error.reply)) return null;
    throw error;
  };
}
