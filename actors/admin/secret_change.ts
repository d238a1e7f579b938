/**
 * Rotates the secret of a running cluster without downtime.
 *
 * Members cannot swap their secret at the same moment, and two members without a common secret cannot connect. So a
 * change has three steps. After `add` every member also accepts the new secret. After `use` every member seals causal
 * contexts with it, and puts its certificate authority (CA) into user files. After `finish` no member accepts another
 * secret.
 *
 * A step begins only if every member responds and has completed the previous step. A majority is not enough: a member
 * that is down would return with a secret that nobody accepts. The only state of a change is each member's secret file.
 * So a step that has failed halfway harms nobody, and the operator repeats it at any member.
 *
 * All steps visit the members in the same order, and stop at the first refusal. When a member writes its file, it
 * checks again that it has completed the previous step. So of two changes that race to `finish`, only one gets past the
 * first member.
 */

import type { NodeId } from "../dynamo/object/ids.ts";
import type { Refusal } from "../dynamo/ring/refusal.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import type { SecretOutcome } from "../messages/operator_protocol.ts";
import { hasTaken, type MemberSecrets, type SecretStep, stepBefore } from "../admin_rules/secrets.ts";
import { AskError } from "../runtime/messages.ts";
import { currentRing } from "./agreement.ts";
import { ASK, type Operator } from "./options.ts";

/** The secrets of this node. */
export interface OwnSecrets {
  /**
   * The public names of the cluster secrets that the node currently accepts, starting with the one in use. Empty if
   * there is no secret.
   */
  names(): readonly string[];
  nameOf(secret: string): Promise<string>;
  /**
   * Durably applies a rotation step to the node's secret file. Resolves to null on success, otherwise to the reason for
   * the failure.
   */
  save(step: SecretStep): Promise<string | null>;
}

/** The operations that a secret rotation performs on one member. */
export interface SecretHolder {
  readonly id: NodeId;
  readonly address: string;
  /** See {@link OwnSecrets.names}. Resolves to null if the member does not answer. */
  names(): Promise<readonly string[] | null>;
  /** See {@link OwnSecrets.save}. Resolves to undefined if the member does not answer. */
  save(step: SecretStep): Promise<string | null | undefined>;
}

/**
 * How long a rotation step waits for all members to reload their changed secret files before it fails with a timeout. A
 * node needs up to 4 seconds to reload.
 */
const TAKE_MS = 20_000;
const POLL_MS = 500;
/**
 * The maximum number of attempts to have a member save a step. Retries are needed because `finish` closes connections,
 * so a request or its answer may be lost.
 */
const SAVE_ATTEMPTS = 3;

/**
 * Performs one rotation step on all members. Resolves when all have completed it, or with the reason why some have not.
 */
export async function changeSecret(
  own: Pick<OwnSecrets, "names" | "nameOf">,
  members: () => Promise<readonly SecretHolder[]>,
  clock: Clock,
  step: SecretStep,
): Promise<SecretOutcome> {
  if (own.names().length === 0) return refused("no-secret", "this cluster has no secret to change");
  const named = { ...step, secret: await own.nameOf(step.secret) };
  const checked = (await members()).toSorted((a, b) => a.id < b.id ? -1 : 1);
  const refusal = whyNotNow(await secretsOf(checked), named);
  if (refusal !== null) return refusal;
  const again = `some members may have completed the step; repeat "denamo secret ${step.step}"`;
  for (const member of checked) {
    const joined = (await members()).find(({ id }) => !checked.some((known) => known.id === id));
    if (joined !== undefined) return refused("busy", `${joined.address} has just joined; ${again}`, false);
    let problem: string | null | undefined;
    for (let n = 0; n < SAVE_ATTEMPTS && problem === undefined; n++) problem = await member.save(step);
    if (problem === undefined) {
      return refused("unreachable", `${member.address} is not responding; ${again}`, false);
    }
    if (problem !== null) return refused("not-saved", `${member.address}: ${problem}; ${again}`, false);
  }
  for (const endMs = clock.now() + TAKE_MS;; await sleep(clock, POLL_MS)) {
    const late = lacking(await secretsOf(await members()), named);
    if (late === "") return { ok: true, name: named.secret, members: checked.length };
    if (clock.now() < endMs) continue;
    return refused("timeout", `no confirmation from ${late}; see the log there; ${again}`, false);
  }
}

function whyNotNow(all: readonly MemberSecrets[], step: SecretStep): SecretOutcome | null {
  const silent = all.filter(({ names }) => names === null).map(({ address }) => address).join(", ");
  if (silent !== "") {
    const advice = "every member must complete each step, so start or remove these members first";
    return refused("unreachable", `no answer from ${silent}; ${advice}; nothing was changed`);
  }
  const before = stepBefore(step);
  const behind = before === null ? "" : lacking(all, before);
  if (behind === "") return null;
  const advice = `run "denamo secret ${before!.step}" with this file first`;
  return refused("too-early", `the previous step is missing on ${behind}; ${advice}; nothing was changed`);
}

/** Returns the addresses of the members that have not completed a step, separated by commas. */
function lacking(all: readonly MemberSecrets[], step: SecretStep): string {
  return all.filter(({ names }) => !hasTaken(names ?? [], step)).map(({ address }) => address).join(", ");
}

function refused(
  code: Refusal["code"],
  message: string,
  definite = true,
): Refusal & { readonly definite: boolean } {
  return { ok: false, code, message, definite };
}

/** Asks members for the names of their secrets. Members listed in `away` are not asked. */
export function secretsOf(
  members: readonly SecretHolder[],
  away: readonly NodeId[] = [],
): Promise<MemberSecrets[]> {
  return Promise.all(
    members.map(async ({ id, address, names }) => ({
      address,
      names: away.includes(id) ? null : await names(),
    })),
  );
}

/**
 * Returns the members of this node's cluster, this node included. `ask` sets the timeout of each request to a
 * member.
 */
export async function secretHolders(self: Operator, ask = ASK): Promise<SecretHolder[]> {
  const { members } = await currentRing(self);
  const silent = (error: unknown) => {
    if (!(error instanceof AskError)) throw error;
    return undefined;
  };
  return self.options.addresses.located(members).map(({ id, address }) => {
    const operator = self.context.ref({ node: id, actor: "operator" });
    return {
      id,
      address,
      names: async () => await operator.ask("secretNames", {}, ask).catch(silent) ?? null,
      save: (step) => operator.ask("saveSecret", step, ask).catch(silent),
    };
  });
}
