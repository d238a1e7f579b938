import { formatAddress, isLoopback, parseAddress } from "../../storage/env/address.ts";
import type { HttpOptions } from "../../actors/node/options.ts";
import { SETTINGS } from "../../actors/node/settings_table.ts";
import { readPublicUrl } from "./proxy.ts";

/** Returns the address of the HTTP port if other machines can use it without encryption; otherwise null. */
export function plainHttpOf(http: HttpOptions | undefined): string | null {
  if (
    http === undefined || http.certificate !== undefined ||
    isLoopback(http.host ?? SETTINGS["http.host"].byDefault)
  ) {
    return null;
  }
  return formatAddress({ host: http.host!, port: http.port });
}

/** Returns the address of the dashboard. `own` is the address at which others reach this node. */
export function dashboardOf(
  { host = SETTINGS["http.host"].byDefault, port, certificate, url }: HttpOptions,
  own: string,
): string {
  if (url !== undefined) return readPublicUrl(url).href;
  const isEverywhere = host === "0.0.0.0" || host === "::";
  const name = isEverywhere ? parseAddress(own)?.host ?? host : host;
  return `${certificate === undefined ? "http" : "https"}://${formatAddress({ host: name, port })}/`;
}
