/**
 * Adds the writes that an owner has missed to the list of missed keys (`actors/dynamo/recovery/missed_keys.ts`).
 *
 * A write ends as soon as it has met its quorum, so the slowest owner usually answers too late for it. If that answer
 * is a refusal, nobody would send the write again. The refusal does not name the key, so the key is kept here until
 * all owners have answered.
 */

import { putBytes } from "../../../storage/util/bytes.ts";
import { NumberMap } from "../../../storage/util/number_map.ts";
import { Slab } from "../../../storage/util/slab.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import type { WriteAnswer } from "../../dynamo/quorum/answers.ts";
import { isRecipient, type MissedKeys } from "../../dynamo/recovery/missed_keys.ts";
import type { PreferenceList } from "../../dynamo/ring/preference_list.ts";

/**
 * At least this many writes can wait for late answers, and at most twice as many. Older ones are forgotten, because an
 * answer may never come.
 */
export const AWAITED_WRITES = 8_192;

interface AwaitedWrite {
  readonly key: Uint8Array;
  /** The owners that have not answered yet. */
  readonly silent: NodeId[];
}

/** Whether a replica has refused a write that it may accept later, for example when it has room again. */
export function isRefusedForNow(answer: WriteAnswer): boolean {
  if (answer.ok) return false;
  return answer.code === "overloaded" || answer.code === "unavailable" || answer.code === "unreadable";
}

export class MissedWrites {
  /** The writes that wait for late answers, by correlation id. When `#newer` is full, it replaces `#older`. */
  #newer = new NumberMap<AwaitedWrite>();
  #older = new NumberMap<AwaitedWrite>();
  readonly #keys = new Slab(1024, 256);

  constructor(
    readonly self: NodeId,
    readonly missedKeys: Pick<MissedKeys, "add">,
    readonly preferenceListOf: (key: Uint8Array) => PreferenceList,
  ) {}

  /** Lists a key for `replica`, provided that both it and this node store the key's partition. */
  note(replica: NodeId, key: Uint8Array): void {
    const { ring, partition } = this.preferenceListOf(key);
    const isShared = isRecipient(ring, partition, this.self) && isRecipient(ring, partition, replica);
    if (replica !== this.self && isShared) this.missedKeys.add(replica, partition, key);
  }

  /** Called when a write has met its quorum. Lists its key later for each of the `silent` owners that refuses it. */
  awaitAnswers(correlationId: number, key: Uint8Array, silent: NodeId[]): void {
    if (silent.length === 0) return;
    if (this.#newer.size >= AWAITED_WRITES) {
      this.#older = this.#newer;
      this.#newer = new NumberMap();
    }
    // Copy the key, because it may be a view of a message with a large value.
    const copy = this.#keys.take(key.length);
    putBytes(copy, 0, key);
    this.#newer.set(correlationId, { key: copy, silent });
  }

  onAnswer(correlationId: number, replica: NodeId, answer: WriteAnswer): void {
    const write = this.#newer.get(correlationId) ?? this.#older.get(correlationId);
    if (write === undefined) return;
    const at = write.silent.indexOf(replica);
    if (at < 0) return;
    if (isRefusedForNow(answer)) this.note(replica, write.key);
    if (write.silent.length > 1) write.silent.splice(at, 1);
    else if (this.#newer.delete(correlationId) === undefined) this.#older.delete(correlationId);
  }
}
