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

import { replacementScope } from "../../../../net/test_cluster/instruments/methods.ts";
import { isCall, type ShopperCall, SHOPPERS, type VisitorAction, WAIT_MS } from "./actions.ts";
import { CART } from "./cart.ts";
import { CHALLENGES, type PlaygroundChallenge } from "./challenges.ts";
import * as faults from "./faults.ts";
import { Film } from "./film.ts";
import { WriteLedger } from "./ledger.ts";
import type { PlaygroundRun } from "./link.ts";
import { addNode, removeNode, retireFormerMembers } from "./members.ts";
import { RepairLog } from "./repairs.ts";
import { narrateCall, narrateEffects, quoted, withFates } from "./sentences.ts";
import { Shoppers } from "./shoppers.ts";
import { takeSnapshot, TREE_DEPTH } from "./snapshot.ts";
import type { Beat, Controls, Episode, Narration, PlaygroundView } from "./views.ts";
import { majorityOf, partitionOfKey, PlaygroundWorld } from "./world.ts";

/** How long the simulation keeps running after a call is answered, so that in-flight messages arrive. */
const AFTER_CALL_MS = 50;
/** The longest that an action waits for all nodes to detect a fault, or the recovery from one. */
const NOTICE_MS = 15_000;
/** The time for one round of hinted handoff after a node is back. */
const HANDOFF_MS = 1_200;

export class Playground {
  readonly #world: PlaygroundWorld;
  readonly #goals: PlaygroundChallenge["goals"];
  readonly #ledger: WriteLedger;
  readonly #shoppers: Shoppers;
  readonly #controls: Controls;
  readonly #founders: number;
  readonly #keys = new Set([CART]);
  readonly #story: Narration[] = [];
  /** What each action did to the cart, until the challenge is solved. */
  readonly #history: Episode[] = [];
  /** The key on display, which the snapshots and the narration describe. */
  #key = CART;
  #reached: readonly boolean[];
  #ringBefore: PlaygroundView["ringBefore"];

  private constructor(world: PlaygroundWorld, challenge: PlaygroundChallenge | undefined) {
    const { members, ring: { n } } = world;
    this.#world = world;
    this.#founders = members.length;
    this.#ringBefore = world.tiles;
    this.#goals = challenge?.goals ?? [];
    this.#reached = this.#goals.map(() => false);
    this.#ledger = new WriteLedger(world);
    this.#shoppers = new Shoppers(world, this.#ledger);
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
    const neighbours = Array.from({ length: 500 }, (_, number) => `user${number}`)
      .filter((key) => partitionOfKey(key) === partitionOfKey(CART)).slice(0, 2 ** TREE_DEPTH - 1);
    const stock = new Map([[CART, "milk"], ...neighbours.map((key) => [key, "a customer"] as const)]);
    await this.#world.withClient("operator", "n1", async (client) => {
      for (const [key, value] of stock) await client.put(key, value);
    });
    for (const [key, value] of stock) this.#ledger.add(key, value, [], null);
    for (const who of SHOPPERS) await this.#shoppers.call({ kind: "get", who, key: CART }, this.#controls);
  }

  view(): PlaygroundView {
    return {
      snapshot: takeSnapshot(this.#world, this.#key),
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
    if (!controls.hasAntiEntropy) faults.suspendAntiEntropy();
    if ("key" in action) this.#key = action.key;
    this.#keys.add(this.#key);
    this.#ringBefore = world.tiles;
    const call = isCall(action) ? action : null;
    const film = new Film(world, this.#key, call !== null);
    const log = new RepairLog(world, call);
    world.onStore = (node, key) => log.onStore(node, key);
    world.onMessage = (spoken) => {
      film.add(spoken);
      log.onMessage(spoken);
    };
    const finishShown = this.#beginEpisode(this.#key, action, log);
    // The goals of a challenge concern the cart, whichever key is on display.
    const finishCart = this.#reached.includes(false) ? this.#beginEpisode(CART, action, log) : null;

    const ending = isCall(action) ? await this.#shoppers.call(action, controls) : null;
    const said = isCall(action) ? "" : await this.#operate(action, film);
    if (ending !== null) await world.simulation.runFor(AFTER_CALL_MS);
    retireFormerMembers(world);
    for (const who of SHOPPERS) {
      if (!world.members.includes(controls.via[who])) controls.via[who] = world.members[0]!;
    }

    const fates = this.#ledger.review().filter(({ key }) => this.#keys.has(key));
    const episode = finishShown(ending, fates);
    const narration = call ? narrateCall(call, ending!, episode) : narrateEffects(said, episode);
    this.#story.push(withFates(narration, episode));
    if (finishCart !== null) {
      const now = finishCart(call?.key === CART ? ending : null, fates);
      this.#history.push(now);
      this.#reached = this.#goals.map(({ isMet }, index) =>
        this.#reached[index] || isMet(now, this.#history)
      );
    }
    return film.beats;
  }

  /** Notes the state of a key before an action. Returns the function that completes the episode afterwards. */
  #beginEpisode(key: string, action: VisitorAction, log: RepairLog) {
    const controls = structuredClone(this.#controls);
    const before = takeSnapshot(this.#world, key);
    return (ending: Episode["ending"], fates: Episode["fates"]): Episode => {
      const after = takeSnapshot(this.#world, key);
      return { action, controls, before, after, ending, fates, repairs: log.between(before, after) };
    };
  }

  async #operate(action: Exclude<VisitorAction, ShopperCall>, film: Film): Promise<string> {
    const world = this.#world, controls = this.#controls;
    if ("node" in action && !world.members.includes(action.node)) return `${action.node} is not a member.`;
    switch (action.kind) {
      case "move":
        controls.via[action.who] = action.node;
        return `${action.who} now talks to ${action.node}.`;
      case "show":
        return `The page now shows ${quoted(action.key)}.`;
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
