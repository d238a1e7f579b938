/**
 * The route that commits a transaction.
 *
 * A check names an entity tag, but a leader compares contexts. So, as for a conditional write (`conditions.ts`), the
 * route first reads the checked keys at one instant and compares their tags. It then commits with the contexts of that
 * read, and starts again if one of them is out of date. Checks of absence alone need no read.
 */

import { TransactionPlan, type WriteReport } from "../../actors/calls/transaction_plan.ts";
import type { Failure } from "../../actors/dynamo/quorum/failure.ts";
import { aboutKey } from "../../actors/dynamo/transaction/key_failure.ts";
import type { TransactionOutcome, TransactionPart } from "../../actors/dynamo/transaction/transaction.ts";
import { checkAccess } from "../../actors/kv/call_checks.ts";
import type { Kv } from "../../actors/kv/kv.ts";
import { definiteFailure, type GetSuccess } from "../../actors/messages/coordinator_protocol.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { decodeLatin1, decodeUtf8 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { entityTagOf, forEitherForm, meetsIfMatch } from "./conditions.ts";
import { contextText } from "./contexts.ts";
import { failed, formattedJson, type HttpAnswer, json, refuseIfStale, shownFailure } from "./http_message.ts";
import { OPTIONS, TRACE_HEADER } from "./key_routes.ts";
import { readJson } from "./node_routes.ts";
import { describeJson } from "./openapi.ts";
import { type Route, route } from "./route.ts";
import { parseTransaction, type TagCheck, type TransactionBody } from "./transaction_body.ts";

/**
 * The status of a transaction that may have committed. A retry could commit it twice, so it must not be a status after
 * which clients or proxies resend a request, such as 5xx.
 */
const IN_DOUBT = 422;

const ABSENT: Found = { values: [], context: new Uint8Array(0) };
const TOO_BUSY = definiteFailure(
  "overloaded",
  "timed out because of competing writes to the keys; try again",
);

type Found = Pick<GetSuccess, "values" | "context">;
/** Runs one call of `Kv` within the time that the request has left. */
type Transact = (parts: readonly TransactionPart[]) => Promise<TransactionOutcome>;

export function transactionRoute(kv: Pick<Kv, "ask">, clock: Pick<Clock, "now">): Route {
  return route("POST /v1/transaction", {
    operationId: "transaction",
    summary: "Check and write several keys atomically",
    description:
      "If all checks pass, all writes are made, and otherwise none. The checks see the keys as they were before " +
      `the transaction, and the writes of a key run in order. A transaction has at most ${LIMITS.transactionKeys} ` +
      "keys, and requires a majority of the replicas of each.",
    query: { timeout: OPTIONS.timeout },
    headers: TRACE_HEADER,
    body: { description: "The checks and the writes.", content: describeJson("Transaction") },
    answers: {
      200: { description: "The transaction has committed.", content: describeJson("Committed") },
      409: {
        description:
          "An increment has found no number, or siblings, or its sum is too large. Nothing was written.",
        content: describeJson("Error"),
      },
      412: { description: "A check has failed. Nothing was written.", content: describeJson("FailedChecks") },
      [IN_DOUBT]: {
        description:
          "The outcome is unknown: all writes may have taken effect, or none. A retry could repeat them.",
        content: describeJson("Error"),
      },
    },
    async answer({ request, scheduler, user, query: { timeout = LIMITS.defaultDeadlineMs } }) {
      const body = await readJson({ request, scheduler }, parseTransaction);
      // Check write permissions first. Otherwise a read-only user would get either 412 or 403, depending on the values.
      for (const { key } of body.writes) {
        const refused = checkAccess(user, "write", key);
        if (refused !== null) return failed(aboutKey(refused, key));
      }
      const deadline = clock.now() + timeout;
      const requestBytes = request.hold.sizeBytes;
      return await commit(body, async (parts) => {
        for (const { key } of body.writes) refuseIfStale(request, key);
        const timeoutMs = deadline - clock.now();
        if (timeoutMs <= 0) return TOO_BUSY;
        request.hold.resize(requestBytes); // releases the values of an earlier read
        return await kv.ask(user, { kind: "transaction", parts, timeoutMs }, request.hold, request);
      });
    },
  });
}

async function commit({ checks, writes }: TransactionBody, transact: Transact): Promise<HttpAnswer> {
  const needsRead = checks.some(({ etag }) => etag !== null);
  const planWith = (contexts: readonly Uint8Array[]) =>
    new TransactionPlan(
      checks.map(({ key }, at) => ({ key, context: contexts[at] ?? ABSENT.context })),
      writes,
    );
  const tooLarge = planWith([]).checkCounts();
  if (tooLarge !== null) return failed(tooLarge);
  if (checks.length + writes.length === 0) return committed(writes, []);
  while (true) {
    const read = needsRead ? await compareTags(checks, transact) : { contexts: [], failedChecks: [] };
    if ("code" in read) return failed(read);
    if (read.failedChecks.length > 0) return checksFailed(read.failedChecks);
    const plan = planWith(read.contexts);
    const outcome = await transact(plan.parts);
    if (!outcome.ok) return outcome.definite ? failed(outcome) : inDoubt(outcome);
    if (outcome.isCommitted) return committed(writes, plan.reportWrites(outcome));
    if (!needsRead) return checksFailed(plan.findFailedChecks(outcome));
  }
}

/** Reads the checked keys at one instant. Returns the context for each check, and the positions of those that fail. */
async function compareTags(
  checks: readonly TagCheck[],
  transact: Transact,
): Promise<{ readonly contexts: readonly Uint8Array[]; readonly failedChecks: readonly number[] } | Failure> {
  const keys = new Map(checks.map(({ key }) => [decodeLatin1(key), key]));
  const outcome = await transact(
    [...keys.values()].map((key) => ({ key, checks: [], changes: [], showsValues: true })),
  );
  if (!outcome.ok) return outcome;
  const byKey = new Map([...keys.keys()].map((name, at) => [name, outcome.parts[at]!]));
  const found = checks.map(({ key }) => byKey.get(decodeLatin1(key))!);
  return {
    contexts: found.map(({ context }) => context),
    failedChecks: [...checks.keys()].filter((at) => !passes(checks[at]!, found[at]!)),
  };
}

function passes({ etag }: TagCheck, { values }: Found): boolean {
  if (etag === null) return values.length === 0;
  return meetsIfMatch(forEitherForm({ ifMatch: [etag], ifNoneMatch: undefined }), entityTagOf(values));
}

/** Like the 412 of a single key, the response has no tags, because it does not show the values that they stand for. */
function checksFailed(failedChecks: readonly number[]): HttpAnswer {
  const message =
    "a check has failed, and nothing was written; failedChecks has the positions of all such checks";
  return json({ ...shownFailure({ code: "condition-failed", message, definite: true }), failedChecks }, 412);
}

function inDoubt(failure: Failure): HttpAnswer {
  const message = `${failure.message}; the transaction may have taken effect anyway`;
  return json(shownFailure({ ...failure, message }), IN_DOUBT);
}

function committed(writes: TransactionBody["writes"], reports: readonly WriteReport[]): HttpAnswer {
  const lastOfKey = new Map(writes.map(({ key }, at) => [decodeLatin1(key), at]));
  const results = writes.map(({ key, change }, at) => {
    const report = reports[at]!;
    const context = `"context":"${contextText(report)}"`;
    // Insert the sum as text, because converting it to a JavaScript number could round it.
    if (change.kind === "increment") return `{${context},"sum":${decodeUtf8(report.answer!)}}`;
    const isFinalValue = lastOfKey.get(decodeLatin1(key)) === at;
    const tag = isFinalValue && change.kind === "overwrite" ? tagAfter(change, report) : null;
    return tag === null ? `{${context}}` : `{${context},"etag":${JSON.stringify(tag)}}`;
  });
  return formattedJson(`{"writes":[${results.join(",")}]}\n`);
}

/** Returns the entity tag of the value that an overwrite has left; null after a delete. */
function tagAfter(
  { value, ttlMs, contentType }: TransactionBody["writes"][number]["change"] & { readonly kind: "overwrite" },
  { times }: WriteReport,
): string | null {
  if (value === null || times === undefined) return null;
  return entityTagOf([{
    value,
    crc32c: crc32c(value),
    writtenMs: times.writtenMs,
    ...(ttlMs !== undefined && { expiresMs: times.nowMs! + ttlMs }),
    ...(contentType !== undefined && { contentType }),
  }]);
}
