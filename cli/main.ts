/**
 * The `denamo` program.
 *
 * @module
 */

import { beginEarlyStop, versionProblem } from "./common/before_loading.ts";

if (import.meta.main) {
  const problem = versionProblem(Deno.version.deno);
  if (problem !== null) {
    Deno.stderr.writeSync(new TextEncoder().encode(`${problem}\n`));
    Deno.exit(1);
  }
  if (Deno.args[0] === "server") beginEarlyStop();
  const { main } = await import("./program.ts"); // loading takes some time
  await main();
}
