/** The messages with which readers of many keys get notes and ask for pauses (`actors/dynamo/transaction/notes.ts`). */

import { LIMITS } from "../../storage/util/limits.ts";
import {
  bytes,
  flag,
  type Infer,
  integer,
  list,
  nullable,
  optional,
  record,
} from "../../storage/util/schema.ts";
import { MAX_PREFIXES } from "../admin_rules/users.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { LOCKS_DATABASE } from "../dynamo/object/stored_key.ts";

/** A member reports at most this many notes at once. The next question gets the rest. */
export const MAX_NOTES = 4_096;

/** `await` begins or renews a pause, and waits for the running transactions. `renew` only extends its lease. */
export const PAUSE_STEPS = ["await", "renew", "end"] as const;
/** `id` is a random number that the reader has chosen for its pause. */
export type PauseStep = { readonly id: number; readonly step: typeof PAUSE_STEPS[number] };

const scope = record({
  prefixes: list(bytes(LIMITS.keyBytes), MAX_PREFIXES),
  database: optional(integer(0, LOCKS_DATABASE)),
  low: optional(bytes(LIMITS.keyBytes)),
  high: optional(bytes(LIMITS.keyBytes)),
});

/** The coordinator answers these. Since version 9.3. */
export const NOTE_MESSAGES = {
  /** Return the keys on which this member's store has noted an intent since a mark; without one, only a mark. */
  notes: {
    body: record({ scope, since: nullable(integer(0)) }),
    reply: nullable(record({
      keys: nullable(list(bytes(LIMITS.storedKeyBytes, 1), MAX_NOTES)),
      mark: integer(0),
      /** The epoch of the store's ring. If it is later than the reader's, the keys may have other owners by now. */
      epoch: integer(0),
    })),
  },
  /** Begin or renew a pause. With `waits`, reply only when the running transactions have ended, or after a while. */
  pause: { body: record({ id: integer(0), scope, waits: flag }), reply: flag },
  resume: { body: record({ id: integer(0) }) },
};

export type NotesQuestion = Infer<typeof NOTE_MESSAGES.notes.body>;
export type MemberNotes = NonNullable<Infer<typeof NOTE_MESSAGES.notes.reply>>;

/** What a store adds to a page of a listing. */
export const pageMarks = record({
  /** The mark of the store's notes of intents before it has read the page. */
  intents: integer(0),
  /** The mark of its notes of ballots after it has read the page. */
  ballots: integer(0),
  /** Whether it has noted no ballot in the page's range since the mark `since` of the request. */
  isCalm: flag,
});
export type PageMarks = Infer<typeof pageMarks>;

/** How far a reader has followed the members' notes. */
export type NotesPosition = {
  /** The epoch of the ring when the reader began. */
  readonly epoch: number;
  /** A null mark means that the member's notes have a gap, or that it gave no mark when the reader began. */
  readonly marks: readonly { readonly node: NodeId; readonly mark: number | null }[];
};

/** Asks which keys transactions have written since the previous request of an export, or of `KEYS`. */
export type NotesRequest = {
  readonly prefix: Uint8Array;
  /** Default: all databases. */
  readonly database?: number;
  /** The `position` of the previous answer. Null in the first request, which must precede the reader's first read. */
  readonly position: NotesPosition | null;
  readonly pause?: PauseStep;
};

export type NotedKeys = {
  /** In their stored form. */
  readonly keys: readonly Uint8Array[];
  /**
   * `all`: no other key has been noted. `some`: too few members have answered this time. `gap`: too many members have
   * lost notes, so no later answer will be complete either.
   */
  readonly covers: "all" | "some" | "gap";
};

export type NotesAnswer = NotedKeys & {
  readonly ok: true;
  readonly position: NotesPosition;
  /** The addresses of the members that run a release without notes. If there are any, the answer proves nothing. */
  readonly olderMembers: readonly string[];
};
