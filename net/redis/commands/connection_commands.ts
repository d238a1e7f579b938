/** Commands that concern the connection of a client. */

import { NO_USERS_YET } from "../../../actors/admin/access.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { type Arguments, parseDatabase, parseInteger, SYNTAX_ERROR, word } from "../datatypes/arguments.ts";
import { type Commands, container, keyless, type RedisCommand } from "../client/resp_command.ts";
import { bulk, fields, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { requireAdmin } from "./audit.ts";
import { isListening } from "./pubsub_commands.ts";
import { endWatch } from "../client/watched_key.ts";
import type { ControlClient } from "../client/control_client.ts";

/** The version of Redis whose commands this port follows. Some clients refuse older ones. */
export const REDIS_VERSION = "7.2.0";

/** Read the name of a connection or a library. Spaces are refused, because CLIENT LIST puts them between its fields. */
function parseName(argument: Uint8Array, what: string): string {
  const name = decodeUtf8(argument);
  if (!/^[!-~]*$/.test(name)) {
    throw new ReplyError(`ERR ${what} cannot contain spaces, newlines or special characters.`);
  }
  if (name.length > LIMITS.nameBytes) {
    throw new ReplyError(`ERR ${what} has more than ${LIMITS.nameBytes} bytes`);
  }
  return name;
}

function logIn(client: ControlClient, name: string, password: string): void {
  const { server } = client;
  if (!server.options.hasUsers) {
    throw new ReplyError(
      "ERR AUTH <password> called without any password configured for the default user. " +
        "Are you sure your configuration is correct?",
    );
  }
  const user = server.options.access.logIn(name, password);
  if (user === null) {
    if (server.options.whyNotJoined?.()) throw new ReplyError(`CLUSTERDOWN ${NO_USERS_YET}`);
    // Do not log the user name: given `redis://PASSWORD@host`, a client sends the password as the name.
    server.log.info("refused a login at the Redis port", {
      audit: "refusal",
      remote: client.remote.replace(/:\d+$/, ""), // without the port, so that the log can count equal lines
    });
    throw new ReplyError("WRONGPASS invalid username-password pair or user is disabled.");
  }
  const others = [...server.sessions].filter((other) => other !== client && other.user?.name === user.name);
  const limit = LIMITS.connectionsPerUser;
  if (others.length >= limit) {
    throw new ReplyError(`ERR user ${user.name} has reached the limit of ${limit} connections to this node`);
  }
  client.setUser(user);
}

function auth(client: ControlClient, names: Arguments): RedisReply {
  if (names.length > 2) throw new ReplyError(SYNTAX_ERROR);
  const [password, user = "default"] = names.map(decodeUtf8).reverse();
  logIn(client, user, password!);
  return "OK";
}

function hello(client: ControlClient, [version, ...options]: Arguments): RedisReply {
  const wanted = version === undefined
    ? client.protocol
    : parseInteger(version, "ERR Protocol version is not an integer");
  if (wanted !== 2 && wanted !== 3) throw new ReplyError("NOPROTO unsupported protocol version");
  let name: string | null = null;
  for (let at = 0; at < options.length;) {
    const option = word(options[at]);
    if (option === "auth" && at + 2 < options.length) {
      logIn(client, decodeUtf8(options[at + 1]!), decodeUtf8(options[at + 2]!));
      at += 3;
    } else if (option === "setname" && at + 1 < options.length) {
      name = parseName(options[at + 1]!, "Client names");
      at += 2;
    } else {
      // If the cluster has users, do not echo the option, because it may be a misplaced password.
      const given = client.server.options.hasUsers ? "..." : decodeUtf8(options[at]!).slice(0, 64);
      throw new ReplyError(`ERR Syntax error in HELLO option '${given}'`);
    }
  }
  if (!client.isLoggedIn) {
    throw new ReplyError(
      "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> " +
        "<pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
    );
  }
  client.protocol = wanted;
  client.name = name ?? client.name;
  return fields({
    server: bulk("redis"),
    version: bulk(REDIS_VERSION),
    proto: wanted,
    id: client.id,
    mode: bulk(client.server.mode),
    role: bulk("master"),
    modules: [],
  });
}

/** Returns the line that describes a client in CLIENT LIST. */
function describeClient(client: ControlClient): string {
  const { id, remote, name, idleMs, protocol, user, library, database } = client;
  const idleS = Math.floor(idleMs / 1_000);
  return `id=${id} addr=${remote} name=${name} idle=${idleS} flags=N db=${database} resp=${protocol} ` +
    `user=${user?.name ?? "default"} lib-name=${library.get("lib-name") ?? ""} ` +
    `lib-ver=${library.get("lib-ver") ?? ""}`;
}

function onOrOff(_: ControlClient, [mode]: Arguments): RedisReply {
  if (!["on", "off"].includes(word(mode))) throw new ReplyError(SYNTAX_ERROR);
  return "OK";
}

const CLIENT: Commands<ControlClient> = {
  id: keyless(2, "Returns the ID of the connection.", ({ id }) => id),
  getname: keyless(2, "Returns the name of the connection.", ({ name }) => name === "" ? null : bulk(name)),
  setname: keyless(3, "Gives the connection a name.", (client, [name]) => {
    client.name = parseName(name!, "Client names");
    return "OK";
  }),
  setinfo: keyless(4, "Sets the name or version of the client library.", ({ library }, [option, value]) => {
    const name = word(option);
    if (name !== "lib-name" && name !== "lib-ver") throw new ReplyError(`ERR Unrecognized option '${name}'`);
    library.set(name, parseName(value!, name));
    return "OK";
  }),
  info: keyless(2, "Describes the connection.", (client) => bulk(`${describeClient(client)}\n`)),
  list: keyless(2, "Describes all connections of this node.", (client) => {
    // CLIENT LIST shows the names and addresses of other users, which only administrators may see.
    requireAdmin(client, "CLIENT LIST", "list the connections");
    return bulk([...client.server.sessions].map((session) => `${describeClient(session)}\n`).join(""));
  }),
  "no-evict": keyless(3, "Does nothing: no connection is evicted.", onOrOff),
  "no-touch": keyless(3, "Does nothing: denamo does not track access times.", onOrOff),
};

/** Make a command, such as AUTH, that runs as soon as it arrives: even before a login. */
function immediate(
  arity: number,
  summary: string,
  run: RedisCommand<ControlClient>["run"],
): RedisCommand<ControlClient> {
  return { arity, isOpen: true, isImmediate: true, runsAlone: true, summary, run };
}

const notInTransaction = "a transaction has one user and one protocol";

export const CONNECTION: Commands<ControlClient> = {
  ping: keyless(-1, "Returns PONG, or its argument.", (client, [text, ...others]) => {
    if (others.length > 0) throw new ReplyError("ERR wrong number of arguments for 'ping' command");
    if (isListening(client)) return [bulk("pong"), text ?? bulk("")];
    return text ?? "PONG";
  }),
  echo: keyless(2, "Returns its argument.", (_, [text]) => text!),
  hello: { ...immediate(-1, "Chooses the version of the protocol.", hello), notInTransaction },
  auth: { ...immediate(-2, "Logs a user in.", auth), notInTransaction },
  quit: {
    arity: -1,
    isOpen: true,
    isImmediate: true,
    summary: "Closes the connection.",
    run(client) {
      client.quit();
      return "OK";
    },
  },
  reset: immediate(1, "Resets the connection to its initial state.", (client) => {
    client.transaction = null;
    endWatch(client);
    client.protocol = 2;
    client.name = "";
    client.database = 0;
    client.setUser(null);
    client.server.subscriptions.removeAll(client);
    return "RESET";
  }),
  select: {
    arity: 2,
    runsAlone: true,
    summary: "Selects the database for subsequent commands, from 0 to 15.",
    run(client, [index]) {
      client.database = parseDatabase(index!);
      return "OK";
    },
  },
  client: container("client", "Inspects and names client connections.", CLIENT),
};
