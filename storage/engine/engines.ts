/**
 * The names of the engines. Configurations and data directories use these names.
 *
 * @module
 */

/** The name of an engine. */
export type EngineName = "memory" | "bitcask" | "lsm";

/** The names of all engines. */
export const ENGINES: readonly EngineName[] = ["memory", "bitcask", "lsm"];

/** The engine of a node if its configuration does not name one. */
export const DEFAULT_ENGINE: EngineName = "lsm";

/** Returns the directory of a store inside the data directory `path`. Each engine has its own directory there. */
export function storeDirectory(path: string, engine: EngineName): string {
  return `${path}/${engine}`;
}
