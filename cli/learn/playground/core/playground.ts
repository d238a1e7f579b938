/**
 * The playground without its user interface. It takes a seed and actions, and produces snapshots, narration and the
 * challenge goals that were reached.
 *
 * The problem: a link must replay a run, although people click at different speeds.
 *
 * The naive attempt: let the simulation follow the real clock, and record the time of each click. Then every minute
 * that the visitor spent thinking makes the replay longer, and anti-entropy repairs a stale replica before anybody has
 * seen it.
 *
 * The idea: simulated time passes only within an action. Each action runs to completion immediately, and returns an
 * animation (`film.ts`). Pause, step and speed only control how the page plays that animation, so they cannot change
 * the run.
 */

import { partitionOf } from "../../../../actors/dynamo/ring/ring.ts";
import { replacementScope } from "../../../../net/test_cluster/instruments/methods.ts";
import { stopAntiEntropy } from "../../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { type ShopperCall, SHOPPERS, type VisitorAction, WAIT_MS } from "./actions.ts";
import { CART } from "./cart.ts";
import { CHALLENGES, type PlaygroundChallenge } from "./challenges.ts";
import * as faults from "./faults.ts";
import { Film } from "./film.ts";
import type { PlaygroundRun } from "./link.ts";
import { addNode, removeNode, retireFormerMembers } from "./members.ts";
import { narrateCall, narrateEffects } from "./sentences.ts";
import { Shoppers } from "./shoppers.ts";
import { takeSnapshot, TREE_DEPTH } from "./snapshot.ts";
import type { Beat, Controls, Episode, Narration, PlaygroundView } from "./views.ts";
import { majorityOf, PARTITIONS, PlaygroundWorld } from "./world.ts";

/** How long the simulation keeps running after a call is answered, so that in-flight messages arrive. */
const AFTER_CALL_MS = 50;
/** The longest that an action waits for all nodes to detect a fault, or the recovery from one. */
const NOTICE_MS = 15_000;
/** The time for one round of hinted handoff after a node is back. */
const HANDOFF_MS = 1_200;

export class Playground {
  readonly #world: PlaygroundWorld;
  readonly #goals: PlaygroundChallenge["goals"];
  readonly #shoppers: Shoppers;
  readonly #controls: Controls;
  readonly #founders: number;
  readonly #keys = new Set([CART]);
  readonly #story: Narration[] = [];
  /** The key that the snapshots show. A shopper's call switches it to the key of that call. */
  key = CART;
  #reached = 0;
  #ringBefore: PlaygroundView["ringBefore"];

  private constructor(world: PlaygroundWorld, challenge: PlaygroundChallenge | undefined) {
    const { members, ring: { n } } = world;
    this.#world = world;
    this.#founders = members.length;
    this.#ringBefore = world.tiles;
    this.#goals = challenge?.goals ?? [];
    this.#shoppers = new Shoppers(world);
    this.#controls = {
      n,
      r: majorityOf(n),
      w: majorityOf(n),
      hasAntiEntropy: challenge?.hasAntiEntropy ?? true,
      via: { Ann: members.at(-1)!, Bob: members[1]! }, // the page draws these nodes closest to the two shoppers
    };
  }

  /** Starts a cluster with milk in the cart, and replays the actions of the run. */
  static async open(run: PlaygroundRun, onProgress?: (done: number) => void): Promise<Playground> {
    const challenge = CHALLENGES.find(({ name }) => name === run.challenge);
    const nodes = challenge?.nodes ?? 5;
    const playground = new Playground(
      await PlaygroundWorld.start(run.seed, nodes, Math.min(run.n, nodes)),
      challenge,
    );
    await playground.#stock();
    for (const [index, action] of run.actions.entries()) {
      onProgress?.(index);
      await playground.act(action);
    }
    return playground;
  }

  /** Writes the cart, and some more keys of its partition, so that its hash tree has branches. */
  async #stock(): Promise<void> {
    const place = (key: string) => partitionOf(encodeUtf8(key), PARTITIONS);
    const neighbours = Array.from({ length: 500 }, (_, number) => `user${number}`)
      .filter((key) => place(key) === place(CART)).slice(0, 2 ** TREE_DEPTH - 1);
    await this.#world.withClient("operator", "n1", async (client) => {
      await client.put(CART, "milk");
      for (const key of neighbours) await client.put(key, "a customer");
    });
    for (const who of SHOPPERS) await this.#shoppers.call({ kind: "get", who, key: CART }, this.#controls);
  }

  view(): PlaygroundView {
    return {
      snapshot: takeSnapshot(this.#world, this.key),
      controls: structuredClone(this.#controls),
      founders: this.#founders,
      ringBefore: this.#ringBefore,
      keys: [...this.#keys],
      carts: { Ann: this.#shoppers.seenBy("Ann", CART), Bob: this.#shoppers.seenBy("Bob", CART) },
      story: [...this.#story],
      reached: this.#reached,
      traceHash: this.#world.simulation.traceHash,
    };
  }

  /** Runs one action to its end, and returns its film. Every action is allowed in every state. */
  async act(action: VisitorAction): Promise<Beat[]> {
    const world = this.#world, controls = this.#controls;
    using _ = replacementScope();
    if (!controls.hasAntiEntropy) stopAntiEntropy();
    const calledKey = "key" in action ? action.key : null;
    this.key = calledKey ?? this.key;
    this.#keys.add(this.key);
    // The narration must not depend on which key the visitor is viewing, because a shared link does not record that.
    const before = takeSnapshot(world, calledKey ?? CART);
    this.#ringBefore = before.ring;
    const film = new Film(world, calledKey !== null, () => takeSnapshot(world, this.key));
    world.onMessage = (spoken) => film.add(spoken);

    const ending = "key" in action ? await this.#shoppers.call(action, controls) : null;
    const said = "key" in action ? "" : await this.#operate(action, film);
    if (ending !== null) await world.simulation.runFor(AFTER_CALL_MS);
    retireFormerMembers(world);
    for (const who of SHOPPERS) {
      if (!world.members.includes(controls.via[who])) controls.via[who] = world.members[0]!;
    }

    const after = takeSnapshot(world, before.key);
    const flights = film.beats.flatMap((beat) => beat.flights);
    const lost = this.#shoppers.takeLoss(after);
    const episode: Episode = { action, controls, before, after, flights, ending, lost };
    this.#story.push("key" in action ? narrateCall(action, ending!, episode) : narrateEffects(said, episode));
    if (after.key === CART && this.#goals[this.#reached]?.isMet(episode)) this.#reached++;
    return film.beats;
  }

  async #operate(action: Exclude<VisitorAction, ShopperCall>, film: Film): Promise<string> {
    const world = this.#world, controls = this.#controls;
    if ("node" in action && !world.members.includes(action.node)) return `${action.node} is not a member.`;
    switch (action.kind) {
      case "move":
        controls.via[action.who] = action.node;
        return `${action.who} now talks to ${action.node}.`;
      case "quorum":
        controls.r = Math.min(action.r, controls.n);
        controls.w = Math.min(action.w, controls.n);
        return `A read now waits for R = ${controls.r} of ${controls.n} replicas, and a write for W = ${controls.w}.`;
      case "antiEntropy":
        controls.hasAntiEntropy = action.isOn;
        return action.isOn ? "Anti-entropy is on. Let time pass to see it work." : "Anti-entropy is off.";
      case "wait":
        await world.simulation.runFor(WAIT_MS);
        return `The cluster ran for ${WAIT_MS / 1_000} seconds.`;
      case "kill":
      case "pause":
      case "wipe":
      case "cut":
        return await this.#settle(faults[action.kind](world, action.node), 0);
      case "restart":
      case "resume":
        return await this.#settle(await faults[action.kind](world, action.node), HANDOFF_MS);
      case "heal":
        return await this.#settle(faults.heal(world), HANDOFF_MS);
      case "crash":
        return await this.#settle(
          await faults.crash(world, action.node, action.actor, () => film.beginBeat()),
          200,
        );
      case "add":
        return await this.#settle(await addNode(world), HANDOFF_MS);
      case "remove":
        return await removeNode(world, action.node);
    }
  }

  /** Runs the simulation until the nodes have detected a change, and then for another `moreMs`. Returns `said`. */
  async #settle(said: string, moreMs: number): Promise<string> {
    const { simulation } = this.#world;
    const endMs = simulation.now() + NOTICE_MS;
    while (!this.#world.isInformed() && simulation.now() < endMs) await simulation.runFor(100);
    await simulation.runFor(moreMs);
    return said;
  }
}
