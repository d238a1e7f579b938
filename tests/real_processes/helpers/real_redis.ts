/** Starts a real redis-server and reads its contents, for the tests of import and export. */

import type { Buffer } from "node:buffer";
import { Redis } from "ioredis";
import { freePorts, isInstalled, Running, Scratch, until } from "./harness.ts";

/** The password of every server. */
export const PASSWORD = "hunter2/@";
/** The password as a part of a URL. */
export const LOGIN = `:${encodeURIComponent(PASSWORD)}@`;

/** Declares a test that is skipped if Redis is not installed. */
export function test(name: string, fn: () => Promise<void>): void {
  // ioredis keeps a timer after it has disconnected.
  Deno.test({ name, ignore: !isInstalled("redis-server"), sanitizeOps: false, sanitizeResources: false, fn });
}

/** Connects to a local Redis port as soon as it is open. */
export async function connect(port: number, password?: string): Promise<Redis> {
  return await until(`a Redis at ${port}`, async () => {
    const redis = new Redis({
      port,
      host: "127.0.0.1",
      protocol: 2,
      password,
      lazyConnect: true,
      retryStrategy: null,
    });
    await redis.on("error", () => {}).connect();
    return redis;
  });
}

/** Starts an empty server, and connects to it. `BUS` in `flags` becomes a free port. */
export async function startRedis(flags = "") {
  const [port, busPort] = freePorts(2) as [number, number];
  const scratch = new Scratch();
  const server = `redis-server --port ${port} --save "" --requirepass ${PASSWORD} ${
    flags.replace("BUS", `${busPort}`)
  }`;
  // Redis does not end with its standard input, so another process stops it.
  const script = `exec 3<&0; (cat <&3; kill $$) >/dev/null 2>&1 & exec ${server}`;
  const process = new Running({ program: "sh", args: ["-c", script], cwd: scratch.path });
  const redis = await connect(port, PASSWORD);
  const kill = () => process.signal("SIGKILL");
  return {
    redis,
    kill,
    port,
    at: `127.0.0.1:${port}`,
    url: `redis://${LOGIN}127.0.0.1:${port}`,
    async [Symbol.asyncDispose]() {
      redis.disconnect();
      await process.kill();
      scratch[Symbol.dispose]();
    },
  };
}

/** Returns a line for each key of these databases: its type, its content, and the minutes that it has to live. */
export async function contentOf(redis: Redis, databases: readonly number[]): Promise<string[]> {
  const lines: string[] = [];
  for (const database of databases) {
    await redis.select(database);
    await Promise.all((await redis.keysBuffer("*")).map(async (key) => {
      const type = await redis.type(key);
      const hex = (all: Buffer[]) => all.map((buffer) => buffer.toString("hex"));
      const read: Record<string, () => Promise<string[]>> = {
        string: async () => hex([(await redis.getBuffer(key))!]),
        list: async () => hex(await redis.lrangeBuffer(key, 0, -1)),
        set: async () => hex(await redis.smembersBuffer(key)).sort(),
        hash: async () => {
          const values = hex(await redis.hvalsBuffer(key));
          return hex(await redis.hkeysBuffer(key)).map((field, at) => `${field}=${values[at]}`).sort();
        },
        zset: async () =>
          (await redis.callBuffer("zrange", key, 0, -1, "withscores") as Buffer[])
            .map((buffer, at) =>
              at % 2 ? String(Number(`${buffer}`.replace("inf", "Infinity"))) : buffer.toString("hex")
            ),
      };
      const ttlMs = await redis.pttl(key);
      const minutes = ttlMs < 0 ? "never" : Math.round(ttlMs / 600_000) * 10;
      lines.push(`${database} ${key.toString("hex")} ${type} ${minutes} ${await read[type]!()}`);
    }));
  }
  return lines.sort();
}
