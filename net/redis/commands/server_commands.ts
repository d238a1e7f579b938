/** Redis commands that return information about the node, such as INFO, CONFIG GET and TIME. */

import { majorityOf } from "../../../actors/dynamo/atomic/reading.ts";
import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { type Arguments, parseInteger, parsePattern } from "../datatypes/arguments.ts";
import { type Commands, container, keyless } from "../client/resp_command.ts";
import { matches } from "../datatypes/glob.ts";
import { bulk, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import type { ControlClient } from "../client/control_client.ts";
import type { RedisPortOptions } from "../options/port_options.ts";
import { info } from "./info_command.ts";

/** Returns the Redis settings that CONFIG GET reports, because client libraries ask for them. */
function settingsOf({ sync, isPersistent }: RedisPortOptions): Record<string, string> {
  return {
    save: "",
    appendonly: isPersistent ? "yes" : "no",
    appendfsync: appendFsyncOf(isPersistent ? sync : "never"),
    databases: String(LIMITS.databases),
    maxmemory: "0",
    "maxmemory-policy": "noeviction",
  };
}

/** Returns the strongest of Redis's three policies whose promise the node keeps. */
function appendFsyncOf(sync: RedisPortOptions["sync"]): string {
  if (sync === "always") return "always";
  return sync !== "never" && sync.intervalMs <= 1_000 ? "everysec" : "no";
}

/**
 * The maximum number of names that COMMAND INFO, COMMAND DOCS and CONFIG GET accept; more cause an error. These
 * commands block the node's event loop while they run.
 */
const MAX_NAMES = 256;

export function checkCount(names: Arguments): void {
  if (names.length > MAX_NAMES) throw new ReplyError(`ERR ask for at most ${MAX_NAMES} names at once`);
}

function config({ server }: ControlClient, patterns: Arguments): RedisReply {
  checkCount(patterns);
  const wanted = patterns.map((pattern) => bulk(decodeLatin1(parsePattern(pattern)).toLowerCase()));
  const settings = Object.entries(settingsOf(server.options)).map(([name, value]) =>
    [bulk(name), bulk(value)] as const
  );
  return new Map(settings.filter(([name]) => wanted.some((pattern) => matches(pattern, name))));
}

function time({ server }: ControlClient): RedisReply {
  const nowMs = server.wallMs();
  return [Math.floor(nowMs / 1_000), Math.floor(nowMs % 1_000 * 1_000)].map((part) => bulk(String(part)));
}

/**
 * Implements WAIT. A write is acknowledged only once a majority of its key's owners have it, so this returns the size
 * of that majority immediately, minus one because Redis does not count the master. It replies with an error if
 * the client asks for more replicas than that without a timeout, because Redis could then block forever.
 */
function wait({ server }: ControlClient, [wanted, timeout]: Arguments): RedisReply {
  const count = parseInteger(wanted);
  const timeoutMs = parseInteger(timeout, "ERR timeout is not an integer or out of range");
  if (timeoutMs < 0) throw new ReplyError("ERR timeout is negative");
  const { owners } = server.options.ring();
  const certain = majorityOf(owners.reduce((min, { length }) => Math.min(min, length), Infinity)) - 1;
  if (count <= certain || timeoutMs > 0) return certain;
  throw new ReplyError(
    `ERR WAIT without a timeout is not supported for more than ${certain} replica(s); set a timeout`,
  );
}

/**
 * Implements WAITAOF. If writes are synced before they are acknowledged, every replica that WAIT counts already has the
 * write on its disk. Otherwise no disk is known to have it.
 */
function waitForDisks(client: ControlClient, [local, ...rest]: Arguments): RedisReply {
  const localCount = parseInteger(local);
  if (localCount < 0 || localCount > 1) throw new ReplyError("ERR numlocal must be 0 or 1");
  const replicaCount = wait(client, rest);
  if (settingsOf(client.server.options).appendfsync === "always") return [1, replicaCount];
  if (localCount === 0 && parseInteger(rest[0]) <= 0) return [0, 0];
  throw new ReplyError(
    "ERR WAITAOF cannot confirm that a write is on disk, unless storage.sync is always and storage.persist is true",
  );
}

export const SERVER: Commands<ControlClient> = {
  info: {
    ...keyless(-1, "Describes the node, and estimates the keys of each database.", info),
    runsAlone: true,
  },
  config: container("config", "Returns settings that Redis clients read.", {
    get: keyless(-3, "Returns the settings whose names match.", config),
  }),
  role: keyless(1, "Returns master: every node takes writes.", () => [bulk("master"), 0, []]),
  time: keyless(1, "Returns the time of the cluster: seconds since 1970, and microseconds.", time),
  wait: {
    ...keyless(
      3,
      "Returns immediately how many replicas, besides the first, are guaranteed to have a write.",
      wait,
    ),
    runsAlone: true,
  },
  waitaof: {
    ...keyless(
      4,
      "Like WAIT, but returns two counts: 1 for the first replica, and the others.",
      waitForDisks,
    ),
    runsAlone: true,
  },
  module: container("module", "Lists modules.", {
    list: keyless(2, "Returns an empty list.", () => []),
  }),
};
