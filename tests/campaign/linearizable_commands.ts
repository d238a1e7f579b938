/** The commands of the campaign `linearizable`. `porcupine/commands.go` knows them by the same names. */

const multi = (...lines: string[]) => ["MULTI", ...lines, "EXEC"];
/** The words of a script are separated by tabs, so that the script is one word of its command. */
const script = (...lines: string[]) => [`EVAL ${lines.join(" ").replaceAll(" ", "\t")} 1 $key $value`];

/** What a client sends for each command. The last reply counts. */
const LINES = {
  GET: ["GET $key"],
  SET: ["SET $key $value"],
  DEL: ["DEL $key"],
  "SET NX": ["SET $key $value NX"],
  GETSET: ["GETSET $key $value"],
  APPEND: ["APPEND $key $value"],
  INCR: ["INCR $key"],
  "MULTI INCR INCR": multi("INCR $key", "INCR $key"),
  HSET: ["HSET $key f $value"],
  HSETNX: ["HSETNX $key g $value"],
  HDEL: ["HDEL $key g"],
  HMGET: ["HMGET $key f g"],
  "MULTI HMGET DEL HSET": multi("HMGET $key f g", "DEL $key", "HSET $key f $value"),
  "EVAL swap": script(
    "local old = redis.call('HGET', KEYS[1], 'f')",
    "redis.call('HSET', KEYS[1], 'f', ARGV[1])",
    "return old",
  ),
  ZADD: ["ZADD $key $value $value"],
  ZPOPMIN: ["ZPOPMIN $key"],
  ZRANGE: ["ZRANGE $key 0 -1"],
  "MULTI ZPOPMIN ZADD ZRANGE": multi("ZPOPMIN $key", "ZADD $key $value $value", "ZRANGE $key 0 -1"),
  "EVAL limit": script(
    "if redis.call('ZCARD', KEYS[1]) >= 2 then return 0 end",
    "return redis.call('ZADD', KEYS[1], ARGV[1], ARGV[1])",
  ),
  RPUSH: ["RPUSH $key $value"],
  LPOP: ["LPOP $key"],
  LRANGE: ["LRANGE $key 0 -1"],
  "MULTI LPOP RPUSH": multi("LPOP $key", "RPUSH $key $value"),
  "MULTI GET HMGET ZRANGE LRANGE": multi(
    "GET $key",
    "HMGET $key f g",
    "ZRANGE $key 0 -1",
    "LRANGE $key 0 -1",
  ),
} as const satisfies Record<string, readonly string[]>;

/** The name of a command in a history. */
export type RecordedCommand = keyof typeof LINES;

/** All commands. */
export const COMMANDS = Object.keys(LINES) as readonly RecordedCommand[];

/** Shows the value of a key, whatever its type. */
export const READ_ANY = "MULTI GET HMGET ZRANGE LRANGE";

/** The commands for each type. Reads show what the others have done, and DEL lets SET NX succeed, so they repeat. */
export const MIXES: readonly (readonly RecordedCommand[])[] = [
  ["GET", "GET", "GET", "SET", "DEL", "DEL", "SET NX", "GETSET", "APPEND", "INCR", "MULTI INCR INCR"],
  ["HMGET", "HMGET", "HSET", "HSETNX", "HDEL", "DEL", "MULTI HMGET DEL HSET", "EVAL swap"],
  ["ZRANGE", "ZRANGE", "ZADD", "ZPOPMIN", "ZPOPMIN", "DEL", "MULTI ZPOPMIN ZADD ZRANGE", "EVAL limit"],
  ["LRANGE", "LRANGE", "RPUSH", "RPUSH", "LPOP", "LPOP", "DEL", "MULTI LPOP RPUSH"],
];

/** Whether a command only reads. */
export function isRead(command: RecordedCommand): boolean {
  return ["GET", "HMGET", "ZRANGE", "LRANGE", READ_ANY].includes(command);
}

/** Whether a command writes a value. */
export function takesValue(command: RecordedCommand): boolean {
  return LINES[command].some((line) => line.includes("$value"));
}

/** Returns the lines to send. Their words are separated by spaces. */
export function linesOf(command: RecordedCommand, key: string, value: string): string[] {
  return LINES[command].map((line) => line.replaceAll("$key", key).replaceAll("$value", value));
}
