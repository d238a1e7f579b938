/** Keeps a run within its limit of time on a slow machine. */

/**
 * Whether this test file began after the time in `SKIP_LONG_AFTER`, in seconds since 1970. The longest tests are then
 * skipped, and counted as skipped. Only `.ci/run` sets that variable.
 */
export const IS_LATE: boolean = Date.now() / 1000 > Number(Deno.env.get("SKIP_LONG_AFTER") ?? Infinity);
