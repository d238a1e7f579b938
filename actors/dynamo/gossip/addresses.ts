/**
 * The addresses at which the members can be reached.
 *
 * The ring keeps the address with which a member joined. If members get new addresses, they cannot change the ring:
 * that needs a vote, and they cannot vote before they find each other. So each member announces its address, by gossip
 * and when it opens a connection. An announcement also says how often the member's process has started (its start
 * number). The highest number wins, so the order of arrival does not matter. Every node saves the newest announcements.
 */

import type { NodeId } from "../object/ids.ts";
import { type MachineMap, machinesOf } from "../ring/machines.ts";
import type { Member, Ring } from "../ring/ring.ts";
import { hexId, type Infer, integer, record } from "../../../storage/util/schema.ts";
import { hostAndPort } from "../../../storage/env/address.ts";

/** A member's announcement of its current address, which may change whenever its process restarts. */
export const announcement = record({
  node: hexId(16),
  /** The start number, which grows each time the member's process starts. */
  startNumber: integer(1, 0xffff_ffff),
  address: hostAndPort,
});
export type Announcement = Infer<typeof announcement>;

export interface AddressOptions {
  own(): Announcement;
  ring(): Ring;
  load(node: NodeId): Announcement | null;
  save(announcement: Announcement): void;
  onMoved(node: NodeId): void;
}

/** The maximum number of addresses in one gossip message. The other addresses follow in later messages. */
export const MAX_ANNOUNCED = 8;

export class Addresses {
  readonly #known = new Map<NodeId, Announcement | null>();
  #machines = new WeakMap<Ring, MachineMap>();
  #told = 0;

  constructor(readonly options: AddressOptions) {}

  /** The newest address that a member has announced, or else its address in the ring. */
  of({ id, address }: Member): string {
    return this.#newest(id)?.address ?? address;
  }

  /** The members with their present addresses. Returns the same list if no address differs from the ring. */
  located(members: readonly Member[]): readonly Member[] {
    if (members.every((member) => this.of(member) === member.address)) return members;
    return members.map((member) => ({ ...member, address: this.of(member) }));
  }

  /**
   * Returns a function that maps each member of the ring to its machine. The function stays up to date if a member
   * later moves to another host.
   */
  machines(ring: Ring): MachineMap {
    return (node) => {
      if (!this.#machines.has(ring)) {
        this.#machines.set(ring, machinesOf({ ...ring, members: this.located(ring.members) }));
      }
      return this.#machines.get(ring)!(node);
    };
  }

  /** Called when a member connects and states its own address, which replaces any address that was known before. */
  onIntroduced({ node, startNumber, address }: Announcement): void {
    this.#learn({ node, startNumber: Math.max(startNumber, this.#newest(node)?.startNumber ?? 0), address });
  }

  /** Called when a member passes on another member's address. The address with the higher start number is used. */
  onHeard(announcement: Announcement): void {
    if (announcement.startNumber > (this.#newest(announcement.node)?.startNumber ?? 0)) {
      this.#learn(announcement);
    }
  }

  /** The addresses for the next gossip message: this node's own, and a rotating selection of other members'. */
  toTell(): Announcement[] {
    const own = this.options.own();
    const { members } = this.options.ring();
    const told = [own];
    for (let left = members.length; left > 0 && told.length < MAX_ANNOUNCED; left--) {
      const { id } = members[this.#told++ % members.length]!;
      const newest = id === own.node ? null : this.#newest(id);
      if (newest !== null) told.push(newest);
    }
    return told;
  }

  #learn(announcement: Announcement): void {
    const { node, startNumber, address } = announcement;
    const member = this.options.ring().members.find(({ id }) => id === node);
    if (member === undefined || node === this.options.own().node) return;
    const known = this.#newest(node);
    if (known?.startNumber === startNumber && known.address === address) return;
    const before = this.of(member);
    this.#known.set(node, announcement);
    this.options.save(announcement);
    if (before === address) return;
    this.#machines = new WeakMap();
    this.options.onMoved(node);
  }

  #newest(node: NodeId): Announcement | null {
    const own = this.options.own();
    if (node === own.node) return own;
    let known = this.#known.get(node);
    if (known === undefined) {
      known = this.options.load(node);
      this.#known.set(node, known);
    }
    return known;
  }
}
