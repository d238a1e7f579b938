/**
 * Implements KEYS. It lists all pages, and then reads again the keys that transactions have written meanwhile, so that
 * its reply shows each of them wholly or not at all (`actors/dynamo/transaction/notes.ts`).
 */

import {
  followNotes,
  type NoteSource,
  type RereadEnd,
  Rereader,
  UNPROVED,
} from "../../../actors/kv/rereader.ts";
import { LIST_RETRY_FOR_MS } from "../../../actors/calls/timeouts.ts";
import { winningValue } from "../../../actors/dynamo/object/conflicts.ts";
import { clientKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import type { NotesRequest } from "../../../actors/messages/notes_protocol.ts";
import { concatBytes, decodeLatin1 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { CommandClient } from "../client/command_client.ts";
import { gather } from "../client/gather.ts";
import { matches, maxWorkOf, prefixOf } from "../datatypes/glob.ts";
import { bulk, EncodedReply, type RedisReply, ReplyError, ReplyWriter } from "../datatypes/reply.ts";
import type { Share } from "../discovery/slot_map.ts";
import { readUnsealed, RequestFailed, takeMemory, unwrap } from "../keys/store.ts";
import { listPages } from "./listing.ts";

/** KEYS is refused as soon as its reply exceeds this size. */
const MAX_REPLY_BYTES = 32 * 1024 * 1024;
/** If the members' notes have a gap, as after restarts, KEYS starts over. It fails after this many tries. */
const TRIES = 3;
const LINE_FEED = 0x0a;

export async function listAllKeys(
  client: CommandClient,
  pattern: Uint8Array,
  share: Share | undefined,
): Promise<RedisReply> {
  for (let tries = 1;; tries++) {
    const reply = new KeysReply(client);
    const end = await fill(reply, client, pattern, share);
    if (end === "whole") return reply.finish();
    if (end === "busy" || tries === TRIES) throw new RequestFailed(UNPROVED[end]);
  }
}

async function fill(
  reply: KeysReply,
  client: CommandClient,
  pattern: Uint8Array,
  share: Share | undefined,
): Promise<RereadEnd> {
  const { server: { kv, environment, slices, options }, user, database } = client;
  const prefix = prefixOf(pattern);
  const ask = (request: Pick<NotesRequest, "position" | "pause">) =>
    kv.ask(user, { kind: "notes", prefix, database, share, ...request }, undefined, client);
  client.watchForHangUp(); // otherwise a hang-up goes unnoticed while another command is queued
  const list = async (): Promise<void> => {
    for await (const page of listPages(client, { pattern, share })) {
      await reply.add(page.map(({ key }) => key));
    }
  };
  const first = unwrap(await ask({ position: null }));
  if (first.olderMembers.length > 0) return await list().then(() => "whole" as const);

  const follow = followNotes(first, ask);
  const source: NoteSource = async (pause) => {
    const noted = await follow(pause);
    const keys: Uint8Array[] = [];
    await slices.each(noted.keys, (stored) => {
      const key = clientKeyOf(stored);
      const isInShare = share?.has(partitionOf(stored, options.ring().partitions)) ?? true;
      if (isInShare && matches(pattern, key)) keys.push(stored);
      return maxWorkOf(pattern, key);
    });
    return { keys, covers: noted.covers };
  };
  const exists = new Map<string, Uint8Array | null>();
  const read = async (keys: readonly Uint8Array[]): Promise<void> => {
    await gather(keys, async (stored) => {
      client.refuseIfStale();
      const key = clientKeyOf(stored);
      exists.set(decodeLatin1(key), winningValue(await readUnsealed(kv, user, stored, client)) && key);
    });
  };
  const rereader = new Rereader(environment, source);
  await rereader.during(list());
  const deadline = environment.clock.now() + LIMITS.defaultDeadlineMs;
  const end = await rereader.finish(read, { deadline, patienceMs: LIST_RETRY_FOR_MS });
  if (end === "whole" && exists.size > 0) {
    await reply.remove(exists);
    await reply.add([...exists.values()].filter((key) => key !== null));
  }
  return end;
}

/**
 * Each page is encoded as it arrives: encoding a million keys at the end would block for a long time, and holding them
 * until then would take far more memory.
 */
class KeysReply {
  readonly #parts: Uint8Array[] = [];
  #count = 0;
  #sizeBytes = 0;

  constructor(readonly client: CommandClient) {}

  async add(keys: readonly Uint8Array[]): Promise<void> {
    if (keys.length === 0) return;
    const part = encodeKeys(keys);
    this.#count += keys.length;
    this.#sizeBytes += part.length;
    if (this.#sizeBytes > MAX_REPLY_BYTES) throw new ReplyError("ERR too many keys match; use SCAN");
    await takeMemory(this.client.reservationOf(), part.length);
    this.#parts.push(part);
  }

  /** Removes the keys whose Latin-1 names are in `names`. */
  async remove(names: ReadonlyMap<string, unknown>): Promise<void> {
    await this.client.server.slices.each(this.#parts.entries(), ([at, part]) => {
      const keys = decodeKeys(part);
      const kept = keys.filter((key) => !names.has(decodeLatin1(key)));
      this.#parts[at] = encodeKeys(kept);
      this.#count -= keys.length - kept.length;
      this.#sizeBytes -= part.length - this.#parts[at].length;
      return part.length;
    });
  }

  finish(): RedisReply {
    return new EncodedReply(concatBytes(bulk(`*${this.#count}\r\n`), ...this.#parts));
  }
}

function encodeKeys(keys: readonly Uint8Array[]): Uint8Array {
  const writer = new ReplyWriter();
  for (const key of keys) writer.write(key);
  return writer.result.slice();
}

/** Splits bulk strings, each of the form `$LENGTH\r\nKEY\r\n`. */
function decodeKeys(part: Uint8Array): Uint8Array[] {
  const keys: Uint8Array[] = [];
  for (let at = 0; at < part.length;) {
    const start = part.indexOf(LINE_FEED, at) + 1;
    const end = start + Number(decodeLatin1(part.subarray(at + 1, start - 2)));
    keys.push(part.subarray(start, end));
    at = end + 2;
  }
  return keys;
}
