/** Tests that no result of the client hides a sibling, or passes for an entry of Deno KV. */

import { assert, assertEquals, assertRejects, assertThrows } from "../../../storage/util/testing/assert.ts";
import { type Client, DenamoError, type GetResult } from "../../../net/api/client_mod.ts";
import { onStage } from "../helpers/stage.ts";

const APPENDS_PER_CLIENT = 100;

/** Returns the union of texts that are lists of words. */
function mergeWords(siblings: readonly string[]): string {
  return [...new Set(siblings.flatMap((text) => text.split(" ")))].join(" ");
}

/** Lets two clients race to append distinct words to the key `log`, each with `get` and then `put`. */
async function raceAppends(clients: readonly Client[], read: (found: GetResult) => string): Promise<void> {
  await clients[0]!.put("log", "start");
  await Promise.all(clients.map(async (client, at) => {
    for (let n = 0; n < APPENDS_PER_CLIENT; n++) {
      const found = await client.get("log");
      await client.put("log", `${read(found)} ${at}:${n}`, { context: found.context });
    }
  }));
}

const READERS: Record<string, (found: GetResult) => string> = {
  "text()": (found) => found.text()!,
  "bytes()": (found) => new TextDecoder().decode(found.bytes()),
};

for (const [name, read] of Object.entries(READERS)) {
  Deno.test(`two clients that append with ${name} and put are told of every conflict, and lose no append`, () =>
    onStage({ nodes: 3 }, async ({ cluster }) => {
      const clients = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [1] })];
      let conflicts = 0;
      await raceAppends(clients, (found) => {
        try {
          return read(found);
        } catch (error) {
          if (!(error instanceof DenamoError && error.code === "siblings")) throw error;
          conflicts++;
          return found.text(mergeWords)!;
        }
      });
      const [_start, ...appended] = mergeWords((await clients[0]!.get("log")).texts()).split(" ");
      assertEquals(appended.length, 2 * APPENDS_PER_CLIENT);
      assert(conflicts > 0, "the clients never raced");
    }));
}

/** Returns the result of each call that reads `key`. `outdated` is a context with which a comparison fails. */
async function readInEveryWay(client: Client, key: string, outdated: Uint8Array): Promise<GetResult[]> {
  const states = client.watch(key);
  const watched = await states.next();
  await states.return!();
  const refused = await client.compareAndSet(key, "new", { context: outdated });
  const unchanged = await client.updateAtomically(key, () => undefined, { merge: ([winner]) => winner });
  assert(!refused.isWritten && !unchanged.isWritten);
  return [
    await client.get(key),
    await client.get(key, { linearizable: true }),
    ...await client.getMany([key]),
    ...await Array.fromAsync(client.list({ prefix: key })),
    watched.value,
    refused.current,
    unchanged.current,
  ];
}

Deno.test("every call that reads siblings needs a merge, and still offers the winner and all values", () =>
  onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    const { context } = await client.put("{t}k", "older");
    await sleep(100);
    await client.put("{t}k", "newer");
    const results = await readInEveryWay(client, "{t}k", context);
    assertEquals(results.length, 7);
    for (const result of results) {
      assertThrows(() => result.text(), DenamoError, "siblings: ");
      assertThrows(() => result.bytes(), DenamoError, "siblings: ");
      assertThrows(() => result.json(), DenamoError, "siblings: ");
      assertEquals([result.exists, result.text(([winner]) => winner)], [true, "newer"]);
      assertEquals(result.texts().sort(), ["newer", "older"]);
    }
    await assertRejects(() => client.updateAtomically("{t}k", () => "new"), DenamoError, "siblings: ");
  }));

Deno.test("a session check that is ported from Deno KV throws, instead of accepting any cookie", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const { context } = await client.set("{session}:7", true);
    const ofValid = await client.get("{session}:7");
    await client.delete("{session}:7");
    const ofEnded = await readInEveryWay(client, "{session}:7", context);
    for (const entry of [ofValid, ...ofEnded, await client.get("{session}:forged")]) {
      // @ts-expect-error: a result has no `value`
      assertThrows(() => entry.value !== null, TypeError, "json(), text() or bytes()");
      assertEquals(entry.exists, entry === ofValid);
    }
  }));
