/** Commands that ask about the node and its commands. */

import { majorityOf } from "../../actors/dynamo/atomic/reading.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { type Arguments, parseInteger, parsePattern, word } from "./datatypes/arguments.ts";
import { type Commands, container, keyless, type RedisCommand } from "./resp_command.ts";
import { matches } from "./datatypes/glob.ts";
import { bulk, fields, type RedisReply, ReplyError } from "./datatypes/reply.ts";
import type { Session } from "./session.ts";
import { COMMANDS, findCommand, groupOf } from "./command_table.ts";
import { info } from "./info_command.ts";

/** The Redis settings that CONFIG GET reports, because client libraries ask for them. */
const CONFIG = {
  save: "",
  appendonly: "yes",
  appendfsync: "always",
  databases: String(LIMITS.databases),
  maxmemory: "0",
  "maxmemory-policy": "noeviction",
};

/** The most names that COMMAND INFO, COMMAND DOCS and CONFIG GET take. The node serves nobody else while they run. */
const MAX_NAMES = 256;

function checkCount(names: Arguments): void {
  if (names.length > MAX_NAMES) throw new ReplyError(`ERR ask for at most ${MAX_NAMES} names at once`);
}

function config(_: Session, patterns: Arguments): RedisReply {
  checkCount(patterns);
  const wanted = patterns.map((pattern) => bulk(decodeLatin1(parsePattern(pattern)).toLowerCase()));
  const settings = Object.entries(CONFIG).map(([name, value]) => [bulk(name), bulk(value)] as const);
  return new Map(settings.filter(([name]) => wanted.some((pattern) => matches(pattern, name))));
}

/** Returns a command as COMMAND INFO describes it. */
function description(
  name: string,
  { arity, keys = [0, 0, 0], isWrite, subcommands = {} }: RedisCommand,
): RedisReply {
  const flags = keys[0] === 0 ? [] : [isWrite ? "write" : "readonly"];
  const specs = keys[0] === 0 ? [] : [fields({
    flags: new Set([isWrite ? "RW" : "RO"]),
    begin_search: fields({ type: bulk("index"), spec: fields({ index: keys[0] }) }),
    find_keys: fields({
      type: bulk("range"),
      spec: fields({ lastkey: keys[1] < 0 ? keys[1] : keys[1] - keys[0], keystep: keys[2], limit: 0 }),
    }),
  })];
  const inner = Object.entries(subcommands).map(([sub, command]) => description(`${name}|${sub}`, command));
  return [bulk(name), arity, new Set(flags), ...keys, new Set<RedisReply>(), [], specs, inner];
}

function named(names: Arguments): (readonly [string, RedisCommand | undefined])[] {
  checkCount(names);
  if (names.length === 0) return Object.entries(COMMANDS);
  return names.map(word).map((name) => [name, Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined]);
}

const COMMAND: Commands = {
  count: keyless(2, "Returns the number of commands.", () => Object.keys(COMMANDS).length),
  list: keyless(2, "Returns the names of all commands.", () => Object.keys(COMMANDS).map(bulk)),
  info: keyless(-2, "Describes commands for programs.", (_, names) => {
    return named(names).map(([name, command]) => command === undefined ? null : description(name, command));
  }),
  docs: keyless(-2, "Describes commands for people.", (_, names) => {
    const docs = new Map<RedisReply, RedisReply>();
    for (const [name, command] of named(names)) {
      if (command === undefined) continue;
      docs.set(bulk(name), fields({ summary: bulk(command.summary), group: bulk(groupOf(name)) }));
    }
    return docs;
  }),
  getkeys: keyless(-3, "Returns the arguments of a command that are keys.", (_, words) => {
    const found = findCommand(words);
    if (found instanceof ReplyError) throw new ReplyError("ERR Invalid command specified");
    if (found.keys.length === 0) throw new ReplyError("ERR The command has no key arguments");
    // Redis names the keys in the order of the arguments.
    return found.command.findDestination?.(words) ? found.keys.toReversed() : found.keys;
  }),
};

function time({ server }: Session): RedisReply {
  const nowMs = server.wallMs();
  return [Math.floor(nowMs / 1_000), Math.floor(nowMs % 1_000 * 1_000)].map((part) => bulk(String(part)));
}

/**
 * A write is on a majority of its key's owners before its reply. Redis does not count the master, so one is left out.
 */
function wait({ server }: Session, [wanted, timeout]: Arguments): RedisReply {
  const count = parseInteger(wanted);
  const timeoutMs = parseInteger(timeout, "ERR timeout is not an integer or out of range");
  if (timeoutMs < 0) throw new ReplyError("ERR timeout is negative");
  const { owners } = server.options.ring();
  const certain = majorityOf(owners.reduce((min, { length }) => Math.min(min, length), Infinity)) - 1;
  if (count <= certain || timeoutMs > 0) return certain;
  throw new ReplyError(`ERR WAIT without a timeout is not supported for more replicas than ${certain}`);
}

export const SERVER: Commands = {
  command: {
    ...container("command", "Describes the commands.", COMMAND),
    arity: -1,
    run: () => Object.entries(COMMANDS).map(([name, command]) => description(name, command)),
  },
  info: {
    ...keyless(-1, "Describes the node. It does not count keys.", info),
    runsAlone: true,
  },
  config: container("config", "Returns settings that Redis clients read.", {
    get: keyless(-3, "Returns the settings whose names match.", config),
  }),
  role: keyless(1, "Returns master: every node takes writes.", () => [bulk("master"), 0, []]),
  time: keyless(1, "Returns the time of the cluster: seconds since 1970, and microseconds.", time),
  wait: {
    ...keyless(3, "Returns at once how many copies of a write are certain, besides the first.", wait),
    runsAlone: true,
  },
  module: container("module", "Lists modules.", {
    list: keyless(2, "Returns an empty list.", () => []),
  }),
};
