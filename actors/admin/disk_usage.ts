/** Asks the members how large their partitions are, and how much room their disks have. */

import { ifExpected } from "../../storage/util/expected.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { MembershipChange } from "../dynamo/ring/plan.ts";
import type { DiskUsage } from "./change_risks.ts";
import type { Operator, OperatorOptions } from "./options.ts";

const ASK_USAGE = { timeoutMs: 2_000 };

/**
 * Returns the disk usage that `nodes` report within the timeout. If `change` adds a node, `freeBytes` is the free space
 * that the new node has reported.
 */
export async function askDiskUsage(
  { context }: Operator,
  nodes: ReadonlySet<NodeId>,
  change: MembershipChange,
  freeBytes: number | null = null,
): Promise<Map<NodeId, DiskUsage>> {
  const disks = new Map<NodeId, DiskUsage>();
  if ("member" in change) disks.set(change.member.id, { freeBytes, partitionBytes: new Map() });
  await Promise.all([...nodes].map(async (node) => {
    const [summary, sizes] = await Promise.all([
      context.ref({ node, actor: "operator" }).ask("summary", {}, ASK_USAGE).catch(ifExpected(null)),
      context.ref({ node, actor: "replica_store" }).ask("partitionSizes", {}, ASK_USAGE).catch(
        ifExpected(null),
      ),
    ]);
    const partitionBytes = new Map(
      sizes?.partitions.map((partition, at) => [partition, sizes.diskBytes[at] ?? 0]),
    );
    disks.set(node, { freeBytes: summary?.freeBytes ?? null, partitionBytes });
  }));
  return disks;
}

/** Returns the `freeBytes` field that a joining node adds to its request, or no field if its free space is unknown. */
export function ownFreeSpace(options: OperatorOptions): { readonly freeBytes?: number } {
  const { space } = options.runtime().status;
  return space === null ? {} : { freeBytes: space.freeBytes };
}
