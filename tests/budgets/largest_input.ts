/** The largest values and arguments, and the rows that give them to each Redis command. */

import { encodeField, encodeScored } from "../../storage/collections/collections.ts";
import { keysOf } from "../../net/redis/datatypes/command.ts";
import { KeySpace } from "../../net/redis/datatypes/key_space.ts";
import { COLLECTION_CONTENT_TYPES, type CollectionType } from "../../storage/collections/key_value.ts";
import { findDataCommand } from "../../net/redis/datatypes/step.ts";
import { adding, names, valueAfter } from "../../net/redis/datatypes/testing/heavy_steps.ts";
import type { KeyValue } from "../../actors/dynamo/object/key_value.ts";
import { runScript } from "../../net/redis/lua/engine.ts";
import { ARGUMENT_OVERHEAD_BYTES } from "../../net/redis/protocol/command_reader.ts";
import { decodeLatin1, encodeUtf8, putBytes, putU32 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";

const letters = (sizeBytes: number) => new Uint8Array(sizeBytes).fill(97);
const shortName = (index: number) => Uint8Array.of(index >> 16, index >> 8, index);

function longName(index: number): Uint8Array {
  const name = letters(16_384);
  name.set(shortName(index), name.length - 16);
  return name;
}

/** Returns a collection of `maxBytes`, except for room to add a few. All entries have one size. */
function largest(type: CollectionType, maxBytes: number, entryAt: (index: number) => Uint8Array): KeyValue {
  const sizeBytes = entryAt(0).length;
  const count = Math.floor((maxBytes - 100) / (4 + sizeBytes));
  const value = new Uint8Array(5 + count * (4 + sizeBytes)).fill(1, 0, 1);
  putU32(value, 1, count);
  for (let index = 0; index < count; index++) {
    putU32(value, 5 + 4 * index, (index + 1) * sizeBytes);
    putBytes(value, 5 + 4 * count + index * sizeBytes, entryAt(index));
  }
  return { value, contentType: COLLECTION_CONTENT_TYPES[type] };
}

/** Values by the names of their keys. */
export type ValuesByKey = Readonly<Record<string, KeyValue>>;

function valuesWith(
  sizeBytes: number,
  nameAt: (index: number) => Uint8Array,
  elementAt = nameAt,
): ValuesByKey {
  return {
    string: { value: new Uint8Array(sizeBytes) },
    text: { value: letters(Math.floor(Math.sqrt(sizeBytes))) },
    number: { value: encodeUtf8("9".repeat(300)) },
    log: valueAfter(adding("PFADD", names(5_000))),
    hash: largest("hash", sizeBytes, (index) => encodeField(nameAt(index), new Uint8Array(0))),
    set: largest("set", sizeBytes, nameAt),
    zset: largest(
      "zset",
      sizeBytes,
      (index) => encodeScored({ member: nameAt(index), score: index * Math.PI }),
    ),
    list: largest("list", sizeBytes, elementAt),
  };
}

export class Input {
  /** The collections with the most members, and those whose members take longest to compare. */
  readonly manyMembers: ValuesByKey;
  readonly longMembers: ValuesByKey;
  readonly #words: Readonly<Record<string, Uint8Array>>;
  /** About as many names as the port reads for one command. */
  readonly #names: readonly Uint8Array[];

  /** @param scale the part of the largest sizes and counts that the input has */
  constructor(readonly scale: number) {
    const sizeBytes = scale * LIMITS.valueBytes;
    this.manyMembers = valuesWith(sizeBytes, shortName, (index) => Uint8Array.of(48 + index % 10));
    this.longMembers = valuesWith(sizeBytes, longName);
    this.#names = names(
      Math.floor(scale * LIMITS.commandBytes / (ARGUMENT_OVERHEAD_BYTES + 24)),
    );
    this.#words = {
      $value: letters(sizeBytes),
      $key: letters(LIMITS.keyBytes),
      $member: longName(7),
      $max: encodeUtf8("9223372036854775807"),
      $digits: encodeUtf8(`${"1".repeat(1_000)}x`),
      $pattern: encodeUtf8(`*${"a".repeat(LIMITS.keyBytes - 3)}b*`),
      $class: encodeUtf8(`*[${"b".repeat(LIMITS.keyBytes - 4)}]*`),
      $script: encodeUtf8("a=1;".repeat(sizeBytes / 4)),
      $endless: encodeUtf8("while true do end"),
      $sha: letters(40),
    };
  }

  /**
   * Returns the command of a row. The words in brackets are repeated as often as possible. `$count` is the number of
   * repeats, and `$name` is another name in each repeat.
   */
  wordsOf(row: string): Uint8Array[] {
    const [head, repeated = []] = row.split(/[[\]]/).map((part) => part.split(" ").filter(Boolean));
    const count = repeated.length && Math.floor(this.#names.length / repeated.length);
    const encode = (word: string) =>
      this.#words[word] ?? encodeUtf8(word === "$count" ? String(count) : word);
    const [words, once] = [head!.map(encode), repeated.map(encode)];
    for (let index = 0; index < count; index++) {
      once.forEach((word, at) => words.push(repeated[at] === "$name" ? this.#names[index]! : word));
    }
    return words;
  }
}

/** Returns a key space with the keys of a command. */
export function spaceFor(words: readonly Uint8Array[], values: ValuesByKey, maxWork: number): KeySpace {
  const used = [...new Set(keysOf(findDataCommand(words)!, words))];
  const keys = used.map((name) => [name, values[decodeLatin1(name)] ?? null] as const);
  return new KeySpace({ keys, nowMs: 1_000, seed: 1, mayWrite: true, runScript, maxWork });
}

/** Splits rows at semicolons and line ends. `a/b x` stands for the rows `a x` and `b x`. */
function rows(text: string): readonly string[] {
  return text.trim().split(/\s*[;\n]\s*/).flatMap((row) => {
    const [first, ...rest] = row.split(" ");
    return first!.split("/").map((name) => [name, ...rest].join(" "));
  });
}

/** These steps must succeed: the largest value can be read, changed and deleted. */
export const SERVED_ROWS = rows(`
  get/strlen/getdel/bitcount string; getrange/substr string 0 $max; set/setnx/getset string $value
  setex/psetex string 9 $value; delex string ifeq $value; append none $value; setrange string 0 $value
  getex string ex 9; setbit string 67108863 1; getbit string 67108863; bitpos string 1; bitop not none string
  incrbyfloat number 1e300; lcs text text idx; pfadd log a; pfcount/pfmerge log
  hgetall/hkeys/hvals/hlen/hrandfield hash; hset/hmset/hsetnx/hincrby/hincrbyfloat hash a 1
  hget/hstrlen/hexists/hdel hash $member; hscan hash 0; hscan hash 0 match b*
  smembers/scard/spop/srandmember set; sadd set a; srem/sismember set $member; sscan set 0; smove set none $member
  zcard/zpopmin/zpopmax/zrandmember zset; zadd/zincrby zset 1 a; zrem/zscore/zrank/zrevrank zset $member
  zmscore zset a b c d e f g h i j k l; zrange zset 0 -1 withscores; zrevrange/zremrangebyrank zset 1 $max
  zrangebyscore/zcount/zremrangebyscore zset -inf inf; zrevrangebyscore zset inf -inf; zscan zset 0
  zrangebylex/zlexcount/zremrangebylex zset - +; zrevrangebylex zset + -; geodist zset $member $member
  llen/lpop/rpop list; lpush/rpush list a; lrange list 0 $max; lindex list -1; lset list 9 a; ltrim list 1 1
  lrem list 0 1; lrem list -1 $member; linsert list before a b; lpos list a; lmove list list left right
  rpoplpush list list; del/type/ttl/pttl/expiretime/pexpiretime/persist list; object refcount list
  rename/renamenx/copy list none; expire/pexpire/expireat/pexpireat list 9999
`);

/** These steps may be refused. */
export const STEP_ROWS = rows(`
  mget [string]; mset/msetnx [$name a]; set string a [get]; getex string [persist]; incr/decr string
  incrby/decrby string $max; incrbyfloat number $digits; setrange none 8388607 a; setrange none $max a
  lcs string string; lcs string none; bitop xor none [string]; bitfield string [incrby i64 67108000 1]
  bitfield_ro string [get i64 9]; pfadd log [$name]; pfadd log $value; pfcount/pfmerge [log]
  hset/hmset hash [$name a]; hset none [$name a]; hmget/hdel hash [$name]; hget hash $value
  hscan hash 0 match $pattern; hrandfield hash -120000 withvalues; hrandfield hash $max
  sadd/srem/smismember set [$name]; sadd none [$name]; sscan set 0 match $class; sscan set 0 [count 1]
  spop/srandmember set 150000; srandmember set -9223372036854775807; sinter/sunion/sdiff [set]
  sinterstore/sunionstore/sdiffstore none set set; sintercard $count [set]
  zadd zset [1.5 $name]; zadd none [1.5 $name]; zrem/zmscore zset [$name]; zrangestore none zset 0 -1
  zpopmin/zpopmax zset 120000; zmpop 1 zset min count $max; zscan zset 0 match $pattern
  zrandmember zset -100000 withscores; zunion/zinter/zdiff/zintercard $count [zset]; zunion 1 set withscores
  zunionstore/zinterstore/zdiffstore none 1 zset; zrange zset 0 1 byscore [limit 0 1]
  lpush/rpush/lpushx/rpushx list [a]; lpop/rpop list 300000; lmpop 1 list left count $max; lpos list 1 count 0
  geoadd none [1.5 1.5 $name]; geopos/geohash zset [$name]
  geosearch zset fromlonlat 0 0 bybox 99999 99999 km asc withcoord withdist withhash
  geosearchstore none zset fromlonlat 0 0 byradius 99999 km; georadius/georadius_ro zset 0 0 99999 km [asc]
  georadiusbymember/georadiusbymember_ro zset $member 99999 km
  del/unlink/exists/touch [$name]; memory usage list [samples 1]; expire list 9 [nx]; move list 1
  sort_ro list limit 0 1; sort_ro zset alpha; sort list alpha store none; sort set by no [get #]
  eval/eval_ro $endless 0; eval $script 0; eval return 0 [$name]
`);

/** These commands go to a port: those that are no step, and one for each way in which the port runs steps. */
export const PORT_ROWS = rows(`
  get string; hgetall hash; lpop list; sunionstore none set; mget string string; rename zset other; move other 1
  scan 0 match $pattern count $max; scan 0 [count 1]; keys $class; dbsize/randomkey
  evalsha/evalsha_ro $sha 0 [a]; eval $script 0; script load $script; script exists [a]; script flush [sync]
  script kill; script help; function list [a]; function flush [a]; function load $value
  function help; client help; cluster help; command help; config help; module help; pubsub help; sentinel help
  multi/exec/discard/unwatch/reset/role/time/asking/readonly/readwrite; watch [$name]; msetnx [$name a]
  publish/spublish $key $value; subscribe/psubscribe/ssubscribe/unsubscribe/punsubscribe/sunsubscribe [$name]
  pubsub channels $pattern; pubsub shardchannels $pattern; pubsub numsub [$name]; pubsub shardnumsub [$name]
  pubsub numpat; ping/echo/auth/select/quit $value; hello 3 [setname a]; client id; client getname; client info
  client list; client setname $value; client setinfo lib-name $value; client no-evict $value; client no-touch $value
  command; command count; command list; command info [client]; command docs [client]; command getkeys del [a]
  info [all]; config get [*?*?*?b]; config get $class; wait 0 $max; waitaof 0 0 $max; module list
  sentinel get-master-addr-by-name $value; sentinel master $value; sentinel masters; sentinel sentinels $value
  sentinel replicas $value; sentinel slaves $value; cluster slots; cluster shards; cluster nodes; cluster info
  cluster myid; cluster keyslot $value; denamo.get hash; denamo.get a [r 1]; denamo.put $key $value
  denamo.del $key context $value; flushdb/flushall
`);
