import type { Failure } from "../../actors/dynamo/quorum/failure.ts";
import type { Refusal } from "../../actors/dynamo/ring/refusal.ts";
import type { Client } from "../../net/client/client.ts";
import { formatAddress } from "../../storage/env/address.ts";
import type { Context, NodeChoice } from "./command.ts";

export type NodeClient =
  & Pick<
    Client,
    | ("get" | "put" | "set" | "delete" | "list" | "listed" | "ping" | "admin" | typeof Symbol.asyncDispose)
    | ("compareAndSet" | "lock" | "submitGet" | "submitPut" | "watch")
  >
  & Partial<Pick<Client, "clusterId">>;

export async function connectTo(
  where: { readonly host: string; readonly port: number } & NodeChoice,
  context: Context,
): Promise<NodeClient> {
  const address = formatAddress(where);
  const { zone, discover = zone !== undefined, onDial } = where;
  try {
    return await context.connect(address, { zone, discover, onDial });
  } catch (error) {
    if (!isRequestFailure(error)) throw error;
    if (error.message.includes("a secret that was not provided")) {
      error.message += "; pass the node's configuration file with --config-path, " +
        "or set DENAMO_SECRET_PATH or DENAMO_USER_PATH";
    }
    if (!error.message.includes(address)) error.message += ` (no node answers at ${address})`;
    throw error;
  }
}

/** A request that failed or was refused. `DenamoError` has these fields. */
export type RequestFailure = Omit<Failure, "ok" | "code"> & { readonly code: string };

/** A node's answer to a command: the node has carried it out, or refused it. */
type CommandOutcome =
  | { readonly ok: true }
  | Omit<Refusal, "code"> & { readonly code: string; readonly definite?: boolean };

/** Throws an error if a node has refused a command. `advice` maps error codes to text that is added to the message. */
export function accepted<O extends CommandOutcome>(
  outcome: O,
  advice: Readonly<Record<string, string>> = {},
): Extract<O, { readonly ok: true }> {
  if (outcome.ok) return outcome as Extract<O, { readonly ok: true }>;
  const { code, message, definite } = outcome;
  throw refusal(code, message + (advice[code] ?? ""), definite);
}

export function refusal(code: string, message: string, definite = true): Error {
  return Object.assign(new Error(message), { code, definite });
}

/** Whether an error is a failed request, and not a bug. */
export function isRequestFailure(error: unknown): error is Error & RequestFailure {
  return error instanceof Error && "code" in error && typeof error.code === "string" &&
    "definite" in error && typeof error.definite === "boolean";
}

/** The message of a failed request, without its code. */
export function messageOf({ code, message }: Pick<RequestFailure, "code" | "message">): string {
  // If another node has passed the error on, its message also contains the text `DenamoError: `.
  return message.replace("DenamoError: ", "").replace(new RegExp(`(^|: )${code}: `), "$1");
}
