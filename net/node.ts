/** Starts a node: its port, its data directory, its identity, and its supervision tree (`actors/node/tree.ts`). */

import { Access } from "../actors/access/access.ts";
import { clearSnapshot } from "../actors/node/backup.ts";
import { openJournal, ringOf } from "../actors/node/data_directory.ts";
import type { NodeJournal } from "../actors/node/node_journal.ts";
import { Reserve, reserveDisk } from "../actors/node/reserve.ts";
import { nodeTree } from "../actors/node/tree.ts";
import { roundFacts, savedRounds } from "../actors/node/trust.ts";
import { Budget } from "../actors/repair/budget.ts";
import { Collection } from "../actors/replica_store/collection.ts";
import { CountedLog } from "../actors/runtime/counted_log.ts";
import type { Endpoint, Environment, Network } from "../actors/runtime/environment.ts";
import { ActorSystem } from "../actors/runtime/mod.ts";
import { absolutePath, realEnvironment } from "../actors/runtime/real/mod.ts";
import * as passwords from "../actors/runtime/real/passwords.ts";
import { Tracer } from "../actors/runtime/tracing.ts";
import { EngineError } from "../storage/engine.ts";
import type { EngineName } from "../storage/engines.ts";
import { refuseSecondProcess } from "./address_memory.ts";
import { openHttpOf } from "./http/http_options.ts";
import { HttpPort } from "./http/http_port.ts";
import { TraceExport } from "./http/trace_export.ts";
import { listen } from "./native/listener.ts";
import { allCores, type NodeCores } from "./node_cores.ts";
import { drain, DRAIN_MS, LEFT, Life, REMOVED } from "./node_life.ts";
import { type NodeOptions, settingsOf } from "./node_options.ts";
import { type Materials, partsOf, type Prepared, VERSION } from "./node_parts.ts";
import { RequestFigures } from "./request_figures.ts";
import { formatAddress } from "./wire/address.ts";
import { renew, secured, secureNetworkOf } from "./wire/secured.ts";

export { LEFT, REMOVED, VERSION };
export type { EngineName, NodeCores, NodeOptions };

/** The name of the table of users in the journal. */
const USERS = "users";

/** A running node. */
export class Node implements AsyncDisposable {
  /** The id of the node, which it keeps after a restart. */
  readonly id: string;
  /** The endpoint on which the node listens. */
  readonly endpoint: Endpoint;
  /** The address at which clients and other nodes reach this node, `host:port`. */
  readonly address: string;
  /** Resolves when the node has ended. `reason` is `stopped`, or a text that says why the node ended by itself. */
  readonly terminated: Promise<{ reason: string }>;
  readonly #system: ActorSystem;
  readonly #life: Life;
  readonly #http: HttpPort | null;
  #stopping: Promise<void> | null = null;

  /** @ignore */
  private constructor(
    { system, journal, life, traces }: Materials,
    log: CountedLog,
    endpoint: Endpoint,
    http: HttpPort | null,
  ) {
    this.#system = system;
    this.#life = life;
    this.#http = http;
    this.id = life.facts.nodeId;
    this.endpoint = endpoint;
    this.address = life.facts.address;
    this.terminated = system.terminated.then(async ({ reason }) => {
      await traces?.close();
      await journal.close().catch((error) =>
        life.environment.log.error("the journal did not close", { error })
      );
      log.close();
      return { reason: life.fenced ?? reason };
    });
  }

  /**
   * Start a node. Resolves when the node serves requests.
   *
   * @throws {Error} that says what is wrong and where: an option, the directory (locked, unreadable, written by a newer
   * release), or the port (in use)
   */
  static async start(
    options: NodeOptions = {},
    environment?: Environment,
    cores: NodeCores = {},
  ): Promise<Node> {
    const given = settingsOf(options);
    // Make the path absolute: readers of logs and of `status` do not know the working directory of this process.
    const settings = environment ? given : { ...given, path: absolutePath(given.path) };
    const world = environment ?? realEnvironment({
      node: options.advertise ?? `${settings.host}:${settings.port}`,
      ...(options.logLevel !== undefined && { logLevel: options.logLevel }),
      ...(options.logFormat !== undefined && { logFormat: options.logFormat }),
    });
    const log = new CountedLog({ ...world, isVerbose: options.logLevel === "debug" });
    const env = await secured({ ...world, log }, settings.keys);
    const socket = await listen(env.network, { host: settings.host, port: settings.port });
    let journal: NodeJournal | null = null;
    const reserve = new Reserve(env, settings.path, settings.reserveBytes);
    try {
      journal = await openJournal(settings, { ...env, disk: reserveDisk(env.disk, reserve) });
      clearSnapshot({ settings, environment: env });
      const isSimulated = environment !== undefined;
      const common = { settings, env, isSimulated, cores: allCores(cores), socket, journal, reserve };
      const prepared = { ...common, openNetwork: world.network, resp: options.resp };
      return await Node.#compose(prepared, options, log, cores.version);
    } catch (error) {
      socket.close();
      await journal?.close().catch(() => {}); // the first error is the one to report
      log.close();
      throw error;
    }
  }

  /** Start the actors of the node. */
  static async #compose(
    prepared: Prepared,
    { http: httpOptions, tracing }: NodeOptions,
    log: CountedLog,
    version: NodeCores["version"],
  ): Promise<Node> {
    const { settings, env, socket, journal, reserve, openNetwork } = prepared;
    const address = settings.advertise ?? formatAddress(socket.endpoint);
    const ring = await ringOf(settings, env, journal, address);
    await refuseSecondProcess(env, journal, { path: settings.path, ring, address });
    const life = new Life(settings, env, journal, address, ring, version);
    const { nodeId: node, bootId } = life.facts;
    const collection = new Collection({
      node,
      ...savedRounds(journal, ring),
      members: () => life.ring.members.map(({ id }) => id),
      save: (said) => journal.setAll(roundFacts(life.ring.clusterId, said)),
    });
    const budget = new Budget(env.clock);
    const tracer = new Tracer({ node: address, process: bootId, clock: env.clock });
    const traces = tracing === undefined ? null : exportOf(tracing, env, openNetwork, tracer);
    const system = new ActorSystem({ node, environment: env, tracer });
    const access = accessOf(env, journal, life);
    const openHttp = openHttpOf(httpOptions);
    const http = httpOptions === undefined ? null : await HttpPort.open(httpOptions, env.log);
    void system.terminated.then(() => http?.close());
    if (openHttp !== null) {
      env.log.warn("other machines can read this node's metrics without encryption", { open: openHttp });
    }
    const figures = new RequestFigures();
    const shared = { life, system, budget, figures, collection, access, traces, http, openHttp };
    const materials = { ...prepared, ...shared };
    await system.start(nodeTree(partsOf(materials)));
    reserve.keep();
    void system.terminated.then(() => reserve.stop());
    void system.terminated.then(() => budget.close());
    env.log.info("serving", { address, node, epoch: life.ring.epoch });
    return new Node(materials, log, socket.endpoint, http);
  }

  /**
   * Use other secrets, or another certificate for HTTP, while the node serves. Processes that know none of the new
   * secrets are disconnected.
   *
   * @throws {Error} if the secrets cannot be used; then the node keeps the old ones
   */
  async renew({ secrets = [], http }: Pick<NodeOptions, "secrets" | "http">): Promise<void> {
    if (secrets.length > 0) await renew(this.#life.environment, { secrets });
    if (http !== undefined) this.#http?.renew(http);
  }

  /** Make an actor crash, as a bug would. For tests. */
  crash(actor: string): void {
    this.#system.crash(actor);
  }

  /**
   * Stop the node. First waits until the requests under way are answered, for at most `drainMs`. When the promise
   * resolves, everything that was acknowledged is on disk, and the data directory is unlocked.
   */
  stop(drainMs = DRAIN_MS): Promise<void> {
    this.#stopping ??= this.#stop(drainMs);
    return this.#stopping;
  }

  async #stop(drainMs: number): Promise<void> {
    await drain(this.#life, this.#system, drainMs);
    await this.#system.stop();
    await this.terminated;
  }

  /** See {@link Node.stop}. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }
}

function exportOf(
  { endpoint, sample = 1 }: NonNullable<NodeOptions["tracing"]>,
  { clock, log }: Environment,
  network: Network,
  tracer: Tracer,
): TraceExport {
  if (!(sample >= 0 && sample <= 1)) throw new RangeError(`tracing.sample: ${sample} is not between 0 and 1`);
  tracer.sample = sample;
  return new TraceExport({ endpoint, tracer, network, clock, log });
}

/** Read the table of users from the journal, and let these users log in. */
function accessOf(env: Environment, journal: NodeJournal, life: Life): Access {
  const network = secureNetworkOf(env);
  const access = new Access({
    node: life.facts.nodeId,
    members: () => life.ring.members.map(({ id }) => id),
    saved: journal.get(USERS),
    async save(users) {
      try {
        await journal.set(USERS, users);
        return true;
      } catch (error) {
        if (!(error instanceof EngineError)) throw error;
        env.log.error("the users cannot be saved", { why: error.message });
        return false;
      }
    },
    passwords,
    authority: () => network?.authority ?? null,
  });
  if (network !== undefined) network.logIn = ({ name, password }) => access.logIn(name, password);
  return access;
}
