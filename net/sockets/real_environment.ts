/** The real environment: implements {@link Environment} with Deno and the built-in modules of Node. */

import { type Environment, NetworkError } from "../../storage/env/environment.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { RealDisk } from "../../storage/env/real/disk.ts";
import { type LogFormat, type LogLevel, logToStderr, realLog } from "../../storage/env/real/log.ts";
import { RealNetwork } from "./network.ts";
import { RealRandom } from "../../storage/env/real/random.ts";

export type { LogFormat, LogLevel };
export {
  absolutePath,
  machineMemoryBytes,
  removeDirectory,
  temporaryDirectory,
} from "../../storage/env/real/process.ts";

/** The options of {@link realEnvironment}. */
export interface RealOptions {
  /** The name of the node on each line of its log. */
  readonly node: string;
  /** The lowest level of the lines that the node logs. Default `info`. */
  readonly logLevel?: LogLevel;
  /** Write the whole log of this process to standard error in this format (see {@link logToStderr}). */
  readonly logFormat?: LogFormat;
  /** Without `logFormat`, the lowest level of the lines that go to standard error. Default `silent`. */
  readonly stderrLevel?: LogLevel;
}

/**
 * Create an environment that uses this machine.
 *
 * @example
 * ```ts
 * import { realEnvironment } from "./real_environment.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const environment = realEnvironment({ node: "n1", logLevel: "warn" });
 * const listener = await environment.network.listen({ host: "127.0.0.1", port: 0 });
 * const connection = await environment.network.connect(listener.endpoint, 1000);
 * assertEquals(connection.remote.port, listener.endpoint.port);
 * connection.close();
 * listener.close();
 * ```
 */
export function realEnvironment(options: RealOptions): Environment {
  if (options.logFormat) logToStderr(options.logFormat);
  const log = realLog(options.node, options.logLevel ?? "info", options.stderrLevel);
  return {
    clock: new RealClock(),
    random: new RealRandom(),
    disk: new RealDisk(log),
    network: new RealNetwork(),
    fetch: realFetch,
    log,
  };
}

/** Reading the body of a response stops after this many characters, so that a server cannot fill the node's memory. */
const MAX_BODY_CHARACTERS = 64 * 1024;

async function readStart({ body }: Response): Promise<string> {
  let text = "";
  try {
    for await (const part of body?.pipeThrough(new TextDecoderStream()) ?? []) {
      text += part;
      if (text.length > MAX_BODY_CHARACTERS) break;
    }
  } catch {
    // The status has arrived, and is still valid.
  }
  return text;
}

const realFetch: Environment["fetch"] = async (url, request, timeoutMs) => {
  const signal = AbortSignal.timeout(timeoutMs);
  try {
    const response = await fetch(url, { ...request, redirect: "manual", signal });
    return {
      status: response.status,
      headers: Object.fromEntries(response.headers),
      body: await readStart(response),
    };
  } catch (error) {
    if (signal.aborted) {
      throw new NetworkError("timeout", `${new URL(url).host} did not answer in ${timeoutMs} ms`);
    }
    const { message, cause } = error as Error;
    const reason = cause instanceof Error ? cause.message : message;
    // Remove the URL from the message, because its query string may contain a token.
    throw new NetworkError("failed", reason.replace(/ for url \(\S*\)/, ""));
  }
};
