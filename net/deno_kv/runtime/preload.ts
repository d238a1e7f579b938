/**
 * With `deno run --unstable-kv --preload @denamo/denamo/kv/preload`, a program's own `Deno.openKv()` opens a database
 * of a cluster. A call with a path still opens that file. Workers and `deno serve` ignore `--preload`, so their main
 * modules must import this module first.
 *
 * - `DENAMO_KV_URL` has the addresses of the cluster, or a `denamo://` URL.
 * - `DENAMO_KV_DATABASE` has the name of the database. Default `default`.
 * - `DENAMO_USER_PATH` names the file that `denamo user add` has written, if the cluster has a secret.
 *
 * @module
 */

import { openKv } from "./open_kv.ts";

/** Deno rejects this as an invalid URL, and quotes it in the error. */
const NO_DEFAULT_PATH = "http://[import the preload module of denamo in this worker or process]";

async function openCluster(): Promise<Deno.Kv> {
  const url = Deno.env.get("DENAMO_KV_URL");
  if (!url) throw new TypeError("set DENAMO_KV_URL to the addresses of the cluster, such as 127.0.0.1:3001");
  const userPath = Deno.env.get("DENAMO_USER_PATH");
  const user = userPath ? JSON.parse(await Deno.readTextFile(userPath)) : {};
  return await openKv(url, { ...user, database: Deno.env.get("DENAMO_KV_DATABASE") ?? "default" });
}

if ("openKv" in Deno) {
  const openPath = Deno.openKv;
  const value = (path?: string) => path === undefined || path === null ? openCluster() : openPath(path);
  Object.defineProperty(Deno, "openKv", { value });
  // A worker without this module would silently open a local file. It inherits this variable, and fails instead.
  Deno.env.set("DENO_KV_DEFAULT_PATH", NO_DEFAULT_PATH);
}
