/**
 * Runs the same scenario (a "story") in several simulated clusters, and records what each of them does. The clusters
 * run the real node code. They differ in their options, or in methods that a naive solution replaces.
 */

import { termOf } from "../../../actors/dynamo/atomic/term.ts";
import { termKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { decodeObject } from "../../../actors/dynamo/object/codec.ts";
import type { Dot } from "../../../actors/dynamo/object/version_vector.ts";
import type { NodeId, WriterId } from "../../../actors/dynamo/object/ids.ts";
import { decodeHint } from "../../../actors/replica_store/hint_record.ts";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import type { CapturedPacket } from "../../../storage/env/simulated/links.ts";
import type { Simulation } from "../../../storage/env/simulated/simulation.ts";
import type { Client } from "../../../net/client/client.ts";
import type { HeldLock } from "../../../net/client/lock.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import type { GetOptions, LockOptions, PutOptions } from "../../../net/client/client_options.ts";
import { Cluster, type ClusterOptions } from "../../../net/test_cluster/cluster.ts";
import { SIMULATED_PATH } from "../../../net/test_cluster/machine.ts";
import type { NodeInternals } from "../../../net/server/node.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { spokenIn } from "../../../net/test_cluster/instruments/tap.ts";
import { nodeName, replicasOf } from "../../../net/test_cluster/instruments/indexes.ts";
import type { Arrow, Column, NodePicture, Played, Result, Step } from "./experiment.ts";
import { isRewriteMarker } from "./markers.ts";
import { restoreMethods } from "../../../net/test_cluster/instruments/methods.ts";
import { openEngine } from "../../../storage/open.ts";
import { watchVersions } from "../../../net/test_cluster/instruments/engines.ts";

/** The cluster configuration for one of the solutions that an experiment compares. */
export interface Solution {
  /** The solution, for example `R = 1, W = 1`. */
  readonly title: string;
  /** The number of nodes. Default 3. */
  readonly nodes?: number;
  /** The number of machines, if nodes are to join later. Default: `nodes`. */
  readonly machines?: number;
  /** Options of every node. */
  readonly node?: ClusterOptions["node"];
  /** Internal options: of all nodes, or of the node with this index. */
  readonly internals?: NodeInternals | ((index: number) => NodeInternals);
  /** Patches methods in all nodes, using `replaceMethod`. The original methods are restored after the run. */
  readonly substitute?: () => void;
  /** Whether pictures show the time at which each value was written, instead of its version. Default: false. */
  readonly hasTimes?: boolean;
  /** Whether pictures show the term of each key's partition. Default: false. */
  readonly showsTerms?: boolean;
}

const PARTITIONS = 16;
/** With more keys than this, a picture shows only a count of the keys, and labels messages only with their type. */
const MAX_SHOWN = 4;
/** After each step, messages that are still in flight get this much time to arrive. */
const SETTLE_MS = 20;
/** Maps the types of the requests about a key to their labels in pictures. Replies are not shown. */
const SHOWN: Readonly<Record<string, string>> = {
  put: "put",
  get: "get",
  write: "write",
  read: "read",
  keep: "hint",
  "read-hint": "read hints",
};
/** The messages with which two owners repair a difference between their copies. */
const REPAIRS: Readonly<Record<string, string>> = {
  "replica_store.treeKeys": "compare keys",
  "replica_store.treeObjects": "ask for values",
  "replica_store.treeMerge": "send values",
};
/** Maps the error code of a failed call to the text that is shown for it. */
const FAILURES: Readonly<Record<string, string>> = { "quorum-unmet": "too few answers" };

/** Runs the same scenario once for each solution, each time in a new cluster, and returns the recordings. */
export async function compare(
  seed: number,
  solutions: readonly Solution[],
  story: (lab: Lab) => Promise<Result>,
): Promise<Played> {
  const columns: Column[] = [];
  for (const solution of solutions) {
    solution.substitute?.();
    columns.push(await Lab.play(seed, solution, story).finally(restoreMethods));
  }
  return { columns };
}

/** A recorded step without its messages. They are added after the run, when it is known which of them arrived. */
type Recorded = Omit<Step, "messages"> & { readonly fromMs: number; readonly toMs: number };

/** One simulated cluster, and the record of what happens in it. */
export class Lab {
  /** Whether pictures and calls name the keys. Only useful if there are several. */
  namesKeys = false;
  readonly #solution: Solution;
  readonly #stores: Engine[] = [];
  readonly #hints: Engine[] = [];
  /** Maps each node id and writer id to the display name of its node. */
  readonly #names = new Map<NodeId | WriterId, string>();
  readonly #messages: CapturedPacket[] = [];
  readonly #steps: Recorded[] = [];
  readonly #keys = new Set<string>();
  /** The nodes that lost power. Pictures do not show their data until they have restarted. */
  readonly #isUnknown = new Set<number>();
  /** When each node was down, in simulated milliseconds. */
  readonly #absences: { readonly name: string; readonly fromMs: number; toMs: number }[] = [];
  #calls: string[] = [];
  #cluster!: Cluster;

  private constructor(solution: Solution) {
    this.#solution = solution;
  }

  /** Runs a scenario in a new cluster, and returns the recording. */
  static async play(
    seed: number,
    solution: Solution,
    story: (lab: Lab) => Promise<Result>,
  ): Promise<Column> {
    const lab = new Lab(solution);
    lab.#cluster = await Cluster.inProcess({
      seed,
      nodes: solution.nodes ?? 3,
      ...(solution.machines !== undefined && { machines: solution.machines }),
      node: {
        partitions: PARTITIONS,
        ...solution.node,
        storage: { engine: "memory", ...solution.node?.storage },
      },
      internals: (index) => lab.#observed(index),
      onMessage: (message) => void lab.#messages.push(message),
    });
    for (const [index, { id }] of lab.cluster.nodes.entries()) lab.#names.set(id, nodeName(index));
    const result = await lab.cluster.run(() => story(lab));
    const steps = lab.#withMessages();
    lab.world.heal();
    await lab.cluster[Symbol.asyncDispose]();
    return { title: solution.title, steps, result };
  }

  get cluster(): Cluster {
    return this.#cluster;
  }

  /** The simulated machines, links, clocks and disks. */
  get world(): Simulation {
    return this.#cluster.simulation!;
  }

  /** Runs `action` as one step of the experiment, and records the resulting cluster state under `caption`. */
  async step(caption: string, action: () => Promise<void> | void = () => {}): Promise<void> {
    const fromMs = this.world.now();
    this.#calls = [];
    await action();
    await this.cluster.sleep(SETTLE_MS);
    const nodes = await this.#draw();
    this.#steps.push({ caption, nodes, calls: this.#calls, fromMs, toMs: this.world.now() });
  }

  /** Kill a node. It keeps everything that is on its disk. */
  kill(node: number): void {
    this.cluster.kill(node);
    this.#absences.push({ name: nodeName(node), fromMs: this.world.now(), toMs: Infinity });
  }

  /** Cuts the power of a node. All data that was not synced to disk is lost. */
  cutPower(node: number): void {
    const disk = this.world.disk(nodeName(node));
    this.kill(node);
    const durable = disk.durableFiles(SIMULATED_PATH);
    const directories = [...disk.snapshot()].filter(([, bytes]) => bytes === null);
    disk.restore(new Map([...directories, ...durable]));
    this.#isUnknown.add(node);
  }

  /** Restarts a node that was killed. Resolves when the other nodes know that it is back. */
  async restart(node: number): Promise<void> {
    await this.cluster.start(node);
    this.#isUnknown.delete(node);
    const absence = this.#absences.findLast(({ name }) => name === nodeName(node));
    if (absence !== undefined) absence.toMs = this.world.now();
    const isKnown = async (index: number) => {
      await using client = await this.cluster.connect({ to: [index] });
      const { alive, members } = await client.admin("status", {});
      return alive === members;
    };
    for (const index of this.#stores.keys()) {
      while (this.world.isAlive(nodeName(index)) && !await isKnown(index)) await this.cluster.sleep(10);
    }
  }

  /** Start one more node, and let it join the cluster. */
  async join(node: number): Promise<void> {
    this.#names.set((await this.cluster.start(node)).id, nodeName(node));
    await using client = await this.cluster.connect({ to: [node] });
    await client.admin("join", { known: this.cluster.node(0).address });
  }

  /** Creates a simulated user whose client is connected to one node. */
  async person(name: string, node: number): Promise<Person> {
    const client = await this.cluster.connect({ to: [node], environment: this.world.environment(name) });
    return new Person(client, (key, what, outcome) => {
      if (key !== null) this.#keys.add(key);
      if (outcome === null) return;
      this.#calls.push(`${name} ${what}${this.namesKeys ? ` (${key})` : ""}: ${outcome}`);
    });
  }

  /** The nodes that own a key, in order of preference, as indexes. */
  async ownersOf(key: string): Promise<number[]> {
    await using client = await this.cluster.connect({ to: [0] });
    return await replicasOf(client, key);
  }

  /** The values that a node holds under a key, as text. A deleted key has none. */
  async valuesAt(node: number, key: string): Promise<string[]> {
    const record = await this.#recordAt(node, key);
    if (record === null) return [];
    return decodeObject(record).siblings.flatMap(({ tombstone, value }) =>
      tombstone ? [] : [decodeUtf8(value)]
    );
  }

  // --- observing ------------------------------------------------------------------------------------------------

  /**
   * Returns a node's internal options: those of the solution, plus hooks that let the lab inspect the node's storage.
   */
  #observed(index: number): NodeInternals {
    const { internals: given = {} } = this.#solution;
    const internals = typeof given === "function" ? given(index) : given;
    const { openEngine: open = openEngine } = internals;
    return {
      ...internals,
      openEngine: async (name, options, store) => {
        const engine = await open(name, options, store);
        (store === "data" ? this.#stores : this.#hints)[index] = engine;
        return watchVersions(engine, store, ({ dot: { writerId } }) => {
          if (this.#names.has(writerId)) return;
          this.#names.set(writerId, store === "data" ? nodeName(index) : "fallback");
        });
      },
    };
  }

  async #recordAt(node: number, key: string): Promise<Uint8Array | null> {
    const bytes = encodeUtf8(key);
    return await this.#stores[node]!.get(partitionOf(bytes, PARTITIONS), bytes);
  }

  async #draw(): Promise<NodePicture[]> {
    const drawn: NodePicture[] = [];
    for (const index of this.#stores.keys()) {
      const name = nodeName(index);
      const isUp = this.world.isAlive(name);
      const before = this.#steps.at(-1)?.nodes.find((node) => node.name === name)?.holds ?? [];
      if (this.#isUnknown.has(index)) drawn.push({ name, isUp, holds: ["unknown"] });
      else if (this.#keys.size > MAX_SHOWN) drawn.push({ name, isUp, ...await this.#countAt(index) });
      else drawn.push({ name, isUp, holds: isUp ? await this.#holdsAt(index) : before });
    }
    return drawn;
  }

  /** How many of the keys a node has. */
  async #countAt(index: number): Promise<Pick<NodePicture, "holds" | "share">> {
    let count = 0;
    for (const key of this.#keys) if (await this.#recordAt(index, key) !== null) count++;
    return { holds: [`${count} keys`], share: count / this.#keys.size };
  }

  async #holdsAt(index: number): Promise<string[]> {
    const found = [];
    for (const key of this.#keys) {
      if (this.#solution.showsTerms) found.push(...this.#termAt(index, key));
      const record = await this.#recordAt(index, key);
      if (record === null) continue;
      const { vector, siblings } = decodeObject(record);
      for (const { dot, tombstone, value, wallMs } of siblings) {
        const text = `${this.namesKeys ? `${key}=` : ""}${tombstone ? "deleted" : decodeUtf8(value)}`;
        // All siblings share one version vector, so it shows what a value's writer had seen only if there is a single
        // sibling. Otherwise, show just the sibling's dot.
        const dots = siblings.length === 1 ? vector.filter((entry) => !isRewriteMarker(entry)) : [dot];
        const version = this.#solution.hasTimes
          ? new Date(wallMs).toISOString().slice(11, 23)
          : `[${dots.map((entry) => this.#version(entry)).join(" ")}]`;
        found.push(`${text} ${version}`);
      }
    }
    return [...found, ...this.#hintsAt(index)];
  }

  /** The term that a node holds for a key, for example `term 2 of node3`. Empty if it has none. */
  #termAt(index: number, key: string): string[] {
    const partition = partitionOf(encodeUtf8(key), PARTITIONS);
    const record = this.#stores[index]!.get(partition, termKeyOf(partition));
    if (record === null) return [];
    const term = termOf(decodeObject(record));
    return [`term ${parseInt(term.slice(0, 16), 16)} of ${this.#names.get(term.slice(16))}`];
  }

  /** The hints that a node keeps, for example `for node2: milk`. */
  #hintsAt(index: number): string[] {
    const engine = this.#hints[index]!;
    const found = [];
    for (const partition of engine.partitions()) {
      const { entries } = engine.scan({ partition, limit: 100, limitBytes: 1_000_000 });
      for (const { key, record } of entries) {
        const hint = decodeHint(record);
        if (hint === null || !this.#keys.has(decodeUtf8(key))) continue;
        const values = decodeObject(hint.object).siblings.map(({ value }) => decodeUtf8(value));
        found.push(`for ${this.#names.get(hint.target)}: ${values.join(" | ")}`);
      }
    }
    return found;
  }

  #wasDown(name: string, atMs: number): boolean {
    return this.#absences.some((absence) =>
      absence.name === name && atMs >= absence.fromMs && atMs < absence.toMs
    );
  }

  /** Shortens the text of a message, and replaces the ids of nodes in it by their names. */
  #withNames(text: string): string {
    const nodeOf = (id: string) => [...this.#names].find(([fullId]) => fullId.startsWith(id))?.[1] ?? id;
    return text.replace(/^= /, "").replace(/, .*/, "").replaceAll(/\b[0-9a-f]{8}\b/g, nodeOf);
  }

  /** A version, for example `n1:2`: the second version that node1 has created. */
  #version({ writerId, counter }: Dot): string {
    return `${this.#names.get(writerId)?.replace("node", "n") ?? "retry"}:${counter}`;
  }

  #withMessages(): Step[] {
    const spoken = spokenIn(this.#messages).filter(({ message, key, text }) =>
      key === null ? message === "control" && text in REPAIRS : message in SHOWN && this.#keys.has(key)
    );
    return this.#steps.map(({ fromMs, toMs, ...step }) => {
      const messages = spoken.filter(({ sentMs }) => sentMs >= fromMs && sentMs < toMs)
        .map(({ from, to, message, text, arrivedMs }): Arrow => {
          const name = REPAIRS[text] ?? SHOWN[message]!;
          const isBrief = text in REPAIRS || this.#keys.size > MAX_SHOWN;
          const said = isBrief ? name : `${name} ${this.#withNames(text)}`.trim();
          return { from, to, text: said, hasArrived: arrivedMs !== null && !this.#wasDown(to, arrivedMs) };
        });
      return { ...step, messages };
    });
  }
}

/** Records a call. Pictures show its `key`, unless that is null. `outcome` is null while the call is in flight. */
type RecordCall = (key: string | null, what: string, outcome: string | null) => void;

/**
 * A simulated user who talks to one node. As in the Dynamo paper, `put` passes the context of the user's last read or
 * write.
 */
export class Person {
  readonly #client: Client;
  readonly #record: RecordCall;
  readonly #contexts = new Map<string, Uint8Array>();

  constructor(client: Client, record: RecordCall) {
    this.#client = client;
    this.#record = record;
  }

  /** Write a value. It replaces what this person has read or written before. Returns whether it is acknowledged. */
  async put(key: string, value: string, options: PutOptions = {}): Promise<boolean> {
    return await this.#try(key, `writes ${value}`, async () => {
      const context = this.#contexts.get(key) ?? null;
      this.#contexts.set(key, (await this.#client.put(key, value, { context, ...options })).context);
      return "stored";
    });
  }

  /** Overwrites all values of a key, without a context. Returns whether the write was acknowledged. */
  async set(key: string, value: string): Promise<boolean> {
    return await this.#try(key, `sets ${value}`, async () => {
      this.#contexts.set(key, (await this.#client.set(key, value)).context);
      return "stored";
    });
  }

  /** Delete what this person has read or written before. Returns whether the delete is acknowledged. */
  async delete(key: string): Promise<boolean> {
    return await this.#try(key, "deletes", async () => {
      await this.#client.delete(key, { context: this.#contexts.get(key) ?? null });
      return "deleted";
    });
  }

  /** Read the values of a key, sorted. Returns null if the read fails, as when too few replicas answer. */
  async get(key: string, options: GetOptions = {}): Promise<string[] | null> {
    let values: string[] = [];
    const isRead = await this.#try(key, "reads", async () => {
      const found = await this.#client.get(key, options);
      this.#contexts.set(key, found.context);
      values = found.texts().sort();
      return values.join(" | ") || "nothing";
    });
    return isRead ? values : null;
  }

  /** Writes a value only if the key is absent. Returns whether the cluster reported the write as successful. */
  async create(key: string, value: string): Promise<boolean> {
    let isWritten = false;
    await this.#try(key, `writes ${value} if absent`, async () => {
      ({ isWritten } = await this.#client.compareAndSet(key, value, { timeoutMs: 20_000 }));
      return isWritten ? "stored" : "taken";
    });
    return isWritten;
  }

  /** Change a value atomically. `next` returns undefined to refuse the change. Returns whether it was written. */
  async change(
    key: string,
    what: string,
    next: (old: string | undefined) => string | undefined,
  ): Promise<boolean> {
    let isWritten = false;
    await this.#try(key, what, async () => {
      ({ isWritten } = await this.#client.updateAtomically(key, next));
      return isWritten ? "stored" : "refused";
    });
    return isWritten;
  }

  /** Take a lock. Returns null if this fails. */
  async lock(name: string, options: LockOptions): Promise<HeldLock | null> {
    let lock: HeldLock | null = null;
    await this.#try(null, "takes the lock", async () => {
      lock = await this.#client.lock(name, options);
      return `token ${lock.token}`;
    });
    return lock;
  }

  /** Make a call, and record its outcome. Returns whether it succeeded. */
  async #try(key: string | null, what: string, call: () => Promise<string>): Promise<boolean> {
    this.#record(key, what, null);
    try {
      this.#record(key, what, await call());
      return true;
    } catch (error) {
      if (!(error instanceof DenamoError)) throw error;
      this.#record(key, what, FAILURES[error.code] ?? error.code);
      return false;
    }
  }
}
