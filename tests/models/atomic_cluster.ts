/**
 * The cluster of `atomic_model.ts`: five or six nodes, three of which initially own the partition. It runs the
 * background work (anti-entropy, expiry, backfills, partition moves and tombstone collection), and injects the faults.
 */

import type { Procedure } from "../../actors/dynamo/atomic/leader.ts";
import { expiresAt } from "../../actors/dynamo/object/conflicts.ts";
import { isDeleted } from "../../actors/dynamo/object/pruning.ts";
import { AtomicNode, type ModelPeers } from "./atomic_node.ts";
import { isSameObject, type ModelRing, NO_RECORDS, TERM_KEY } from "./atomic_store.ts";
import { FOREVER, TICKS, type TimedWorld, waitFor } from "./atomic_world.ts";

const holdersOf = ({ owners, others }: ModelRing) => [...new Set([...owners, ...others])];

export class AtomicCluster implements ModelPeers {
  /** The latest ring. Each node learns of a new ring after its own random delay. */
  ring: ModelRing = { epoch: 1, owners: [0, 1, 2], others: [], phase: "rest" };
  readonly nodes: readonly AtomicNode[];
  decide?: NonNullable<ModelPeers["decide"]>;
  /** The node whose disk was lost last. Only one disk is lost at a time. */
  #wiped: AtomicNode | null = null;
  #requests = 0;

  constructor(readonly world: TimedWorld) {
    this.nodes = Array.from(
      { length: world.faultMix.ownerCounts === null ? 5 : 6 },
      (_, id) => new AtomicNode(world, this, id, this.ring),
    );
    for (const node of this.nodes) this.#restart(node);
    world.spawn(FOREVER, this.#nemesis());
    world.spawn(FOREVER, this.#collect());
  }

  newRequestId(): string {
    return (++this.#requests).toString(16).padStart(32, "0");
  }

  anyOwner(ring = this.ring): AtomicNode {
    return this.nodes[this.world.random.pick(ring.owners)]!;
  }

  /**
   * Chooses the leader to which the node `from` sends an atomic change: normally the first owner that is reachable and
   * has a complete copy, but sometimes a random owner.
   */
  leaderFor(from: AtomicNode): AtomicNode {
    const { now, random, faultMix } = this.world;
    if (random.chance(faultMix.rivals)) return this.anyOwner(from.ring);
    const owners = from.ring.owners.map((id) => this.nodes[id]!);
    return owners.find(({ id, wakesAt, store }) =>
      wakesAt <= now && from.cutUntil[id]! <= now && !store.isIncomplete
    ) ??
      from;
  }

  ambush(node: AtomicNode, share: number): void {
    if (this.world.random.chance(share)) this.#strike(node);
  }

  /** Restarts a node's leader and background tasks. The caller must restart the node's store. */
  #restart(node: AtomicNode): void {
    node.start.isOver = true;
    const start = node.start = { isOver: false, process: node };
    node.restartLeader();
    for (const task of [this.#repair(node), this.#follow(node), this.#expire(node)]) {
      this.world.spawn(start, task);
    }
  }

  *#repair(node: AtomicNode): Procedure<void> {
    const { world, world: { random, faultMix } } = this;
    for (;;) {
      yield* world.sleep(faultMix.repairs);
      const { ring, store: { memory } } = node;
      if (!ring.owners.includes(node.id)) continue;
      const keys = [random.integer(faultMix.keys), ...random.chance(0.3) ? [TERM_KEY] : []];
      const [to, gcRound] = [this.anyOwner(ring), world.announced];
      node.send(to, to.store.start, () => {
        if (!to.store.accepts(ring.epoch, gcRound)) return;
        for (const key of keys) to.store.merge(key, memory[key]!);
        to.store.sync(() => {});
      });
    }
  }

  /**
   * Asks the leader to read a key whose local copy has expired, as `actors/repair/expirer.ts` does. The read makes the
   * leader write a tombstone.
   */
  *#expire(node: AtomicNode): Procedure<void> {
    const { world, world: { random, faultMix } } = this;
    while (faultMix.ttls > 0 || faultMix.calls.includes("expire")) {
      yield* world.sleep(faultMix.repairs);
      const index = random.integer(faultMix.keys);
      const copy = node.store.memory[index];
      if (!copy || expiresAt(copy) > node.wallMs()) continue;
      const { leader } = this.leaderFor(node);
      const read = { change: { kind: "read" }, createBy: world.now + TICKS.deadline, done() {} } as const;
      world.after(0, leader.start, () => leader.add(index, [read]));
    }
  }

  /** A node's background task that adopts new rings, and backfills the node's copy whenever it is incomplete. */
  *#follow(node: AtomicNode): Procedure<void> {
    const { world } = this;
    const { id, store } = node;
    for (;;) {
      yield* world.sleep(world.faultMix.calm);
      if (node.ring !== this.ring && world.random.chance(0.6)) {
        const [had, has] = [holdersOf(node.ring).includes(id), holdersOf(this.ring).includes(id)];
        node.ring = this.ring;
        if (had !== has) {
          store.isIncomplete = has;
          store.restart(store.backup = NO_RECORDS);
        }
      }
      if (store.isIncomplete) yield* this.#backfill(node);
    }
  }

  /**
   * Copies the partition to this node from the other owners. Returns false if a source was unavailable, a sync timed
   * out or a store restarted, in which case the backfill must be retried.
   */
  *#backfill({ id, ring, store }: AtomicNode): Procedure<boolean> {
    const { world } = this;
    const holders = ring.phase === "settling" ? holdersOf(ring) : ring.owners;
    const sources = holders.filter((owner) => owner !== id).map((owner) => this.nodes[owner]!);
    const starts = [store.start, ...sources.map((source) => source.store.start)];
    for (const source of sources) {
      if (source.wakesAt > world.now || source.cutUntil[id]! > world.now || source.ring.epoch < ring.epoch) {
        return false;
      }
      store.copyFrom(source.store.memory);
      const isSynced = yield* waitFor<boolean>((resume) => {
        store.sync(() => resume(true));
        world.after(TICKS.deadline, FOREVER, () => resume(false));
      });
      if (!isSynced) return false;
    }
    if (starts.some(({ isOver }) => isOver)) return false;
    store.isIncomplete = false;
    if (this.#wiped?.id === id) this.#wiped = null;
    return true;
  }

  #drawOwners(old: readonly number[]): readonly number[] {
    const { random, faultMix: { ownerCounts } } = this.world;
    const ids = this.nodes.map(({ id }) => id);
    if (ownerCounts === null) {
      const added = random.pick(ids.filter((id) => !old.includes(id)));
      return old.with(random.integer(old.length), added);
    }
    const owners = new Set<number>();
    const count = random.pick(ownerCounts);
    while (owners.size < count) owners.add(random.pick(random.chance(0.3) ? old : ids));
    return [...owners];
  }

  #enter(phase: ModelRing["phase"], owners: readonly number[], others: readonly number[]): void {
    this.ring = { epoch: this.ring.epoch + 1, owners, others, phase };
  }

  /** Waits until all old and new owners know the latest ring and have complete copies of the partition. */
  *#untilReady(): Procedure<void> {
    const { world, nodes } = this;
    const isReady = (id: number) => nodes[id]!.ring === this.ring && !nodes[id]!.store.isIncomplete;
    do yield* world.sleep(world.faultMix.calm); while (!holdersOf(this.ring).every(isReady));
  }

  *#move(): Procedure<void> {
    const { world, world: { random, faultMix }, nodes, ring: { owners: old } } = this;
    const next = this.#drawOwners(old);
    const staying = next.filter((id) => old.includes(id));
    this.#enter("copying", old, next);
    yield* this.#untilReady();
    // If the number of owners shrinks, the remaining owners must also backfill, because a majority of the shorter list
    // could otherwise miss an acknowledged write.
    for (const id of next.length < old.length ? staying : []) {
      while (!(yield* this.#backfill(nodes[id]!))) yield* world.sleep(faultMix.calm);
    }
    this.#enter("settling", next, old);
    if (faultMix.ownerCounts !== null && random.chance(0.4)) {
      yield* world.sleep(4 * faultMix.calm);
      this.#enter("copying", old, next);
      world.count("moves that go back to copying");
      yield* this.#untilReady();
      if (random.chance(0.5)) return this.#enter("rest", old, []); // the move is cancelled
      this.#enter("settling", next, old);
    }
    yield* this.#untilReady();
    this.#enter("rest", next, []);
    world.count(`moves: ${next.length - staying.length} new owners`);
    if (next.length !== old.length) {
      world.count(`moves to ${next.length < old.length ? "fewer" : "more"} owners`);
    }
  }

  /**
   * Collects tombstones that all owners have stored. Each tombstone is removed from only a random subset of the owners,
   * as if the collection had been interrupted.
   */
  *#collect(): Procedure<void> {
    const { world, world: { random } } = this;
    for (;;) {
      yield* world.sleep(40);
      // If the history has idle periods, start collections only then, so that they tend to finish before calls resume.
      if (world.faultMix.idles && !world.isIdle) continue;
      const { ring } = this;
      const stores = ring.owners.map((id) => this.nodes[id]!.store);
      const key = random.integer(world.faultMix.keys);
      const listed = stores[0]!.disk[key]!;
      const holdsListed = ({ memory, disk }: typeof stores[0]) =>
        isSameObject(memory[key]!, listed) && isSameObject(disk[key]!, listed);
      if (ring.phase !== "rest" || !listed || !isDeleted(listed) || !stores.every(holdsListed)) continue;
      const starts = stores.map(({ start }) => start);
      world.announced++;
      yield* waitFor((resume) => world.after(TICKS.collection, FOREVER, resume));
      if (ring !== this.ring || starts.some(({ isOver }) => isOver) || this.#wiped !== null) continue;
      world.sealed = world.announced;
      for (const store of stores.filter((store) => holdsListed(store) && random.chance(0.6))) {
        store.hold(key, null);
        world.count("collected tombstones");
      }
    }
  }

  *#nemesis(): Procedure<void> {
    const { world, world: { random } } = this;
    for (;;) {
      yield* world.sleep(4 * world.faultMix.calm);
      for (const { store } of this.nodes) if (random.chance(0.6)) store.backup = store.disk;
      this.#strike(this.nodes[random.pick(holdersOf(this.ring))]!);
    }
  }

  #strike(node: AtomicNode): void {
    const { world, world: { random, now, faultMix: { faults } }, nodes, ring } = this;
    if (world.isIdle || faults.length === 0) return;
    const fault = random.pick(faults);
    const endsAt = now + random.integer(random.pick([30, 150]));
    const soon = (run: () => void) => world.after(random.integer(4), FOREVER, run);
    world.count(`faults: ${fault}`);
    switch (fault) {
      case "pause":
        return void (node.wakesAt = endsAt);
      case "cut":
        for (const other of random.chance(0.6) ? nodes : nodes.filter(() => random.chance(0.6))) {
          node.cutUntil[other.id] = endsAt;
          other.cutUntil[node.id] = random.pick([0, endsAt]);
        }
        return;
      case "move":
        if (ring.phase === "rest" && nodes.every((node) => node.ring === ring)) {
          world.spawn(FOREVER, this.#move());
        }
        return;
      case "store":
        return soon(() => node.store.restart());
      case "leader":
        return soon(() => node.restartLeader());
      case "crash":
        return soon(() => {
          node.store.restart();
          node.wakesAt = random.pick([now, endsAt]);
          this.#restart(node);
        });
      case "wipe":
        return soon(() => {
          if (this.#wiped?.store.isIncomplete || !holdersOf(node.ring).includes(node.id)) return;
          this.#wiped = node;
          node.store.loseDisk();
          this.#restart(node);
        });
    }
  }
}
