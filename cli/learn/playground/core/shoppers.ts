/** Makes the calls of Ann and Bob. As in the Dynamo paper, a write passes the context of the shopper's last call. */

import type { Client } from "../../../../net/client/client.ts";
import { DenamoError } from "../../../../net/client/errors.ts";
import type { ShopperCall, ShopperName } from "./actions.ts";
import type { WriteLedger } from "./ledger.ts";
import type { Controls, ShopperResult } from "./views.ts";
import type { PlaygroundWorld } from "./world.ts";

/** The result of a shopper's last call for a key. */
interface Seen {
  readonly values: readonly string[];
  readonly context: Uint8Array | null;
  readonly sloppy: boolean;
}

export class Shoppers {
  readonly #seen = { Ann: new Map<string, Seen>(), Bob: new Map<string, Seen>() };

  constructor(readonly world: PlaygroundWorld, readonly ledger: WriteLedger) {}

  seenBy(who: ShopperName, key: string): readonly string[] {
    return this.#seen[who].get(key)?.values ?? [];
  }

  async call(call: ShopperCall, controls: Controls): Promise<ShopperResult> {
    const { world, ledger } = this;
    const { who, key } = call;
    const before = world.objectsOf(key);
    const context = this.#seen[who].get(key)?.context ?? null;
    try {
      const seen = await world.withClient(
        who,
        controls.via[who],
        (client) => send(client, call, context, controls),
      );
      this.#seen[who].set(key, seen);
      const { values, sloppy } = seen;
      if (call.kind === "get") {
        return { ok: true, values, sloppy, isStale: ledger.isStale(key, seen.context), write: null };
      }
      const write = ledger.add(key, values[0] ?? null, before, call.kind === "increment" ? null : context);
      return { ok: true, values, sloppy, isStale: false, write };
    } catch (error) {
      if (!(error instanceof DenamoError)) throw error;
      return { ok: false, code: error.code, definite: error.definite };
    }
  }
}

async function send(
  client: Client,
  call: ShopperCall,
  context: Seen["context"],
  { r, w }: Controls,
): Promise<Seen> {
  switch (call.kind) {
    case "get": {
      const found = await client.get(call.key, { r });
      return { values: found.texts(), context: found.context, sloppy: found.sloppy };
    }
    case "put":
      return { values: [call.value], ...await client.put(call.key, call.value, { context, w }) };
    case "delete":
      return { values: [], ...await client.delete(call.key, { ...context && { context }, w }) };
    case "increment":
      return { values: [String(await client.increment(call.key))], context, sloppy: false };
  }
}
