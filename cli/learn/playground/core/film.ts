/**
 * Records the messages of one action as an animation (a "film"), so that the page can replay them slowly.
 *
 * A put takes ten milliseconds, while detecting a dead node takes seconds, so no single playback speed suits both. A
 * film is therefore a sequence of steps, called beats. One beat holds the messages that are in flight at the same time,
 * and their replies are in a later beat.
 */

import type { Spoken } from "../../../../net/test_cluster/instruments/tap.ts";
import { NODES } from "./actions.ts";
import { takeSnapshot } from "./snapshot.ts";
import type { Beat, Flight } from "./views.ts";
import { DELAY_MS, nodeOn, type PlaygroundWorld } from "./world.ts";

/** A background message starts a new animation step (beat) only after this much simulated time. */
const QUIET_BEAT_MS = 250;

type Meaning = readonly [label: string, kind: Flight["kind"]];

/** The label and kind of each message that concerns a key, by its name in `net/PROTOCOL.md`. */
const KEY_MESSAGES: Readonly<Record<string, Meaning>> = {
  put: ["put", "request"],
  get: ["get", "request"],
  change: ["increment", "request"],
  apply: ["increment", "request"],
  write: ["write", "request"],
  read: ["read", "request"],
  keep: ["hint", "repair"],
  "read-hint": ["read hints", "request"],
  "read-answer": ["copy", "answer"],
  got: ["result", "answer"],
  done: ["ok", "answer"],
  changed: ["result", "answer"],
  applied: ["result", "answer"],
  failed: ["error", "answer"],
};

/** The label and kind of each message between actors, matched by a prefix of its `actor.kind` name. */
const CONTROL_MESSAGES: readonly (readonly [string, Meaning])[] = [
  ["gossiper.", ["gossip", "background"]],
  ["replica_store.treeRoots", ["root hashes", "background"]],
  ["replica_store.treeDigests", ["compare", "repair"]],
  ["replica_store.treeKeys", ["list keys", "repair"]],
  ["replica_store.treeObjects", ["fetch", "repair"]],
  ["replica_store.treeMerge", ["values", "repair"]],
];

/**
 * Returns the label and kind with which a message is drawn, or null if it is never shown. `isHinted` means that the
 * sender holds a hint for the key.
 */
function interpret({ message, text, key }: Spoken, isCall: boolean, isHinted: boolean): Meaning | null {
  if (message === "control") {
    return CONTROL_MESSAGES.find(([start]) => text.startsWith(start))?.[1] ??
      [text.split(".")[0]!, "background"];
  }
  if (message === "control-reply" && text === "replica_store.treeObjects") return ["values", "repair"];
  if (message === "control-reply" && text === "replica_store.treeKeys") return ["keys", "repair"];
  if (message === "control-reply" && text === "replica_store.readSmall") return ["backfill", "repair"];
  if (message === "ping" || message === "probe") return [message, "background"];
  if (message === "stored") return ["ok", "answer"];
  if (key === null) return null;
  if (message === "write-answer") return [text === "ok" ? "ok" : "error", "answer"];
  if (message === "write" && text === "(repair)") return ["read repair", "repair"];
  if (message === "write" && !isCall) return isHinted ? ["handoff", "repair"] : ["write", "request"];
  if (message === "put" && text.startsWith("(delete)")) return ["delete", "request"];
  if (message === "read-answer" && text !== "found") {
    return [text === "missing" ? "no copy" : "error", "answer"];
  }
  const meaning = KEY_MESSAGES[message] ?? null;
  return meaning !== null && !isCall ? [meaning[0], "background"] : meaning;
}

export class Film {
  readonly beats: Beat[] = [];
  #beganMs = -Infinity;

  /**
   * @param key the key on display. Messages about other keys count as background.
   * @param isCall whether the action is a shopper's call
   */
  constructor(readonly world: PlaygroundWorld, readonly key: string, readonly isCall: boolean) {}

  beginBeat(): void {
    this.#beganMs = this.world.simulation.now();
    this.beats.push({ snapshot: takeSnapshot(this.world, this.key), flights: [] });
  }

  add(spoken: Spoken): void {
    const from = nodeOn(spoken.from), to = nodeOn(spoken.to);
    const isHinted = spoken.message === "write" && this.world.observer(from).hints(spoken.key!).length > 0;
    const meaning = interpret(spoken, this.isCall, isHinted);
    if (meaning === null) return;
    const [label] = meaning;
    const isOtherKey = spoken.key !== null && spoken.key !== this.key;
    const kind = isOtherKey ? "background" : meaning[1];
    const lengthMs = kind === "background" ? QUIET_BEAT_MS : 0.9 * DELAY_MS;
    if (spoken.sentMs >= this.#beganMs + lengthMs) this.beginBeat();
    const isLost = NODES.includes(from) && NODES.includes(to) && !this.world.reaches(from, to);
    this.beats.at(-1)!.flights.push({ from, to, label, kind, isLost });
  }
}
