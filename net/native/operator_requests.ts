/** Checks administrative requests from all ports, and sends those that are allowed to the actor `operator`. */

import { mayDo, type User } from "../../actors/admin_rules/users.ts";
import type { ListingKind, OperatorProtocol } from "../../actors/messages/operator_protocol.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { AskError, type AskKind, type Body, type Reply } from "../../actors/runtime/messages.ts";
import { schema, SchemaError } from "../../storage/util/schema.ts";
import { Client } from "../client/client.ts";
import { DenamoError } from "../client/errors.ts";
import { audit } from "./audit.ts";
import { ADMIN_REQUESTS, isAdminKind } from "../wire/messages/admin.ts";
import type { Kv } from "../../actors/kv/kv.ts";
import type { AdminReply } from "../wire/messages/control.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";
import type { KvKeys, KvList, KvNotes, Requester } from "../../actors/kv/kv_request.ts";

export interface OperatorRequest {
  /** The host that has sent the request, and the user who has logged in. `user` is null if nobody has to log in. */
  readonly sender: { readonly remote: string; readonly user: User | null };
  /** Returns false if a user was changed or removed after logging in. */
  readonly isCurrent: (user: User) => boolean;
  readonly kind: string;
  /** The body of the request. It is not validated yet. */
  readonly body: unknown;
  readonly timeoutMs: number;
}

type RequestBody = Body<OperatorProtocol, AskKind<OperatorProtocol>>;
/** The requests that the actor `operator` answers. */
type OperatorKind = Exclude<AskKind<OperatorProtocol>, ListingKind>;

/** Check a request, send it, and log it if it changes something. By default, `send` asks this node's `operator`. */
export async function askOperator(
  { log, ref }: Pick<NodeContext, "log" | "ref">,
  { sender: { remote, user }, isCurrent, kind, body, timeoutMs }: OperatorRequest,
  send = (kind: AskKind<OperatorProtocol>, body: RequestBody) =>
    operate(ref, kind as OperatorKind, body, timeoutMs),
): Promise<AdminReply> {
  const refuse = (code: "bad-request" | "forbidden", message: string) =>
    ({ ok: false, code, message }) as const;
  if (!isAdminKind(kind)) return refuse("bad-request", `unknown request ${kind}`);
  try {
    const checked = schema<RequestBody>(ADMIN_REQUESTS[kind].body, body);
    const { isForAll = false, role = "admin", needsSecret = false } = ADMIN_REQUESTS[kind];
    const isAllowed = user === null || isForAll || (!needsSecret && mayDo(user, role) && isCurrent(user));
    // Include the admin in the request, so that the `access` actor can recheck the admin's permissions against the user
    // table of a majority of the members (`RequestedChange`).
    const sent = kind === "changeUser" && user !== null ? { ...checked, admin: user } : checked;
    const reply = isAllowed
      ? await send(kind, sent)
      : refuse("forbidden", `user ${user.name} may not do this`);
    audit(log, { remote, ...(user && { user: user.name }) }, kind, checked, reply);
    return reply;
  } catch (error) {
    if (error instanceof SchemaError) return refuse("bad-request", error.message);
    throw error;
  }
}

export function isListingKind(kind: string): kind is ListingKind {
  return kind === "keys" || kind === "list" || kind === "notes";
}

/** Like {@link askOperator}, for a native client. Key listings are routed to `kv`, as the client's reads are. */
export function askForClient(
  context: Pick<NodeContext, "log" | "ref">,
  kv: Pick<Kv, "submit">,
  request: OperatorRequest,
  caller: Omit<Requester<unknown>, "answer">,
): Promise<AdminReply> {
  const { sender: { user }, timeoutMs } = request;
  return askOperator(context, request, async (kind, body) => {
    if (!isListingKind(kind)) return await operate(context.ref, kind, body, timeoutMs);
    const listing = { ...body, kind } as KvKeys | KvList | KvNotes;
    return {
      ok: true,
      reply: await new Promise((answer) => kv.submit(user, listing, { ...caller, answer })),
    };
  });
}

async function operate(
  ref: NodeContext["ref"],
  kind: OperatorKind,
  body: RequestBody,
  timeoutMs: number,
): Promise<AdminReply> {
  try {
    return { ok: true, reply: await ref("operator").ask(kind, body, { timeoutMs }) };
  } catch (error) {
    if (!(error instanceof AskError)) throw error;
    const message = error.isBusy
      ? `the node is too busy or too slow to answer the request ${kind}`
      : error.message;
    return { ok: false, code: error.code, message };
  }
}

/**
 * Send a request to the actor `operator` of the node at `address`, as a client does; see `OtherNodes.ask`. If
 * `clusterId` is given, a node of another cluster counts as unreachable.
 */
export async function askAt<K extends AskKind<OperatorProtocol>>(
  environment: Environment,
  address: string,
  kind: K,
  body: Body<OperatorProtocol, K>,
  timeoutMs: number,
  clusterId?: string,
) {
  try {
    await using client = await Client.connect(address, { environment, discover: false, clusterId });
    const reply: Reply<OperatorProtocol, K> = await client.admin(kind, body, { timeoutMs });
    return { ok: true, reply } as const;
  } catch (error) {
    if (!(error instanceof DenamoError)) throw error;
    const code = error.definite ? "unreachable" : "timeout";
    // Remove the prefix of a connection error, so that the message begins with the address.
    const reason = error.message.replace(/^(connect|wrong-cluster|unauthenticated): /, "");
    const message = reason.startsWith(address) ? reason : `${address}: ${reason}`;
    return { ok: false, code, message } as const;
  }
}
