/**
 * Plays actions in the playground, and records what really happens to the cart: the values on the disks, and the state
 * of the simulated processes and links. It uses none of the playground's snapshots, version vectors or episodes.
 */

import type { VisitorAction } from "../../../cli/learn/playground/core/actions.ts";
import { CART } from "../../../cli/learn/playground/core/cart.ts";
import { FIRST_RUN } from "../../../cli/learn/playground/core/link.ts";
import { Playground } from "../../../cli/learn/playground/core/playground.ts";
import type { Flight } from "../../../cli/learn/playground/core/views.ts";
import { machineOf, partitionOfKey, PlaygroundWorld } from "../../../cli/learn/playground/core/world.ts";
import type { StoredObject } from "../../../actors/dynamo/object/object.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";

export interface MachineFacts {
  readonly name: string;
  /** The id of the member. A new node has a new id, even if it gets the name of a removed one. */
  readonly id: string;
  readonly isOwner: boolean;
  readonly isAlive: boolean;
  readonly isPaused: boolean;
  /** The nodes from which a network partition separates this one. */
  readonly cutFrom: readonly string[];
  readonly carts: readonly string[];
  readonly hintedCarts: readonly string[];
}

export interface WitnessedStep {
  readonly action: VisitorAction;
  readonly before: readonly MachineFacts[];
  readonly after: readonly MachineFacts[];
  readonly r: number;
  readonly w: number;
  readonly hasAntiEntropy: boolean;
  /** The messages that were sent. */
  readonly flights: readonly Flight[];
  /** Null unless the action is a put or a get of the cart. `seen` is what the shopper had seen before. */
  readonly call: {
    readonly via: string;
    readonly isOk: boolean;
    readonly seen: readonly string[];
    readonly values: readonly string[];
  } | null;
}

export class CartWitness {
  readonly steps: WitnessedStep[] = [];

  private constructor(readonly playground: Playground, readonly world: PlaygroundWorld) {}

  static async open(challenge: string, seed: number): Promise<CartWitness> {
    using _ = replacementScope();
    let world!: PlaygroundWorld;
    replaceMethod(PlaygroundWorld, "start", (start) => async (...options) => world = await start(...options));
    return new CartWitness(await Playground.open({ ...FIRST_RUN, challenge, seed }), world);
  }

  get isSolved(): boolean {
    return this.playground.view().reached.every(Boolean);
  }

  get machines(): MachineFacts[] {
    const { world, world: { simulation, nodes } } = this;
    const owners = world.ownersOf(partitionOfKey(CART));
    const cartsIn = (object: StoredObject | null) =>
      object?.siblings.map(({ value }) => decodeUtf8(value)) ?? [];
    return nodes.map((name) => ({
      name,
      id: world.memberOf(name).id,
      isOwner: owners.includes(name),
      isAlive: simulation.isAlive(machineOf(name)),
      isPaused: world.paused.has(name),
      cutFrom: nodes.filter((other) => simulation.network.isCut(machineOf(name), machineOf(other))),
      carts: cartsIn(world.observer(name).object(CART)),
      hintedCarts: world.observer(name).hints(CART).flatMap(({ object }) => cartsIn(object)),
    }));
  }

  async act(action: VisitorAction): Promise<void> {
    const before = this.machines;
    const { controls: { r, w, hasAntiEntropy, via }, carts: seen } = this.playground.view();
    const flights = (await this.playground.act(action)).flatMap((beat) => beat.flights);
    const { story, carts } = this.playground.view();
    const isOk = /^\w+ (wrote|read) /.test(story.at(-1)!.text);
    const isCartCall = (action.kind === "put" || action.kind === "get") && action.key === CART;
    const call = isCartCall
      ? { via: via[action.who], isOk, seen: seen[action.who], values: carts[action.who] }
      : null;
    this.steps.push({ action, before, after: this.machines, r, w, hasAntiEntropy, flights, call });
  }
}
