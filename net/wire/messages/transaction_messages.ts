/** A client's transaction, and its answer. `PROTOCOL.md`, "Transactions", explains the layouts. */

import { clientPartChange } from "../../../actors/dynamo/atomic/change_layout.ts";
import type {
  PartResult,
  TransactionPart,
  TransactionSuccess,
} from "../../../actors/dynamo/transaction/transaction.ts";
import { getSuccessFields } from "../../../actors/messages/coordinator_protocol.ts";
import {
  array,
  constant,
  enclosed,
  flag,
  instant,
  type Layout,
  nullable,
  option,
  optional,
  published,
  sized,
  struct,
  u16,
  u32,
  u8,
} from "../../../storage/util/binary.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { message } from "./message.ts";

const part: Layout<TransactionPart> = struct({
  flags: u8,
  showsValues: option(1),
  key: sized(u16),
  checks: array(u16, sized(u32)),
  changes: array(u16, enclosed(u32, clientPartChange)),
});

/** Counts the checks and changes while it reads, because millions fit into a frame and would exhaust the memory. */
const parts: Layout<readonly TransactionPart[]> = {
  write: array(u16, part).write,
  read(from) {
    const found: TransactionPart[] = [];
    let steps = 0;
    for (let left = from.u16(); left > 0; left--) {
      const next = part.read(from);
      steps += next.checks.length + next.changes.length;
      if (steps > LIMITS.transactionSteps) from.fail("too many checks and changes");
      found.push(next);
    }
    return found;
  },
};

/** A request for a transaction. `createBy` is the end of its lease; the default is the request's deadline. */
export const TRANSACT = message(
  27,
  "transact",
  struct({ flags: u8, hasShortTimeout: option(2), createBy: optional(1, instant), parts }),
);

const wrappedAnswer = struct({ flags: u8, bytes: nullable(1, "follows", sized(u32)) });
const answer: Layout<Uint8Array | null> = {
  write: (to, bytes) => wrappedAnswer.write(to, { bytes }),
  read: (from) => wrappedAnswer.read(from).bytes,
};

type Transacted = Omit<TransactionSuccess, "parts"> & {
  readonly parts: readonly Omit<PartResult, "exists" | "times">[];
};

const { isDeleted, winner, context, values } = getSuccessFields;
const transacted = struct({
  ok: constant(true),
  flags: u8,
  isCommitted: flag(1),
  parts: array(
    u16,
    struct({
      flags: u8,
      isDeleted,
      winner,
      context,
      values,
      failedChecks: array(u16, u16),
      answers: array(u16, answer),
    }),
  ),
});
/** The answer to a transaction that did not fail. This includes one whose checks have not passed. */
export const TRANSACTED = message(28, "transacted", published<Transacted>()(transacted));
