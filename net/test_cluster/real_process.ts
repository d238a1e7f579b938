/**
 * Emulates crashes and network partitions for a node that runs on the real clock, inside the test's own process.
 *
 * Such a node has no process of its own that a signal could end. But other programs observe a node only through its
 * sockets, so it is enough to control those. A kill closes all of them at once, as the kernel would, and then lets the
 * node shut down unobserved to release its files.
 *
 * A partition holds back the data of the connections between nodes, and delivers it late if they are still open when
 * the partition ends, as TCP does. Only the node that opened a connection knows that the other side is a peer and not a
 * client, so that node holds back the data in both directions.
 */

import {
  type Clock,
  type Connection,
  type Endpoint,
  type Environment,
  type Listener,
  type Network,
  NetworkError,
  type Timer,
} from "../../storage/env/environment.ts";
import { HttpPort } from "../http/http_port.ts";
import { Node, type NodeInternals, type NodeOptions } from "../server/node.ts";
import { secureNetworkOf } from "../wire/secured.ts";

interface Closable {
  close(): void;
}

/** Stands in for the process of a node, from one start until the node has stopped or was killed. */
export class RealProcess {
  /** Resolves when the node serves requests, and rejects if it cannot start. */
  readonly started: Promise<Node>;
  /** Resolves when the node has exited and has left no open file, socket or timer. Never rejects. */
  readonly exited: Promise<void>;
  readonly #sockets = new Set<Closable>();
  readonly #dials = new Set<Promise<unknown>>();
  readonly #timers = new Set<Timer>();
  #hasStarted = false;
  #hasExited = false;
  #isDead = false;
  #nextChange = Promise.withResolvers<void>();

  /**
   * Starts a node. `environment` must not be shared with another node, because its network is modified.
   *
   * @param isCutFrom tells whether a partition currently separates this node from the node with the given port
   */
  constructor(
    options: NodeOptions,
    readonly environment: Environment,
    { openHttpPort = HttpPort.open, onServices, ...internals }: NodeInternals,
    readonly isCutFrom: (port: number) => boolean,
  ) {
    this.#intercept(environment.network);
    const hooks: NodeInternals = {
      openHttpPort: async (...parameters) => this.#track(await openHttpPort(...parameters)),
      onServices: (services) => {
        // A node with a cluster secret creates a second network for TLS, which must be intercepted too. At this point
        // it is already listening, but has not accepted any connection yet.
        const secureNetwork = secureNetworkOf(services.env);
        if (secureNetwork !== undefined) this.#intercept(secureNetwork);
        for (const listener of secureNetwork?.listeners ?? []) this.#trackListener(listener);
        onServices?.(services);
      },
    };
    this.started = Node.start(
      options,
      { ...environment, clock: this.#createClock() },
      { ...internals, ...hooks },
    );
    this.exited = this.#untilExited();
  }

  /** Whether the node has started and not yet exited. A node that is shutting down gracefully counts as running. */
  get isRunning(): boolean {
    return this.#hasStarted && !this.#isDead;
  }

  /** Closes all sockets of the node at once, and then shuts it down in the background if it still runs. */
  kill(): void {
    this.#closeSockets();
    void this.started.then((node) => node.stop(0), () => {});
  }

  /** Wakes every blocked read, write and connect to check whether it may continue. Call this when a partition heals. */
  wake(): void {
    this.#nextChange.resolve();
    this.#nextChange = Promise.withResolvers();
  }

  async #untilExited(): Promise<void> {
    const node = await this.started.catch(() => null);
    this.#hasStarted = true;
    await node?.terminated;
    await node?.stop(0); // wait for a `stop` in progress, which needs the timers that are cancelled below
    this.#closeSockets();
    this.#hasExited = true;
    for (const timer of this.#timers) timer.cancel();
    await Promise.allSettled(this.#dials);
  }

  /**
   * Returns a clock whose timers are cancelled when the node exits. Leftover timers would fail Deno's test sanitizers.
   */
  #createClock(): Clock {
    const { clock } = this.environment;
    const after = (delayMs: number, task: () => void): Timer => {
      const timer = clock.after(delayMs, () => {
        this.#timers.delete(timer);
        task();
      });
      if (this.#hasExited) timer.cancel();
      else this.#timers.add(timer);
      const cancel = () => {
        this.#timers.delete(timer);
        timer.cancel();
      };
      return { cancel };
    };
    return { now: () => clock.now(), wall: () => clock.wall(), afterPoll: clock.afterPoll, after };
  }

  #closeSockets(): void {
    this.#isDead = true;
    for (const socket of this.#sockets) socket.close();
    this.wake();
  }

  #intercept(network: Network): void {
    const listen = network.listen.bind(network);
    const connect = network.connect.bind(network);
    network.listen = async (endpoint) => {
      this.#throwIfDead();
      return this.#trackListener(await listen(endpoint));
    };
    network.connect = (endpoint, timeoutMs) => {
      const dial = this.#dial(connect, endpoint, timeoutMs).finally(() => this.#dials.delete(dial));
      this.#dials.add(dial);
      return dial;
    };
  }

  async #dial(connect: Network["connect"], endpoint: Endpoint, timeoutMs: number): Promise<Connection> {
    const { host, port } = endpoint;
    let hasTimedOut = false;
    const timer = this.environment.clock.after(timeoutMs, () => {
      hasTimedOut = true;
      this.wake();
    });
    await this.#holdWhileCut(port, () => !hasTimedOut);
    timer.cancel();
    this.#throwIfDead();
    if (hasTimedOut) throw new NetworkError("timeout", `${host}:${port} did not answer in ${timeoutMs} ms`);
    const connection = this.#track(await connect(endpoint, timeoutMs));
    const read = connection.read.bind(connection);
    const write = connection.write.bind(connection);
    const isOpen = () => this.#sockets.has(connection);
    connection.read = async (into) => {
      const count = await read(into).finally(() => this.#holdWhileCut(port, isOpen));
      return isOpen() ? count : null;
    };
    connection.write = async (bytes) => {
      await this.#holdWhileCut(port, isOpen);
      return await write(bytes);
    };
    return connection;
  }

  async #holdWhileCut(port: number, isWaiting: () => boolean): Promise<void> {
    while (!this.#isDead && isWaiting() && this.isCutFrom(port)) await this.#nextChange.promise;
  }

  #trackListener(listener: Listener): Listener {
    const accept = listener.accept.bind(listener);
    listener.accept = async () => this.#track(await accept());
    return this.#track(listener);
  }

  /** Remembers a socket until it is closed. A socket that opens after the kill is closed immediately. */
  #track<T extends Closable>(socket: T): T {
    const close = socket.close.bind(socket);
    socket.close = () => {
      if (!this.#sockets.delete(socket)) return;
      close();
      this.wake();
    };
    this.#sockets.add(socket);
    if (this.#isDead) socket.close();
    return socket;
  }

  #throwIfDead(): void {
    if (this.#isDead) throw new NetworkError("closed", "the node was killed");
  }
}
