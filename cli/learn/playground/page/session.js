/**
 * Keeps the run (the cluster's settings and the visitor's actions so far), the address bar and the worker in
 * sync. Undo replays the run without its last action.
 */

import { decodeLink, encodeLink, FIRST_RUN, MAX_ACTIONS } from "../core/link.ts";
import { Simulator } from "./simulator.js";

export class Session {
  run = FIRST_RUN;
  /** The state after the last action; null until the first cluster has started. */
  view = null;
  beats = [];
  /** A sentence about a bad link or a failed simulation, or null. */
  problem = null;
  /** How many actions of the run are replayed so far; null unless a cluster is starting. */
  replayed = null;
  pending = 0;
  #simulator = new Simulator();

  constructor(onChange) {
    this.onChange = onChange;
    this.#simulator.onProgress = (replayed) => this.#update({ replayed });
  }

  openLink() {
    const run = decodeLink(location.hash.slice(1));
    if (typeof run !== "string") return this.#replay(run, null);
    this.#replay(FIRST_RUN, `This link is ${run}, so it cannot be replayed. Here is a new cluster instead.`);
  }

  /** Starts a new cluster. The browser's Back button returns to the old one. */
  start(changes) {
    const run = { ...this.run, actions: [], ...changes };
    history.pushState(null, "", `#${encodeLink(run)}`);
    this.#replay(run, null);
  }

  undo() {
    this.start({ actions: this.run.actions.slice(0, -1) });
  }

  act = (action) => {
    const run = { ...this.run, actions: [...this.run.actions, action] };
    const link = encodeLink(run);
    if (typeof decodeLink(link) === "string") {
      return this.#update({
        problem:
          `This run no longer fits in its replay link, which holds up to ${MAX_ACTIONS} actions. Undo, or start over.`,
      });
    }
    Object.assign(this, { run, problem: null });
    this.#ask("act", action);
    history.replaceState(null, "", `#${link}`);
  };

  showKey = (key) => this.#ask("showKey", key);

  #replay(run, problem) {
    this.#simulator.cancel();
    Object.assign(this, { run, problem, beats: [], replayed: 0, pending: 0 });
    this.#ask("open", run);
  }

  async #ask(method, argument) {
    this.#update({ pending: this.pending + 1 });
    const reply = await this.#simulator.call(method, argument).catch(({ message }) => ({
      problem: `The simulation has failed: ${message}. Undo, or start over.`,
    }));
    this.#update({ ...reply, replayed: null, pending: this.pending - 1 });
  }

  #update(changes) {
    Object.assign(this, changes);
    this.onChange();
  }
}
