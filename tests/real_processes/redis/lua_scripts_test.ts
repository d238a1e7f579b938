/**
 * Differential tests of Lua scripting: Redis 7.0 and denamo run the same scripts, and must reply with the same bytes.
 */

import { evaluate, SCRIPT_ARGUMENTS } from "../../../net/redis/lua/testing/run.ts";
import { encodeCommand } from "../../../net/redis/testing/redis_client.ts";
import { concatBytes, decodeLatin1 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { freePorts, isInstalled, Running, until } from "../helpers/harness.ts";

/** Splits at the ends of lines, and at ` ;; `. */
const split = (text: string) => text.trim().split(/\n| ;; /);

/** Each expression is the result of one script. */
const EXPRESSIONS = split(String.raw`
1 ;; -3.9 ;; 2^53 ;; 2^63 ;; -2^63 ;; 1/0 ;; 0/0 ;; true ;; false ;; nil ;; 'x', 'y' ;; type ;; KEYS ;; ARGV ;; {}
{1, 'a', {2, false, true}, nil, 3} ;; {ok='fine'} ;; {ok='a\r\nb'} ;; {err='MY bad'} ;; {err='bad'} ;; {err='é\n'}
{err=1} ;; {1, {err='E x'}} ;; {double=1.5} ;; {double=1/0} ;; {map={a=1}} ;; {set={a=true}} ;; {big_number='123'}
{verbatim_string={format='txt', string='hi'}} ;; setmetatable({}, {__index=function() return 1 end}) ;; cjson.null
'n' .. 10/2 ;; tostring(2^53) ;; tostring(1e15) ;; tostring(0.1) ;; 1700000000123 .. '' ;; tostring(-5 % 3) ;; _VERSION
{tostring(1/0), tostring(-0.0), '10' + 1, math.floor(-1.5), math.fmod(-5, 3), math.pow(2, 40), math.ceil(1.7e12 / 7)}
{table.getn({1, 2}), table.maxn({[9]=1}), select('#', unpack({1, 2, 3}, 2))} ;; unpack({}, 0, 2^31 - 1)
{type(math.mod), type(string.gfind), type(table.foreach), type(gcinfo), (function(...) return arg.n end)(1)}
string.format('%d %d %i %5d|%-15d|%015d %+d %.15d', 1.7e12, -2^40, 2^31, -3, 2^33, -2^33, 2^33, 2^33)
string.format('%x %X %#x %o %u %020x %% %s %d', 2^40, -1, 2^33, 2^35, 2^63, 2^40, 2^40, '1700000000000')
string.format('%d %d %d %d', -0.5, 3.9, 2^63, 1/0)
string.format('%.3f %g %e %q %5s %c', 2.0005, 1e20, 1.5, 'a\n', 'b', 65)
string.format('%d') ;; string.format('%d', 'x') ;; string.format('%y', 1) ;; ('%d'):format(2^40) ;; string.format()
{tonumber('ffffffffff', 16), tonumber('0x1fffffffff'), tonumber(' zzzzzzzz ', 36), tonumber('1e3'), tonumber('8', 8)}
{tostring(tonumber('-1', 16)), tonumber('0x10', 16), tonumber('', 2)} ;; tonumber('1', 99) ;; tonumber()
{('abc'):sub(1, 2^40), ('abc'):sub(-2^40), ('abc'):sub(2^32 + 1), ('abc'):sub(1, 1/0), ('abc'):byte(1, 2^32)}
{string.find('abc', 'b', 2^32)} ;; {('a,b'):gsub('%w', string.upper)} ;; ('x'):rep(3) ;; ('a'):find('(') ;; ('a'):sub()
redis.call('set', KEYS[1], ARGV[2]) ;; redis.call('get', 'k') ;; type(redis.call('get', 'k')) ;; redis.call('ping')
redis.call('echo', 0.1) ;; redis.call('echo', 1700000000123) ;; redis.call('echo', 1e20) ;; redis.call('echo', -1/0)
redis.call('incrby', 'k', 2^53) ;; redis.call('lpop', 'k', 2) ;; redis.call() ;; redis.call('get')
#redis.call('time')
redis.call('get', {}) ;; redis.pcall('get', true) ;; redis.call('incrby', 'k', 'x') ;; redis.pcall('incrby', 'k', 'x')
{pcall(redis.call, 'incrby', 'k', 'x')} ;; redis.pcall('nothing') ;; redis.call('eval', 'return 1', 0)
{xpcall(function() redis.call('get') end, function(e) return e.err end)} ;; {pcall(math.max, 1, 2)}
redis.error_reply('MY bad') ;; redis.error_reply('bad') ;; redis.error_reply('-X y') ;; redis.error_reply(1)
redis.error_reply('') ;; redis.status_reply('a') ;; redis.status_reply() ;; redis.sha1hex('') ;; redis.sha1hex(ARGV[2])
redis.sha1hex() ;; redis.log(redis.LOG_DEBUG, 'x') ;; redis.log(9, 'x') ;; redis.log(1) ;; redis.log('a', 'b')
redis.setresp(4) ;; redis.setresp() ;; redis.replicate_commands() ;; redis.set_repl(redis.REPL_ALL)
error('x') ;; error('x', 0) ;; error() ;; error(1) ;; error({err='MY x'}) ;; error(redis.error_reply('x'))
assert(false, 'no') ;; nil + 1 ;; {} .. '' ;; missing ;; io ;; os ;; print ;; require ;; debug ;; dofile ;; newproxy
(
loadstring('return KEYS[1]')() ;; {loadstring('(')} ;; rawget(_G, 'missing') ;; type(rawget(_G, 'redis'))
coroutine.wrap(function() coroutine.yield(redis.call('incr', 'k')) end)() ;; coroutine.yield()
{bit.band(0xff, 0x0f, 7), bit.bor(1, 2^31), bit.bxor(5, 1), bit.bnot(0), bit.tobit(2^40 + 5), bit.tobit(2.5)}
{bit.lshift(1, 33), bit.rshift(-1, 0), bit.arshift(-8, 1), bit.rol(2^31 + 1, 1), bit.ror(3, 0), bit.bswap(0x12345678)}
{bit.tohex(255), bit.tohex(-1, -4), bit.tohex(1, 20), bit.tohex(1, 0)} ;; bit.band('x')
cjson.encode({1, 'a/"\\\n\1\127é', {}, {a={true, cjson.null}}, 0.1, 1e15, 2^53, 1700000000123, -0.0})
cjson.encode({[1]=1, [4]=4}) ;; cjson.encode({[100]=1}) ;; cjson.encode({[1.5]=1}) ;; cjson.encode({[true]=1})
cjson.encode({a=1, b=2, c=3, 4}) ;; cjson.encode(1/0) ;; cjson.encode(type) ;; cjson.encode() ;; cjson.encode(nil)
cjson.decode(' [1, -2.5e1, "\\u00e9\\ud83d\\ude00\\n\\/", [true, false, null], {}] ')
cjson.decode('{"a":{"b":7}}').a.b
cjson.decode('null') == cjson.null ;; cjson.decode('[0x10, +1, 01, 1.]') ;; tostring(cjson.decode('-Infinity'))
cjson.decode('') ;; cjson.decode('[1,]') ;; cjson.decode('{1}') ;; cjson.decode('{"a" 1}') ;; cjson.decode('[1 2]')
cjson.decode('"a') ;; cjson.decode('"\\x"') ;; cjson.decode('"\\ud800"') ;; cjson.decode('1 1') ;; cjson.decode('tru')
cjson.decode('-') ;; cjson.decode('.5') ;; cjson.decode(false) ;; cjson.decode(12) ;; cjson.decode(('['):rep(1001))
cmsgpack.pack(1, -1, -33, 128, 256, 65536, 2^32, -129, -2^15 - 1, -2^31 - 1, 1.5, 0.1, 1/0, true, nil, type, 2^63)
cmsgpack.pack('', ('x'):rep(32), ('x'):rep(256), {}, {1, {2}}, {a=1}, {[2]=1}, {('x'):rep(16):byte(1, -1)})
{cmsgpack.unpack(cmsgpack.pack(-1, -200, 2^40, -2^40, 'é', ('x'):rep(300), {1, {2}}, true))} ;; cmsgpack.pack()
cjson.encode({cmsgpack.unpack(cmsgpack.pack({a=0.1}, 1.5))}) ;; cmsgpack.unpack('\146\1') ;; cmsgpack.unpack('\193')
{cmsgpack.unpack_one('\1\2\3', 1)} ;; {cmsgpack.unpack_limit('\1\2\3', 5, 1)} ;; cmsgpack.unpack_one('\1', 2)
struct.pack('>bBhHi3I8<lfd', -1, 255, -2, 3, -4, 2^40, -5, 1.5, 0.1)
struct.pack('!4bisxc2c0', 1, 2, 'a', 'bcd', 'ef')
{struct.unpack('>hI3<ls', struct.pack('>hI3<ls', -2, 70000, -2^40, 'a'))} ;; {struct.unpack('Bc0xc1', '.\2ab.c', 2)}
struct.size('!bdh') ;; struct.size('s') ;; struct.unpack('i', 'a') ;; struct.pack('?') ;; struct.pack('i', 'x')
tostring(struct.unpack('>d', struct.pack('>d', 0.1))) ;; struct.pack('c3', 'a')
`);

const STATEMENTS = split(String.raw`
x = 1 ;; type = 1 ;; _G.x = 1 ;; function f() end ;; string.x = 1 ;; redis.x = 1 ;; ARGV[1] = 5 return ARGV
math.randomseed(7) return {math.random(1000), math.random(5, 2^20), tostring(math.random())} ;; math.random(0)
redis.call('hset', 'k', 'a', 1) return {redis.call('hgetall', 'k'), redis.call('hmget', 'k', 'x', 'a')}
redis.call('zadd', 'k', 1.5, 'a') return {redis.call('zscore', 'k', 'a'), redis.call('zrange', 'k', 0, 1, 'withscores')}
redis.setresp(3) return {true, false, type(redis.call('get', 'k'))}
redis.setresp(3) redis.call('hset', 'k', 'a', 1) return {redis.call('hgetall', 'k'), redis.call('hgetall', 'k').map.a}
redis.setresp(3) redis.call('sadd', 'k', 'a') return redis.call('smembers', 'k')
redis.setresp(3) redis.call('zadd', 'k', 1.5, 'a') return redis.call('zrange', 'k', 0, 1, 'withscores')
redis.call('set', 'k', 1) return redis.call('lpush', 'k', 1) ;; return redis.call('set', 'k', 1).ok
local t = {} t[1] = t return cjson.encode(t) ;; local t = {} t[1] = t return cmsgpack.pack(t)
local function f() return 1 + f() end return f() ;; local t = {3, 1, 2} table.sort(t) return t
`);

const WHOLE = [
  "",
  "\n\nlocal function f()\n  return redis.call('get')\nend\nf()",
  "#!lua\nerror('x')",
  "#!lua flags=no-writes,allow-stale\nreturn {redis.call('get', 'k'), redis.pcall('del', 'k')}",
  "#!lua flags=\nreturn redis.call('incr', 'k')",
  ...["#!lua", "#!js\n", "#!lua a=b\n", "#!lua flags=x\n"],
];

const SCRIPTS = [...EXPRESSIONS.map((expression) => `return ${expression}`), ...STATEMENTS, ...WHOLE];
const END = "$7\r\nthe end\r\n";

/** Later versions of Redis have other error messages. */
function hasRedis70(): boolean {
  if (!isInstalled("redis-server")) return false;
  return decodeLatin1(new Deno.Command("redis-server", { args: ["--version"] }).outputSync().stdout).includes(
    "v=7.0.",
  );
}

Deno.test({
  name: "scripts get the replies of Redis 7.0, in both versions of the protocol",
  ignore: !hasRedis70(),
  async fn() {
    const [port] = freePorts(1) as [number];
    // Redis does not end with its standard input, so another process stops it.
    const server = `LC_ALL=C exec redis-server --port ${port} --save ""`;
    await using _ = new Running({
      program: "sh",
      args: ["-c", `exec 3<&0; (cat <&3; kill $$) >/dev/null 2>&1 & ${server}`],
    });
    using redis = await until("Redis", () => Deno.connect({ hostname: "127.0.0.1", port }));
    const buffer = new Uint8Array(65_536);
    const ask = async (...words: string[]) => {
      await redis.write(concatBytes(encodeCommand(words), encodeCommand(["ECHO", "the end"])));
      let reply = "";
      while (!reply.endsWith(END)) reply += decodeLatin1(buffer.subarray(0, (await redis.read(buffer))!));
      return reply.slice(0, -END.length);
    };
    const differences = [];
    for (const protocol of [2, 3] as const) {
      await ask("HELLO", String(protocol));
      for (const script of SCRIPTS) {
        await ask("DEL", "k");
        const [theirs, ours] = [
          await ask("EVAL", script, ...SCRIPT_ARGUMENTS),
          evaluate(script, { protocol }),
        ];
        if (theirs !== ours) differences.push(JSON.stringify({ protocol, script, theirs, ours }));
      }
    }
    assertEquals(differences.join("\n"), "");
  },
});
