/** Translates between the index of a simulated node and its address, its name and its keys. */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import type { Client } from "../../client/client.ts";

/** The indexes of the nodes that hold replicas of a key, in order of preference. */
export async function replicasOf(client: Client, key: string): Promise<number[]> {
  const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
  return replicas.map(({ address }) => indexOf(address));
}

/** The index of the node with this address, in a simulated cluster. */
export function indexOf(address: string): number {
  return Number(address.split(":")[1]) - 3001;
}

/** The name by which the simulation knows a node's clock, disk and network. */
export function nodeName(index: number): string {
  return `node${index + 1}`;
}
