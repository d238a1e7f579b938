/** Connections that are secured with a cluster's secret, or with the password of a user. */

import type { Log, Network } from "../../storage/env/environment.ts";
import type { Secrets } from "../sockets/credentials.ts";
import type { SecureNetwork } from "../sockets/secure_network.ts";
import { concatBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { FrameWriter } from "./frames/frame_writer.ts";
import { REFUSED } from "./messages/handshake_messages.ts";
import { writeMessage } from "./messages/message.ts";

/**
 * Returns a copy of `environment` whose connections are encrypted and reach only processes that know a secret of the
 * cluster. The caller authenticates with a secret or a user's credentials from `keys`. If `keys` has neither, returns
 * `environment` unchanged. Connections that are refused are logged.
 *
 * @param authority the cluster's certificate, with which a client that logs in as a user verifies the nodes
 * @throws {RangeError} when a secret is too short, or `keys` has a user but `authority` is missing
 */
export async function secured<E extends { readonly network: Network; readonly log?: Log }>(
  environment: E,
  keys: Secrets,
  authority?: string,
): Promise<E> {
  const { secrets, user } = keys;
  if (user === undefined && secrets.length === 0) return environment;
  if (user !== undefined && !authority?.includes("-----BEGIN CERTIFICATE-----")) {
    throw new RangeError(
      `user ${user.name} needs the cluster's CA certificate: "authority" in the file that "denamo user add" writes`,
    );
  }
  // Load the code for encryption only when it is needed.
  const [{ SecureNetwork }, { createCredentials, credentialsOfUser }] = await Promise.all([
    import("../sockets/secure_network.ts"),
    import("../sockets/credentials.ts"),
  ]);
  const credentials = user === undefined
    ? await createCredentials(keys)
    : credentialsOfUser(authority!, user);
  const network = new SecureNetwork(credentials, environment.log);
  network.loginRefusal = loginRefusal();
  return { ...environment, network };
}

/** Returns the frame that refuses a login. It does not say whether the user exists. */
function loginRefusal(): Uint8Array {
  const writer = new FrameWriter(LIMITS.handshakeBytes);
  writeMessage(
    writer,
    REFUSED,
    { number: 0 },
    { code: "unauthenticated", message: "wrong password, or no such user" },
  );
  return concatBytes(...writer.take());
}

/** Returns the environment's encrypted network (see {@link secured}), or undefined if it does not use encryption. */
export function secureNetworkOf({ network }: { readonly network: Network }): SecureNetwork | undefined {
  return "sealKeys" in network ? network as SecureNetwork : undefined;
}

/**
 * Replace the secrets of an environment. Only connections that were made with a removed secret are closed.
 *
 * @throws {Error} when the secrets cannot be used, or the environment was not {@link secured}; then nothing changes
 */
export async function renew(environment: { readonly network: Network }, keys: Secrets): Promise<void> {
  const network = secureNetworkOf(environment);
  if (network === undefined) {
    throw new Error("a node that was started without a secret cannot be given one later");
  }
  const { createCredentials } = await import("../sockets/credentials.ts");
  network.renew(await createCredentials(keys));
}
