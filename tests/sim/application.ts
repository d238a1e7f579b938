/**
 * Makes the planned calls of one client. Like a real application, it may abort a slow call, resend an unanswered one,
 * or undo a write whose outcome is unknown (`plans/habits.ts`).
 */

import type { Client } from "../../net/client/client.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { isRead } from "./checkers/atomic_effects.ts";
import type { ClientOperation } from "./checkers/history.ts";
import { planTakeBack } from "./plans/habits.ts";
import { keysOf, listedPrefixOf, typeOf } from "./plans/key_types.ts";
import type { Plan, PlannedCall } from "./plans/plan.ts";
import { RedisTransactionCaller } from "./redis_transaction_caller.ts";
import { type NamedPart, TransactionCaller } from "./transaction_caller.ts";
import type { Caller } from "./workload.ts";

/** A simulated application: one client, and what is needed to make its calls on schedule. */
export interface Application {
  readonly name: string;
  readonly caller: Caller;
  readonly plan: Pick<Plan, "keys" | "types" | "isTagged" | "isSpread" | "timeoutMs" | "replaces">;
  readonly clock: Clock;
  /** Sleeps until `atMs` simulated milliseconds after the start of the workload. */
  readonly sleepUntil: (atMs: number) => Promise<void>;
  /** Connects a new native client. */
  readonly connect: () => Promise<Client>;
}

/** A planned call, with the calls that are sent in one pipeline after it. */
type Request = PlannedCall & { readonly followers?: PlannedCall[]; readonly signal?: AbortSignal };

/** Makes the calls in order. A resent command is recorded as a separate call, because both attempts may take effect. */
export async function work(application: Application, calls: readonly PlannedCall[]): Promise<void> {
  for (const [index, call] of toRequests(calls).entries()) {
    await application.sleepUntil(call.atMs);
    const label = `${application.name}.${index}`;
    const operation = await callOrGiveUp(application, call, label);
    if (call.resends && operation.unanswered) {
      const again = await callOrGiveUp(application, call, `${label}a`);
      again.reaction = "sent again";
    }
    if (!call.takesBack || !isWriteInDoubt(operation)) continue;
    const opposite = planTakeBack(call, typeOf(operation.key));
    if (opposite === null) continue;
    const back = await callOrGiveUp(application, opposite, `${label}b`);
    back.reaction = "taken back";
  }
}

function toRequests(calls: readonly PlannedCall[]): Request[] {
  const fitsPipeline = (call: PlannedCall | undefined) => call?.via !== undefined && call.via !== "WATCH";
  const requests: Request[] = [];
  for (const call of calls) {
    const last = requests.at(-1);
    if (call.isPipelined && fitsPipeline(call) && fitsPipeline(last)) last!.followers!.push(call);
    else requests.push({ ...call, followers: [] });
  }
  return requests;
}

function isWriteInDoubt(operation: ClientOperation): boolean {
  const { outcome, kind } = operation;
  return outcome === "unknown" && kind !== "get" && kind !== "list" && !isRead(operation);
}

async function callOrGiveUp(
  application: Application,
  call: Request,
  label: string,
): Promise<ClientOperation> {
  const { caller, clock, connect } = application;
  if (caller.atomic) caller.atomic.strings.giveUpMs = call.giveUpMs;
  if (call.abortMs === undefined) return await makeCall(application, call, label);
  const controller = new AbortController();
  let closing: Promise<void> | undefined;
  const timer = clock.after(call.abortMs, () => {
    if (call.closes) closing = caller.close();
    else controller.abort();
  });
  const operation = await makeCall(application, { ...call, signal: controller.signal }, label);
  timer.cancel();
  if (closing !== undefined) caller.use(await closing.then(connect));
  return operation;
}

/** Makes one planned call. `label` is unique to the call, and is used as the value of a plain write. */
function makeCall(
  { caller, plan }: Application,
  call: Request,
  label: string,
): Promise<ClientOperation> {
  const { kind, informed, sizeBytes } = call;
  const key = keysOf(plan)[call.key]!;
  const type = typeOf(key);
  const asked = { ...call, timeoutMs: plan.timeoutMs };
  if (kind === "get") return caller.get(key, asked);
  if (kind === "atomic") return caller.atomic!.call(call.verb!, key, call);
  if (kind === "transaction") {
    const partsOf = ({ parts }: PlannedCall): NamedPart[] =>
      parts!.map((part) => ({ ...part, key: keysOf(plan)[part.key]! }));
    if (call.via !== undefined) {
      const pipeline = [call, ...call.followers ?? []].map((one) => ({ parts: partsOf(one), via: one.via! }));
      return new RedisTransactionCaller(caller.atomic!).call(pipeline);
    }
    const parts = partsOf(call);
    const transactions = new TransactionCaller(caller.atomic!);
    return call.isFunction ? transactions.transact(parts, call) : transactions.call(parts, call);
  }
  if (kind === "list") return caller.list({ query: { prefix: listedPrefixOf(plan) }, ...asked });
  if (kind === "expire") return caller.expire(key, asked);
  if (kind === "add") return caller.add(key, caller.nextAmount(), asked);
  const text = type === "counter" ? caller.nextAmount() : label.padEnd(sizeBytes, ".");
  const value = kind === "del" ? null : text;
  const isUpdate = value !== null && type === undefined;
  if (!plan.replaces || call.badContext || informed && !isUpdate) return caller.write(key, value, asked);
  return informed ? caller.update(key, value!, asked) : caller.replace(key, value, asked);
}
