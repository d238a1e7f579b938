/** Preloaded by `run.ts`. Deno's `--seed` is not enough for fast-check, which mixes the time into its seed. */

const seed = 1;
// Only test files and their groups have properties. An example in the documentation need not load the library.
if (/(_test\.ts|\.js)$/.test(Deno.mainModule)) (await import("fast-check")).configureGlobal({ seed });
Deno.env.set("FAST_CHECK_SEED", `${seed}`); // for the child processes of `testWithSubstitutes`
