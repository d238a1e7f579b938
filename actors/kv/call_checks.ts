/**
 * Validates a call, checks its user's permissions, and verifies and removes the seal (an HMAC) of its causal context.
 */

import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { AtomicChange } from "../dynamo/atomic/change.ts";
import { clientKeyOf } from "../dynamo/object/stored_key.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import { aboutKey } from "../dynamo/transaction/key_failure.ts";
import { checkTransactionSize, type TransactionPart } from "../dynamo/transaction/transaction.ts";
import { definiteFailure } from "../messages/coordinator_protocol.ts";
import { mayDo, type Role, type User } from "../admin_rules/users.ts";
import type { PendingCall } from "./call_table.ts";
import type { ContextSeal } from "./context_seal.ts";
import { type KvChange, type KvTransaction, type KvWrite, mayWrite, sizeOfPart } from "./kv_request.ts";
import { checkPrefix, narrowed } from "./rights.ts";
import {
  validateChecksum,
  validateCollection,
  validateKey,
  validateList,
  validateValue,
} from "./validate.ts";

const NO_QUORUM_OPTIONS = definiteFailure("bad-request", "a linearizable read takes neither r nor sloppy");
const BAD_CONTEXT = definiteFailure(
  "bad-context",
  "the context is damaged, or belongs to another key or cluster",
);

/** Returns a failure if the key is invalid or forbidden to the user; else null. `user` is null if logins are off. */
export function checkAccess(user: User | null, role: Role, key: Uint8Array): Failure | null {
  const failure = validateKey(key);
  if (failure !== null || user === null || mayDo(user, role, clientKeyOf(key))) return failure;
  return definiteFailure("forbidden", `user ${user.name} may not ${role} this key`);
}

/** Returns the reason for refusing the call, or prepares the call for sending and returns null. */
export function checkCall(user: User | null, call: PendingCall, seal: ContextSeal): Failure | null {
  const { request } = call;
  const role = mayWrite(request) ? "write" : "read";
  switch (request.kind) {
    case "get":
    case "watch":
      return checkAccess(user, role, request.key);
    case "linearizable-get":
      return checkAccess(user, role, request.key) ??
        (request.r || request.sloppy ? NO_QUORUM_OPTIONS : null);
    case "put":
    case "set":
    case "import":
      return checkAccess(user, role, request.key) ?? openWrite(seal, call, request);
    case "change":
      return checkAccess(user, role, request.key) ?? openChange(seal, call, request);
    case "transaction":
      return openTransaction(user, seal, call, request);
    case "list":
      return validateList(request) ?? checkPrefix(user, request.prefix);
    case "count":
      return checkPrefix(user, new Uint8Array(0));
    case "keys":
    case "notes": {
      const own = narrowed(user, request);
      if ("ok" in own) return own;
      call.request = own;
      return null;
    }
  }
}

/** Validates a plain write, and verifies and removes the seal (an HMAC) of its causal context. */
function openWrite(
  seal: ContextSeal,
  call: PendingCall,
  { key, value, crc32c, contentType, context }: KvWrite,
): Failure | null {
  if (context) call.context = seal.open(key, context);
  return validateValue(value) ?? validateChecksum(value, crc32c) ??
    validateCollection(value, contentType) ??
    (context && call.context === null ? BAD_CONTEXT : null);
}

/** Validates the value that an atomic change carries, and unseals the causal context of a compare-and-set. */
function openChange(seal: ContextSeal, call: PendingCall, request: KvChange): Failure | null {
  const { key, change } = request;
  if (change.kind === "compareAndSet") {
    const context = seal.open(key, change.context);
    if (context === null) return BAD_CONTEXT;
    if (context !== change.context) call.request = { ...request, change: { ...change, context } };
  }
  return validateChange(change);
}

function validateChange(change: AtomicChange): Failure | null {
  if (!("value" in change)) return null;
  return validateValue(change.value) ?? validateCollection(change.value, change.contentType);
}

/** Checks all parts of a transaction before any of them runs, and unseals the contexts of its checks. */
function openTransaction(
  user: User | null,
  seal: ContextSeal,
  call: PendingCall,
  request: KvTransaction,
): Failure | null {
  const { parts } = request;
  if (parts.length === 0) return definiteFailure("bad-request", "a transaction needs at least one key");
  const failure = checkParts(user, parts, mayWrite(request));
  if (failure !== null) return failure;
  const opened: TransactionPart[] = [];
  for (const part of parts) {
    const checks = part.checks.map((context) => seal.open(part.key, context));
    if (!checks.every((context) => context !== null)) return aboutKey(BAD_CONTEXT, part.key);
    opened.push({ ...part, checks });
  }
  const compute = request.compute && checking(user, request.compute);
  call.request = { ...request, parts: opened, compute };
  return null;
}

/** Makes a function's result pass the same checks as the parts of a request. */
function checking(user: User | null, compute: NonNullable<KvTransaction["compute"]>): typeof compute {
  return async (keys, read) => {
    const computed = await compute(keys, read);
    if (!computed.ok) return computed;
    const parts = "missingKeys" in computed
      ? [...keys, ...computed.missingKeys].map((key) => ({ key, checks: [], changes: [] }))
      : keys.map((key, at) => ({ key, checks: [], changes: computed.changes[at]! }));
    return checkParts(user, parts, true) ?? computed;
  };
}

function checkParts(user: User | null, parts: readonly TransactionPart[], isWrite: boolean): Failure | null {
  const sizeBytes = parts.reduce((sum, part) => sum + sizeOfPart(part), 0);
  const tooLarge = checkTransactionSize(parts.length, sizeBytes, isWrite);
  if (tooLarge !== null) return tooLarge;
  if (new Set(parts.map(({ key }) => decodeLatin1(key))).size < parts.length) {
    return definiteFailure("bad-request", "a transaction has two parts for the same key");
  }
  for (const part of parts) {
    const failure = checkPart(user, part);
    if (failure !== null) return aboutKey(failure, part.key);
  }
  return null;
}

function checkPart(
  user: User | null,
  { key, checks, changes, showsValues }: TransactionPart,
): Failure | null {
  if (checks.length + changes.length > LIMITS.transactionKeys) {
    const limit = `over ${LIMITS.transactionKeys} checks and changes`;
    return definiteFailure("too-large", `the transaction has ${limit} for one key`);
  }
  if (showsValues && changes.length > 0) {
    return definiteFailure("bad-request", "a transaction cannot return the values of a key that it writes");
  }
  const refusal = checkAccess(user, changes.length > 0 ? "write" : "read", key);
  return changes.reduce((found, change) => found ?? validateChange(change), refusal);
}
