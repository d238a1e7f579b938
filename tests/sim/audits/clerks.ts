/**
 * Clients that work beside the tellers of the bank. They rename keys through both ports, and transfer money through the
 * Redis port. Some of their keys share a tag.
 */

import type { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import { TELLER_KEYS, type TellerTime } from "../backups/tellers.ts";
import { errorIn, type RedisStrings } from "../redis_strings.ts";

export const BANK = "bank/";
export const VAULT = `${BANK}{vault}`;
export const VAULT_ACCOUNTS: readonly string[] = [`${VAULT}left`, `${VAULT}right`];
/** A deed is one key, whose name ends with the number of its renames. These are the beginnings of the names. */
export const DEEDS: readonly string[] = [`${BANK}a#`, `${VAULT}b#`, `${BANK}c#`, `${VAULT}d#`];
const [NATIVE_DEEDS, REDIS_DEEDS] = [DEEDS.slice(0, 2), DEEDS.slice(2)];
const OPENED = `${BANK}opened`;
/** How long a clerk pauses after a failed transaction. */
const PAUSE_MS = 200;

/** Creates the deeds. A delayed attempt cannot create one again that has been renamed. */
export async function openBank(client: Client): Promise<void> {
  const opening = client.atomic().check({ key: OPENED, context: null }).set(OPENED, 0);
  for (const deed of DEEDS) opening.set(`${deed}0`, 0);
  await opening.commit();
}

export class Clerks {
  /** For each deed, the renames that are known to have committed. */
  readonly renames: Map<string, number> = new Map(DEEDS.map((deed) => [deed, 0]));
  /** The acknowledged transfers between the accounts of the vault. Each adds 1 to the right one. */
  vaultTransfers = 0;
  #isOver = false;

  /** Works until {@link Clerks.stop} is called. */
  async work(client: Client, redis: RedisStrings, time: TellerTime): Promise<void> {
    this.#isOver = false;
    const repeat = async (...tasks: readonly (() => Promise<unknown>)[]): Promise<void> => {
      for (let turn = 0; !this.#isOver; turn++) {
        const pauseMs = await tasks[turn % tasks.length]!().then(() => 0, (error) => {
          if (!(error instanceof DenamoError)) throw error;
          return PAUSE_MS;
        });
        await time.sleep(pauseMs);
      }
    };
    await Promise.all([
      repeat(...NATIVE_DEEDS.map((deed) => () => this.#rename(deed, renameNatively.bind(null, client)))),
      repeat(
        ...REDIS_DEEDS.map((deed) => () => this.#rename(deed, renameInRedis.bind(null, redis))),
        () => transfer(redis, VAULT_ACCOUNTS).then(() => this.vaultTransfers++),
        () => transfer(redis, TELLER_KEYS.slice(0, 2)),
      ),
    ]);
  }

  stop(): void {
    this.#isOver = true;
  }

  /** If the old name is gone, an earlier attempt whose outcome was in doubt has committed, which is just as good. */
  async #rename(deed: string, rename: (from: string, to: string) => Promise<void>): Promise<void> {
    const number = this.renames.get(deed)!;
    await rename(`${deed}${number}`, `${deed}${number + 1}`);
    this.renames.set(deed, number + 1);
  }
}

function renameNatively(client: Client, from: string, to: string): Promise<void> {
  return client.transact(async (transaction) => {
    if ((await transaction.get(from)).values.length === 0) return;
    transaction.delete(from);
    transaction.set(to, 0);
  });
}

async function renameInRedis(redis: RedisStrings, from: string, to: string): Promise<void> {
  let error: DenamoError | null = null;
  await redis.exchange([["RENAME", from, to]], (reply) => {
    if (reply !== "-ERR no such key") error = errorIn(reply);
  });
  if (error !== null) throw error;
}

async function transfer(redis: RedisStrings, [from, to]: readonly string[]): Promise<void> {
  await redis.pipeline(["MULTI", `DECR ${from}`, `INCR ${to}`, "EXEC"]);
}
