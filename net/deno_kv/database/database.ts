/** One Deno KV database in a cluster: its keys, and the linearizable reads on which all other calls build. */

import type { Environment } from "../../../storage/env/environment.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { backoffMs } from "../../../storage/util/backoff.ts";
import { type Client, DenamoError, type GetResult } from "../../api/client_mod.ts";
import { ABSENT, type KnownKey, KnownKeys } from "./known_keys.ts";
import { decodeStamped, type KeyLayout } from "./layout.ts";
import type { KvEntry } from "./messages.ts";
import type { StampClock } from "./stamps.ts";

/** How long a call waits for a failover, or competes with other writers, before it fails. */
const PATIENCE_MS = 60_000;
/** The options of each request. The timeout is long, because a commit that times out is in doubt. */
export const REQUEST = { timeoutMs: 30_000 } as const;
const LINEARIZABLE = { ...REQUEST, linearizable: true };
const OUTAGE_BACKOFF = { minMs: 50, maxMs: 1_000 };

export class KvDatabase {
  readonly known: KnownKeys = new KnownKeys();
  readonly environment: Pick<Environment, "clock" | "random">;

  constructor(readonly client: Client, readonly layout: KeyLayout, readonly stamps: StampClock) {
    this.environment = stamps.environment;
  }

  /** Returns the deadline of a call that begins now. */
  chooseDeadline(): number {
    return this.environment.clock.now() + PATIENCE_MS;
  }

  /** Repeats a request while its error is temporary, and either definite or harmless because of `isIdempotent`. */
  async persist<T>(deadline: number, request: () => Promise<T>, isIdempotent: boolean = false): Promise<T> {
    const { clock, random } = this.environment;
    for (let tries = 0;; tries++) {
      try {
        return await request();
      } catch (error) {
        const mayRepeat = error instanceof DenamoError && error.isTemporary &&
          (error.definite || isIdempotent);
        if (!mayRepeat || clock.now() >= deadline) throw error;
      }
      await sleep(clock, backoffMs(OUTAGE_BACKOFF, tries, random.next()));
    }
  }

  /** Reads keys at one instant. A key that is too long to be stored is absent. */
  async read(keys: readonly Uint8Array[], deadline: number): Promise<KnownKey[]> {
    const { client, layout } = this;
    const stored = keys.filter((key) => layout.fits(key)).map((key) => layout.toStored(key));
    const request = async () =>
      stored.length === 1
        ? [await client.get(stored[0]!, LINEARIZABLE)]
        : await client.getMany(stored, LINEARIZABLE);
    const results = (await this.persist(deadline, request)).values();
    return keys.map((key) => layout.fits(key) ? this.observe(key, results.next().value!) : ABSENT);
  }

  /** Like {@link KvDatabase.read}. An absent key is null. */
  async readEntries(keys: readonly Uint8Array[], deadline: number): Promise<(KvEntry | null)[]> {
    const states = await this.read(keys, deadline);
    return states.map(({ value }, at) => value && { key: keys[at]!, ...value });
  }

  /** Decodes and remembers the result of a read. Failed commits can leave siblings, of which only the winner counts. */
  observe(key: Uint8Array, result: GetResult): KnownKey {
    let state = ABSENT;
    if (result.exists && !result.ranking.isDeleted) {
      const value = decodeStamped(result.bytes(([winner]) => winner)!);
      this.stamps.observe(value.stamp);
      state = { value, context: result.context, writes: 0 };
    }
    this.known.remember(key, state);
    return state;
  }
}
