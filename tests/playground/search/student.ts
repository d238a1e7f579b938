/**
 * A simulated student. Uniformly random clicks would hardly ever solve a challenge, so the student follows the hints
 * carelessly: skipping steps, taking them out of order, and doing unrelated things in between.
 *
 * Every put adds an item that no other put adds. So the oracles can follow a write by its item alone.
 */

import {
  type ShopperName,
  SHOPPERS,
  type VisitorAction,
} from "../../../cli/learn/playground/core/actions.ts";
import { CART, itemsIn } from "../../../cli/learn/playground/core/cart.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { get, HEAL, move, onNodes, put, quorum, switchAntiEntropy, WAIT } from "./moves.ts";
import type { CartWitness, MachineFacts } from "./witness.ts";

/** Chooses a few actions when its turn has come. */
type StudentMove = () => VisitorAction[];

const SKIP_RATE = 0.08;
const OUT_OF_ORDER_RATE = 0.12;
const DISTRACTION_RATE = 0.25;

export class Student {
  readonly #random: SimulatedRandom;

  constructor(readonly witness: CartWitness, readonly challenge: string, seed: number) {
    this.#random = new SimulatedRandom(`student/${challenge}/${seed}`);
  }

  /** Yields actions without end. Each must be played before the next is drawn. */
  *actions(): Generator<VisitorAction> {
    const random = this.#random;
    for (;;) {
      const plan = this.#plan();
      for (const next of plan) {
        while (random.chance(DISTRACTION_RATE)) yield* this.#distraction();
        if (random.chance(OUT_OF_ORDER_RATE)) yield* random.pick(plan)();
        if (!random.chance(SKIP_RATE)) yield* next();
      }
      yield* this.recover();
    }
  }

  /** Ends all faults. */
  recover(): VisitorAction[] {
    return [
      ...onNodes("resume", ...this.#names(({ isPaused }) => isPaused)),
      HEAL,
      ...onNodes("restart", ...this.#names(({ isAlive }) => !isAlive)),
    ];
  }

  #plan(): StudentMove[] {
    const random = this.#random;
    const first = random.pick(SHOPPERS);
    const second = first === "Ann" ? "Bob" : "Ann";
    const via = (who: ShopperName) => this.witness.playground.view().controls.via[who];
    const owners = () => this.#names(({ isOwner }) => isOwner);
    const add = (who: ShopperName) => () => [this.#add(who)];
    const missWrite: StudentMove[] = [
      () => [switchAntiEntropy(false), quorum(2, 1 + random.integer(2))],
      () => via(first) === via(second) ? [move(first, this.#anyNode())] : [],
      () => onNodes(random.pick(["kill", "kill", "kill", "cut"] as const), via(second)),
      add(first),
      () => onNodes("restart", via(second)),
    ];
    const moveToAny = (isWanted: (machine: MachineFacts) => boolean) => () =>
      this.#names(isWanted).slice(-1).map((node) => move(first, node));
    switch (this.challenge) {
      case "siblings": {
        const forget = () => [put(first, this.#newItem())];
        return [add(first), add(second), () => [get(first)], random.chance(0.3) ? forget : add(first)];
      }
      case "sloppy":
        return [
          () => onNodes("kill", ...owners()),
          moveToAny(({ isAlive }) => isAlive),
          add(first),
          () => onNodes("restart", ...owners().slice(1)),
          () => onNodes("restart", ...owners().slice(0, 1)),
          () => [WAIT],
        ];
      case "stale":
        return [
          ...missWrite,
          () => [quorum(1, 2), get(second)],
          () => [random.pick([quorum(2, 2), quorum(2, 1), quorum(1, 3)]), get(random.pick(SHOPPERS))],
        ];
      case "repair": {
        const byRead = [...missWrite, () => [get(second)]];
        const byAntiEntropy = [...missWrite, () => [switchAntiEntropy(true)], () => [HEAL, WAIT]];
        const halves = random.chance(0.5) ? [byRead, byAntiEntropy] : [byAntiEntropy, byRead];
        return halves.flatMap((half) => [...half, () => this.recover()]);
      }
      case "split":
        return [
          () => [...onNodes("cut", via(second)), quorum(2, 1)],
          add(first),
          add(second),
          () => [HEAL, WAIT],
          () => random.chance(0.3) ? onNodes("cut", this.#anyNode()) : [],
          () => [get(first)],
        ];
      case "join": {
        const founders = (this.witness.steps[0]?.before ?? this.witness.machines).map(({ id }) => id);
        const isOld = ({ id }: MachineFacts) => founders.includes(id);
        const oldOwners = () => this.#names((machine) => machine.isOwner && isOld(machine));
        return [
          () => [{ kind: "add" }],
          () => oldOwners().length < 3 ? [] : onNodes("remove", random.pick(oldOwners())),
          () => oldOwners().flatMap((node) => onNodes(random.chance(0.2) ? "pause" : "kill", node)),
          moveToAny(({ isAlive, isPaused }) => isAlive && !isPaused),
          () => [quorum(1, 2), get(first)],
        ];
      }
      default: {
        const wipeHolder = () =>
          onNodes(
            "wipe",
            ...this.#names(({ carts, hintedCarts }) => this.#hasNewest([...carts, ...hintedCarts])).slice(
              0,
              1,
            ),
          );
        return [
          () => [
            quorum(2, 1),
            ...onNodes(
              random.pick(["cut", "cut", "pause"] as const),
              random.chance(0.7) ? via(first) : this.#anyNode(),
            ),
          ],
          add(first),
          wipeHolder,
          wipeHolder,
        ];
      }
    }
  }

  #distraction(): VisitorAction[] {
    const random = this.#random;
    const who = random.pick(SHOPPERS);
    const node = this.#anyNode();
    const faults = (["kill", "restart", "pause", "resume", "wipe", "cut"] as const).map((kind) =>
      onNodes(kind, node)
    );
    return random.pick<VisitorAction[]>([
      ...faults,
      [this.#add(who)],
      [this.#add(who)],
      [get(who)],
      [move(who, node)],
      [quorum(1 + random.integer(3), 1 + random.integer(3))],
      [switchAntiEntropy(random.chance(0.5))],
      [{ kind: random.pick(["put", "get", "delete", "increment"] as const), who, key: "visits", value: "1" }],
      [{ kind: "show", key: random.pick([CART, "visits"]) }],
      [random.pick<VisitorAction>([
        { kind: "add" },
        { kind: "remove", node },
        { kind: "crash", node, actor: "replica_store" },
      ])],
      [HEAL],
      [WAIT],
    ]);
  }

  #add(who: ShopperName): VisitorAction {
    const seen = this.witness.playground.view().carts[who];
    return put(who, [...itemsIn(seen), this.#newItem()].join(", "));
  }

  #newItem(): string {
    return `item${this.witness.steps.length}`;
  }

  /** Whether these carts have the item of the latest put. */
  #hasNewest(carts: readonly string[]): boolean {
    const index = this.witness.steps.findLastIndex(({ action, call }) => action.kind === "put" && call?.isOk);
    return itemsIn(carts).includes(`item${index}`);
  }

  #anyNode(): string {
    return this.#random.pick(this.#names(() => true));
  }

  #names(isWanted: (machine: MachineFacts) => boolean): string[] {
    return this.witness.machines.filter(isWanted).map(({ name }) => name);
  }
}
