/** Logs what administrators did and what users were forbidden to do. Each line has the field `audit`. */

import type { Log, LogFields } from "../../storage/env/environment.ts";
import type { OperatorProtocol } from "../../actors/messages/operator_protocol.ts";
import type { Kind } from "../../actors/runtime/messages.ts";
import { ADMIN_REQUESTS } from "../wire/messages/admin.ts";
import type { AdminReply } from "../wire/messages/control.ts";

/** The fields of a request that are logged. Other fields may contain secrets, or are of no use in a log. */
const TOLD = [
  "known",
  "old",
  "id",
  "ids",
  "alive",
  "confirmed",
  "replaces",
  "directory",
  "set",
  "name",
  "rights",
  "step",
];

interface Administrator {
  /** The sender's host, without a port. */
  readonly remote: string;
  /** The user's name. Absent if the sender need not log in: it knows the cluster's secret, or is on this machine. */
  readonly user?: string;
}

/** Log an administrative request and its outcome. A request that only reads is logged only if it was forbidden. */
export function audit(
  log: Log,
  who: Administrator,
  kind: Kind<OperatorProtocol>,
  body: unknown,
  reply: AdminReply,
): void {
  const { member, ...request } = body as LogFields & { readonly member?: { readonly address: string } };
  const outcome = outcomeOf(reply);
  const isQuestion = !ADMIN_REQUESTS[kind].isChange || (kind === "background" && request.set === null);
  if (isQuestion && outcome !== "forbidden") return;
  // Omit the details of a forbidden request. Repeated attempts then produce identical lines, which the logger merges.
  const details = outcome === "forbidden"
    ? []
    : Object.entries(request).filter(([name]) => TOLD.includes(name));
  if (member) details.unshift(["member", member.address]);
  if (kind === "changeUser" && request.rights === null) {
    details.push(["change", request.password === null ? "removed" : "new password"]);
  }
  const audit = outcome === "forbidden" ? "refusal" : "action"; // the log writes repeated refusals only once
  log.info(`administration: ${kind}`, { audit, ...who, ...Object.fromEntries(details), outcome });
}

function outcomeOf(reply: AdminReply): string {
  if (!reply.ok) return reply.code;
  const { ok = true, code } = reply.reply as { readonly ok?: boolean; readonly code?: string };
  return ok ? "ok" : code ?? "refused";
}
