/**
 * denamo: a distributed, highly available key-value store based on Amazon's Dynamo (SOSP 2007).
 *
 * {@link Client} talks to a cluster, {@link Node} runs a node, and {@link Cluster} runs a whole cluster in a test. The
 * types of their options and results are exported by `./client`, `./node` and `./testing`.
 *
 * Semantic Versioning covers what this reference shows. Members that are tagged `@ignore` in the source, such as
 * `Client.admin` and `Cluster.simulation`, are unstable: they work, but any release may change them.
 *
 * @example
 * ```ts
 * import { Client, Cluster } from "@denamo/denamo";
 * import { assertEquals } from "@std/assert";
 *
 * await using cluster = await Cluster.inProcess({ nodes: 3 });
 * await using client = await Client.connect(cluster.addresses); // ["127.0.0.1:3001", …]
 * await client.set("session:7", "ann", { ttlMs: 60_000 });
 * assertEquals((await client.get("session:7")).text(), "ann");
 * ```
 *
 * @module
 */

export { Client } from "./net/client/client.ts";
export { Node } from "./net/server/node.ts";
export { Cluster } from "./net/test_cluster/cluster.ts";
export { BatchError, type ClientErrorCode, DenamoError } from "./net/client/errors.ts";
