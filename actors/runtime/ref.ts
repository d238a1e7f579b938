/** Refs deliver messages to actors, on this node or on another. */

import type { PendingAsk } from "./asks.ts";
import type { Cell, Host } from "./cell.ts";
import type { Instance } from "./instance.ts";
import {
  type Address,
  AskError,
  type AskErrorCode,
  type AskKind,
  type AskOptions,
  type Body,
  type Kind,
  type Protocol,
  type Ref,
  type Reply,
  type TellResult,
} from "./messages.ts";

/** Sends messages to one actor. The sender is another actor, or code that is not an actor. */
export class ActorRef<P extends Protocol> implements Ref<P> {
  readonly address: Address;
  readonly #host: Host;
  readonly #sender: Instance | undefined;
  readonly #from: Address | undefined;
  readonly #remote: boolean;
  #cell: Cell | undefined;

  /** Creates a ref to `to`: an address, or the name of a local actor. Omit `sender` if the caller is not an actor. */
  constructor(host: Host, to: string | Address, sender?: Instance) {
    this.address = typeof to === "string" ? { node: host.node, actor: to } : to;
    this.#host = host;
    this.#sender = sender;
    this.#from = sender?.cell.address;
    this.#remote = this.address.node !== host.node;
  }

  /** See {@link Ref.tell}. Returns `overloaded` if the target node is not connected or its send buffer is full. */
  tell<K extends Kind<P>>(kind: K, body: Body<P, K>): TellResult {
    if (this.#sender?.alive === false && this.#isFromEndedActor()) {
      this.#host.deadLetters.add(this.address, kind, "stale");
      return "dead";
    }
    if (this.#remote) return this.#sendAway(kind, body) ? "sent" : "overloaded";
    return this.#deliver(kind, body, null);
  }

  ask<K extends AskKind<P>>(kind: K, body: Body<P, K>, options: AskOptions): Promise<Reply<P, K>> {
    if (this.#isFromEndedActor() || options.signal?.aborted) return this.#refuse("aborted", kind);
    const ask = this.#host.asks.open(this.address, kind, options, this.#sender);
    if (ask === undefined) return this.#refuse("overloaded", kind);
    if (this.#remote) {
      try {
        if (!this.#sendAway(kind, body, ask)) ask.fail("unreachable");
      } catch (error) {
        this.#host.asks.remove(ask); // sending threw, so no reply will come
        throw error;
      }
    } else {
      const result = this.#deliver(kind, body, ask);
      if (result !== "sent") ask.fail(result);
    }
    return ask.promise;
  }

  /**
   * Whether a message must be dropped because the sending actor has ended. An ended actor may still send to other
   * actors until its `onStop` tasks are done. It may never send to itself, because its restarted instance could get the
   * message.
   */
  #isFromEndedActor(): boolean {
    const sender = this.#sender;
    if (sender === undefined || sender.alive) return false;
    const toSelf = !this.#remote && this.address.actor === sender.cell.name;
    return toSelf || sender.gone;
  }

  #deliver(kind: string, body: unknown, asker: PendingAsk | null): TellResult {
    const cell = this.#cell ??= this.#host.find(this.address.actor);
    if (cell !== undefined) return cell.accept({ kind, body, from: this.#from, asker });
    this.#host.deadLetters.add(this.address, kind, "no-actor");
    return "dead";
  }

  #sendAway(kind: string, body: unknown, ask?: PendingAsk): boolean {
    const from = this.#from ?? { node: this.#host.node, actor: "" };
    const envelope = { to: this.address, from, kind, body };
    return this.#host.send(ask ? { ...envelope, ask: ask.id, deadline: ask.deadline } : envelope);
  }

  #refuse(code: AskErrorCode, kind: string): Promise<never> {
    return Promise.reject(new AskError(code, this.address, kind));
  }
}
