/** Tells the reader where the source files are. The reader may have only the package or the compiled program. */

import configuration from "../../deno.json" with { type: "json" };

export const SOURCE_NOTE = "These source files are in denamo's repository, " +
  `and in the JSR package ${configuration.name}@${configuration.version}.`;

/** Returns the URL of a source file if the program runs from a registry, and otherwise its path in the repository. */
export function locate(path: string, root: URL = new URL("../../", import.meta.url)): string {
  return root.protocol === "file:" ? path : new URL(path, root).href;
}
