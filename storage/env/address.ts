/** Parses and formats `host:port` addresses, which appear in the configuration and in the ring's member list. */

import type { Endpoint } from "./environment.ts";
import { LIMITS } from "../util/limits.ts";
import { type Schema, SchemaError, text } from "../util/schema.ts";

/** The port of the native protocol, unless a node is given another one. */
export const DEFAULT_PORT = 3001;

/**
 * Parse an address. An IPv6 address stands in brackets. Returns null if `address` is not valid.
 *
 * @example
 * ```ts
 * import { parseAddress } from "./address.ts";
 * import { assertEquals } from "@std/assert";
 *
 * assertEquals(parseAddress("127.0.0.1:3001"), { host: "127.0.0.1", port: 3001 });
 * assertEquals(parseAddress("[::1]:3001"), { host: "::1", port: 3001 });
 * assertEquals(parseAddress("3001"), null);
 * ```
 */
export function parseAddress(address: string): Endpoint | null {
  const [, bracketed, plain, digits] = /^(?:\[([^\]]+)\]|([^:\s]+)):(\d{1,5})$/.exec(address) ?? [];
  const host = bracketed ?? plain;
  const port = Number(digits);
  return host === undefined || port > 65535 ? null : { host, port };
}

/** Write an endpoint as `host:port`: the opposite of {@link parseAddress}. */
export function formatAddress({ host, port }: Endpoint): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Whether a host is a loopback address, which only this machine can reach. */
export function isLoopback(host: string): boolean {
  return /^(localhost|[0:]*:0*1|(::ffff:)?127(\.\d{1,3}){3})$/i.test(host);
}

/** Whether a host is a wildcard address, like `0.0.0.0` or `::`. Other machines cannot connect to such an address. */
export function isWildcard(host: string): boolean {
  return /^(\*|(::ffff:)?[0:.]+)$/i.test(host);
}

/** Validates that a field of a message is a `host:port` address. */
export const hostAndPort: Schema<string> = (value, path) => {
  const address = text(LIMITS.nameBytes, 1)(value, path);
  if (parseAddress(address) === null) throw new SchemaError(path, "host:port", value);
  return address;
};
