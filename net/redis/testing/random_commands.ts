/** Random Redis commands for the comparison with Redis itself. All types share the same few keys. */

import { murmur3 } from "../../../storage/util/murmur3.ts";

export const KEYS = ["k1", "k2", "k3"];

/** The values of the arguments. Each character stands for one byte. */
const ARGUMENTS: Readonly<Record<string, readonly string[]>> = {
  key: KEYS,
  name: ["a", "b", "c", "aa", "ab", "", "1", "2", "10", "-3", "1.5", "\xff\x00"],
  value: ["1", "-7", "2.5", "text", "next test", "", "\xff\xff", "\x00\xf0\x00", "9223372036854775807"],
  index: ["0", "0", "1", "2", "-1", "-1", "-2", "5", "-5", "20", "-100"],
  count: ["0", "1", "2", "3", "100"],
  integer: ["1", "-1", "100", "-129", "255", "9223372036854775807", "-9223372036854775808"],
  fraction: ["1", "-2", "0.5", "1e2", "-.25"],
  score: [
    "0",
    "1",
    "1",
    "2",
    "-2",
    "0.5",
    "0.1",
    "10",
    "inf",
    "-inf",
    "1e20",
    "1e-7",
    "-12345.1234567",
    "123456789012345678",
  ],
  bound: ["-inf", "-inf", "0", "1", "(1", "2", "10", "(10", "+inf", "+inf", "(inf"],
  lex: ["-", "-", "+", "+", "[a", "(a", "[b", "(c", "[", "[2"],
  date: ["4102444800", "4102444801", "5000000000", "1"],
  dateMs: ["4102444800000", "4102444800499", "4102444800500", "1"],
  pattern: ["*", "a*", "?", "[a-b]*", "[^a]", "\\a"],
  bit: ["0", "1"],
  offset: ["0", "1", "7", "8", "13", "70"],
  field: ["u1", "u4", "i5", "u8", "i8", "i16", "u63", "i64"],
  place: ["0", "3", "8", "#1", "#2"],
  point: ["13.361389 38.115556", "15.087269 37.502669", "14 38", "-179.9 10", "179.9 11", "0 -60.5"],
  distance: ["0", "100", "200", "3000", "40000"],
  unit: ["km", "KM", "mi", "m", "ft"],
};

/** Arguments that are almost right. */
const STRANGE = [
  ...[
    "",
    " ",
    "x",
    "1 ",
    "+1",
    "01",
    "-0",
    "1.0",
    "1e",
    "1e400",
    "nan",
    "inf",
    "(",
    "-",
    "0",
    "1",
    "-1",
    "3",
  ],
  ...["9223372036854775807", "9223372036854775808", "-9223372036854775808"],
  ...["NX", "xx", "GET", "LIMIT", "COUNT", "WITHSCORES", "REV", "k1"],
];

/**
 * The forms of the commands. A word in lower case is a kind of argument. `A/B` is one of two words, and `[...]` may be
 * left out. The first line of a type has the commands that create it.
 */
const FORMS: Readonly<Record<string, string>> = {
  string: `SET key value|APPEND key value|INCR key
    SET key value [NX/XX] [GET] [KEEPTTL]|SET key value [NX/XX] EX seconds [GET]|SET key value PX milliseconds
    SET key value EXAT date|SET key value PXAT dateMs|SETEX key seconds value|PSETEX key milliseconds value
    GET key|MGET key key|STRLEN key|GETRANGE/SUBSTR key index index|MSET/MSETNX key value [key value]|SETNX key value
    GETSET key value|GETDEL key|DELEX key|SETRANGE key offset value|GETEX key [PERSIST]|GETEX key EX seconds
    GETEX key PXAT dateMs|DECR key|INCRBY/DECRBY key integer|INCRBYFLOAT key fraction
    LCS key key [LEN] [IDX] [MINMATCHLEN count] [WITHMATCHLEN]`,
  bitmap: `SET key value|SETBIT key offset bit
    GETBIT key offset|BITCOUNT key|BITCOUNT key index index [BIT/BYTE]|BITPOS key bit [index]|GET key
    BITPOS key bit index index [BIT/BYTE]|BITOP AND/OR/XOR/NOT key key [key]|BITFIELD_RO key [GET field place]
    BITFIELD key [OVERFLOW WRAP/SAT/FAIL] SET/INCRBY field place integer [GET field place] [INCRBY field place index]`,
  hyperloglog: `PFADD key [name] [name] [value]
    PFCOUNT key [key]|PFMERGE key [key] [key]`,
  hash: `HSET key name value [name value] [name value]|HMSET key name value
    HSETNX key name value|HGET/HSTRLEN/HEXISTS key name|HMGET/HDEL key name [name]|HGETALL/HKEYS/HVALS/HLEN key
    HINCRBY key name integer|HINCRBYFLOAT key name fraction|HSCAN key 0 [MATCH pattern] [COUNT 1000]
    HRANDFIELD key|HRANDFIELD key index [WITHVALUES]`,
  set: `SADD key name [name] [name] [name]
    SREM/SMISMEMBER key name [name]|SMEMBERS/SCARD key|SISMEMBER key name|SSCAN key 0 [MATCH pattern]
    SPOP key [count]|SRANDMEMBER key [index]|SMOVE key key name|SINTER/SUNION/SDIFF key [key] [key]
    SINTERSTORE/SUNIONSTORE/SDIFFSTORE key key [key]|SINTERCARD 2 key key [LIMIT count]|SORT key ALPHA [DESC]`,
  zset: `ZADD key score name [score name] [score name]|ZADD key score name score name|SADD key name name
    ZADD key [NX/XX] [GT/LT] [CH] [INCR] score name [score name]|ZINCRBY key score name|ZREM/ZMSCORE key name [name]
    ZSCORE key name|ZCARD key|ZRANK/ZREVRANK key name [WITHSCORE]|ZRANGE key index index [REV] [WITHSCORES]
    ZRANGE key bound bound BYSCORE [REV] [LIMIT index index] [WITHSCORES]|ZREVRANGE key index index [WITHSCORES]
    ZRANGEBYSCORE/ZREVRANGEBYSCORE key bound bound [WITHSCORES] [LIMIT index index]|ZREMRANGEBYRANK key index index
    ZCOUNT/ZREMRANGEBYSCORE key bound bound|ZRANGESTORE key key index index [REV]|ZPOPMIN/ZPOPMAX key [count]
    ZRANGESTORE key key bound bound BYSCORE [LIMIT count count]|ZMPOP 1 key MIN/MAX [COUNT count]|ZMPOP 2 key key MIN
    ZSCAN key 0 [MATCH pattern]|ZRANDMEMBER key|ZRANDMEMBER key index [WITHSCORES]|ZINTERCARD 2 key key [LIMIT count]
    ZUNION/ZINTER 2 key key [WEIGHTS score score] [AGGREGATE SUM/MIN/MAX] [WITHSCORES]|ZDIFF 2 key key [WITHSCORES]
    ZUNIONSTORE/ZINTERSTORE key 2 key key [WEIGHTS score score] [AGGREGATE SUM/MIN/MAX]|ZDIFFSTORE key 2 key key
    ZINTER/ZUNION 2 key key WEIGHTS bit bit [AGGREGATE SUM/MIN/MAX] WITHSCORES
    SORT key ALPHA [DESC] [LIMIT index index]`,
  // Redis defines ranges of names only if all scores are equal.
  lex: `ZADD key 0 name [0 name] [0 name]
    ZRANGE key lex lex BYLEX [REV] [LIMIT index index]|ZRANGEBYLEX/ZREVRANGEBYLEX key lex lex [LIMIT index index]
    ZLEXCOUNT/ZREMRANGEBYLEX key lex lex|ZRANGESTORE key key lex lex BYLEX [REV]
    SORT key BY nosort [DESC] [LIMIT index index]`,
  geo: `GEOADD key 13.36 38.11 a 15.08 37.5 b|GEOADD key -179.95 10.1 c 179.5 10.9 aa 0.001 -60 1
    GEOADD key [NX/XX] [CH] point 2|GEOPOS/GEOHASH key [name] [name]|GEODIST key name name [unit]|ZSCORE key name
    GEOSEARCH key FROMLONLAT point BYRADIUS distance unit ASC/DESC [COUNT count] [WITHDIST] [WITHHASH] [WITHCOORD]
    GEOSEARCH key FROMMEMBER name BYBOX distance distance unit ASC [WITHDIST]
    GEORADIUS/GEORADIUS_RO key point distance unit ASC [WITHDIST]|GEORADIUS key point distance unit STORE key
    GEORADIUSBYMEMBER/GEORADIUSBYMEMBER_RO key name distance unit [COUNT count] ASC
    GEOSEARCHSTORE key key FROMLONLAT point BYBOX distance distance unit [COUNT count]`,
  list: `LPUSH/RPUSH key name [name] [name]|RPUSH key index fraction index
    LPUSHX/RPUSHX key name [name]|LPOP/RPOP key [count]|LMPOP 1 key LEFT/RIGHT [COUNT count]|LMPOP 2 key key LEFT
    LLEN key|LRANGE/LTRIM key index index|LINDEX key index|LSET/LREM key index name|LINSERT key BEFORE/AFTER name name
    LPOS key name [RANK index] [COUNT count] [MAXLEN count]|LMOVE key key LEFT/RIGHT LEFT/RIGHT|RPOPLPUSH key key
    SORT/SORT_RO key [BY nosort] [LIMIT index index] [GET #] [GET nothing] [ASC/DESC] [ALPHA] [STORE key]`,
};

const FOR_ALL_TYPES = `DEL/UNLINK/EXISTS/TOUCH key [key]|TYPE/PERSIST/TTL/PTTL/EXPIRETIME/PEXPIRETIME key
  RENAME/RENAMENX key key|COPY key key [REPLACE]|EXPIRE key seconds [NX/XX/GT/LT]|PEXPIRE key milliseconds [XX] [GT]
  EXPIREAT key date [NX/XX/GT/LT]|PEXPIREAT key dateMs [NX/XX/GT/LT]|TTL/PTTL/EXPIRETIME/PEXPIRETIME key
  OBJECT REFCOUNT key|MEMORY USAGE key [SAMPLES count]`;

const ACROSS_DATABASES = "MOVE key 0/1|COPY key key DB 0/1 [REPLACE]|EXISTS key key|TYPE/PEXPIRETIME key";

const formsIn = (text: string) => text.trim().split(/\s*[|\n]\s*/);

/** A command: its name in capitals, and its arguments. */
export type CommandWords = readonly string[];

/** Whether a command may be one of those that keep chance, the clock or the order of a set from deciding a reply. */
export function mustRun(words: CommandWords): boolean {
  return /^(SET \S* 1|DEL \S*|RPUSH \S* 2 b 1)$| BY /.test(words.join(" "));
}

export class RandomCommands {
  readonly #seed: number;
  #draws = 0;

  constructor(seed: number) {
    this.#seed = seed;
  }

  /** Returns an integer from 0 to `count - 1`. */
  below(count: number): number {
    return murmur3(new Uint8Array(Uint32Array.of(this.#draws++).buffer), this.#seed) % count;
  }

  /** Returns commands for an empty database. Most are for one type, so that not every reply is WRONGTYPE. */
  round(count: number): CommandWords[] {
    const type = this.#pick(Object.keys(FORMS));
    const commands: CommandWords[] = [];
    while (commands.length < count) {
      const isForeign = this.below(12) === 0 && !["lex", "geo", "hyperloglog"].includes(type);
      const forms = FORMS[isForeign ? this.#pick(["string", "hash", "set", "zset", "list"]) : type]!;
      const share = commands.length < 3 ? 0 : this.below(10);
      const text = share < 2 ? forms.split("\n")[0]! : share < 3 ? FOR_ALL_TYPES : forms;
      const words = this.#fill(this.#pick(formsIn(text)));
      const isSpoiled = this.below(6) === 0 && !(type === "lex" && words[0] === "ZADD");
      if (isSpoiled) this.#spoil(words);
      // Without sorting, the members of a set would come in any order.
      if (words.includes("BY") && type !== "lex") {
        commands.push(["DEL", words[1]!], ["RPUSH", words[1]!, "2", "b", "1"]);
      }
      commands.push(words);
      // The key is overwritten if chance or the clock decides what it now holds.
      const isUncertain = words[0] === "SPOP" || isSpoiled && /EXPIRE|ETEX$|^SET$/.test(words[0]!);
      // Redis overflows when it saturates the least integer.
      const overflows = /SAT SET i\d+ \S+ -9223372036854775808/.test(words.join(" "));
      if ((isUncertain || overflows) && words.length > 1) {
        commands.push(["SET", words[1]!, "1"], ["DEL", words[1]!]);
      }
    }
    return commands;
  }

  /** Returns commands that move and copy keys between two databases. They begin and end in database 0. */
  acrossDatabases(): CommandWords[] {
    const draw = () => this.#fill(this.#pick(formsIn(ACROSS_DATABASES)));
    return [draw(), draw(), ["SELECT", "1"], draw(), draw(), ["SELECT", "0"]];
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)]!;
  }

  #fill(form: string): string[] {
    return form.replace(/ \[(.*?)\]/g, (_, inner) => this.below(2) ? ` ${inner}` : "").split(" ").flatMap(
      (word) => {
        // Two durations are far apart, so that the clock does not decide which of them ends first.
        if (word === "seconds") return `${1 + this.below(1_000_000)}000`;
        if (word === "milliseconds") return `${1 + this.below(1_000_000)}500000`;
        return this.#pick(ARGUMENTS[word] ?? word.split("/")).split(word === "point" ? " " : "|");
      },
    );
  }

  /** Drops, adds or replaces an argument. */
  #spoil(words: string[]): void {
    const way = this.below(4);
    const at = 1 + this.below(words.length - Number(way !== 1));
    words.splice(at, Number(way !== 1), ...(way === 0 ? [] : [this.#pick(STRANGE)]));
  }
}
