/** Commands for clients that resolve concurrent writes themselves. */

import { storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { decodeLatin1, fromHex, toHex } from "../../../storage/util/bytes.ts";
import { type Arguments, parseInteger, SYNTAX_ERROR, word } from "../datatypes/arguments.ts";
import { type Commands, readsKey, writesKey } from "../client/resp_command.ts";
import { bulk, fields, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import type { CommandClient } from "../client/command_client.ts";
import { unwrap } from "../keys/store.ts";

/** Parses options such as `CONTEXT c W 2`. */
function parseOptions(words: Arguments, known: readonly string[]): ReadonlyMap<string, Uint8Array> {
  const options = new Map<string, Uint8Array>();
  for (let at = 0; at < words.length; at += 2) {
    const name = word(words[at]);
    if (!known.includes(name) || options.has(name) || at + 1 === words.length) {
      throw new ReplyError(SYNTAX_ERROR);
    }
    options.set(name, words[at + 1]!);
  }
  return options;
}

function parseQuorum(options: ReadonlyMap<string, Uint8Array>, name: "r" | "w") {
  const given = options.get(name);
  if (given === undefined) return {};
  const count = parseInteger(given);
  if (count < 1) throw new ReplyError(`ERR ${name.toUpperCase()} must be at least 1`);
  return { [name]: count };
}

async function get(client: CommandClient, [key, ...words]: Arguments): Promise<RedisReply> {
  const { server, user, database } = client;
  const requestOptions = parseQuorum(parseOptions(words, ["r"]), "r");
  const { context, values } = unwrap(
    await server.kv.ask(
      user,
      {
        kind: "get",
        key: storedKeyOf(key!, database),
        sloppy: false,
        ...requestOptions,
      },
      client.reservationOf(key),
      client,
    ),
  );
  return fields({ context: bulk(toHex(context)), values: values.map(({ value }) => value) });
}

async function put(
  client: CommandClient,
  key: Uint8Array,
  value: Uint8Array | null,
  words: Arguments,
): Promise<RedisReply> {
  const options = parseOptions(words, ["context", "w"]);
  const given = options.get("context");
  const context = given === undefined ? undefined : fromHex(decodeLatin1(given));
  if (context === null) throw new ReplyError("ERR the context is damaged; send it as DENAMO.GET returned it");
  const requestOptions = {
    ...parseQuorum(options, "w"),
    ...(context !== undefined && context.length > 0 && { context }),
  };
  const storedKey = storedKeyOf(key, client.database);
  client.refuseIfStale(storedKey);
  const written = unwrap(
    await client.server.kv.ask(
      client.user,
      {
        kind: "put",
        key: storedKey,
        value,
        sloppy: false,
        ...requestOptions,
      },
      undefined,
      client,
    ),
  );
  return bulk(toHex(written.context));
}

const COMMANDS: Commands = {
  "denamo.get": readsKey(-2, "Returns all values of a key, and their context. Option: R replicas.", get),
  "denamo.put": writesKey(
    -3,
    "Replaces the values that a context covers. Returns the new context. Options: CONTEXT c, W replicas.",
    (client, [key, value, ...options]) => put(client, key!, value!, options),
  ),
  "denamo.del": writesKey(
    -2,
    "Deletes the values of a context. Returns the new context. Options: CONTEXT c, W replicas.",
    (client, [key, ...options]) => put(client, key!, null, options),
  ),
};

const notInTransaction = "it cannot run as part of an atomic operation";

export const DENAMO: Commands = Object.fromEntries(
  Object.entries(COMMANDS).map(([name, command]) => [name, { ...command, notInTransaction }]),
);
