/** The notes of one store (`actors/dynamo/transaction/notes.ts`). */

import { filledUp } from "../../storage/keys/neighbours.ts";
import type { WriterId } from "../dynamo/object/ids.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { isInternalKey } from "../dynamo/object/stored_key.ts";
import {
  hasBallot,
  hasNotedIntent,
  isInScope,
  NoteLog,
  type NotesSince,
} from "../dynamo/transaction/notes.ts";
import { MAX_NOTES, type NotesQuestion, type PageMarks } from "../messages/notes_protocol.ts";
import type { PartitionsPage, PartitionsRequest } from "../messages/tree_protocol.ts";
import { isBeyond } from "./recent_searches.ts";

/**
 * The size of the notes. A reader that falls further behind those of intents meets a gap. Falling behind those of
 * ballots only costs a page one more round trip.
 */
const KEPT_BYTES = { intents: 4 * 1024 * 1024, ballots: 64 * 1024 };

export class StoreNotes {
  readonly intents: NoteLog;
  readonly ballots: NoteLog;

  /** @param writerId the store's id, which is random, and new at each start */
  constructor(writerId: WriterId) {
    const mark = Number.parseInt(writerId.slice(-12), 16);
    this.intents = new NoteLog(mark, KEPT_BYTES.intents);
    this.ballots = new NoteLog(mark, KEPT_BYTES.ballots);
  }

  /** Called for each changed record, wherever it comes from. `object` is null if it is a single plain value. */
  onWrite(key: Uint8Array, object: StoredObject | null): void {
    if (object === null || !hasBallot(object) || isInternalKey(key)) return;
    this.ballots.add(key);
    if (hasNotedIntent(object)) this.intents.add(key);
  }

  answer({ scope, since }: NotesQuestion): NotesSince {
    return this.intents.read(since ?? this.intents.mark, (key) => isInScope(scope, key), MAX_NOTES);
  }

  /** Call this before a page is read. The result adds the marks to the finished page. */
  beginPage(request: PartitionsRequest): (page: PartitionsPage) => PartitionsPage {
    const intents = this.intents.mark;
    return (page) => {
      const marks: PageMarks = { intents, ballots: this.ballots.mark, isCalm: this.#isCalm(request, page) };
      return { ...page, marks };
    };
  }

  #isCalm(request: PartitionsRequest, { next }: PartitionsPage): boolean {
    const { since, reverse = false } = request;
    if (since === undefined) return false;
    const after = request.fillsAfter ? request.after && filledUp(request.after) : request.after;
    const upTo = next ?? (request.fillsUpTo ? request.upTo && filledUp(request.upTo) : request.upTo);
    const isInRange = (key: Uint8Array): boolean =>
      isBeyond(key, after, reverse) && (upTo === null || !isBeyond(key, upTo, reverse));
    return this.ballots.read(since, isInRange, 1).keys?.length === 0;
  }
}
