/** Makes the calls of Ann and Bob. As in the Dynamo paper, a write passes the context of the shopper's last call. */

import type { Client } from "../../../../net/client/client.ts";
import { DenamoError } from "../../../../net/client/errors.ts";
import type { ShopperCall, ShopperName } from "./actions.ts";
import { type ClusterSnapshot, type Controls, type ShopperResult, valuesOfCopy } from "./views.ts";
import type { PlaygroundWorld } from "./world.ts";

/** The result of a shopper's last call for a key. */
interface Seen {
  readonly values: readonly string[];
  readonly context: Uint8Array | null;
  readonly sloppy: boolean;
}

export class Shoppers {
  readonly #seen = { Ann: new Map<string, Seen>(), Bob: new Map<string, Seen>() };
  /** For each key: the value of the last acknowledged put, and those of the failed puts that may have replaced it. */
  readonly #promised = new Map<string, string[]>();

  constructor(readonly world: PlaygroundWorld) {}

  seenBy(who: ShopperName, key: string): readonly string[] {
    return this.#seen[who].get(key)?.values ?? [];
  }

  async call(call: ShopperCall, controls: Controls): Promise<ShopperResult> {
    const { who, key } = call;
    if (call.kind === "put") this.#promised.get(key)?.push(call.value);
    else if (call.kind !== "get") this.#promised.delete(key);
    try {
      const seen = await this.world.withClient(
        who,
        controls.via[who],
        (client) => this.#send(client, call, controls),
      );
      this.#seen[who].set(key, seen);
      if (call.kind === "put") this.#promised.set(key, [call.value]);
      return {
        ok: true,
        values: seen.values,
        sloppy: seen.sloppy,
        isStale: this.#isMissed(key, seen.values),
      };
    } catch (error) {
      if (!(error instanceof DenamoError)) throw error;
      return { ok: false, code: error.code, definite: error.definite };
    }
  }

  /** Returns the value of the last acknowledged put if no disk holds it any more. Each loss is reported once. */
  takeLoss({ key, nodes }: ClusterSnapshot): string | null {
    if (!this.#isMissed(key, nodes.flatMap(({ copy, hints }) => [copy, ...hints].flatMap(valuesOfCopy)))) {
      return null;
    }
    const [value] = this.#promised.get(key)!;
    this.#promised.delete(key);
    return value!;
  }

  #isMissed(key: string, values: readonly string[]): boolean {
    return this.#promised.get(key)?.every((value) => !values.includes(value)) ?? false;
  }

  async #send(client: Client, call: ShopperCall, { r, w }: Controls): Promise<Seen> {
    const context = this.#seen[call.who].get(call.key)?.context ?? null;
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
}
