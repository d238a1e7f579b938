/**
 * True in `deno task test --all`, which runs for every change. A test file may then leave its expensive variants to
 * the night: `--night` runs every test file that mentions this name, in full. So does `deno task test FILE`.
 */
export const IS_DAY = Deno.args.includes("--day");
