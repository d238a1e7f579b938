/**
 * Distinguishes expected failures from bugs.
 *
 * Background work must survive a failed disk, damaged data, and a peer that is silent or answers nonsense. But if it
 * catches every error, a `TypeError` looks like one of these, and the work fails for ever without being noticed. So it
 * catches only the errors in `EXPECTED`. Any other error crashes the actor, which logs the stack and is
 * restarted.
 *
 * A promise that nobody awaits must end in `.catch(context.crash)`, because an unhandled rejection terminates the
 * process. Client calls follow a different rule: `actors/calls/bugs.ts`.
 */

/** The expected errors, listed by name because most of their classes belong to higher layers. */
const EXPECTED: ReadonlySet<string> = new Set([
  "AskError", // an actor did not reply, or its reply did not match the schema
  "DiskError",
  "EngineError",
  "ObjectFormatError",
]);

/** Whether this error has an external cause, such as a failed disk or peer, rather than being a bug. */
export function isExpected(error: unknown): boolean {
  return error instanceof Error && EXPECTED.has(error.name);
}

/**
 * Call this at the start of a `catch` block that handles only expected failures.
 *
 * @throws the error itself, if it is a bug
 */
export function throwIfBug(error: unknown): asserts error is Error {
  if (!isExpected(error)) throw error;
}

/**
 * Returns a handler for `Promise.catch` that turns an expected failure into `outcome`, and rethrows any other error.
 */
export function ifExpected<const T>(outcome: T): (error: unknown) => T {
  return (error) => {
    throwIfBug(error);
    return outcome;
  };
}
