/**
 * Clients on many connections send more requests than a node may have in flight. The excess requests must wait in their
 * sockets, so that the node still answers another client promptly.
 */

import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage } from "../helpers/stage.ts";

Deno.test("a flood on many connections waits in its sockets, and leaves the node room for another client", () =>
  onStage({ nodes: 2 }, async ({ cluster, world, sleep }) => {
    const times = <T>(length: number, make: () => Promise<T>) => Promise.all(Array.from({ length }, make));
    const connect = () => cluster.connect({ to: [0] });
    const other = await connect();
    const flooders = await times(LIMITS.requestsInFlight / LIMITS.requestsPerConnection + 1, connect);
    const flood = (count: number, r: number) =>
      Promise.all(flooders.map((client) => times(count, () => client.get("k", { r }))));
    await flood(LIMITS.requestsPerConnection / 2, 1); // opens the windows
    world.pauseNode(nodeName(1));
    const flooded = flood(LIMITS.requestsPerConnection, 2);
    await sleep(100);
    assertEquals((await other.get("k", { r: 1, timeoutMs: 100 })).texts(), []);
    world.resumeNode(nodeName(1));
    await flooded;
  }));
