/**
 * Checks that an advertised address leads to the node that advertises it.
 *
 * A node opens connections to the members itself, so it can ask to join, and can gossip, with any address. But the
 * members send their answers on connections that they open to this address. A member with a wrong address would own
 * partitions and count for majorities, and nobody could reach it. So the members first connect to the address, and ask
 * which node is there.
 */

import type { Announcement } from "../dynamo/gossip/addresses.ts";
import type { Member, Ring } from "../dynamo/ring/ring.ts";
import { isLoopback, parseAddress } from "../../storage/env/address.ts";
import { errorMessage } from "../runtime/supervisor.ts";
import type { Operator, OperatorOptions, OtherNodes } from "./options.ts";
import { ifExpected } from "../../storage/util/expected.ts";

/** The error code with which a node is refused if it cannot be reached at its advertised address. */
export const NOT_REACHED = "not-reached";

/** The timeout for asking another member to connect to a new node. Longer than `LIMITS.dialMs`. */
const REACH = { timeoutMs: 3_000 };

type Advertiser = Pick<Member, "id" | "address">;

/**
 * Connects to a node's address. Returns null if the expected node answers there, otherwise a description of the
 * failure.
 */
export async function probe(others: Pick<OtherNodes, "identify">, { id, address }: Advertiser) {
  return await others.identify(address).then(
    ({ node }) => node === id ? null : "another node answers there",
    (error) => errorMessage(error).slice(0, 300),
  );
}

/** Saves the address that a member has announced, if the member answers there. */
export async function learnAddress(
  { others, onLocated }: Pick<OperatorOptions, "others" | "onLocated">,
  found: Announcement,
): Promise<void> {
  if (await probe(others, { id: found.node, address: found.address }) === null) await onLocated(found);
}

/** Returns the message for a node that the member at `by` does not reach at `address`. */
export function notReached(by: string, address: string, why: string): string {
  return `the member at ${by} cannot reach the node at its advertised address ${address} (${why}); ` +
    "start the node with a --host and an --advertise that all members can reach";
}

/**
 * Returns why the members in `alive` cannot reach a new node; null if they can. A member that does not answer is
 * ignored, because a join needs only a majority.
 */
export async function whyNotReached(
  { context, options }: Operator,
  ring: Ring,
  alive: ReadonlySet<string>,
  { id, address }: Advertiser,
): Promise<string | null> {
  const members = options.addresses.located(ring.members).filter((member) => alive.has(member.id));
  // Refuse a mix of loopback and other addresses, even if it happens to work for all current members: a loopback
  // address refers to a different host on every machine.
  const unlike = members.find((member) => isLocal(member.address) !== isLocal(address));
  if (unlike !== undefined) {
    const [local, other] = isLocal(address) ? [address, unlike.address] : [unlike.address, address];
    return `${local} is a loopback address, which other machines cannot reach, and ${other} is not; ` +
      `start the node at ${local} with a --host and an --advertise that all members can reach`;
  }
  const failures = await Promise.all(members.map(async (member) => {
    const why = member.id === options.node
      ? await probe(options.others, { id, address })
      : await context.ref({ node: member.id, actor: "operator" })
        .ask("probe", { id, address }, REACH).catch(ifExpected(null));
    return why === null ? [] : [notReached(member.address, address, why)];
  }));
  return failures.flat()[0] ?? null;
}

function isLocal(address: string): boolean {
  return isLoopback(parseAddress(address)?.host ?? "");
}
