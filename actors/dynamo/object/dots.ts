/**
 * Gives each new version a unique id, called a dot: an actor id, and a counter that increases over all keys.
 *
 * The store takes a new actor id at every start, because it may have forgotten dots that it has issued. It may have
 * sent them without storing them before a crash, or it may have been restored from a backup. Under the old id, two
 * different values could get the same dot, and a new version could seem to replace a forgotten one (Riak's issue
 * kv679). The cost is a longer version vector: each key that the store writes after a start gets one more entry.
 */

import type { Random } from "../../../storage/env/environment.ts";
import { type Clock, counterOf, type Dot } from "./version_vector.ts";
import { type ActorId, type NodeId, STORE_PREFIX } from "./ids.ts";

/** Returns a new random actor id: the id under which a store creates versions. */
export function newActorId(random: Random, _node: NodeId): ActorId {
  return STORE_PREFIX + random.bytes(15).toHex();
}

/** Issues a unique id for each new version that a store creates. The id is a dot: a pair (actor id, counter). */
export class Dots {
  actorId: ActorId;
  /** How many versions the store has created under this actor id. */
  issued = 0;

  constructor(readonly newActorId: () => ActorId) {
    this.actorId = newActorId();
  }

  /** Returns the id for the next version. Repeated calls return the same id until the caller increments `issued`. */
  next(): Dot {
    return { actor: this.actorId, counter: this.issued + 1 };
  }

  /** Whether a version vector has a higher counter for this store's actor id than the store has ever issued. */
  isAhead(clock: Clock): boolean {
    return counterOf(clock, this.actorId) > this.issued;
  }

  renew(): void {
    this.actorId = this.newActorId();
    this.issued = 0;
  }
}
