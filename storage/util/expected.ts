/**
 * Tells expected failures from bugs.
 *
 * Background work must outlast a failed disk, damaged data, and a peer that is silent or answers nonsense. But if it
 * catches every error, a `TypeError` looks like one of these, and the work fails for ever without being noticed. So it
 * catches only the errors of this list. Any other error crashes the actor, which logs the stack and is restarted.
 *
 * A promise that nobody awaits must end in `.catch(context.crash)`, because an unhandled rejection ends the process.
 * The call of a client follows another rule: `actors/calls/bugs.ts`.
 */

/** The list has names, because most of the classes belong to higher layers. */
const EXPECTED: ReadonlySet<string> = new Set([
  "AskError", // an actor has not answered; a reply that breaks its schema is no answer
  "DiskError",
  "EngineError",
  "ObjectFormatError",
]);

/** Whether the world has caused this error, and not a bug. */
export function isExpected(error: unknown): boolean {
  return error instanceof Error && EXPECTED.has(error.name);
}

/** Begins a `catch` block that handles only expected failures. @throws the error itself, if it is a bug */
export function throwIfBug(error: unknown): asserts error is Error {
  if (!isExpected(error)) throw error;
}

/** Returns a handler for `Promise.catch` that turns an expected failure into `outcome`, and throws a bug again. */
export function ifExpected<const T>(outcome: T): (error: unknown) => T {
  return (error) => {
    throwIfBug(error);
    return outcome;
  };
}
