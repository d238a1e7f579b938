/**
 * The clients and tools with which `tests/real_processes/overload/night/bulk_load_test.ts` writes and reads keys in
 * bulk: the native client, redis-py, Redis's command-line tools, HTTP, and denamo's import and export.
 */

import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { fileURLToPath } from "node:url";
import { BatchError, type Client, DenamoError } from "../../../../mod.ts";
import { decodeUtf8, encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import type { Fleet } from "../fleet.ts";
import { denamo, isInstalled, outputOf, runs } from "../harness.ts";

/** A prime, so that no two values of a load begin at the same place of the pool. */
const PERIOD_BYTES = 16_777_213;
/** All values are slices of this buffer. */
const POOL = new Uint8Array(randomBytes(PERIOD_BYTES + 1_000_000));
const HAS_REDIS_PY = runs("python3", ["-c", "import redis"]);

/** A cluster, and the keys that a test writes into it. */
export interface BulkLoad {
  readonly fleet: Fleet;
  readonly client: Client;
  readonly httpPorts: readonly number[];
  readonly isSecured: boolean;
  /** For the files of the tools. */
  readonly directory: string;
  readonly count: number;
  /** The size of each value; at most 1 MB. */
  readonly sizeBytes: number;
  /** How often each kind of error has occurred. */
  readonly errors: Map<string, number>;
}

/** One use of a tool. It counts the errors of single keys in the load, and rejects if the whole tool fails. */
export interface Driver {
  readonly name: string;
  readonly isMissing?: boolean;
  /** The settings that the nodes need for this use. */
  readonly flags?: readonly string[];
  run(load: BulkLoad): Promise<void>;
}

const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const keyOf = (index: number) => `key:${index}`;

function valueOf({ sizeBytes }: BulkLoad, index: number): Uint8Array<ArrayBuffer> {
  const start = index * sizeBytes % PERIOD_BYTES;
  return POOL.subarray(start, start + sizeBytes);
}

function countError({ errors }: BulkLoad, message: string, count = 1): void {
  const kind = message.replace(/\d{4,}/g, "N").slice(0, 200);
  errors.set(kind, (errors.get(kind) ?? 0) + count);
}

function countBatchErrors(load: BulkLoad, error: unknown): [] {
  if (!(error instanceof BatchError)) throw error;
  for (const result of error.results) {
    if (result instanceof DenamoError) countError(load, `${result.code}: ${result.message}`);
  }
  return [];
}

function checkValue(load: BulkLoad, index: number, values: readonly Uint8Array[]): void {
  const isWrong = values.some((value) => Buffer.compare(value, valueOf(load, index)) !== 0);
  if (isWrong) countError(load, "wrong value");
  if (values.length === 0) countError(load, "missing key");
}

/** Writes every key `rounds` times, each time with another value. */
export function setMany(rounds = 1): Driver {
  return {
    name: rounds === 1 ? "setMany" : `setMany ${rounds} times`,
    async run(load) {
      for (const shift of range(rounds).reverse()) {
        const entries = range(load.count).map((index) =>
          [keyOf(index), valueOf(load, index + shift)] as const
        );
        await load.client.setMany(entries).catch((error) => countBatchErrors(load, error));
      }
    },
  };
}

export const GET_MANY: Driver = {
  name: "getMany",
  async run(load) {
    const keys = range(load.count).map(keyOf);
    const results = await load.client.getMany(keys).catch((error) => countBatchErrors(load, error));
    results.forEach(({ values }, index) => checkValue(load, index, values));
  },
};

/**
 * Each client sends all keys, in one pipeline or in pipelines of `length` keys, with the defaults of redis-py.
 * A pipeline of `set+get` begins with an INCR of `runs:CLIENT`.
 */
export function redisPy(
  mode: "set" | "get" | "set+get" | "hset" | "transaction",
  { clients = 1, length }: { clients?: number; length?: number } = {},
): Driver {
  return {
    name: `redis-py ${mode}`,
    isMissing: !HAS_REDIS_PY,
    async run(load) {
      const { fleet, directory, count, sizeBytes } = load;
      const connection = { port: fleet.redisPorts[0], ...load.isSecured && pythonLogin(fleet) };
      const job = { mode, clients, length, count, sizeBytes, connection, period: PERIOD_BYTES };
      await Deno.writeFile(`${directory}/pool`, POOL);
      const script = fileURLToPath(new URL("bulk.py", import.meta.url));
      const output = await outputOf(directory, "python3", script, JSON.stringify(job));
      for (const [kind, times] of Object.entries<number>(JSON.parse(output))) countError(load, kind, times);
    },
  };
}

/**
 * Sends all keys in one transaction, as redis-py's `pipeline()` does, and checks that each command counts once. The
 * timeout is generous. On a quiet machine, set the variable `DEFAULT_TIMEOUTS` to keep that of the library.
 */
export function batch(mode: "set" | "hset+index" | "incr" | "set+del" | "django-redis"): Driver {
  const needsSplitting = mode === "hset+index" || mode === "incr";
  return {
    flags: needsSplitting ? ["--resp-split-transactions", "true"] : [],
    name: `one transaction of ${mode}`,
    isMissing: mode === "django-redis" ? !runs("python3", ["-c", "import django_redis"]) : !HAS_REDIS_PY,
    async run({ fleet, directory, count, sizeBytes }) {
      const timeouts = Deno.env.has("DEFAULT_TIMEOUTS") ? {} : { socket_timeout: 60 };
      const job = { mode, count, sizeBytes, timeouts, port: fleet.redisPorts[0] };
      const script = fileURLToPath(new URL("bulk_transactions.py", import.meta.url));
      await outputOf(directory, "python3", script, JSON.stringify(job));
    },
  };
}

function pythonLogin({ security: { login, ca } }: Fleet): object {
  return { username: login.user, password: login.password, ssl: true, ssl_ca_data: ca };
}

export const FOUR_PIPES: Driver = {
  name: "four redis-cli --pipe",
  isMissing: !isInstalled("redis-cli"),
  async run(load) {
    const { redisPorts } = load.fleet;
    await Promise.all(
      range(4).map((loader) => {
        const indexes = range(load.count).filter((index) => index % 4 === loader);
        return pipe(load, redisPorts[loader % redisPorts.length]!, indexes);
      }),
    );
  },
};

async function pipe(load: BulkLoad, port: number, indexes: readonly number[]): Promise<void> {
  const args = ["-p", `${port}`, "--pipe"];
  const child = new Deno.Command("redis-cli", { args, stdin: "piped", stdout: "piped", stderr: "piped" })
    .spawn();
  const commands = indexes.values().map((index) => {
    const key = keyOf(index);
    const head = `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n$${load.sizeBytes}\r\n`;
    return Buffer.concat([encodeUtf8(head), valueOf(load, index), encodeUtf8("\r\n")]);
  });
  const sent = ReadableStream.from(commands).pipeTo(child.stdin).catch((error) =>
    countError(load, `${error}`)
  );
  const [{ success, stderr }] = await Promise.all([child.output(), sent]);
  for (const line of decodeUtf8(stderr).split("\n").filter(Boolean)) countError(load, line);
  if (!success) countError(load, "redis-cli failed");
}

/** This tool stops at its first error. It chooses random keys, and writes the same value of its own to all. */
export const BENCHMARK: Driver = {
  name: "redis-benchmark",
  isMissing: !isInstalled("redis-benchmark"),
  async run({ fleet, client, directory, count, sizeBytes }) {
    const flags = `-p ${fleet.redisPorts[0]} -d ${sizeBytes} -P 16 -n ${count} -r ${count} -t set --csv`;
    await outputOf(directory, "redis-benchmark", ...flags.split(" "));
    const results = await client.getMany(range(count).map((index) => `key:${`${index}`.padStart(12, "0")}`));
    const values = results.flatMap(({ values }) => values);
    assert(values.length > 0.6 * count, `${values.length} keys, but random choices hit 63 % of ${count}`);
    assertEquals(values[0]!.length, sizeBytes);
    assert(values.every((value) => Buffer.compare(value, values[0]!) === 0), "the values differ");
  },
};

/** Calls `send` for the numbers below `count`, on so many connections at once. */
async function sendAll(
  { httpPorts }: BulkLoad,
  connections: number,
  count: number,
  send: (url: string, index: number) => Promise<void>,
): Promise<void> {
  const indexes = range(count).values();
  await Promise.all(
    range(connections).map(async (connection) => {
      const url = `http://127.0.0.1:${httpPorts[connection % httpPorts.length]}/v1`;
      for (const index of indexes) await send(url, index);
    }),
  );
}

export const HTTP_PUT: Driver = {
  name: "HTTP PUT",
  run: (load) =>
    sendAll(load, 32, load.count, async (url, index) => {
      const response = await fetch(`${url}/keys/${keyOf(index)}`, {
        method: "PUT",
        body: valueOf(load, index),
      });
      const text = await response.text();
      if (!response.ok) countError(load, `${response.status} ${text}`);
    }),
};

/** Writes `length` keys with each request. It must divide the number of keys. */
export function httpBatch(length: number): Driver {
  return {
    name: "HTTP batch",
    run: (load) =>
      sendAll(load, 4, load.count / length, async (url, batch) => {
        const operations = range(length)
          .map((at) => batch * length + at)
          .map((index) => ({ op: "put", key: keyOf(index), value_base64: valueOf(load, index).toBase64() }));
        const response = await fetch(`${url}/batch`, { method: "POST", body: JSON.stringify(operations) });
        if (!response.ok) return countError(load, `${response.status} ${await response.text()}`);
        for (const { error } of await response.json()) if (error) countError(load, JSON.stringify(error));
      }),
  };
}

/** Unlike `Fleet.command`, this does not try again. */
async function transfer({ fleet }: BulkLoad, command: "import" | "export", path: string): Promise<void> {
  const { code, err } = await denamo([command, path, "-p", `${fleet.ports[0]}`]);
  assertEquals(code, 0, err);
}

export const IMPORT: Driver = {
  name: "import",
  async run(load) {
    const path = `${load.directory}/import.jsonl`;
    const lines = range(load.count).values().map((index) =>
      `{"key":"${keyOf(index)}","values":[{"value_base64":"${valueOf(load, index).toBase64()}"}]}\n`
    );
    await Deno.writeTextFile(path, ReadableStream.from(lines));
    await transfer(load, "import", path);
  },
};

export const EXPORT: Driver = {
  name: "export",
  async run(load) {
    const path = `${load.directory}/export.jsonl`;
    await transfer(load, "export", path);
    const exported = new Map<string, { value_base64: string }[]>();
    for (const line of (await Deno.readTextFile(path)).trimEnd().split("\n")) {
      const { key, values } = JSON.parse(line);
      exported.set(key, values);
    }
    for (const index of range(load.count)) {
      const values = exported.get(keyOf(index)) ?? [];
      checkValue(load, index, values.map((value) => Uint8Array.fromBase64(value.value_base64)));
    }
  },
};
