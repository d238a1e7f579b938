/**
 * The commands for Lua scripts. `net/redis/lua/` runs a script, and `../client/script_cache.ts` finds it by its digest.
 */

import { quotaNameOf } from "../../../actors/admin_rules/users.ts";
import { type Arguments, word } from "../datatypes/arguments.ts";
import { bulk, ReplyError } from "../datatypes/reply.ts";
import { SCRIPT_COMMANDS } from "../datatypes/script_commands.ts";
import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { served } from "./data_commands.ts";
import { type Commands, container, keyless, type RedisCommand } from "../client/resp_command.ts";
import type { CommandClient } from "../client/command_client.ts";
import { requireAdmin, runAudited } from "./audit.ts";

const EVALUATING = served(SCRIPT_COMMANDS);

/** Returns the argument as a lower-case SHA-1 digest, or "" if it is not a valid digest. */
function digestOf(argument: Uint8Array): string {
  return argument.length === 40 && /^[\da-f]+$/i.test(decodeLatin1(argument))
    ? decodeLatin1(argument).toLowerCase()
    : "";
}

/**
 * Returns the size of the script that an EVALSHA refers to, which is sent to the key's leader along with the command.
 * Returns 0 for other commands.
 */
export function namedScriptBytes(client: CommandClient, words: Arguments): number {
  if (words[1]?.length !== 40 || !/^evalsha/i.test(decodeLatin1(words[0]!.subarray(0, 7)))) return 0;
  return client.server.scripts.get(digestOf(words[1]))?.length ?? 0;
}

/**
 * Makes an EVAL command cache its script as soon as it arrives. Clients pipeline EVALSHA right after the EVAL of the
 * same script, and the two commands may run in either order.
 */
function remembering(command: RedisCommand): RedisCommand {
  return {
    ...command,
    onArrival: (client, words) => {
      client.server.scripts.remember(words[1]!, quotaNameOf(client.user));
      return words;
    },
  };
}

/** Creates the variant of the command `name` that takes a digest instead of a script, such as EVALSHA for EVAL. */
function byDigest(name: string, summary: string): RedisCommand {
  const { isData: _, isShared: __, ...command } = EVALUATING[name]!;
  const first = bulk(name);
  const withSource = async (client: CommandClient, [digest, ...others]: Arguments) => {
    const sha = digestOf(digest!);
    const source = sha === "" ? undefined : await client.server.scripts.find(sha);
    if (source === undefined) throw new ReplyError("NOSCRIPT No matching script. Please use EVAL.");
    return [source, ...others];
  };
  return {
    ...command,
    summary,
    // Rewrite the command as an EVAL, so that it can be batched with adjacent pipelined commands on the same key.
    onArrival(client, words) {
      const source = client.server.scripts.get(digestOf(words[1]!));
      return source === undefined ? words : [first, source, ...words.slice(2)];
    },
    toData: async (client, words) => [first, ...await withSource(client, words.slice(1))],
    run: async (client, parameters) => command.run(client, await withSource(client, parameters)),
  };
}

const SUBCOMMANDS: Commands = {
  load: keyless(3, "Caches a script on all nodes, and returns its digest.", async (client, [source]) => {
    return bulk(await client.server.scripts.load(source!, quotaNameOf(client.user)));
  }),
  exists: keyless(
    -3,
    "Tells for each digest whether this node has the script.",
    (client, digests) =>
      digests.map((digest) => Number(client.server.scripts.get(digestOf(digest)) !== undefined)),
  ),
  flush: {
    arity: -2,
    runsAlone: true,
    summary: "Makes all nodes forget their scripts.",
    async run(client, options) {
      if (options.length > 1 || options.some((option) => !["sync", "async"].includes(word(option)))) {
        throw new ReplyError("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
      }
      // Only an admin may flush, because all users share the cache and some libraries load their scripts only once.
      requireAdmin(client, "SCRIPT FLUSH", "delete all scripts; that requires the admin role");
      return await runAudited(client, "SCRIPT FLUSH", () => client.server.scripts.flush());
    },
  },
  kill: keyless(
    2,
    "Returns `NOTBUSY`: a script that runs too long is stopped automatically.",
    () => new ReplyError("NOTBUSY No scripts in execution right now."),
  ),
};

export const SCRIPTING: Commands = {
  eval: remembering(EVALUATING.eval!),
  eval_ro: remembering(EVALUATING.eval_ro!),
  evalsha: byDigest("eval", "Like EVAL, with the SHA-1 digest of a script that a node knows."),
  evalsha_ro: byDigest("eval_ro", "Like EVALSHA, for a script that only reads."),
  script: container("script", "Manages the scripts that EVALSHA can run.", SUBCOMMANDS),
  function: container("function", "Exists for compatibility only: denamo has no function libraries.", {
    list: keyless(-2, "Returns an empty list.", () => []),
    flush: keyless(-2, "Does nothing: there are no functions.", () => "OK"),
    load: keyless(-3, "Not supported: send the code with EVAL.", () => {
      return new ReplyError("ERR FUNCTION LOAD is not supported: send the code with EVAL");
    }),
  }),
};
