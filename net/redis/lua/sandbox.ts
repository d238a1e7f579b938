/** Builds the Lua state with which every script begins: the globals that a script has in Redis 7, and no others. */

import { CJSON } from "./cjson.ts";
import { CMSGPACK } from "./cmsgpack.ts";
import { LuaMachine } from "./machine.ts";
import { BIT, CORRECTIONS, intArgument } from "./numbers.ts";
import { redisLibrary, type RunningScript } from "./redis_library.ts";
import { type HostFunction, type HostLibrary, LuaStack, REGISTRY } from "./stack.ts";
import { STRUCT } from "./struct.ts";

/** Runs once, with the host's functions as globals. It leaves the table of the real globals in the registry. */
const PRELUDE = `
local null = ...
local globals, registry, getinfo = _G, debug.getregistry(), debug.getinfo
local type, error, tostring, compile, concat = type, error, tostring, loadstring, table.concat
debug, dofile, loadfile, newproxy, print = nil

cjson.null = null
redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = "7.2.0", 0x070200

function load(read, name)
  local pieces = {}
  for piece in read do
    if piece == "" then break end
    pieces[#pieces + 1] = piece
  end
  return compile(concat(pieces), name or "=(load)")
end

local function describe(problem)
  if type(problem) ~= "table" then problem = { err = "ERR " .. tostring(problem) } end
  local place = getinfo(2, "Sl")
  if place and place.what == "C" then place = getinfo(3, "Sl") end
  if place and place.source == "=sandbox" then place = getinfo(4, "Sl") end
  if place then problem.source, problem.line = place.source, place.currentline end
  return problem
end
registry.globals, registry.describe = globals, describe

local function refuse() error("Attempt to modify a readonly table", 2) end
for _, library in pairs { bit, cjson, cmsgpack, coroutine, math, redis, string, struct, table } do
  setmetatable(library, { __newindex = refuse })
end
setmetatable(globals, { __index = function(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end })
_G = setmetatable({}, { __index = globals, __newindex = refuse, __metatable = false })
local rawread, visible = rawget, _G
function rawget(from, ...) return rawread(from == visible and globals or from, ...) end
setfenv(0, visible)
`;

/** Lua's `pcall`, except that the error of a command arrives as its message, and not as a table. */
const unwrappingPcall: HostFunction = (lua) => {
  if (lua.top === 0) lua.refuse(1, "value expected");
  const isDone = lua.c.lua_pcall(lua.state, lua.top - 1, -1, 0) === 0;
  lua.reserve();
  if (!isDone && lua.type(1) === "table") {
    if (lua.pushEntry(1, "err") === "string") lua.c.lua_replace(lua.state, 1);
    else lua.pop();
  }
  lua.push(isDone);
  lua.c.lua_insert(lua.state, 1);
  return lua.top;
};

/** Lua's `loadstring`, except that it refuses bytecode. */
const loadText: HostFunction = (lua) => {
  const source = lua.text(1);
  if (lua.compile(source, lua.boolean(2) ? lua.text(2) : source)) return 1;
  lua.push(null);
  lua.c.lua_insert(lua.state, -2);
  return 2;
};

/**
 * Builds the Lua machine and saves its memory image. Returns it with the pointer to its Lua state, whose stack holds
 * the error handler.
 */
export function buildSandbox(running: () => RunningScript): { machine: LuaMachine; state: number } {
  const machine = new LuaMachine();
  const { c } = machine;
  const state = c.luaL_newstate();
  const lua = new LuaStack(machine, state);
  for (const open of [c.luaopen_base, c.luaopen_table, c.luaopen_string, c.luaopen_math, c.luaopen_debug]) {
    open(state);
  }
  /** Runs Lua code that gets one argument, and leaves one result. */
  const execute = (source: string, pushArgument: () => unknown = () => lua.push(null)) => {
    c.lua_settop(state, 0);
    if (!lua.compile(source, "=sandbox")) throw new Error(lua.text(-1));
    pushArgument();
    if (c.lua_pcall(state, 1, 1, 0) !== 0) throw new Error(lua.text(-1));
  };
  const define = (path: string, run: HostFunction) => {
    const pointer = machine.addFunction((state) => run(new LuaStack(machine, state)));
    execute(`${path} = ...`, () => c.lua_pushcclosure(state, pointer, 0));
  };
  execute("debug.getregistry().format = string.format");
  for (const [path, correct] of Object.entries(CORRECTIONS)) {
    execute(`return ${path}`);
    const original = c.lua_tocfunction(state, -1);
    define(path, (lua) => correct(lua) ? 1 : machine.callPointer(original, lua.state));
  }
  const libraries: Record<string, HostLibrary> = {
    _G: { pcall: unwrappingPcall, loadstring: loadText },
    math: {
      random: (lua) => lua.result(running().random.draw(lua)),
      randomseed: (lua) => {
        running().random.seed(intArgument(lua, 1));
        return 0;
      },
    },
    redis: redisLibrary(running),
    bit: BIT,
    cjson: CJSON,
    cmsgpack: CMSGPACK,
    struct: STRUCT,
  };
  for (const [library, functions] of Object.entries(libraries)) {
    execute(`${library} = ${library} or {}`);
    for (const [name, run] of Object.entries(functions)) define(`${library}.${name}`, run);
  }
  execute(PRELUDE, () => c.lua_pushlightuserdata(state, 0));
  execute("collectgarbage()");
  c.lua_settop(state, 0);
  lua.pushEntry(REGISTRY, "describe");
  machine.saveImage();
  return { machine, state };
}
