/** Sends requests to routes without a server, and imitates the coordinator. */

import type { User } from "../../../actors/admin_rules/users.ts";
import {
  definiteFailure,
  type GetOutcome,
  type PutOutcome,
} from "../../../actors/messages/coordinator_protocol.ts";
import { decodeUtf8, encodeUtf8, toHex } from "../../../storage/util/bytes.ts";
import { fake } from "../../../actors/runtime/testing/fake.ts";
import type { AtomicChange } from "../../../actors/dynamo/atomic/change.ts";
import type { AtomicOutcome } from "../../../actors/dynamo/atomic/leader.ts";
import { checkAccess } from "../../../actors/kv/call_checks.ts";
import type { Kv } from "../../../actors/kv/kv.ts";
import type { KvOutcome, KvRequest, KvWrite } from "../../../actors/kv/kv_request.ts";
import type { LoginRules } from "../login_rules.ts";
import { answerTo } from "../http_actor.ts";
import { type HttpAnswer, type HttpRequest, refusal } from "../http_message.ts";
import { type Route, Routes } from "../route.ts";
import { MemoryBudget, MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import type { ClientScheduler } from "../../../actors/runtime/actor.ts";

/** A value, and the number of the write that made it. */
interface Kept {
  readonly at: number;
  readonly value: Uint8Array;
  readonly contentType?: string;
}

/**
 * Imitates a cluster with a single copy of each key. A context is the number of the writes that a client has seen. A
 * write keeps the values that its context does not cover.
 */
export class FakeStore implements Pick<Kv, "ask"> {
  /** The options of the last write. */
  last: Partial<KvWrite> = {};
  /** Called before each write, for example to write something at the same moment. */
  onPut: () => void = () => {};
  readonly #keys = new Map<string, { writes: number; values: Kept[] }>();

  ask<R extends KvRequest>(user: User | null, request: R): Promise<KvOutcome<R["kind"]>>;
  ask(user: User | null, request: KvRequest): Promise<KvOutcome> {
    switch (request.kind) {
      case "get":
      case "linearizable-get":
        return this.getAsync(user, request.key);
      case "put":
      case "set": {
        const { key, value, ...options } = request;
        return this.putAsync(user, key, value, options);
      }
      case "change":
        return this.change(user, request.key, request.change);
      default:
        throw new Error(`the fake store cannot make the call ${request.kind}`);
    }
  }

  getAsync(user: User | null, key: Uint8Array): Promise<GetOutcome> {
    const refused = checkAccess(user, "read", key);
    if (refused !== null) return Promise.resolve(refused);
    const { writes, values } = this.#keys.get(toHex(key)) ?? { writes: 0, values: [] };
    const shown = values.map(({ at, ...more }) => ({ ...more, crc32c: 0, writtenMs: at * 1000 }));
    const context = writes === 0 ? new Uint8Array(0) : Uint8Array.of(writes);
    return Promise.resolve({ ok: true, values: shown, context });
  }

  putAsync(
    user: User | null,
    key: Uint8Array,
    value: Uint8Array | null,
    options: Partial<KvWrite> = {},
  ): Promise<PutOutcome> {
    const refused = checkAccess(user, "write", key);
    if (refused !== null) return Promise.resolve(refused);
    this.#beforeWrite();
    this.last = options;
    const { writes, values } = this.#keys.get(toHex(key)) ?? { writes: 0, values: [] };
    const seen = options.kind === "set" ? writes : options.context?.[0] ?? 0;
    if (seen > writes) return Promise.resolve(definiteFailure("bad-context", "the context is damaged"));
    const at = writes + 1;
    const kept = values.filter((sibling) => sibling.at > seen);
    const { contentType } = options;
    const added = value === null ? [] : [{ at, value, ...(contentType !== undefined && { contentType }) }];
    this.#keys.set(toHex(key), { writes: at, values: [...kept, ...added] });
    return Promise.resolve({ ok: true, context: Uint8Array.of(at) });
  }

  /** Makes a compare-and-set. Other changes are not imitated. */
  async change(
    user: User | null,
    key: Uint8Array,
    change: AtomicChange,
  ): Promise<AtomicOutcome> {
    if (change.kind !== "compareAndSet") {
      throw new Error(`the fake store cannot make the change ${change.kind}`);
    }
    this.#beforeWrite();
    const { writes = 0, values = [] } = this.#keys.get(toHex(key)) ?? {};
    const isWritten = change.context.length === 0 ? values.length === 0 : change.context[0] === writes;
    const outcome =
      await (isWritten ? this.putAsync(user, key, change.value, { kind: "set" }) : this.getAsync(user, key));
    return outcome.ok ? { values: [], ...outcome, isWritten, answer: null, nowMs: 0 } : outcome;
  }

  #beforeWrite(): void {
    const { onPut } = this;
    this.onPut = () => {};
    onPut();
  }
}

/** The parts of a request that a test can choose. */
export interface Asked extends Partial<Omit<HttpRequest, "body">> {
  readonly body?: string | Uint8Array;
}

/** Make a request of a program on the same machine. */
export function requestWith({ body = "", ...more }: Asked): HttpRequest {
  const bytes = typeof body === "string" ? encodeUtf8(body) : body;
  return {
    method: "GET",
    target: "/",
    remote: "127.0.0.1",
    isLocal: true,
    isEncrypted: false,
    hold: reservationOf(2 ** 30),
    ...more,
    headers: { host: "localhost:8080", ...more.headers },
    body: (name, maxBytes) =>
      bytes.length <= maxBytes
        ? Promise.resolve(bytes)
        : Promise.reject(refusal("too-large", `the ${name} is too large`)),
  };
}

/** An answer whose body is text. */
export interface TextAnswer extends Omit<HttpAnswer, "body"> {
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
}

export function textOf(body: string | Uint8Array): string {
  return typeof body === "string" ? body : decodeUtf8(body);
}

/** Gives every permit at once. */
export const IDLE_SCHEDULER: ClientScheduler = {
  inSlice: (_, task) => task(),
  askForPermit(_, onGranted) {
    onGranted();
    return { end() {} };
  },
};

/** Returns a function that sends requests to these routes. */
export function sender(
  all: readonly Route[],
  loginRules: Partial<LoginRules> = {},
  scheduler: ClientScheduler = IDLE_SCHEDULER,
): (method: string, target: string, more?: Asked) => Promise<TextAnswer> {
  const routes = new Routes(all);
  const rules: LoginRules = {
    hasSecret: false,
    names: [],
    publicOrigin: null,
    access: { logIn: () => null, isCurrent: () => true },
    log: fake().environment.log,
    ...loginRules,
  };
  return async (method, target, more = {}) => {
    const answer = await answerTo(requestWith({ ...more, method, target }), routes, rules, scheduler);
    const { body = "", headers = {} } = answer;
    return { ...answer, headers, text: textOf(body) };
  };
}

/** Encode bytes for a path or a query: the opposite of `percentDecode`. */
export function percentEncode(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) {
    const character = String.fromCharCode(byte);
    text += /[\w.~-]/.test(character) ? character : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return text;
}

/** Returns the hold of a request that is alone in a budget of this size. Its waits need no real timer. */
export function reservationOf(maxBytes: number): MemoryReservation {
  const after = (delayMs: number, run: () => void) => {
    if (delayMs === 0) queueMicrotask(run);
    return { cancel() {} };
  };
  return new MemoryReservation(new MemoryBudget({ after }, maxBytes).open({ port: {}, disconnect() {} }));
}
