/**
 * Sends a long pipeline with the default options of three libraries. A library that times out sends the whole pipeline
 * again, so the keys are counted once only if the nodes run it as a bulk load, or in groups.
 */

import { fileURLToPath } from "node:url";
import { Redis } from "ioredis";
import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { isInstalled, outputOf, runs, Scratch } from "../../helpers/harness.ts";
import { lockCpu } from "../../helpers/locks.ts";

interface Load {
  readonly count: number;
  /** Whether an EXPIRE follows each INCR. */
  readonly expires: boolean;
}

const LOADS: Readonly<Record<string, Load>> = {
  "10,000 INCRs": { count: 10_000, expires: false },
  "INCR and EXPIRE for 3,000 keys": { count: 3_000, expires: true },
};

/** Each library counts its own keys. */
const keysOf = (library: string, { count }: Load): string[] =>
  Array.from({ length: count }, (_, index) => `${library}:${count}:${index}`);

const PYTHON = `
import sys, redis
port, count, expires = sys.argv[1:]
pipeline = redis.Redis(port=int(port)).pipeline(transaction=False)
for index in range(int(count)):
    pipeline.incr(f"redis-py:{count}:{index}")
    if expires == "true":
        pipeline.expire(f"redis-py:{count}:{index}", 3600)
pipeline.execute()
`;

interface Library {
  readonly isMissing: boolean;
  /** Increments each key in one pipeline. */
  send(port: number, load: Load): Promise<unknown>;
}

const LIBRARIES: Readonly<Record<string, Library>> = {
  "ioredis": {
    isMissing: false,
    async send(port, load) {
      const redis = new Redis({ port });
      const commandsOf = (key: string) => [["incr", key], ...load.expires ? [["expire", key, "3600"]] : []];
      await redis.pipeline(keysOf("ioredis", load).flatMap(commandsOf)).exec();
      await redis.quit();
    },
  },
  "redis-py": {
    isMissing: !runs("python3", ["-c", "import redis"]),
    send: (port, { count, expires }) =>
      outputOf(".", "python3", "-c", PYTHON, `${port}`, `${count}`, `${expires}`),
  },
  "go-redis": {
    isMissing: !isInstalled("go"),
    async send(port, { count, expires }) {
      using scratch = new Scratch();
      const source = fileURLToPath(new URL("../../helpers/redis_clients/go_redis/pipeline", import.meta.url));
      await outputOf(source, "go", "build", "-buildvcs=false", "-o", `${scratch.path}/pipeline`, ".");
      await outputOf(".", `${scratch.path}/pipeline`, `${port}`, `${count}`, `${expires}`);
    },
  },
};

for (const nodes of [1, 3]) {
  Deno.test(`in a cluster of ${nodes}, a long pipeline counts each key once`, async (t) => {
    using _ = await lockCpu();
    await using fleet = await Fleet.start({ nodes, hasRedis: true });
    const port = fleet.redisPorts[0]!;
    using stack = new DisposableStack();
    const redis = stack.adopt(new Redis({ port }), (redis) => redis.disconnect());
    for (const [name, { isMissing, send }] of Object.entries(LIBRARIES)) {
      for (const [title, load] of Object.entries(LOADS)) {
        await t.step({
          name: `${name}: ${title}`,
          ignore: isMissing,
          async fn() {
            await send(port, load);
            assertEquals(new Set(await redis.mget(keysOf(name, load))), new Set(["1"]));
          },
        });
      }
    }
  });
}
