/**
 * Assertions state what the code itself must keep true. A failed assertion is a bug in denamo.
 *
 * An assertion never checks input: a message or a file that is not valid gets an ordinary error. A failed assertion
 * crashes its actor, and the supervisor restarts it. So catch it only to report it (`actors/calls/bugs.ts`). Keep
 * the message constant, because an argument is computed even if the assertion holds.
 *
 * @module
 */

import { assert as stdAssert } from "@std/assert/assert";

/** The message of every failed assertion begins with this text. Simulation tests search the log for it. */
export const ASSERTION_FAILED = "an assertion failed";

/**
 * The `assert` of `@std/assert`, with the types that its npm package lacks.
 *
 * @param message says what has gone wrong if the condition is false
 * @throws {Error} an `AssertionError` if the condition is false
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) stdAssert(condition, `${ASSERTION_FAILED}: ${message}`);
}

/** Whether an error is a failed assertion, or has one as its `cause`. */
export function isFailedAssertion(error: unknown): boolean {
  return error instanceof Error && (error.name === "AssertionError" || isFailedAssertion(error.cause));
}
