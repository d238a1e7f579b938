/**
 * Detects the replies which show that an application is incompatible with denamo. Many applications swallow errors, so
 * the node counts them.
 *
 * A refusal is recognized by its text, because a leader sends its replies already encoded. A command name is recorded
 * only if it appears in one of our tables: a client that has lost protocol sync may send a password where a command
 * belongs.
 */

import { type Arguments, word } from "../datatypes/arguments.ts";
import { EncodedReply, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import type { Incompatibilities } from "../../../actors/kv/incompatibilities.ts";
import type { Incompatibility } from "../../../actors/messages/overview.ts";
import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { COMMANDS } from "./command_table.ts";
import { MISSING_COMMANDS, MODULES, REFUSALS } from "./refused_commands.ts";
import type { Transaction } from "../keys/transaction.ts";

const ERROR_MARK = "-".charCodeAt(0);
/** Only this many leading bytes of an error are matched, because a script can return a very long error. */
const MAX_ERROR_BYTES = 128;

/** Maps error texts to the kind of incompatibility. The first pattern that matches wins. */
const REASONS: readonly (readonly [RegExp, Incompatibility["reason"]])[] = [
  [/^ERR unknown (sub)?command '/, "unsupported"],
  [
    /^(ERR|EXECABORT) .*(at most \d+ keys|other keys|all keys and|transactions begin once)|^CROSSSLOT /,
    "several-keys",
  ],
  [/^ERR Unknown Redis command called from script/, "script-command"],
  [/^ERR [\w ]+ (is|are) not supported/, "unsupported"],
  [/^NOPERM /, "forbidden"],
];

/** Counts a reply if it is a refusal. For EXEC, `ended` is the transaction, and each of its replies is checked. */
export function countRefusals(
  incompatibilities: Incompatibilities,
  words: Arguments,
  reply: RedisReply,
  ended: Transaction | null,
): void {
  if (ended !== null && Array.isArray(reply)) {
    return ended.calls.forEach((call, at) => countRefusals(incompatibilities, call.words, reply[at], null));
  }
  const error = errorOf(reply);
  if (error === null) return;
  const found = REASONS.find(([pattern]) => pattern.test(error));
  if (found === undefined) return;
  incompatibilities.add(found[1], ended ? `MULTI ${ended.label}` : nameOf(words)?.toUpperCase() ?? "other");
}

function errorOf(reply: RedisReply): string | null {
  if (reply instanceof ReplyError) return reply.message.slice(0, MAX_ERROR_BYTES);
  const isError = reply instanceof EncodedReply && reply.bytes[0] === ERROR_MARK;
  return isError ? decodeLatin1(reply.bytes.subarray(1, MAX_ERROR_BYTES)) : null;
}

function nameOf(words: Arguments): string | null {
  const [name, inner] = [word(words[0]), word(words[1])];
  if (Object.hasOwn(COMMANDS, name)) {
    const isKnown = Object.hasOwn(COMMANDS[name]!.subcommands ?? {}, inner) ||
      MISSING_COMMANDS.has(`${name}|${inner}`);
    return isKnown ? `${name} ${inner}` : name;
  }
  if (MISSING_COMMANDS.has(name) || REFUSALS.some(({ commands }) => commands.includes(name))) return name;
  const module = MODULES.find((prefix) => name.startsWith(prefix));
  return module === undefined ? null : `${module}*`;
}
