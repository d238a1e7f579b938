/**
 * Keeps the run (the cluster's settings and the visitor's actions so far), the place in the page, the address bar and
 * the worker in sync. Undo replays the run without its last action.
 */

import { decodeLink, encodeLink, FIRST_RUN, MAX_ACTIONS } from "../core/link.ts";
import { formatAddress, readAddress } from "./address.js";
import { Simulator } from "./simulator.js";
import { markSolved } from "./solved.js";

export class Session {
  /** Null until the address has been read. */
  run = null;
  /** The view, and the state of an experiment: see `address.js`. */
  place = {};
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
    const { link, place } = readAddress();
    const run = decodeLink(link);
    this.place = place;
    if (typeof run === "string") {
      this.#replay(
        FIRST_RUN,
        `This link is ${run}, so it cannot be replayed. Here is a new cluster instead.`,
      );
    } else if (encodeLink(run) === encodeLink(this.run)) this.#update({ beats: [], problem: null });
    else this.#replay(run, null);
  }

  /** Goes to another place in the page, and keeps the cluster. The browser's Back button returns. */
  go(place) {
    const address = formatAddress(this.run, place);
    if (address === formatAddress(this.run, this.place)) return;
    history.pushState(null, "", address);
    this.#update({ place, beats: [] });
  }

  /** Changes details of the place, such as the step of an experiment, without a new entry for the Back button. */
  amend(place) {
    history.replaceState(null, "", formatAddress(this.run, place));
    this.#update({ place });
  }

  /** Starts a new cluster. The browser's Back button returns to the old one. */
  start(changes) {
    const run = { ...this.run, actions: [], ...changes };
    this.place = {};
    history.pushState(null, "", formatAddress(run, this.place));
    this.#replay(run, null);
  }

  undo() {
    this.start({ actions: this.run.actions.slice(0, -1) });
  }

  act = (action) => {
    const run = { ...this.run, actions: [...this.run.actions, action] };
    if (typeof decodeLink(encodeLink(run)) === "string") {
      return this.#update({
        problem:
          `This run no longer fits in its replay link, which holds up to ${MAX_ACTIONS} actions. Undo, or start over.`,
      });
    }
    Object.assign(this, { run, problem: null });
    this.#ask("act", action);
    history.replaceState(null, "", formatAddress(run, this.place));
  };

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
    const { challenge } = this.run;
    if (challenge !== null && reply.view?.reached.every(Boolean)) markSolved(challenge);
    this.#update({ ...reply, replayed: null, pending: this.pending - 1 });
  }

  #update(changes) {
    Object.assign(this, changes);
    this.onChange();
  }
}
