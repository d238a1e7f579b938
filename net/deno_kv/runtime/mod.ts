/**
 * Runs programs for Deno KV on a cluster. {@link openKv} returns a real `Deno.Kv`, which reaches the cluster through a
 * client in the same process. `cli/docs/start/coming-from-deno-kv.md` lists the differences from a local database.
 *
 * @example Run it with `--unstable-kv`
 * ```ts ignore
 * import { openKv } from "@denamo/denamo/kv";
 *
 * using kv = await openKv("127.0.0.1:3001", { database: "shop" });
 * await kv.atomic().set(["users", "ann"], { joined: new Date() }).sum(["count"], 1n).commit();
 * ```
 *
 * @module
 */

export { copyKvFile, type CopyKvFileOptions } from "./copy_file.ts";
export type { OpenKvOptions } from "./open_database.ts";
export { openKv } from "./open_kv.ts";
