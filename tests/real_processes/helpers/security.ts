/** Secures real nodes as the manual describes: with a cluster secret, a TLS certificate, and an application user. */

import { newAuthority, type Signed, signedBy } from "../../../cli/common/certificates.ts";
import type { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { createCredentials } from "../../../net/sockets/credentials.ts";
import { RealNetwork } from "../../../net/sockets/network.ts";
import { startTls } from "../../../net/sockets/start_tls.ts";
import type { Network } from "../../../storage/env/environment.ts";
import { newSecret, until } from "./harness.ts";

const TIMEOUT_MS = 30_000;

/** What the nodes and clients of a secured cluster need. It is plain data, so another process can get it as JSON. */
export interface Security {
  /** The flags of every node. */
  readonly secretFlags: readonly string[];
  /** The further flags of a node that has an HTTP or a Redis port. */
  readonly certificateFlags: readonly string[];
  /** The same certificate and key, for the options of `Node.start`. */
  readonly certified: Signed;
  /** The variables of an operator's commands. */
  readonly variables: { readonly DENAMO_SECRET_PATH: string };
  /** The options of `Client.connect` for an operator. */
  readonly operator: { readonly secrets: readonly string[] };
  /** The options of `Client.connect` for the application, once {@link addUser} has run. */
  readonly login: { readonly user: string; readonly password: string; readonly authority: string };
  /** The authority of the HTTP and Redis ports, in PEM form. Their certificate is for 127.0.0.1 and localhost. */
  readonly ca: string;
  /** The application's `Authorization` header. */
  readonly authorization: string;
}

/** Make a secret and a certificate, and write their files into a directory. */
export async function createSecurity(directory: string): Promise<Security> {
  const [secret, user, password, signer] = [newSecret(), "app", newSecret(), await newAuthority()];
  const { certificate, key } = await signedBy(signer, ["127.0.0.1", "localhost"], 365);
  const flagOf = (name: string, text: string) => {
    Deno.writeTextFileSync(`${directory}/${name}`, text, { mode: 0o600 });
    return [`--${name}`, `${directory}/${name}`];
  };
  const operator = { secrets: [secret] };
  const { authorities: [authority] } = await createCredentials(operator);
  return {
    secretFlags: flagOf("secret-path", secret),
    certificateFlags: [...flagOf("http-certificate", certificate), ...flagOf("http-key", key)],
    certified: { certificate, key },
    variables: { DENAMO_SECRET_PATH: `${directory}/secret-path` },
    operator,
    login: { user, password, authority: authority! },
    ca: signer.certificate,
    authorization: `Basic ${btoa(`${user}:${password}`)}`,
  };
}

/** Add the application's user, who may read and write all keys. Resolves when the nodes of all `operators` know it. */
export async function addUser({ login }: Security, ...operators: Client[]): Promise<void> {
  const change = {
    name: login.user,
    password: login.password,
    rights: { role: "write", prefixes: [] },
  } as const;
  const isKnownTo = async (client: Client) =>
    (await client.admin("users", {})).users.some(({ name }) => name === login.user);
  await until("a new user", async () => {
    await operators[0]!.admin("changeUser", change, { timeoutMs: TIMEOUT_MS });
    return await isKnownTo(operators[0]!);
  });
  for (const client of operators) await until("a node that knows the user", () => isKnownTo(client));
}

/** A network for connections with TLS to HTTP and Redis ports. */
export function tlsNetwork({ ca }: Pick<Security, "ca">): Network {
  return new RealNetwork((socket, signal) =>
    startTls(socket, { hostname: "127.0.0.1", authority: ca }, signal)
  );
}

/** Connect to a Redis port with TLS, and log in as the application. Rejects if that fails or takes too long. */
export async function connectToRedis(
  security: Security,
  port: number,
  timeoutMs = TIMEOUT_MS,
): Promise<RedisClient> {
  const client = new RedisClient(await tlsNetwork(security).connect({ host: "127.0.0.1", port }, timeoutMs));
  const timer = setTimeout(() => client.close(), timeoutMs);
  const answer = await client.ask(`AUTH ${security.login.user} ${security.login.password}`).catch(String);
  clearTimeout(timer);
  if (answer === "OK") return client;
  client.close();
  throw new Error(`the login at port ${port} failed: ${answer}`);
}
