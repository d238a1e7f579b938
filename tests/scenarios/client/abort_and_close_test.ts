/**
 * When a write is aborted or its client is closed, the call must not return until the write can no longer take effect.
 * Otherwise the abandoned write could overwrite a later one.
 */

import type { Client } from "../../../net/client/client.ts";
import { Router } from "../../../net/client/router.ts";
import { assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { onStage } from "../helpers/stage.ts";

type AbortableWrite = (client: Client, key: string, options: { signal: AbortSignal }) => Promise<unknown>;

const WRITES: Readonly<Record<string, AbortableWrite>> = {
  set: (client, key, options) => client.set(key, 1, options),
  delete: (client, key, options) => client.delete(key, options),
  setMany: (client, key, options) => client.setMany([[key, 1]], options),
  deleteMany: (client, key, options) => client.deleteMany([key], options),
  increment: (client, key, options) => client.increment(key, 1, options),
  commit: (client, key, options) => client.atomic().set(key, 1).set("other", 1).commit(options),
};

/** A far client ends each write while it is on its way. Then a near client writes the key. */
function overtakeWrites(how: "abort" | "close"): Promise<void> {
  const layout = { nodes: 4, zones: ["near", "near", "near", "far"], roundTripMs: { near: { far: 100 } } };
  return onStage(layout, async ({ cluster, sleep }) => {
    const near = await cluster.connect({ to: [0], zone: "near" });
    const undone = [];
    for (const [key, write] of Object.entries(WRITES)) {
      const far = await cluster.connect({ to: [0], zone: "far" });
      const controller = new AbortController();
      const call = write(far, key, { signal: controller.signal }).catch(() => {});
      await sleep(1);
      if (how === "abort") controller.abort();
      await (how === "abort" ? call : Promise.race([call, far.close()]));
      await (key === "increment" ? near.updateAtomically(key, () => 7) : near.set(key, 7));
      await sleep(1_000);
      if ((await near.get(key)).text() !== "7") undone.push(key);
    }
    assertEquals(undone, [], "a later write is undone");
  });
}

Deno.test("an aborted write does not replace the next write", () => overtakeWrites("abort"));

Deno.test("a write whose client was closed does not replace the next write", () => overtakeWrites("close"));

Deno.test("planted bug: an abort does not wait for the lease; a later write is undone", async () => {
  substituteMethod(Router.prototype, "abort", (original) =>
    function (this: Router, pending, cause) {
      pending.call.retries?.end(false);
      original.call(this, pending, cause);
    });
  await assertRejects(() => overtakeWrites("abort").finally(removeSubstitutes), Error, "is undone");
});
