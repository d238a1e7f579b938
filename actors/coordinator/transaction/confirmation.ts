/** Asks the witnesses of reads whether their keys have changed. `actors/dynamo/transaction/receipt.ts` has the rule. */

import { ifExpected } from "../../../storage/util/expected.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import {
  findFirstExpiry,
  hashOfRecord,
  isUsable,
  MAX_CONFIRMED_BYTES,
  type ReadReceipt,
} from "../../dynamo/transaction/receipt.ts";
import { CONFIRMED_KEYS, packReceipts } from "../../messages/witness_protocol.ts";
import type { KeyRead } from "../common/key_read.ts";
import type { Messenger } from "../common/messenger.ts";
import { type Procedure, until } from "../common/operation.ts";

/** Returns the receipt of a read whose result is final. There is none while the key's partition moves. */
export function issueReceipt(
  { call: { key }, quorum, heard, needed, preferenceList: { epoch, others } }: KeyRead,
): ReadReceipt | undefined {
  const record = quorum.encodedResponse();
  if (others.length > 0 || (record?.length ?? 0) > MAX_CONFIRMED_BYTES) return undefined;
  const witnesses = heard.filter((node) => quorum.hasMerged(node)).slice(0, needed);
  if (witnesses.length < needed) return undefined;
  return {
    key,
    hash: hashOfRecord(key, record),
    witnesses,
    epoch,
    expiresMs: findFirstExpiry(quorum.response()),
  };
}

/** Returns the receipts that all their witnesses confirm. A witness whose answer is late confirms nothing. */
export function* confirmReceipts(
  messenger: Messenger,
  receipts: readonly ReadReceipt[],
  wallMs: number | null,
): Procedure<ReadonlySet<ReadReceipt>> {
  const { epoch } = messenger.ring;
  const confirmed = new Set(receipts.filter((receipt) => isUsable(receipt, epoch, wallMs)));
  const byWitness = new Map<NodeId, ReadReceipt[]>();
  for (const receipt of confirmed) {
    for (const node of receipt.witnesses) byWitness.getOrInsertComputed(node, () => []).push(receipt);
  }
  let unanswered = 0;
  const ask = async (node: NodeId, asked: readonly ReadReceipt[]): Promise<void> => {
    const reply = await messenger.to(node).store
      .ask(
        "confirmKeys",
        { epoch, receipts: packReceipts(asked) },
        { timeoutMs: messenger.peers.hedgeMs(node) },
      )
      .catch(ifExpected(null));
    for (const at of reply?.unconfirmed ?? asked.keys()) confirmed.delete(asked[at]!);
    if (--unanswered === 0) messenger.context.self.tell("recheck", {});
  };
  for (const [node, all] of byWitness) {
    for (let from = 0; from < all.length; from += CONFIRMED_KEYS) {
      unanswered++;
      ask(node, all.slice(from, from + CONFIRMED_KEYS)).catch(messenger.context.crash);
    }
  }
  yield* until(() => unanswered === 0, Infinity);
  return confirmed;
}
