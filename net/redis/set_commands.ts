import { fromHex, toHex } from "../../storage/util/bytes.ts";
import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { Collection } from "./collection.ts";
import {
  choosing,
  commandsFor,
  counting,
  deleting,
  each,
  parseCount,
  reading,
  readingAll,
  readingSome,
  scanning,
  shuffled,
  taken,
  writing,
} from "./collection_commands.ts";
import { ALL_KEYS, type Arguments, type Commands, type RedisCommand } from "./resp_command.ts";
import { ARGUMENT_OVERHEAD_BYTES } from "./command_reader.ts";
import { MOST_KEYS } from "./gather.ts";
import { type RedisReply, ReplyError } from "./reply.ts";
import type { Session } from "./session.ts";

const NO_VALUE = new Uint8Array(0);

const exists = (member: SiblingValue | null) => Number(member !== null);

async function pop(set: Collection, parameters: Arguments, client: Session): Promise<RedisReply> {
  const count = parseCount(parameters);
  const members = (await taken(set, shuffled(await set.all(), client), count ?? 1)).map(({ name }) => name);
  return count === null ? members[0] ?? null : new Set<RedisReply>(members);
}

/** Make a command that combines several sets. Members are compared as hex: a JavaScript `Set` cannot compare bytes. */
function combining(summary: string, combined: (a: Set<string>, b: Set<string>) => Set<string>): RedisCommand {
  return {
    arity: -2,
    keys: ALL_KEYS,
    keyCount: () => MOST_KEYS,
    summary,
    async run(client, keys) {
      let result: Set<string> | null = null;
      let sizeBytes = 0;
      for (const key of keys) {
        const members = await new Collection(client, key, "set").all();
        for (const { name } of members) sizeBytes += name.length + ARGUMENT_OVERHEAD_BYTES;
        if (sizeBytes > LIMITS.messageBytes) {
          throw new ReplyError("ERR the sets are too large to combine; read them with SSCAN");
        }
        const one = new Set(members.map(({ name }) => toHex(name)));
        result = result === null ? one : combined(result, one);
      }
      return new Set<RedisReply>(Array.from(result!, (member) => fromHex(member)!));
    },
  };
}

export const SETS: Commands = {
  ...commandsFor("set", {
    sadd: writing(-3, "Adds members to a set. Returns how many of them are new.", async (set, members) => {
      const added = await each(members, (member) => member, (member) => set.set(member, NO_VALUE));
      return added.filter(({ old }) => old === null).length;
    }),
    srem: deleting("Removes members. Returns how many of them existed."),
    smembers: readingAll(
      "Returns all members.",
      (members) => new Set<RedisReply>(members.map(({ name }) => name)),
    ),
    sismember: reading("Returns whether a set has a member.", exists),
    smismember: readingSome("Returns which of the members a set has.", exists),
    scard: counting("Counts the members. It reads them all, so it takes time."),
    sscan: scanning(
      "Returns some members, and a cursor for the next call. Options: MATCH, COUNT.",
      ({ name }) => [name],
    ),
    spop: {
      arity: -2,
      isWrite: true,
      readsAll: true,
      summary: "Removes random members, and returns them. No two clients get the same member.",
      run: pop,
    },
    srandmember: choosing("Returns random members. Option: a number of members."),
  }),
  sinter: combining("Returns the members that all sets have.", (a, b) => a.intersection(b)),
  sunion: combining("Returns the members that at least one set has.", (a, b) => a.union(b)),
  sdiff: combining("Returns the members that only the first set has.", (a, b) => a.difference(b)),
};
