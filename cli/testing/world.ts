/** A terminal and a node for tests of commands. Output is recorded, and requests are answered from a `Map`. */

import type { Environment } from "../../storage/env/environment.ts";
import { realEnvironment } from "../../net/sockets/real_environment.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import type { Bytes } from "../../net/client/client_options.ts";
import { encodeValue } from "../../net/client/values.ts";
import { GetResult } from "../../net/client/results.ts";
import type { NodeOptions } from "../../net/server/node.ts";
import type { Context, NodeChoice, RunningNode } from "../common/command.ts";
import type { NodeClient } from "../common/node_client.ts";
import type { Terminal } from "../common/terminal.ts";
import { type AtomicFileWriter, Lines } from "../common/text_files.ts";
// `run` loads these modules when it needs them, and a simulation cannot wait for that.
import "../commands.ts";
import "../common/config.ts";

/** Options of a {@link CliWorld}. */
export interface WorldOptions {
  readonly interactive?: boolean;
  readonly input?: Uint8Array;
  /** The texts of files, by path. */
  readonly files?: Readonly<Record<string, string>>;
  readonly variables?: Readonly<Record<string, string>>;
  /** The answers to `admin` requests, by kind. */
  readonly admin?: Readonly<Record<string, unknown>>;
  /** The environment of the machine. Default: the real one. */
  readonly environment?: Environment;
  /** If it is set, connecting rejects with this error. */
  readonly unreachable?: Error;
}

/** The answer to every write. */
const NO_NOTES = { ok: true, keys: [], covers: "all", position: { epoch: 1, marks: [] }, olderMembers: [] };
const WRITTEN = { context: Uint8Array.of(8), sloppy: false };

/** Thrown by `exit`, since a test cannot end the process. */
export class Exited extends Error {
  constructor(readonly code: number) {
    super(`exit ${code}`);
  }
}

/** The error of a failed request. It has the same fields as the client's own error. */
export class FakeRequestError extends Error {
  constructor(
    readonly code: string,
    readonly definite: boolean,
    readonly answered?: number,
    readonly needed?: number,
  ) {
    super(`${code}: refused`);
  }
}

/** A context that records everything that a command does. */
export class CliWorld implements Context, Terminal {
  readonly terminal = this;
  readonly interactive: boolean;
  readonly watched = false;
  readonly coloured = false;
  readonly columns = 80;
  readonly rows = 24;
  abandoned = false;
  stdout = "";
  /** The bytes last written to standard output. */
  bytes: Uint8Array = new Uint8Array();
  stderr = "";
  /** The secret files written, by path. */
  readonly written = new Map<string, string>();
  /** The addresses that the command connected to. */
  readonly addresses: string[] = [];
  /** The zones in which the command asked for a node. */
  readonly zones: string[] = [];
  /** All requests to the node, each with its kind and arguments. */
  readonly asked: unknown[][] = [];
  /** Values by key. */
  readonly store = new Map<string, Uint8Array[]>();
  /** Its promise resolves when a command starts a node. */
  readonly nodeStarts = Promise.withResolvers<void>();
  /** The options with which a node was started. */
  started: NodeOptions | undefined;
  /** Whether the node that was started has been stopped. */
  stopped = false;
  /** End the node that was started, as its root supervisor would. */
  giveUp: (reason: string) => void = () => {};
  /** How many connections are open. */
  open = 0;
  readonly #options: WorldOptions;
  readonly #variables: Record<string, string>;
  readonly #stops = new Set<() => void>();

  constructor(options: WorldOptions = {}) {
    this.#options = options;
    this.#variables = { ...options.variables };
    this.interactive = options.interactive ?? false;
  }

  out(text: string): void {
    this.stdout += text;
  }
  outBytes(bytes: Uint8Array): void {
    this.bytes = bytes;
  }
  err(text: string): void {
    this.stderr += text;
  }
  ask(): string | null {
    return null;
  }

  readInput(): Promise<Uint8Array> {
    return Promise.resolve(this.#options.input ?? new Uint8Array());
  }
  readFile(path: string): string {
    const file = this.#options.files?.[path];
    if (file === undefined) throw new Error("no such file");
    return file;
  }
  readLines(path: string): Lines {
    const text = path === "-" ? new TextDecoder().decode(this.#options.input) : this.readFile(path);
    const bytes = new TextEncoder().encode(text);
    return new Lines(ReadableStream.from([bytes]), path === "-" ? null : bytes.length);
  }
  createFile(path: string): AtomicFileWriter {
    throw new Error(`${path}: this test writes no files`);
  }
  hasFile(path: string): boolean {
    return this.#options.files?.[path] !== undefined;
  }
  readSecret(path: string): string {
    return this.readFile(path);
  }
  writeSecret(path: string, text: string): void {
    this.written.set(path, text);
  }
  inheritOwner(): void {}
  remove(path: string): void {
    this.written.delete(path);
  }
  variables(): Readonly<Record<string, string>> {
    return this.#variables;
  }
  setVariable(name: string, value: string): void {
    this.#variables[name] = value;
  }
  onStop(task: () => void): () => void {
    this.#stops.add(task);
    return () => this.#stops.delete(task);
  }
  neverWait(): void {}
  exit(code: number): never {
    throw new Exited(code);
  }
  /** Act as if the user had pressed Ctrl-C. */
  signal(): void {
    for (const task of this.#stops) task();
  }

  startNode(options: NodeOptions): Promise<RunningNode> {
    this.started = options;
    this.nodeStarts.resolve();
    return Promise.resolve({
      endpoint: { host: options.host!, port: options.port! },
      terminated: new Promise((resolve) => this.giveUp = (reason) => resolve({ reason })),
      stop: () => Promise.resolve(void (this.stopped = true)),
      renew: () => Promise.resolve(),
    });
  }

  environment(): Promise<Environment> {
    return Promise.resolve(this.#environment);
  }

  get #environment(): Environment {
    return this.#options.environment ?? realEnvironment({ node: "denamo" });
  }

  connect(addresses: string | string[], { zone }: NodeChoice = {}): Promise<NodeClient> {
    this.addresses.push(...[addresses].flat());
    if (zone !== undefined) this.zones.push(zone);
    if (this.#options.unreachable) return Promise.reject(this.#options.unreachable);
    this.open++;
    return Promise.resolve(this.#client());
  }

  #client(): NodeClient {
    const text = (key: Bytes) => typeof key === "string" ? key : new TextDecoder().decode(key);
    const { store } = this;
    const bytes = (value: unknown) => encodeValue(value).bytes;
    return {
      get: (key, options = {}) => {
        this.asked.push(["get", text(key), options]);
        const found = this.store.get(text(key)) ?? [];
        const values = found.map((value) => ({ value, crc32c: crc32c(value), writtenMs: 0 }));
        return Promise.resolve(new GetResult({ values, context: Uint8Array.of(7, 9) }));
      },
      put: (key, value, { contentType: _, ...options } = {}) => {
        this.asked.push(["put", text(key), options]);
        const seen = options.context ? [] : this.store.get(text(key)) ?? [];
        this.store.set(text(key), [...seen, bytes(value)]);
        return Promise.resolve(WRITTEN);
      },
      set: (key, value, { contentType: _, ...options } = {}) => {
        this.asked.push(["set", text(key), options]);
        this.store.set(text(key), [bytes(value)]);
        return Promise.resolve(WRITTEN);
      },
      compareAndSet: (key, value, options = {}) => {
        if (this.store.has(text(key))) throw new Error("this world only creates keys atomically");
        this.asked.push(["compareAndSet", text(key), options]);
        this.store.set(text(key), [bytes(value!)]);
        return Promise.resolve({ isWritten: true, context: WRITTEN.context });
      },
      delete: (key, options = {}) => {
        this.asked.push(["delete", text(key), options]);
        this.store.delete(text(key));
        return Promise.resolve(WRITTEN);
      },
      list: () => {
        throw new Error("the keys of this test cannot be listed in order");
      },
      lock: () => {
        throw new Error("the keys of this test cannot be locked");
      },
      watch: () => {
        throw new Error("the keys of this test cannot be watched");
      },
      async *listed({ prefix = "", database = 0 }) {
        if (database !== 0) return;
        const keys = [...store.keys()].filter((key) => key.startsWith(text(prefix)));
        for (const key of keys) yield { key: bytes(key) };
      },
      submitGet: (key, _, done) => {
        const values = (this.store.get(text(key)) ?? []).map((value) => ({ value, crc32c: 0, writtenMs: 0 }));
        this.#environment.clock.after(1, () => done({ ok: true, values, context: WRITTEN.context }));
      },
      submitPut: (key, value, _, done) => {
        this.store.set(text(key), [value!]);
        this.#environment.clock.after(1, () => done({ ok: true, ...WRITTEN }));
      },
      ping: () => Promise.resolve(),
      admin: (kind, body) => {
        this.asked.push([kind, body]);
        return Promise.resolve(
          (this.#options.admin?.[kind] ?? (kind === "notes" ? NO_NOTES : undefined)) as never,
        );
      },
      [Symbol.asyncDispose]: () => Promise.resolve(void this.open--),
    };
  }
}
