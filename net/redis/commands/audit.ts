/** Checks and logs the commands that only an admin may run. The lines are like those of `net/native/audit.ts`. */

import type { LogFields } from "../../../storage/env/environment.ts";
import type { CommandClient } from "../client/command_client.ts";
import { ReplyError } from "../datatypes/reply.ts";

function audit({ server, user, remote }: CommandClient, command: string, fields: LogFields): void {
  const host = remote.replace(/:\d+$/, ""); // without the port, so that the log can count equal lines
  server.log.info(`administration: ${command}`, { ...fields, remote: host, ...user && { user: user.name } });
}

/**
 * If the client's user is not an admin, logs a refusal and throws a `ReplyError`. `forbidden` completes the
 * error message "user NAME may not ...".
 */
export function requireAdmin(client: CommandClient, command: string, forbidden: string): void {
  const { user } = client;
  if (user === null || user.role === "admin") return;
  audit(client, command, { audit: "refusal", outcome: "forbidden" });
  throw new ReplyError(`NOPERM user ${user.name} may not ${forbidden}`);
}

/**
 * Logs a command before it runs, so that it is recorded even if the node crashes halfway. A failure adds a second line.
 */
export async function runAudited(
  client: CommandClient,
  command: string,
  run: () => unknown,
): Promise<"OK"> {
  const fields = { audit: "action", ...command === "FLUSHDB" && { database: client.database } };
  audit(client, command, { ...fields, outcome: "ok" });
  try {
    await run();
    return "OK";
  } catch (error) {
    audit(client, command, { ...fields, outcome: "failed" });
    throw error;
  }
}
