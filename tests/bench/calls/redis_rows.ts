/** Commands from each family of the Redis port. `redis-server` runs the same ones. */

import type { Redis } from "ioredis";
import {
  expectCount,
  filledKeys,
  type Row,
  type Rows,
  type RowScene,
  type Sizes,
  someKey,
  somePrefix,
  times,
  userKey,
  VALUE,
} from "./rows.ts";

export function fillRedis(redis: Redis, sizes: Sizes): Promise<unknown> {
  return redis.mset(filledKeys(sizes).flatMap((key) => [key, VALUE]));
}

/** Makes a call of the command whose words `line` returns, separated by spaces. */
function command(line: (scene: RowScene) => string): Row<Redis>["measure"] {
  return (redis, scene) => {
    const [name, ...words] = line(scene).split(" ");
    return redis.call(name!, words);
  };
}

/** Makes a row that first creates the key `c` with the command `add`, which gets `member` for each member. */
function onCollection(
  add: string,
  member: (index: number) => string,
  line: (index: number) => string,
): Row<Redis> {
  return {
    async begin(redis, scene) {
      await redis.del("c");
      await command(({ members }) => `${add} c ${times(members, member).join(" ")}`)(redis, scene);
    },
    measure: command(({ n, members }) => line(n % members)),
  };
}

const field = (index: number): string => `f${index} ${VALUE}`;
const member = (index: number): string => `member:${index}`;
const batchKey = (index: number): string => `batch:${index}`;
const setAll = command(({ members }) =>
  `MSET ${times(members, (at) => `${batchKey(at)} ${VALUE}`).join(" ")}`
);
const scored = (index: number): string => `${index} ${member(index)}`;
const place = (index: number): string => `${index / 100} 50 ${member(index)}`;

/** The rows that `redis-server` can run, too. */
export const SHARED_REDIS_ROWS: Rows<Redis> = {
  "PING": command(() => "PING"),
  "INFO": command(() => "INFO"),
  "GET": command((scene) => `GET ${someKey(scene)}`),
  "MGET": command(({ members }) => `MGET ${times(members, userKey).join(" ")}`),
  "MGET, 3 keys": command(({ n, keys }) =>
    `MGET ${times(3, (at) => userKey((3 * n + at) % keys)).join(" ")}`
  ),
  "EXISTS": command(({ members }) => `EXISTS ${times(members, userKey).join(" ")}`),
  "INFO keyspace": command(() => "INFO keyspace"),
  "DBSIZE": command(() => "DBSIZE"),
  "KEYS, 10 without a tag": async (redis, scene) =>
    expectCount(10, await redis.keys(`${somePrefix(scene)}*`)),
  "SCAN, 10 without a tag": async (redis, scene) => {
    const pages = await Array.fromAsync(redis.scanStream({ match: `${somePrefix(scene)}*`, count: 1_000 }));
    expectCount(10, pages.flat());
  },
  "SET": command(({ n }) => `SET string:${n % 100} ${VALUE}`),
  "MSET": setAll,
  "DEL": { reset: setAll, measure: command(({ members }) => `DEL ${times(members, batchKey).join(" ")}`) },
  "RENAME": {
    begin: async (redis) => await redis.set("name:0", VALUE),
    measure: command(({ n }) => `RENAME name:${n % 2} name:${(n + 1) % 2}`),
  },
  "SET and DBSIZE": async (redis, { n }) => {
    await redis.set(`string:${n % 100}`, VALUE);
    await redis.dbsize();
  },
  "INCR": command(({ n }) => `INCR number:${n % 100}`),
  "EXPIRE": {
    begin: command(() => `SET session ${VALUE}`),
    measure: command(({ n }) => `EXPIRE session ${3_600 + n}`),
  },
  "SETBIT": command(({ n, keys }) => `SETBIT bits ${n * 7_919 % keys} ${n % 2}`),
  "PFADD": onCollection("PFADD", member, () => `PFADD c ${crypto.randomUUID()}`),
  "PFCOUNT": onCollection("PFADD", member, () => "PFCOUNT c"),
  "HGET": onCollection("HSET", field, (index) => `HGET c f${index}`),
  "HGETALL": onCollection("HSET", field, () => "HGETALL c"),
  "HSET": onCollection("HSET", field, (index) => `HSET c ${field(index)}`),
  "SISMEMBER": onCollection("SADD", member, (index) => `SISMEMBER c ${member(index)}`),
  "SINTER": onCollection("SADD", member, () => "SINTER c c"),
  "SINTERSTORE": onCollection("SADD", member, (index) => `SINTERSTORE copy:${index} c c`),
  "ZRANGE": onCollection("ZADD", scored, () => "ZRANGE c 0 9 REV"),
  "ZINCRBY": onCollection("ZADD", scored, (index) => `ZINCRBY c 1 ${member(index)}`),
  "LRANGE": onCollection("RPUSH", member, () => "LRANGE c 0 9"),
  "LSET": onCollection("RPUSH", member, (index) => `LSET c ${index} ${crypto.randomUUID()}`),
  "GEOSEARCH": onCollection("GEOADD", place, () => "GEOSEARCH c FROMLONLAT 0.5 50 BYRADIUS 4 km"),
  "EVAL": command(({ n }) => `EVAL return(redis.call('INCR',KEYS[1])) 1 number:${n % 100}`),
  "MULTI": async (redis, { n }) => {
    const key = `rate:${n % 100}`;
    for (const [error] of (await redis.multi().incr(key).expire(key, 3_600).exec())!) if (error) throw error;
  },
  "EVAL, two keys": command(({ n }) =>
    `EVAL return(redis.call('INCRBY',KEYS[2],redis.call('INCR',KEYS[1]))) 2 number:${n % 100} sum:${n % 100}`
  ),
  "WATCH and MULTI, two keys": async (redis, { n }) => {
    const [from, to] = [`from:${n % 100}`, `to:${n % 100}`];
    await redis.watch(from, to);
    for (const [error] of (await redis.multi().decr(from).incr(to).exec())!) if (error) throw error;
  },
  "PUBLISH": command(() => `PUBLISH news ${VALUE}`),
};

/** The family `CLUSTER` is missing, because it needs a cluster in another mode. */
export const REDIS_ROWS: Rows<Redis> = {
  ...SHARED_REDIS_ROWS,
  "SENTINEL": command(() => "SENTINEL GET-MASTER-ADDR-BY-NAME denamo"),
  "DENAMO.GET": command((scene) => `DENAMO.GET ${someKey(scene)}`),
};
