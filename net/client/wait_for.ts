import type { Clock } from "../../storage/env/environment.ts";
import { onAbort } from "./on_abort.ts";

/**
 * Wait for an event. Resolves to `done` when the event happens, to `late` at the time `until`, and to `aborted` if
 * the signal fires. `start` must register a callback for the event, and return a function that unregisters it.
 * If `start` returns null instead, the result is `done` at once.
 */
export function waitFor(
  clock: Clock,
  until: number,
  signal: AbortSignal | undefined,
  start: (done: () => void) => (() => void) | null = () => () => {},
): Promise<"done" | "late" | "aborted"> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve("aborted");
    const end = (how: "done" | "late" | "aborted") => {
      timer?.cancel();
      stopListening();
      if (how !== "done") withdraw?.();
      resolve(how);
    };
    const withdraw = start(() => end("done"));
    if (withdraw === null) return resolve("done");
    const timer = until === Infinity ? null : clock.after(until - clock.now(), () => end("late"));
    const stopListening = onAbort(signal, () => end("aborted"));
  });
}
