/**
 * Sends a long pipeline with the default options of three libraries. A library that times out sends the whole pipeline
 * again, so the keys are counted once only if the nodes run it as a bulk load (`net/redis/keys/bulk_load.ts`).
 */

import { fileURLToPath } from "node:url";
import { Redis } from "ioredis";
import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { isInstalled, outputOf, runs, Scratch } from "../../helpers/harness.ts";
import { lockCpu } from "../../helpers/locks.ts";

const COUNT = 10_000;

/** Each library counts its own keys. */
const keysOf = (library: string): string[] =>
  Array.from({ length: COUNT }, (_, index) => `${library}:${index}`);

const PYTHON = `
import sys, redis
pipeline = redis.Redis(port=int(sys.argv[1])).pipeline(transaction=False)
for index in range(int(sys.argv[2])):
    pipeline.incr(f"redis-py:{index}")
pipeline.execute()
`;

interface Library {
  readonly isMissing: boolean;
  /** Increments each key in one pipeline. */
  send(port: number): Promise<unknown>;
}

const LIBRARIES: Readonly<Record<string, Library>> = {
  "ioredis": {
    isMissing: false,
    async send(port) {
      const redis = new Redis({ port });
      await redis.pipeline(keysOf("ioredis").map((key) => ["incr", key])).exec();
      await redis.quit();
    },
  },
  "redis-py": {
    isMissing: !runs("python3", ["-c", "import redis"]),
    send: (port) => outputOf(".", "python3", "-c", PYTHON, `${port}`, `${COUNT}`),
  },
  "go-redis": {
    isMissing: !isInstalled("go"),
    async send(port) {
      using scratch = new Scratch();
      const source = fileURLToPath(new URL("../../helpers/redis_clients/go_redis/pipeline", import.meta.url));
      await outputOf(source, "go", "build", "-buildvcs=false", "-o", `${scratch.path}/pipeline`, ".");
      await outputOf(".", `${scratch.path}/pipeline`, `${port}`, `${COUNT}`);
    },
  },
};

for (const nodes of [1, 3]) {
  Deno.test(`in a cluster of ${nodes}, a pipeline of 10,000 INCRs counts each key once`, async (t) => {
    using _ = await lockCpu();
    await using fleet = await Fleet.start({ nodes, hasRedis: true });
    const port = fleet.redisPorts[0]!;
    using stack = new DisposableStack();
    const redis = stack.adopt(new Redis({ port }), (redis) => redis.disconnect());
    for (const [name, { isMissing, send }] of Object.entries(LIBRARIES)) {
      await t.step({
        name,
        ignore: isMissing,
        async fn() {
          await send(port);
          assertEquals(new Set(await redis.mget(keysOf(name))), new Set(["1"]));
        },
      });
    }
  });
}
