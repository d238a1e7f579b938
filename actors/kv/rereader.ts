/**
 * The loop with which a page, `KEYS` and an export read again what transactions have changed meanwhile.
 * `actors/dynamo/transaction/notes.ts` explains why its result has whole transactions.
 */

import type { Clock, Random } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import { PAUSE_LEASE_MS } from "../dynamo/transaction/pauses.ts";
import { definiteFailure } from "../messages/coordinator_protocol.ts";
import type { NotedKeys, NotesAnswer, NotesRequest, PauseStep } from "../messages/notes_protocol.ts";
import { RETRY_MS } from "../calls/timeouts.ts";

/** Returns the keys that have been noted since the previous call, after it has taken the step of the pause. */
export type NoteSource = (pause?: PauseStep) => Promise<NotedKeys>;

/** `gap`: notes are missing, so nothing can be proved. `busy`: transactions change keys faster than they are read. */
export type RereadEnd = "whole" | "gap" | "busy";

export const UNPROVED: Readonly<Record<Exclude<RereadEnd, "whole">, Failure>> = {
  busy: definiteFailure("overloaded", "transactions keep changing the listed keys; try again"),
  gap: definiteFailure(
    "overloaded",
    "too few owners could confirm that no transaction has changed the listed keys; try again",
  ),
};

/** While it reads, a reader fetches notes this often, before the stores drop them. That also renews its pause. */
const POLL_MS = PAUSE_LEASE_MS / 3;
/** A reader gives up after this many passes, or when this many keys wait to be read again. */
const MAX = { passes: 24, keys: 1_000_000 };
/** A pass of `few` keys is short enough for a pause. One of `most` keys gets a pause if the passes do not shrink. */
const PAUSED_KEYS = { few: 256, most: 10_000 };

/** Whether a pass over `keys` keys needs a pause. The first pass never does: it often ends before the next intent. */
export function needsPause(keys: number, previousKeys: number | null): boolean {
  if (previousKeys === null) return false;
  return keys <= (keys > previousKeys / 2 ? PAUSED_KEYS.most : PAUSED_KEYS.few);
}

export interface RereadLimits {
  /** No pass begins after this time on the monotonic clock. */
  readonly deadline?: number;
  /** How long to wait for members that do not answer. */
  readonly patienceMs?: number;
  readonly maxPasses?: number;
}

export class Rereader {
  hasMetNotes = false;
  /** The keys that must be read again. */
  readonly #touched = new Map<string, Uint8Array>();
  #obstacle: Exclude<RereadEnd, "whole"> | null = null;
  #pauseId: number | null = null;

  /** The marks of `source` must have been taken before the reader's first read. */
  constructor(
    readonly environment: { readonly clock: Clock; readonly random: Random },
    readonly source: NoteSource,
  ) {}

  /** Collects notes until `reading` has ended. */
  async during<T>(reading: Promise<T>): Promise<T> {
    const { clock } = this.environment;
    let polling: Promise<unknown> = Promise.resolve();
    const pollAgain = (): void => {
      polling = this.#poll("renew").then(() => timer = clock.after(POLL_MS, pollAgain));
      polling.catch(() => {}); // it is awaited below
    };
    let timer = clock.after(POLL_MS, pollAgain);
    try {
      return await reading;
    } finally {
      timer.cancel();
      await polling;
      timer.cancel();
    }
  }

  /** Has `read` read the noted keys again, until no further key is noted. */
  async finish(
    read: (keys: readonly Uint8Array[]) => Promise<void>,
    { deadline = Infinity, patienceMs = 0, maxPasses = MAX.passes }: RereadLimits,
  ): Promise<RereadEnd> {
    const { clock, random } = this.environment;
    try {
      let previousKeys: number | null = null;
      for (let pass = 0;; pass++) {
        await this.#pollAll(Math.min(deadline, clock.now() + patienceMs));
        if (this.#obstacle !== null) return this.#obstacle;
        if (this.#touched.size === 0) return "whole";
        if (pass === maxPasses || clock.now() >= deadline) return "busy";
        if (needsPause(this.#touched.size, previousKeys)) this.#pauseId ??= random.integer(2 ** 32);
        if (this.#pauseId !== null) await this.#poll("await");
        const keys = [...this.#touched.values()];
        this.#touched.clear();
        previousKeys = keys.length;
        await this.during(read(keys));
      }
    } finally {
      if (this.#pauseId !== null) await this.source({ id: this.#pauseId, step: "end" });
    }
  }

  /** Polls until there are keys to read, or enough members have said that there are none. */
  async #pollAll(latestAt: number): Promise<void> {
    const { clock } = this.environment;
    while (await this.#poll("renew") === "some" && this.#touched.size === 0) {
      if (clock.now() < latestAt) await sleep(clock, RETRY_MS);
      else this.#obstacle = "gap";
    }
  }

  async #poll(step: PauseStep["step"]): Promise<NotedKeys["covers"]> {
    if (this.#obstacle !== null) return "gap";
    const { keys, covers } = await this.source(
      this.#pauseId === null ? undefined : { id: this.#pauseId, step },
    );
    for (const key of keys) this.#touched.set(decodeLatin1(key), key);
    this.hasMetNotes ||= keys.length > 0;
    if (covers === "gap") this.#obstacle = "gap";
    else if (this.#touched.size > MAX.keys) this.#obstacle = "busy";
    return covers;
  }
}

/**
 * Follows the notes of the whole cluster through one node, for an export or for `KEYS`.
 *
 * @param first the answer to a request without a position
 * @param ask sends a further request. If it fails, the next one asks for the same notes.
 */
export function followNotes(
  first: NotesAnswer,
  ask: (request: Pick<NotesRequest, "position" | "pause">) => Promise<NotesAnswer | Pick<Failure, "ok">>,
): NoteSource {
  let { position } = first;
  return async (pause) => {
    const answer = await ask({ position, ...pause && { pause } });
    if (!answer.ok) return { keys: [], covers: "some" };
    position = answer.position;
    return answer.olderMembers.length > 0 ? { keys: [], covers: "gap" } : answer;
  };
}
