/** Parses the first argument of `Client.connect`. Error messages never quote text that may contain a password. */

import { DEFAULT_PORT, parseAddress } from "../../storage/env/address.ts";
import type { ConnectOptions } from "./client_options.ts";
import { readOptions, refuse } from "./read_options.ts";

/** Parses a `denamo://` URL. The standard `URL` class cannot be used, because it accepts only one host. */
const URL_FORM = /^denamo:\/\/(?:([^:/?#]*):([^/?#]*)@)?([^@/?#]+)\/?(?:\?authority=([^&#]+))?$/i;
const BAD_URL = "the URL does not have the form denamo://user:password@host:port,host:port?authority=…; " +
  "give only one URL, and encode its user, password and authority with encodeURIComponent";

/** Returns each address as `host:port`, and a checked copy of the options that includes the credentials of a URL. */
export function readAddresses(
  given: string | readonly string[],
  options: ConnectOptions,
): { readonly addresses: string[]; readonly options: ConnectOptions } {
  const texts: readonly unknown[] = Array.isArray(given) ? given : [given];
  // A string read from an environment variable or a file may contain several addresses and end with a newline.
  const text = texts.every((part) => typeof part === "string") ? texts.join().trim() : "";
  if (split(text).length === 0) {
    throw new TypeError(
      'a client needs the address of a node, "host:port", or a list of them, or a URL as text',
    );
  }
  if (!/[@/]|^denamo%|^denamo:(?!\d+(,|\s|$))/i.test(text)) {
    const addresses = split(text).map((address) =>
      withPort(address) ?? refuse(`${address} is not host:port`)
    );
    return { addresses, options: readOptions("connect", options) };
  }
  const [, user, password, hosts = "", authority] = URL_FORM.exec(text) ?? refuse(BAD_URL);
  // Empty credentials usually come from an unset variable in a template. Reject them, because a client without
  // credentials would trust any node.
  if (user === "" && password === "") {
    refuse("the secret in the URL is empty; give it, or leave out :@");
  }
  const credentials = {
    ...(user
      ? { user: decode(user), password: decode(password!) }
      : password && { secrets: [decode(password)] }),
    ...(authority && { authority: decode(authority) }),
  };
  const twice = Object.keys(credentials).find((name) => options[name as keyof ConnectOptions] !== undefined);
  if (twice !== undefined) refuse(`connect: give ${twice} in the URL or as an option, not both`);
  return {
    addresses: hosts.split(",").map((host) => withPort(host.trim()) ?? refuse(BAD_URL)),
    options: readOptions("connect", { ...options, ...credentials }),
  };
}

function split(text: string): string[] {
  return text.split(/[,\s]+/).filter((address) => address !== "");
}

/**
 * Adds the default port if it is missing. Returns null if `address` is neither `host` nor `host:port`. A bare number is
 * rejected, because it is a port without a host.
 */
function withPort(address: string): string | null {
  if (/^\d+$/.test(address)) return null;
  return [address, `${address}:${DEFAULT_PORT}`].find((candidate) => parseAddress(candidate) !== null) ??
    null;
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    refuse(BAD_URL);
  }
}
