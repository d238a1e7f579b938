/**
 * The release runs `deno run -A cli/tools/check_release.ts`. Between releases, the protocol may be ahead of the
 * newest fixtures. A release with such fixtures would leave its additions unguarded.
 */

import { existsSync } from "node:fs";
import denoJson from "../../deno.json" with { type: "json" };
import { PROTOCOL_VERSION, type ProtocolVersion } from "../../storage/util/protocol_version.ts";

/** Throws unless `directory` has fixtures that were recorded with exactly the present protocol. */
export function checkRelease(directory: string): void {
  const path = `${directory}/release.json`;
  const advice = "tests/fixtures/README.md says how to record them";
  if (!existsSync(path)) throw new Error(`${directory} has no fixtures; ${advice}`);
  const recorded = nameOf(JSON.parse(Deno.readTextFileSync(path)).protocol);
  const present = nameOf(PROTOCOL_VERSION);
  if (recorded === present) return;
  throw new Error(`the fixtures have protocol ${recorded}, but the release speaks ${present}; ${advice}`);
}

function nameOf({ major, minor }: ProtocolVersion): string {
  return `${major}.${minor}`;
}

if (import.meta.main) checkRelease(`${import.meta.dirname}/../../tests/fixtures/${denoJson.version}`);
