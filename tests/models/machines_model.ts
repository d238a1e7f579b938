/**
 * A model of one sloppy-quorum write in a cluster whose machines each run several nodes. It checks that an acknowledged
 * write stays on at least two machines until its last hint is delivered. Replication, the choice of fallback nodes and
 * hinted handoff are the product's code. Storage is modelled by sets, and faults are random.
 *
 * @module
 */

import { Replication } from "../../actors/coordinator/common/replication.ts";
import { operationStage, ringOf } from "../../actors/coordinator/testing/operation_stage.ts";
import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import { PreferenceList } from "../../actors/dynamo/ring/preference_list.ts";
import type { Ring } from "../../actors/dynamo/ring/ring.ts";
import type { Delivery, KeyCall } from "../../actors/messages/coordinator_protocol.ts";
import { Handoff } from "../../actors/repair/handoff.ts";
import { murmur3 } from "../../storage/util/murmur3.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";

const HINT = { key: Uint8Array.of(1), object: Uint8Array.of(1), partition: 0, gcRound: 0 };
const CHANGE = { since: 2, joining: [], leaving: [], gone: [], moves: [] };

/** A node's id begins with the letter of its machine. */
function countHosts(nodes: readonly NodeId[]): number {
  return new Set(nodes.map(([host]) => host)).size;
}

export class MachinesModel {
  readonly #nodes: readonly NodeId[];
  readonly #owners: readonly NodeId[];
  readonly #stored = new Set<NodeId>();
  /** For each node, the owners for which it holds a hint (a copy of the write that it must deliver later). */
  readonly #hints: ReadonlyMap<NodeId, Set<NodeId>>;
  #ring: Ring;
  #draws = 0;

  /**
   * Builds a random cluster in which three nodes, on at least two machines, own the partition. In a quarter of the
   * runs, the partition is being moved. Machines are identified by address only, not by zone.
   */
  constructor(readonly seed: number) {
    const more = Array.from({ length: 2 + this.#draw(8) }, () => "abcde"[this.#draw(2 + seed % 4)]!);
    this.#nodes = ["a", "b", ...more].map((host, index) => host + index);
    this.#hints = new Map(this.#nodes.map((node) => [node, new Set()]));
    const ring = ringOf(this.#nodes.slice(0, 3), this.#nodes.slice(3));
    const members = ring.members.map((member) => ({ ...member, address: `${member.id[0]}:1` }));
    const moves = [{ partition: 0, phase: "copying", others: [0, 1, 3] } as const];
    this.#ring = { ...ring, members, change: this.#draw(4) === 0 ? { ...CHANGE, moves } : null };
    this.#owners = new PreferenceList(this.#ring, 0, "").recipients;
  }

  /**
   * Performs the write, and then delivers its hints. Returns whether the write was acknowledged by a sloppy quorum.
   * Throws if an invariant is violated.
   */
  async play(): Promise<boolean> {
    if (!this.#write()) return false;
    this.#checkCopies("the write is acknowledged");
    const leaving = this.#some(this.#nodes.filter((node) => !this.#owners.includes(node)), 2);
    this.#ring = { ...this.#ring, change: { ...this.#ring.change ?? CHANGE, leaving } };
    for (let round = 0; round < 5; round++) {
      await this.#handOff(this.#some(this.#nodes, 2), this.#some(this.#nodes, 5));
    }
    await this.#handOff([], []);
    assert(this.#hints.values().every(({ size }) => size === 0), `seed ${this.seed}: a hint is stuck`);
    return true;
  }

  #write(): boolean {
    const self = this.#nodes[this.#draw(this.#nodes.length)]!;
    const dead = this.#some(this.#nodes.filter((node) => node !== self), 2);
    const noticed = this.#draw(2) === 0 ? dead : this.#some(dead, 2);
    const { replicas, others } = new PreferenceList(this.#ring, 0, self);
    if (this.#owners.includes(self) && !replicas.includes(self)) return false;
    const fallbackFor = replicas.includes(self) ? null : replicas.find((node) => dead.includes(node));
    if (fallbackFor === undefined) return false;
    const inFlight: [node: NodeId, target: NodeId | null][] = [[self, fallbackFor]];
    const { messenger, peers, time } = operationStage(self, this.#ring, (kind, { node }, body) => {
      if (kind === "probe" || dead.includes(node)) return true;
      return inFlight.push([node, (body as { target?: NodeId }).target ?? null]) > 0;
    });
    for (const node of noticed) peers.onLiveness(node, "down");
    const call = { key: HINT.key, deadline: Infinity, waitForReady: true } as KeyCall;
    const version = { ...HINT, isStored: true, fallbackFor };
    const replication = new Replication(messenger, call, 1, { kind: "sloppy", needed: 2 }, version);
    while (replication.conclude() === null && time.now < 200_000) {
      const [message] = inFlight.splice(this.#draw(inFlight.length), 1);
      if (message === undefined) replication.onTick(time.now += 10_000);
      else {
        this.#store(...message);
        replication.onAnswer(message[0], { ok: true });
      }
    }
    const isAcknowledged = replication.conclude() === "enough";
    const living = this.#nodes.filter((node) => !dead.includes(node));
    if (others.length === 0) {
      const isPossible = countHosts(living) > 1 ||
        replicas.filter((node) => living.includes(node)).length > 1;
      assertEquals(isAcknowledged, isPossible, `seed ${this.seed}: a write needs two machines or two owners`);
    }
    if (noticed === dead && others.length === 0 && isAcknowledged) {
      const asked = [
        self,
        ...replicas,
        ...replication.preferenceList.nearestHintHolders((id) => dead.includes(id)),
      ];
      assert(
        this.#holders().every((node) => asked.includes(node)),
        `seed ${this.seed}: a read misses a hint`,
      );
    }
    return isAcknowledged && replication.quorum.isSloppy;
  }

  /** Makes all nodes that are up deliver their hints concurrently. The nodes in `full` reject every write. */
  async #handOff(dead: readonly NodeId[], full: readonly NodeId[]): Promise<void> {
    const living = this.#nodes.filter((node) => !dead.includes(node));
    await Promise.all(living.map((node) => {
      const targets = this.#hints.get(node)!;
      const handlers = {
        targets: () => [...targets],
        describe: () => living.map((node) => ({ node, liveness: "alive" })),
        page: () => ({ hints: [HINT], next: null }),
        deliver: ({ recipients, keepFor }: Delivery) => {
          for (const recipient of recipients) if (!full.includes(recipient)) this.#store(recipient, keepFor);
          return recipients.some((recipient) => full.includes(recipient)) ? "failed" : "arrived";
        },
      };
      const ref = {
        ask: async (kind: keyof typeof handlers, body: Delivery) => {
          for (let turns = this.#draw(12); turns > 0; turns--) await null;
          return handlers[kind](body);
        },
        tell: (_: "discard", { target }: { target: NodeId }) => {
          targets.delete(target);
          this.#checkCopies(`${node} deletes its hint for ${target}`);
        },
      };
      const context = { ref: () => ref, log: { info() {} }, environment: { clock: { now: () => 0 } } };
      return new Handoff({
        node,
        ring: () => this.#ring,
        addresses: { of: ({ address }) => address },
        budget: { spend: () => Promise.resolve() },
        gcRounds: { announced: 0 },
      }, context as never).deliverAll();
    }));
  }

  #store(node: NodeId, target: NodeId | null): void {
    if (target === null) this.#stored.add(node);
    else this.#hints.get(node)!.add(target);
  }

  #holders(): NodeId[] {
    return this.#nodes.filter((node) => this.#stored.has(node) || this.#hints.get(node)!.size > 0);
  }

  #checkCopies(event: string): void {
    const holders = this.#holders();
    assert(
      countHosts(holders) > 1,
      `seed ${this.seed}: ${event}, and one machine has all copies (${holders})`,
    );
  }

  #some(nodes: readonly NodeId[], oneIn: number): NodeId[] {
    return nodes.filter(() => this.#draw(oneIn) === 0);
  }

  #draw(below: number): number {
    return murmur3(new Uint8Array(Uint32Array.of(this.seed, this.#draws++).buffer)) % Math.max(1, below);
  }
}
