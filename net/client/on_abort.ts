/**
 * Listens to abort signals. A program may give one signal to thousands of calls, but Node warns of a leak if a signal
 * has more than ten listeners. So all calls share one listener, which is removed when the last of them has ended.
 */

const listening = new WeakMap<AbortSignal, Set<() => void>>();

function callAll(this: AbortSignal): void {
  for (const callback of listening.get(this) ?? []) callback();
}

/** Calls `callback` when the signal fires, but not if it has fired already. Returns a function that stops listening. */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (signal === undefined) return ignore;
  const callbacks = listening.get(signal) ?? new Set();
  if (callbacks.size === 0) {
    listening.set(signal, callbacks);
    signal.addEventListener("abort", callAll);
  }
  callbacks.add(callback);
  return () => {
    if (callbacks.delete(callback) && callbacks.size === 0) signal.removeEventListener("abort", callAll);
  };
}

function ignore(): void {}
