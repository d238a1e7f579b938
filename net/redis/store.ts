/**
 * How commands read and write keys. Each function here is linearizable: it is one linearizable read, one write with
 * majorities, or one atomic change. A command whose write depends on the present value must use {@link change}.
 */

import type { Failure } from "../../actors/dynamo/quorum/failure.ts";
import type { AtomicChange, Expiry } from "../../actors/dynamo/atomic/change.ts";
import { winningValue } from "../../actors/dynamo/object/conflicts.ts";
import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { ReplyError } from "./reply.ts";
import type { RedisCommand } from "./resp_command.ts";
import type { Session } from "./session.ts";

/** Maps a failure code to the first word of its error reply, which clients check. Codes not listed here get `ERR`. */
const CODES: Partial<Record<Failure["code"], string>> = {
  forbidden: "NOPERM",
  "quorum-unmet": "CLUSTERDOWN",
  unavailable: "CLUSTERDOWN",
  stopping: "CLUSTERDOWN",
  overloaded: "TRYAGAIN",
  "ring-changing": "TRYAGAIN",
  timeout: "TIMEOUT",
};

/** The error reply to a command that failed because the cluster could not read or write a key. */
export class RequestFailed extends ReplyError {
  /** @param mayHaveWritten whether the command may have changed a key */
  constructor(readonly failure: Failure, mayHaveWritten = !failure.definite) {
    const code = CODES[failure.code] ?? "ERR";
    // Cluster clients repeat a command after CLUSTERDOWN and TRYAGAIN, so these must mean that nothing has changed.
    const isInDoubt = !failure.definite || mayHaveWritten && (code === "CLUSTERDOWN" || code === "TRYAGAIN");
    const unsure = mayHaveWritten ? "; the command may have taken effect nevertheless" : "";
    super(`${isInDoubt ? "TIMEOUT" : code} ${failure.message}${unsure}`);
  }
}

/**
 * Wraps a command that makes several requests. If one fails after another has written, the error says that the command
 * may have taken effect. A write of another command of the connection at the same time counts, too.
 */
export function inSteps(run: RedisCommand["run"]): RedisCommand["run"] {
  return async (client, parameters) => {
    const { writes } = client;
    try {
      return await run(client, parameters);
    } catch (error) {
      throw error instanceof RequestFailed && client.writes > writes
        ? new RequestFailed(error.failure, true)
        : error;
    }
  };
}

/** Returns the outcome of a request if the request succeeded. @throws {RequestFailed} if it failed */
export function unwrap<T extends { readonly ok: true }>(outcome: T | Failure): T {
  if (outcome.ok) return outcome;
  throw new RequestFailed(outcome);
}

/** Returns the answer to a request that changes a key, and counts it in `client.writes`. @throws {RequestFailed} */
export async function written<T extends { readonly ok: true } | Failure>(
  client: Session,
  pending: Promise<T>,
): Promise<T & { readonly ok: true }> {
  const outcome: { readonly ok: true; readonly isWritten?: boolean } | Failure = await pending;
  if (outcome.ok ? outcome.isWritten !== false : !outcome.definite) client.writes++;
  return unwrap(outcome) as T & { readonly ok: true };
}

/** Read the value of a key; null if it does not exist. */
export function read(client: Session, key: Uint8Array): Promise<SiblingValue | null> {
  return readAs(client, key, (found) => found);
}

/** Read a key and transform its value with `shown`. This saves a promise compared with `read().then(shown)`. */
export function readAs<T>(
  client: Session,
  key: Uint8Array,
  shown: (found: SiblingValue | null) => T,
): Promise<T> {
  return new Promise((resolve, reject) => {
    client.server.kv.get(client.user, storedKeyOf(key), undefined, {
      ignoresContext: true,
      answer(outcome) {
        if (outcome.ok) resolve(shown(winningValue(outcome)));
        else reject(new RequestFailed(outcome));
      },
    });
  });
}

/** Write the value of a key. It replaces every write that was acknowledged before. */
export function write(
  client: Session,
  key: Uint8Array,
  value: Uint8Array,
  expiry: Expiry = {},
): Promise<"OK"> {
  return replace(client, storedKeyOf(key), value, expiry);
}

/** Like {@link write}, but takes an internal key. Each item of a collection has an internal key of its own. */
export function replace(
  client: Session,
  stored: Uint8Array,
  value: Uint8Array,
  expiry: Expiry,
): Promise<"OK"> {
  return new Promise((resolve, reject) => {
    client.server.kv.put(client.user, stored, value, { replace: true, expiresMs: expiry.expiresMs }, {
      ignoresContext: true,
      answer(outcome) {
        if (outcome.ok || !outcome.definite) client.writes++;
        if (outcome.ok) resolve("OK");
        else reject(new RequestFailed(outcome));
      },
    });
  });
}

/** Delete the value of a key. Returns whether it existed. */
export async function remove(client: Session, key: Uint8Array): Promise<boolean> {
  return (await change(client, key, { kind: "delete" })).answer !== null;
}

/** Make an atomic change, such as an increment or a conditional write; see `actors/dynamo/atomic/change.ts`. */
export function change(client: Session, key: Uint8Array, change: AtomicChange) {
  return written(
    client,
    client.server.kv.change(client.user, storedKeyOf(key), change, { ignoresContext: true }),
  );
}
