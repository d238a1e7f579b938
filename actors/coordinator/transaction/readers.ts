/** What a coordinator does for the readers of many keys: it reports notes, and pauses its transactions. */

import { ifExpected } from "../../../storage/util/expected.ts";
import { LIST_TIMEOUT_MS, TICK_MS } from "../../calls/timeouts.ts";
import { isInScope } from "../../dynamo/transaction/notes.ts";
import { type PausableWriter, PAUSE_LEASE_MS, Pauses } from "../../dynamo/transaction/pauses.ts";
import type { TransactionCall } from "../../messages/coordinator_protocol.ts";
import type { NOTE_MESSAGES } from "../../messages/notes_protocol.ts";
import type { ProtocolOf } from "../../../storage/util/schema.ts";
import type { Handlers } from "../../runtime/messages.ts";
import type { Leader } from "../atomic/leader.ts";
import { type Procedure, until } from "../common/operation.ts";

export class ManyKeyReaders {
  readonly pauses: Pauses;

  constructor(readonly leader: Leader) {
    this.pauses = new Pauses(() => leader.messenger.now());
  }

  handlers(): Handlers<ProtocolOf<typeof NOTE_MESSAGES>> {
    const { pauses, leader, leader: { operations, messenger } } = this;
    const waitFor = (isMet: () => boolean, waitMs: number): Promise<boolean> =>
      new Promise((resolve) => operations.run(until(isMet, messenger.now() + waitMs), resolve));
    return {
      async notes(question) {
        const notes = await messenger.context.ref("replica_store")
          .ask("readNotes", question, { timeoutMs: LIST_TIMEOUT_MS }).catch(ifExpected(null));
        if (notes === null || (question.since !== null && !notes.keys?.length)) return notes;
        const haveEnded = leader.watchPrepares((key) => isInScope(question.scope, key));
        return await waitFor(haveEnded, LIST_TIMEOUT_MS) ? notes : null;
      },
      pause({ id, scope, waits }) {
        pauses.set(id, scope);
        return waits && waitFor(pauses.watchWriters(scope), PAUSE_LEASE_MS / 2);
      },
      resume({ id }) {
        pauses.end(id);
        operations.recheck();
      },
    };
  }

  /**
   * Lets a transaction begin to write `keys`, after the pauses that it finds, or after half of its lease. Returns null
   * for a shortcut that meets a pause, because its commands on single keys must not wait.
   */
  *enter(keys: readonly Uint8Array[], call: TransactionCall): Procedure<PausableWriter | null> {
    const { pauses, leader: { messenger } } = this;
    const haveEnded = pauses.isEmpty ? null : pauses.watchPauses(keys);
    if (haveEnded?.() === false) {
      if (call.shortcut !== undefined) return null;
      call.onPause(true);
      yield* until(haveEnded, (messenger.now() + call.createBy) / 2 - TICK_MS);
      call.onPause(false);
    }
    const writer = { keys, begunAt: messenger.now() };
    pauses.writers.add(writer);
    return writer;
  }

  leave(writer: PausableWriter): void {
    this.pauses.writers.delete(writer);
    if (!this.pauses.isEmpty) this.leader.operations.recheck();
  }
}
