/**
 * The rules of `expiry_model.ts`. The checker never looks into an object. It treats each command as a client that makes
 * a get and then a put, and knows only when these happened, what they asked, and what they were told.
 */

import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import { ModelViolation, type ModelWorld } from "./scheduler.ts";
import { namesIn } from "./values.ts";

/** One command. The times that end in `At` are step numbers, and are Infinity until the event has happened. */
export interface ExpiryCall {
  readonly name: string;
  readonly kind: "SET" | "DEL" | "EXPIRE" | "PERSIST" | "INCR";
  /** The expiry time that the command asks for. Infinity if it names none. */
  readonly expiresMs: number;
  readonly beganAt: number;
  /** When the get was answered. */
  readAt: number;
  /** The calls that are in the value which the get has returned. */
  saw: readonly string[];
  /** When the put was made. */
  wroteAt: number;
  /** When the put was acknowledged. */
  endedAt: number;
  /** Whether the command has returned, with a success or a failure. */
  isOver: boolean;
}

const isAcknowledged = ({ endedAt }: ExpiryCall) => endedAt < Infinity;
const isChange = ({ kind }: ExpiryCall) => kind === "EXPIRE" || kind === "PERSIST";
const isOverwrite = ({ kind }: ExpiryCall) => kind === "SET" || kind === "DEL";
/** Whether a call decides when the key expires. An increment does so only if it begins a new counter. */
const setsExpiry = ({ kind, saw }: ExpiryCall) => kind !== "INCR" || saw.length === 0;

/** The calls of one run, and the rules for reads. */
export class ExpiryChecker {
  readonly calls: ExpiryCall[] = [];
  /** The last step at which the key was allowed to be missing. */
  #lapsedAt = 0;

  constructor(readonly world: ModelWorld, readonly hasCounters: boolean) {}

  /** Records that a call begins. The model fills in the other fields when they are known. */
  begin(name: string, kind: ExpiryCall["kind"], expiresMs: number): ExpiryCall {
    const unknown = { readAt: Infinity, saw: [], wroteAt: Infinity, endedAt: Infinity, isOver: false };
    const call = { name, kind, expiresMs, beganAt: this.world.step, ...unknown };
    this.calls.push(call);
    return call;
  }

  /** Returns an acknowledged call because of which the key must exist now; undefined if the key may be missing. */
  keeperOfKey(): ExpiryCall | undefined {
    return this.calls.find((call) => this.#keepsKey(call));
  }

  /** Checks a read that happens now: the values of a native client, and the value of a Redis client. */
  checkRead(values: readonly SiblingValue[], redis: SiblingValue | null, where: string): void {
    const names = namesIn(values);
    const fail = (rule: string, why: string) => {
      throw new ModelViolation(rule, `a read of ${where} shows [${names}], ${why}`);
    };
    if (this.keeperOfKey() === undefined) this.#lapsedAt = this.world.step;
    if (new Set(names).size < names.length) fail("one write counts twice", "with a name twice");
    for (const call of this.calls) {
      if (this.#keepsKey(call) && !this.#heirsOf(call).some((heir) => isIn(heir, names))) {
        fail("a value is gone too early", `although the time to live of ${call.name} has not passed`);
      }
      if (!names.includes(call.name)) {
        if (this.#mustCount(call)) fail("an increment is lost", `without ${call.name}`);
        continue;
      }
      const by = this.calls.find((one) =>
        isOverwrite(one) && isAcknowledged(one) && one.beganAt > call.endedAt
      );
      if (by !== undefined) {
        fail(`a value outlives its ${by.kind}`, `although ${by.name} has replaced ${call.name}`);
      }
      if (!this.hasCounters && this.#latestExpiryMs(call) <= this.world.nowMs) {
        fail("a value outlives its time", `although ${call.name} has expired`);
      }
    }
    if (values.length > 0 !== (redis !== null) && !names.every((name) => this.#isBesideDelete(name))) {
      fail("the ports disagree", "but a Redis client finds no value");
    }
  }

  /** Whether the key must exist because of `call`: it is acknowledged, and none of its heirs has ended the key. */
  #keepsKey(call: ExpiryCall): boolean {
    if (!isAcknowledged(call) || !setsExpiry(call)) return false;
    return this.#heirsOf(call).every(({ kind, expiresMs }) => kind !== "DEL" && expiresMs > this.world.nowMs);
  }

  /** Returns `call`, and all calls that may have taken its place, directly or not. */
  #heirsOf(call: ExpiryCall): ExpiryCall[] {
    const heirs = [call];
    for (const heir of heirs) { // the loop also visits the calls that it adds
      for (const by of this.calls) {
        if (by.wroteAt < Infinity && !heirs.includes(by) && this.#mayOverrule(by, heir)) heirs.push(by);
      }
    }
    return heirs;
  }

  /**
   * Whether the value and the expiry time of `by` may count in place of those of `call`. A change that has read before
   * another change wrote does not overrule it. Both then keep the key, and so the longer time counts.
   */
  #mayOverrule(by: ExpiryCall, call: ExpiryCall): boolean {
    if (!setsExpiry(by)) return false;
    if (by.readAt > call.wroteAt) return true;
    // A change writes no new value, so it is void if its value is replaced.
    const writers = isChange(call) ? this.calls.filter(({ name }) => call.saw.includes(name)) : [];
    if (isOverwrite(by) && writers.some(({ wroteAt }) => by.readAt > wroteAt)) return true;
    // A SET or DEL may count as coming after a change, and after the changed value, if it overlaps that write.
    const isChanged = this.calls.some((one) =>
      isChange(one) && one.wroteAt < Infinity && isIn(one, [call.name])
    );
    const changed = isChanged ? [call] : writers;
    if (isOverwrite(by) && changed.some((one) => one !== by && by.endedAt > one.beganAt)) return true;
    if (!this.hasCounters) return false;
    // A counter has only one value, and its changes apply to whatever the replica holds when the put arrives.
    return isChange(by) && isChange(call) && by.saw.some((name) => call.saw.includes(name))
      ? by.wroteAt > call.wroteAt
      : by.endedAt > call.beganAt;
  }

  /** Whether an acknowledged increment must be in the sum: nothing may have reset the counter since it began. */
  #mustCount(call: ExpiryCall): boolean {
    if (call.kind !== "INCR" || !isAcknowledged(call)) return false;
    if (this.calls.some((by) => isOverwrite(by) && by.wroteAt < Infinity && by.readAt > call.wroteAt)) {
      return false;
    }
    return this.#lapsedAt < call.beganAt || this.#keepsKey(call);
  }

  /** The latest expiry time that the value of a SET may have. An acknowledged change ends the times before it. */
  #latestExpiryMs(set: ExpiryCall): number {
    const changes = this.calls.filter((one) =>
      isChange(one) && one.wroteAt < Infinity && isIn(one, [set.name])
    );
    const isEnded = (call: ExpiryCall) =>
      changes.some((by) => isAcknowledged(by) && by.beganAt > call.endedAt);
    return Math.max(...[set, ...changes].filter((one) => !isEnded(one)).map((one) => one.expiresMs));
  }

  /** Whether a DEL may stand as a sibling beside the write `name`: neither has ended before the other began. */
  #isBesideDelete(name: string): boolean {
    const write = this.calls.find((call) => call.name === name)!;
    return this.calls.some(({ kind, beganAt, wroteAt, endedAt }) =>
      kind === "DEL" && wroteAt < Infinity && beganAt < write.endedAt && write.beganAt < endedAt
    );
  }
}

/** Whether the value that a call has written, or whose expiry time it has changed, is among `names`. */
function isIn(call: ExpiryCall, names: readonly string[]): boolean {
  return isChange(call) ? call.saw.some((name) => names.includes(name)) : names.includes(call.name);
}
