import { RealClock } from "../../../storage/env/real/clock.ts";
import { RealRandom } from "../../../storage/env/real/random.ts";
import { Client, type ConnectOptions } from "../../api/client_mod.ts";
import { KvDatabase } from "../database/database.ts";
import { KeyLayout } from "../database/layout.ts";
import { StampClock } from "../database/stamps.ts";

/** Options of `openKv`. With a client instead of addresses, only `database` may be given. */
export interface OpenKvOptions extends ConnectOptions {
  /**
   * The name of the database: 1 to 64 letters, digits, dots, dashes or underscores. Its keys begin with `kv:NAME:`, so
   * a user can be restricted to that prefix. Default `default`.
   */
  readonly database?: string;
}

/** All databases of the process share this clock. */
const stamps = new StampClock({ clock: new RealClock(), random: new RealRandom() });

/** Connects to the cluster unless it is a client already. A new client is closed with `stack`. */
export async function openDatabase(
  stack: AsyncDisposableStack,
  cluster: string | readonly string[] | Client,
  { database = "default", ...options }: OpenKvOptions,
): Promise<KvDatabase> {
  const layout = new KeyLayout(database);
  if (!(cluster instanceof Client)) {
    const client = await Client.connect(cluster, { failFast: false, unref: true, ...options });
    return new KvDatabase(stack.use(client), layout, stamps);
  }
  const [unused] = Object.keys(options);
  if (unused !== undefined) throw new TypeError(`the option ${unused} does not apply to an existing client`);
  return new KvDatabase(cluster, layout, stamps);
}
