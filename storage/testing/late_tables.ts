/**
 * A planted bug in the copy of an LSM tree.
 *
 * @module
 */

import type { copyTree } from "../lsm/whole_store.ts";

/** Returns a `copyTree` that pins the log at the call, but takes the tables only when the copy starts. */
export function copyWithLateTables(original: typeof copyTree): typeof copyTree {
  return (tree, directory, onProgress, start) => {
    const late = new Proxy(tree, {
      get: (_, name) =>
        name !== "hold" ? Reflect.get(tree, name) : async (task: Parameters<typeof tree.hold>[0]) => {
          await start;
          return await tree.hold(task);
        },
    });
    return original(late, directory, onProgress, start);
  };
}
