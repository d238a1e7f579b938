/**
 * The argument of `deno` for a process that runs tests or histories. A larger young generation and no helper threads
 * save CPU time, and parallel tests leave no core idle.
 */
export const TEST_V8_FLAGS =
  "--v8-flags=--single-threaded-gc,--min-semi-space-size=32,--max-semi-space-size=32";
