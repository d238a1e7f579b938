/** Opens the first connection of a client and, if the caller requests it, retries until the cluster is available. */

import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { ConnectOptions } from "./client_options.ts";
import type { ClientEnvironment } from "./client_settings.ts";
import { abortedBy, type Outcome } from "./errors.ts";
import { onAbort } from "./on_abort.ts";
import { RetryLoop } from "./retry_loop.ts";
import type { Router } from "./router.ts";

type Connected = Outcome<{ readonly ok: true }>;

/** After a failure the caller must close `router`, because an attempt may still be running. */
export function connectWithRetries(
  router: Router,
  environment: ClientEnvironment,
  { failFast = true, timeoutMs, signal }: ConnectOptions,
): Promise<Connected> {
  const { clock } = environment;
  const hasTimeout = timeoutMs !== undefined;
  const deadline = clock.now() + (timeoutMs ?? LIMITS.defaultDeadlineMs);
  const attempt = async (): Promise<Connected> => {
    if (signal?.aborted) return abortedBy(signal);
    let interrupt: (failure: Connected) => void;
    const interrupted = new Promise<Connected>((resolve) => interrupt = resolve);
    const onTimeout = () => interrupt(definiteFailure("connect", `no node was ready within ${timeoutMs} ms`));
    // Set no timer for a distant deadline: the timer might overflow, and the attempt times out on its own much earlier.
    const leftMs = deadline - clock.now();
    const timer = hasTimeout && leftMs <= LIMITS.deadlineMs ? clock.after(leftMs, onTimeout) : null;
    const stopListening = onAbort(signal, () => interrupt(abortedBy(signal!)));
    try {
      return await Promise.race([router.connect(hasTimeout), interrupted]) ?? { ok: true };
    } finally {
      timer?.cancel();
      stopListening();
    }
  };
  return new RetryLoop(environment, failFast && !hasTimeout).run("plain", deadline, signal, attempt);
}
