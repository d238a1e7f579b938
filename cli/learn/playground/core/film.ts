/**
 * Records the messages of one action, so that the page can show them slowly.
 *
 * A put takes ten milliseconds, and noticing a dead node takes seconds. No single speed shows both. So a film consists
 * of beats. A beat has the messages that are under way together, and their answers are in a later beat.
 */

import type { Spoken } from "../../../../net/test_cluster/instruments/tap.ts";
import { NODES } from "./actions.ts";
import type { Beat, ClusterSnapshot, Flight } from "./views.ts";
import { DELAY_MS, type PlaygroundWorld } from "./world.ts";

/** A beat that has only background messages covers this much time. */
const QUIET_BEAT_MS = 250;

type Meaning = readonly [label: string, kind: Flight["kind"]];

/** The messages about a key, by their names in `net/PROTOCOL.md`. */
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

/** The messages between actors, by the beginning of `actor.kind`. */
const CONTROL_MESSAGES: readonly (readonly [string, Meaning])[] = [
  ["gossiper.", ["gossip", "background"]],
  ["replica_store.treeRoots", ["root hashes", "background"]],
  ["replica_store.treeDigests", ["compare", "repair"]],
  ["replica_store.treeKeys", ["list keys", "repair"]],
  ["replica_store.treeObjects", ["fetch", "repair"]],
  ["replica_store.treeMerge", ["values", "repair"]],
];

/** Returns null for a message that is never shown. `isHinted`: the sender holds a hint for the key. */
function interpret({ message, text, key }: Spoken, isCall: boolean, isHinted: boolean): Meaning | null {
  if (message === "control") {
    return CONTROL_MESSAGES.find(([start]) => text.startsWith(start))?.[1] ??
      [text.split(".")[0]!, "background"];
  }
  if (message === "control-reply" && text === "replica_store.treeObjects") return ["values", "repair"];
  if (message === "control-reply" && text === "replica_store.treeKeys") return ["keys", "repair"];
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

  /** @param isCall whether the action is a shopper's call */
  constructor(
    readonly world: PlaygroundWorld,
    readonly isCall: boolean,
    readonly takeSnapshot: () => ClusterSnapshot,
  ) {}

  beginBeat(): void {
    this.#beganMs = this.world.simulation.now();
    this.beats.push({ snapshot: this.takeSnapshot(), flights: [] });
  }

  add(spoken: Spoken): void {
    const from = spoken.from.replace("node", "n"), to = spoken.to.replace("node", "n");
    const isHinted = spoken.message === "write" && this.world.observer(from).hints(spoken.key!).length > 0;
    const meaning = interpret(spoken, this.isCall, isHinted);
    if (meaning === null) return;
    const [label, kind] = meaning;
    const lengthMs = kind === "background" ? QUIET_BEAT_MS : 0.9 * DELAY_MS;
    if (spoken.sentMs >= this.#beganMs + lengthMs) this.beginBeat();
    const isLost = NODES.includes(from) && NODES.includes(to) && !this.world.reaches(from, to);
    this.beats.at(-1)!.flights.push({ from, to, label, kind, isLost });
  }
}
