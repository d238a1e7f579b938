/** Chooses the program that checks the package for JSR, and publishes it. */

/**
 * The arguments of `deno` that run `deno publish` in Deno 2.9.9, the last version that publishes by itself. Deno 2.9.10
 * needs version 0.16 of the npm package `jsr` for that, and fails if its registry lacks that version.
 */
export const PUBLISH: readonly string[] = [
  "run",
  "-qA",
  "--no-config",
  "--no-lock",
  "npm:deno@2.9.9",
  "publish",
];
