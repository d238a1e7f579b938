/** Scripts that ask the host for much work or memory. The limits must stop each of them. */

/** `big(s, n)` doubles a string n times, and `many(v, n)` is a table that holds one value n times. */
const HELPERS = `local function big(s, n) for i = 1, n do s = s .. s end return s end
  local function many(v, n) local t = {} for i = 1, n do t[i] = v end return t end`;

/** Each row has a value `v`, and a statement that is repeated. */
const ROWS = [
  ["('%%'):rep(2621440)", "return #(v..v..v..v..v..v..v..v):format()"],
  ["big('%%', 21)", "v:format()"],
  ["big('%d', 12)", "v:format(unpack(many(2^60, 4096)))"],
  ["1e308", "('%99.99f'):format(v)"],
  ["0", "v = v + 1"],
  ["1.1", "local x = v ^ 1.7 % 3"],
  ["{}", "v[#v % 1e5 + 1] = {}"],
  ["many(1, 2e4)", "table.sort(v) collectgarbage()"],
  ["big('a', 20)", "v:rep(4)"],
  ["big('a', 20)", "v:gsub('a', '%0%0')"],
  ["big('a', 22)", "local s = v .. 'b'"],
  ["many(big('a', 20), 999)", "table.concat(v)"],
  ["'abc'", "v:sub(1, 2)"],
  ["many(1, 7000)", "bit.bor(unpack(v))"],
  ["1", "bit.tohex(math.random(9))"],
  ["big('1', 20)", "tonumber(v, 2)"],
  ["1", "pcall(error)"],
  ["1", "pcall(type, v)"],
  ["1", "coroutine.wrap(function() end)()"],
  ["big('a=1;', 16)", "loadstring(v)"],
  ["big('\\1', 21)", "cjson.encode(v)"],
  ["many(big('a', 20), 999)", "cjson.encode(v)"],
  ["many({}, 999)", "cjson.encode(v)"],
  ["1", "cjson.encode(v)"],
  ["'[' .. big('1,', 14) .. '1]'", "cjson.decode(v)"],
  [`'"' .. big('\\\\u1234', 16) .. '"'`, "cjson.decode(v)"],
  ["many(big('a', 20), 999)", "cmsgpack.pack(v)"],
  ["many(1e9, 999)", "cmsgpack.pack(v)"],
  ["cmsgpack.pack(many(1e9, 999))", "cmsgpack.unpack(v)"],
  ["many(big('a', 20), 512)", "struct.pack(big('s', 9), unpack(v))"],
  ["big('d', 9)", "struct.unpack(v, struct.pack(v, unpack(many(1, 512))))"],
  ["big('a', 20)", "redis.sha1hex(v)"],
  ["''", "redis.sha1hex(v)"],
  ["big('\\na', 22)", "error(v .. 'a' .. v:sub(1, 1e6))"],
  ["many({err = big('\\na', 18)}, 999)", "return v"],
  ["many(many({ok = ''}, 999), 999)", "return v"],
  ["many(many(big('a', 7), 999), 999)", "return v"],
  ["many(many(1, 9999), 999)", "return v"],
  ["many(big('a', 20), 999)", "return v"],
  ["many(big('a', 20), 999)", "redis.call('rpush', 'k', unpack(v))"],
  ["many(1, 7000)", "redis.call('rpush', 'k', unpack(v))"],
  ["redis.call('setrange', 'k', 4e6, 'a')", "redis.call('get', 'k')"],
  ["redis.call('rpush', 'k', unpack(many(1, 7000)))", "redis.call('lrange', 'k', 0, -1)"],
  ["1", "redis.call('incr', 'k')"],
  ["1", "redis.call('time')"],
  ["1", "redis.pcall('incrby', 'k', 'a')"],
] as const;

/** The scripts, by their titles. */
export const HEAVY_SCRIPTS: ReadonlyMap<string, string> = new Map(ROWS.map(([value, statement]) => [
  `v = ${value}; ${statement}`,
  `${HELPERS} local v = ${value} while true do ${statement} end`,
]));
