/**
 * An actor system: all actors of one node, and the delivery of messages between them and to other nodes.
 *
 * Threads that share memory and lock it are hard to reason about. An actor (C. Hewitt, P. Bishop, R. Steiger, "A
 * Universal Modular Actor Formalism for Artificial Intelligence", IJCAI 1973) shares nothing. It handles one
 * message at a time, and answers by sending messages. A node runs on one thread, so it does not use actors for
 * parallelism. It uses them for three other reasons: a part of the node can fail and be replaced, the messages
 * to a part can be replayed, and a message to another machine is sent like a message to an actor of the same node.
 */

import { Asks, RemoteAsker } from "./asks.ts";
import type { AnyActorSpec } from "./actor.ts";
import { type ActorStats, Cell, type Host } from "./cell.ts";
import type { Environment } from "../../storage/env/environment.ts";
import {
  type Address,
  AskError,
  type AskErrorCode,
  type Body,
  type Directory,
  type Envelope,
  type Kind,
  type Name,
  type RefMaker,
  type Reply,
  type TellResult,
  type Transport,
} from "./messages.ts";
import { DeadLetters } from "./dead_letters.ts";
import { ActorRef } from "./ref.ts";
import { Scheduler } from "./scheduler.ts";
import { Tracer } from "./tracing.ts";
import { type Child, errorMessage, Supervisor, type SupervisorSpec } from "./supervisor.ts";

/** The options of an {@link ActorSystem}. */
export interface SystemOptions {
  /** The id of this node: 32 hex digits, as in {@link Address.node}. */
  readonly node: string;
  /** The environment that every actor gets. */
  readonly environment: Environment;
  /** Sends messages to other nodes. Without a transport, these messages are lost. */
  readonly transport?: Transport;
  /** The tracer that every actor gets. By default, the system creates a tracer that keeps spans only in memory. */
  readonly tracer?: Tracer;
}

/** Statistics of an actor system since its start. */
export interface SystemStats {
  /** The statistics of each actor, in the order in which the actors start. */
  readonly perActor: readonly ActorStats[];
  /** How many messages no actor handled. */
  readonly deadLetters: number;
  /** How many messages of this node still wait for a reply. */
  readonly asksPending: number;
}

/**
 * The actors of one node, whose names and protocols `D` lists.
 *
 * @example An actor that crashes and comes back
 * ```ts
 * import type { ActorSpec } from "./actor.ts";
 * import { AskError } from "./messages.ts";
 * import { realEnvironment } from "../../net/sockets/real_environment.ts";
 * import { assert, assertEquals } from "@std/assert";
 *
 * type DividerProtocol = { divide: [{ by: number }, number] };
 * // The directory maps each name to a protocol, so that a wrong name or message does not compile.
 * type Actors = { divider: DividerProtocol };
 *
 * const divider: ActorSpec<DividerProtocol, Actors> = {
 *   name: "divider",
 *   start: () => ({
 *     divide({ by }) {
 *       if (by === 0) throw new Error("division by zero");
 *       return 10 / by;
 *     },
 *   }),
 * };
 *
 * const node = "00000000000000000000000000000001";
 * const environment = realEnvironment({ node, logLevel: "silent" });
 * const system = new ActorSystem<Actors>({ node, environment });
 * await system.start({
 *   name: "root",
 *   strategy: "one-for-one",
 *   intensity: { restarts: 3, withinMs: 5000 },
 *   children: [divider],
 * });
 * const ref = system.ref("divider");
 * const error = await ref.ask("divide", { by: 0 }, { timeoutMs: 1000 }).catch((error) => error);
 * assert(error instanceof AskError && error.code === "crashed");
 * assertEquals(await ref.ask("divide", { by: 2 }, { timeoutMs: 1000 }), 5);
 * await system.stop();
 * assertEquals(await system.terminated, { reason: "stopped" });
 * ```
 */
export class ActorSystem<D extends Directory = Directory> {
  /**
   * Resolves when the system has ended. The reason is a text for people: `stopped`, or why the system could not
   * start, or why the root supervisor gave up.
   */
  readonly terminated: Promise<{ reason: string }>;
  readonly #host: Host;
  readonly #cells = new Map<string, Cell>();
  readonly #ended = Promise.withResolvers<{ reason: string }>();
  #root: Supervisor | undefined;
  #transport: Transport | undefined;
  #ending = false;

  /** Create a system without actors. {@link ActorSystem.start} starts them. */
  constructor({ node, environment, transport, tracer }: SystemOptions) {
    const { clock, random, disk, network, log } = environment;
    const scheduler = new Scheduler(clock);
    this.terminated = this.#ended.promise;
    this.#transport = transport;
    this.#host = {
      node,
      environment: { clock: scheduler.clock, random, disk, network, fetch: environment.fetch, log },
      tracer: tracer ?? new Tracer({ node, process: node, clock }),
      asks: new Asks(clock, random),
      deadLetters: new DeadLetters(log),
      scheduler,
      find: (actor) => this.#cells.get(actor),
      send: (envelope) => this.#send(envelope),
    };
  }

  /** The actors' clock, for use by state that they share. It caches the real clock's value across several messages. */
  get clock(): Environment["clock"] {
    return this.#host.environment.clock;
  }

  /**
   * Start the supervisor tree. Each actor starts when the actor before it is ready. If an actor cannot start, the
   * actors before it are stopped, and this method rejects with the error. It also rejects if two actors have the
   * same name, or if the system was already started.
   */
  async start(root: SupervisorSpec<D>): Promise<void> {
    if (this.#root !== undefined || this.#ending) throw new Error("this actor system was already started");
    this.#root = this.#supervisor(root as SupervisorSpec);
    this.#host.deadLetters.isSilent = true;
    try {
      await this.#root.start((error) => void this.#terminate(errorMessage(error)));
      this.#host.deadLetters.isSilent = false;
    } catch (error) {
      await this.#terminate(`could not start: ${errorMessage(error)}`);
      throw error;
    }
  }

  /**
   * Stop all actors in reverse order. Senders that still wait for a reply get an error. This method waits for
   * `onStop` tasks, but not for handlers that still run. Stopping again does nothing.
   */
  async stop(): Promise<void> {
    await this.#terminate("stopped");
  }

  /** Return a ref to an actor. A string names an actor of this node. Messages sent through the ref have no sender. */
  readonly ref: RefMaker<D> = ((to: string | Address) => new ActorRef(this.#host, to)) as RefMaker<D>;

  /**
   * Send a message to an actor of this node, and wait until it is handled. Unlike `ask`, a call has no timeout, and is
   * handled even if its sender has crashed since. Call only an actor that never waits, or two actors may deadlock.
   */
  call<N extends Name<D>, K extends Kind<D[N]>>(
    actor: N,
    kind: K,
    body: Body<D[N], K>,
  ): Promise<Reply<D[N], K>> {
    return new Promise((answer, reject) => {
      const to = { node: this.#host.node, actor };
      const fail = (code: AskErrorCode) => reject(new AskError(code, to, kind));
      const result = this.#accept(to, {
        kind,
        body,
        from: undefined,
        asker: { waiting: () => true, answer, fail },
      });
      if (result !== "sent") fail(result);
    });
  }

  /** The transport to other nodes; undefined if there is none yet. */
  get transport(): Transport | undefined {
    return this.#transport;
  }

  /** Set or replace the transport to other nodes. */
  setTransport(transport: Transport): void {
    this.#transport = transport;
  }

  /**
   * Accept an envelope from another node: a message for an actor of this node, or the reply to a message that this node
   * has sent. If a message cannot be delivered and its sender waits for a reply, the sender gets an error. Returns
   * `dead` if a reply comes from the wrong actor, or if nobody waits for it any more. The caller must have validated
   * the body, because a handler that throws crashes its actor.
   */
  deliver(envelope: Envelope): TellResult {
    const { to, from, kind, body, ask } = envelope;
    if (ask === undefined && from.actor !== "") return this.#accept(to, envelope); // no reply is expected
    if (kind === "" && ask !== undefined) return this.#host.asks.settle(envelope) ? "sent" : "dead";
    const asker = ask === undefined
      ? null
      : new RemoteAsker(envelope, this.#host.environment.clock, this.#host.send);
    const sender = from.actor === "" ? undefined : from;
    const result = this.#accept(to, { kind, body, from: sender, asker });
    if (result !== "sent") asker?.fail(result);
    return result;
  }

  /** The current statistics of this actor system. */
  stats(): SystemStats {
    return {
      perActor: [...this.#cells.values()].map((cell) => cell.stats()),
      deadLetters: this.#host.deadLetters.count,
      asksPending: this.#host.asks.size,
    };
  }

  /** Crash an actor as if its handler had thrown `error`. Ignored if it is not running. Throws if it does not exist. */
  crash(actorName: Name<D>, error: Error = new Error("a test made this actor crash")): void {
    const cell = this.#cells.get(actorName);
    if (cell === undefined) throw new Error(`there is no actor ${actorName}`);
    cell.crash(error);
  }

  #accept(to: Address, message: Parameters<Cell["accept"]>[0]): TellResult {
    const cell = to.node === this.#host.node ? this.#cells.get(to.actor) : undefined;
    if (cell !== undefined) return cell.accept(message);
    this.#host.deadLetters.add(to, message.kind, "no-actor");
    return "dead";
  }

  #send(envelope: Envelope): boolean {
    return this.#transport?.send(envelope) ?? false;
  }

  #supervisor(spec: SupervisorSpec): Supervisor {
    const children = spec.children.map((child): Child =>
      "children" in child ? this.#supervisor(child) : this.#cell(child)
    );
    return new Supervisor(spec, children, this.#host.environment);
  }

  #cell(spec: AnyActorSpec): Cell {
    if (spec.name === "") throw new Error("an actor needs a name");
    if (this.#cells.has(spec.name)) throw new Error(`two actors are named ${spec.name}`);
    const cell = new Cell(this.#host, spec);
    this.#cells.set(spec.name, cell);
    return cell;
  }

  async #terminate(reason: string): Promise<void> {
    if (!this.#ending) {
      this.#ending = true;
      await this.#root?.stop(true);
      this.#host.asks.abort();
      this.#host.scheduler.close();
      this.#ended.resolve({ reason });
    }
    await this.terminated;
  }
}
