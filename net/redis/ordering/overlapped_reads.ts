/**
 * Runs consecutive reads of a pipeline concurrently, with the replies that they could have got one after the other.
 *
 * The problem: each read needs a round trip between nodes, so twenty reads in order take twenty round trips.
 *
 * The naive attempt: start them all at once. But if a writer sets `data` and then `ready`, the pipeline
 * `GET ready; GET data` may then see the new flag and the old data.
 *
 * The idea: first read only the versions of all keys, and then run the commands. A key never returns to an earlier
 * version. So a command that finds the same version again sees the value that the key had between the two rounds, and
 * all such commands see one moment (the "double collect" of Afek et al., "Atomic Snapshots of Shared Memory", 1993).
 * The first command that finds another version is still in order, because it sees a later moment. The commands after it
 * run again, one by one.
 */

import { storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { decodeLatin1, equalBytes } from "../../../storage/util/bytes.ts";
import type { CommandClient } from "../client/command_client.ts";
import type { RedisReply } from "../datatypes/reply.ts";
import type { CommandCall } from "../client/resp_command.ts";
import type { SharedCall } from "./shared_step.ts";
import { readUnsealed, RequestFailed } from "../keys/store.ts";

/**
 * Answers commands that each read one key, in order. No other read of the client may be running.
 *
 * @param run runs a command, and never rejects
 */
export async function overlapReads(
  client: CommandClient,
  reads: readonly SharedCall[],
  run: (call: CommandCall) => Promise<RedisReply>,
): Promise<void> {
  const keys = reads.map(({ call }) => call.keys[0]!);
  const names = keys.map((key) => decodeLatin1(key));
  // No command follows the last one, so its version does not matter.
  const versionsBefore = await Promise.all(keys.slice(0, -1).map((key) => readVersion(client, key)));
  const versionsSeen = new Map<string, Uint8Array>();
  client.onRead = (key, version) => versionsSeen.set(decodeLatin1(key), version);
  // A repeated key is not read early, because a command finds its memory reservation by key (`pipeline.ts`).
  const early = reads.map(({ call }, index) =>
    names.indexOf(names[index]!) === index ? run(call) : undefined
  );
  let isOneMoment = true;
  for (const [index, { call, answer }] of reads.entries()) {
    const earlyReply = await early[index];
    const isUsable = earlyReply !== undefined && (isOneMoment || earlyReply instanceof RequestFailed);
    answer(isUsable ? earlyReply : await run(call));
    isOneMoment &&= isUnchanged(versionsBefore[index], versionsSeen.get(names[index]!));
  }
  client.onRead = null;
}

/** Whether two reads of a key have found the same version. A version is undefined if its read has failed. */
export function isUnchanged(before: Uint8Array | undefined, after: Uint8Array | undefined): boolean {
  return before !== undefined && after !== undefined && equalBytes(before, after);
}

/** Returns the causal context of a key, which also changes when its value expires; undefined if the read fails. */
async function readVersion(client: CommandClient, key: Uint8Array): Promise<Uint8Array | undefined> {
  try {
    const { context } = await readUnsealed(
      client.server.kv,
      client.user,
      storedKeyOf(key, client.database),
      client,
    );
    return context.slice();
  } catch (error) {
    if (error instanceof RequestFailed) return undefined;
    throw error;
  }
}
