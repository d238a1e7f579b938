/**
 * The types of the messages that actors send to each other.
 *
 * A protocol is a table: for each kind of message it has the type of the body and the type of the reply. TypeScript
 * derives the types of the handlers from this table, so a missing or mistyped handler does not compile. `tell` sends a
 * message without waiting for a reply, and `ask` waits. A message whose reply has the type `void` can only be sent with
 * `tell`.
 *
 * A directory is a second table, which gives the protocol of each actor. With a directory, a wrong name does not
 * compile. Without one, every name is allowed, and the sender states the protocol: `ref<SomeProtocol>("name")`.
 */

/** Maps each kind of message to `[body, reply]`. Declare a protocol as a `type`, not as an `interface`. */
export type Protocol = { readonly [kind: string]: readonly [body: unknown, reply: unknown] };

/** Maps the name of each actor to its protocol. Declare a directory as a `type`, not as an `interface`. */
export type Directory = { readonly [name: string]: Protocol };

/** The names of the actors in a directory. */
export type Name<D extends Directory> = keyof D & string;

/** The names of the actors that accept all messages of the protocol `P`. */
export type Accepting<D extends Directory, P extends Protocol> = string extends keyof D ? string
  : { [N in Name<D>]: D[N] extends P ? N : never }[Name<D>];

/** The names that an actor may have if it handles exactly the messages of the protocol `P`. */
export type Serving<D extends Directory, P extends Protocol> = string extends keyof D ? string
  : { [N in Name<D>]: [D[N], P] extends [P, D[N]] ? N : never }[Name<D>];

/** The message kinds of a protocol. */
export type Kind<P extends Protocol> = keyof P & string;

/** The message kinds that have a reply. Only these kinds can be sent with `ask`. */
export type AskKind<P extends Protocol> = {
  [K in Kind<P>]: [P[K][1]] extends [void] ? never : K;
}[Kind<P>];

/** The body of a message kind. */
export type Body<P extends Protocol, K extends Kind<P>> = P[K][0];

/** The reply to a message kind. */
export type Reply<P extends Protocol, K extends Kind<P>> = P[K][1];

/** Identifies an actor. A ref to an address works in the same way for local and remote actors. */
export interface Address<N extends string = string> {
  /** The node's id: 32 hex digits. */
  readonly node: string;
  /** The actor's name, unique on its node. */
  readonly actor: N;
}

/**
 * The handlers of an actor, one for each kind of message. While an async handler runs, the actor handles no other
 * message, unless the actor is `reentrant`. To avoid blocking other clients, a handler of client requests returns at
 * once, and the actor sends the answer later as a separate message. `from` is the sending actor, if there is one.
 */
export type Handlers<P extends Protocol> = {
  readonly [K in Kind<P>]: (
    body: Body<P, K>,
    from: Address | undefined,
  ) => Reply<P, K> | Promise<Reply<P, K>>;
};

/**
 * The result of {@link Ref.tell}. `overloaded`: the mailbox is full, or the transport to the other node did
 * not accept the message. `dead`: the actor does not exist or has stopped for good, or the sender has ended.
 */
export type TellResult = "sent" | "overloaded" | "dead";

/**
 * Why {@link Ref.ask} got no reply.
 *
 * @internal
 */
export type AskErrorCode =
  | "timeout"
  /** The target actor does not exist, has stopped for good, or has no handler for the request. */
  | "dead"
  | "overloaded"
  /** The node that should handle the request cannot be reached. */
  | "unreachable"
  | "aborted"
  /**
   * The actor crashed while the request was queued or being handled (the node's log has the reason), or its own request
   * to another actor has failed.
   */
  | "crashed";

/** {@link Ref.ask} rejects with this error. If the code is `dead` or `overloaded`, no actor has handled the message. */
export class AskError extends Error {
  /** Always `AskError`. */
  override readonly name = "AskError";
  /** True if it is certain that no actor handled the message. */
  readonly definite: boolean;
  /** Create the error. `to` is the actor that was asked, and `kind` the kind of the message. */
  constructor(readonly code: AskErrorCode, readonly to: Address, readonly kind: string) {
    super(`ask ${to.actor}@${to.node}.${kind}: ${code}`);
    this.definite = code === "dead" || code === "overloaded";
  }

  /** Whether the ask failed only because the actor was slow or overloaded. */
  get isBusy(): boolean {
    return this.code === "timeout" || this.code === "overloaded";
  }
}

/** How long an ask may take, and how to cancel it. */
export interface AskOptions {
  /** Milliseconds until the ask rejects with `timeout`. A remote actor is told how much of this time is left. */
  readonly timeoutMs: number;
  /** Cancels the ask, which then rejects with `aborted`. */
  readonly signal?: AbortSignal;
}

/** Sends messages to one actor, on any node. A ref holds only an address, so it stays valid when the actor restarts. */
export interface Ref<P extends Protocol> {
  /** The address of the actor. */
  readonly address: Address;
  /**
   * Send a message without waiting for a reply. If the actor is on another node, the message is delivered at most
   * once, and `sent` means only that the connection has accepted it.
   */
  tell<K extends Kind<P>>(kind: K, body: Body<P, K>): TellResult;
  /** Send a message and wait for the reply. Rejects with an {@link AskError}. */
  ask<K extends AskKind<P>>(kind: K, body: Body<P, K>, options: AskOptions): Promise<Reply<P, K>>;
}

/**
 * A function that returns a ref to `to`: an address, or the name of an actor of this node. The directory gives the
 * protocol of the ref. Without a directory, the caller gives it as a type argument.
 */
export type RefMaker<D extends Directory> = string extends keyof D
  ? <P extends Protocol>(to: string | Address) => Ref<P>
  : <N extends Name<D>>(to: N | Address<N>) => Ref<D[N]>;

/** A message between two nodes. */
export interface Envelope {
  /** The actor that gets the message. */
  readonly to: Address;
  /** The sender. `actor` is empty if no actor sent the message. */
  readonly from: Address;
  /** The kind of message; `""` for the reply to an ask. */
  readonly kind: string;
  /** The body of the message, or the reply. */
  readonly body: unknown;
  /** Identifies a message that expects a reply. The sending node chooses this number, and the reply repeats it. */
  readonly ask?: number;
  /** The error code, if this envelope tells a waiting sender that its message will get no reply. */
  readonly failure?: AskErrorCode;
  /** When the sender stops waiting for a reply, on the local monotonic clock. Absent if it expects no reply. */
  readonly deadline?: number;
}

/** Sends envelopes to other nodes. `net/native/peers.ts` implements it. */
export interface Transport {
  /** Hand an envelope to the connection. Returns false if the envelope was certainly not sent. */
  send(envelope: Envelope): boolean;
}
