/**
 * Names the versions that a store creates. The name is a dot: an actor id, and a counter that increases over all keys.
 *
 * The store takes a new actor id at every start. Before a crash, it may have sent dots that it never stored. Or it may
 * have started from an older copy of its directory. If it went on counting under the old id, two different values could
 * get the same dot. The store could also claim to know what became of versions that it has lost (Riak's kv679). The
 * disadvantage is a longer clock: each key that the store writes after a start gets one more clock entry.
 */

import type { Random } from "../runtime/environment.ts";
import { type Clock, counterOf, type Dot } from "./clock.ts";
import type { ActorId, NodeId } from "./ids.ts";

/** Returns a new random actor id: the id under which a store creates versions. */
export function newActorId(random: Random, _node: NodeId): ActorId {
  return random.bytes(16).toHex();
}

/** Issues the dots that name a store's new versions. */
export class Dots {
  actorId: ActorId;
  /** How many versions the store has created under this actor id. */
  issued = 0;

  constructor(readonly newActorId: () => ActorId) {
    this.actorId = newActorId();
  }

  /** The name (dot) for the next version. It stays the same until {@link Dots.issued} is raised. */
  next(): Dot {
    return { actor: this.actorId, counter: this.issued + 1 };
  }

  /** Whether a clock includes a version that has the store's current actor id, but was never created by the store. */
  isAhead(clock: Clock): boolean {
    return counterOf(clock, this.actorId) > this.issued;
  }

  renew(): void {
    this.actorId = this.newActorId();
    this.issued = 0;
  }
}
