/** Chooses the program that checks, packs and publishes the package. */

/**
 * The arguments of `deno` that run Deno 2.9.9, the last version that has `publish` and `pack` built in. Deno 2.9.10
 * needs version 0.16 of the npm package `jsr` for both, and fails if its registry lacks that version.
 */
export const PACKAGER: readonly string[] = ["run", "-qA", "--no-config", "--no-lock", "npm:deno@2.9.9"];
