import { hintsDirectory, journalDirectory } from "../../actors/node/data_directory.ts";
import type { Endpoint } from "../../storage/env/environment.ts";
import type { DiskSnapshot, SimulatedDisk } from "../../storage/env/simulated/disk.ts";
import type { Fault } from "../../storage/env/simulated/faults.ts";
import { hostOf } from "../../storage/env/simulated/network.ts";
import type { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import type { Node, NodeOptions } from "../server/node.ts";
import { formatAddress } from "../../storage/env/address.ts";
import type { Cluster } from "./cluster.ts";
import type { OptionalPort } from "./ports.ts";
import type { RealProcess } from "./real_process.ts";

/** The data directory of a simulated node, on the disk of its machine. */
export const SIMULATED_PATH = "data";
const HINTS = hintsDirectory(SIMULATED_PATH), JOURNAL = journalDirectory(SIMULATED_PATH);
/** The port of the first simulated node. The others have the next ports. */
const FIRST_PORT = 3001;
/** Successive `address-change` faults alternately add this number to a node's port and subtract it again. */
const MOVED_PORTS = 1000;

/** A machine and its node, which faults can stop or damage. The object stays the same when the node restarts. */
export class Machine {
  readonly name: string;
  node: Node | null = null;
  /** The id of the node; null before its first start. */
  id: string | null = null;
  /** The port of the node. Outside a simulation it is 0 until the first start, which takes a free port. */
  port: number;
  /** The node's Redis and HTTP endpoints, each from the last start at which it was enabled. */
  readonly endpoints: Partial<Record<OptionalPort, Endpoint>> = {};
  /**
   * The free ports chosen where the options said port 0. The node keeps them across restarts. Unused in a simulation.
   */
  readonly freePorts: Partial<Record<OptionalPort, number>> = {};
  /**
   * The node's most recent run, which may have exited. Null before the first start, and always null in a simulation.
   */
  process: RealProcess | null = null;
  /** While the node is cut off, the machines on its side of the network partition. Unused in a simulation. */
  side: readonly Machine[] | null = null;
  moves = 0;
  /**
   * The node's zone and weight for all later starts. The `rebalance` fault changes these settings, but not the
   * machine's location in the simulated network.
   */
  placement: Pick<NodeOptions, "zone" | "weight" | "staged" | "mayBootstrap"> = {};
  /**
   * While the member's data volume is missing, the options of the empty node that runs in its place. Otherwise null.
   */
  emptyOptions: Pick<NodeOptions, "seeds" | "cluster"> | null = null;
  /** Whether the node ended because it is no longer a member. */
  isRemoved = false;
  /** Whether the node must be started again if it is down, for example after a fault has killed it. */
  isWanted = false;
  /** Whether the node was killed or stopped, and has not started since. */
  isEnded = false;
  starting: Promise<void> | null = null;
  #starts = 0;
  #isStopping = false;
  #isLost = false;
  /** A snapshot of the disk, taken when this member was first killed. `disk-rollback` resets the disk to it. */
  #backup: DiskSnapshot | null = null;
  /** A backup of the node's journal (its identity and ring), used if the journal is damaged. Null before joining. */
  #journal: DiskSnapshot | null = null;

  /** @param store the directory of the node's store, on the disk of the machine */
  constructor(readonly cluster: Cluster, readonly index: number, readonly store: string) {
    this.name = `node${index + 1}`;
    this.port = cluster.simulation === null ? 0 : FIRST_PORT + index;
  }

  /** The simulated host. Other nodes may run there, too. */
  get host(): string {
    return this.cluster.simulation!.network.host(this.name);
  }

  /** The address of the node, even while it does not run. */
  get address(): string {
    return formatAddress({
      host: this.cluster.simulation ? hostOf(this.host) : "127.0.0.1",
      port: this.port,
    });
  }

  /** All ports that the node uses, or will use again after a restart. */
  get ports(): number[] {
    const configured = Object.values(this.endpoints).map(({ port }) => port);
    return [this.port, ...configured, ...Object.values(this.freePorts)];
  }

  get disk(): SimulatedDisk {
    return this.cluster.simulation!.disk(this.name);
  }

  /** The data directory for the node's current run. */
  get path(): string {
    return this.emptyOptions === null ? SIMULATED_PATH : `empty-${this.#starts}`;
  }

  get isUp(): boolean {
    return this.cluster.simulation!.isAlive(this.name);
  }

  /** Whether the node is up, and is neither starting nor stopping. */
  get isServing(): boolean {
    return this.isUp && this.starting === null && !this.#isStopping;
  }

  get shouldRun(): boolean {
    return !this.#isLost && !this.isRemoved && (this.isWanted || this.isUp);
  }

  /** Whether the node has joined the cluster. */
  get isMember(): boolean {
    return this.#journal !== null;
  }

  /** Start the node. If the start fails, kills the new process and rejects. */
  async start(): Promise<void> {
    const starts = ++this.#starts;
    try {
      await this.cluster.start(this.index);
    } catch (error) {
      this.#endProcess(starts);
      throw error;
    }
  }

  /** Kill the process that the node's start number `starts` created. Does nothing if the node has restarted since. */
  #endProcess(starts: number): void {
    if (this.#starts === starts) this.cluster.simulation!.killNode(this.name);
  }

  /** Stop the node. Resolves to false if it was not serving, or was killed before it had stopped. */
  async stop(): Promise<boolean> {
    if (!this.isServing) return false;
    this.isWanted = true;
    this.#isStopping = true;
    const starts = this.#starts;
    await this.cluster.stop(this.index).catch(() => {});
    this.#endProcess(starts);
    const hasStopped = this.#isStopping;
    this.#isStopping = false;
    return hasStopped;
  }

  /** Kill the node's process, with a power cut if `power` is true. Ignores a node that is not meant to be running. */
  kill(power: boolean): void {
    if (!this.shouldRun) return;
    this.isWanted = true;
    if (!this.isUp && power) this.disk.crash();
    this.#end(power);
    if (this.isMember) this.#backup ??= this.disk.snapshot();
  }

  /** Reattach the member's data volume for its next start, and kill the empty node that ran in its place, if any. */
  remount(): void {
    if (this.emptyOptions === null) return;
    this.emptyOptions = null;
    this.kill(false);
  }

  lose(): void {
    this.#isLost = true;
    this.#end(true);
  }

  #end(power: boolean): void {
    if (this.isUp) void this.cluster.kill(this.index, { power });
    this.starting = null;
    this.#isStopping = false;
  }

  /** Change the node's port, which alternates between two numbers. This takes effect when the node next starts. */
  move(): void {
    this.port += this.moves++ % 2 === 0 ? MOVED_PORTS : -MOVED_PORTS;
  }

  /** Make a backup of the journal. The nemesis calls this when the node has become a member. */
  copyJournal(): void {
    this.#journal = new Map([...this.disk.snapshot()].filter(([path]) => isWithin(path, JOURNAL)));
  }

  /** Damage the disk: `wipe` deletes the store, `disk-rollback` reverts it, `bit-rot` and `bad-sector` hit files. */
  harm({ kind, amount }: Fault, random: SimulatedRandom): void {
    if (kind === "wipe") this.#replace(this.store, new Map());
    if (kind === "disk-rollback" && this.#backup !== null) this.disk.restore(this.#backup);
    if (kind === "bad-sector") this.#breakSector(random);
    if (kind !== "bit-rot") return;
    const isOfStore = (path: string) => path.startsWith(`${this.store}/`);
    const files = [...this.disk.snapshot()].filter(([path, bytes]) => bytes && isOfStore(path));
    for (let flips = Math.round(amount); flips > 0 && files.length > 0; flips--) {
      const [path, bytes] = random.pick(files);
      if (bytes!.length > 0) this.disk.flipBit(path, random.integer(bytes!.length), random.integer(8));
    }
  }

  /**
   * Makes one sector of the store, the hints or the journal unreadable, unless one already is. These files have only a
   * few pages, so several bad sectors would look like a failing volume, and the node would correctly wait for the
   * volume to recover instead of repairing the data.
   */
  #breakSector(random: SimulatedRandom): void {
    const isInUse = (path: string) => isWithin(path, SIMULATED_PATH) && /\.(seg|sst|hint)$/.test(path);
    const files = [...this.disk.snapshot()].filter(([path, bytes]) => bytes?.length && isInUse(path));
    if (files.length === 0 || this.disk.brokenFiles().some(isInUse)) return;
    const [path, bytes] = random.pick(files);
    this.disk.breakSector(path, random.integer(bytes!.length));
  }

  /** Follow the repair advice in the error `message` of a failed start. Returns the action taken, or null. */
  repair(message: string): string | null {
    if (this.emptyOptions !== null) return null;
    if (message.includes("move it away")) {
      const isOfHints = message.includes(`${HINTS}/`);
      this.#replace(isOfHints ? HINTS : this.store, new Map());
      return isOfHints ? "its hints are moved away" : "its store is moved away";
    }
    if (!message.includes("from a backup") || this.#journal === null) return null;
    this.#replace(JOURNAL, this.#journal);
    return "its journal is brought back from a backup";
  }

  #replace(directory: string, files: DiskSnapshot): void {
    const others = [...this.disk.snapshot()].filter(([path]) => !isWithin(path, directory));
    this.disk.restore(new Map([...others, ...files]));
  }
}

function isWithin(path: string, directory: string): boolean {
  return `${path}/`.startsWith(`${directory}/`);
}
