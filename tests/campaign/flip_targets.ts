/** The list of all targets: the files in which the flip campaign flips bits. */

import { engineFlipTarget, RECIPES } from "./flip_engines.ts";
import type { FlipTarget } from "./flip_target.ts";
import { nodeFlipTarget } from "./flip_node.ts";

const NODE = "node: journal";

/** The names of all targets. */
export const FLIP_TARGETS: readonly string[] = [...Object.keys(RECIPES), NODE];

/** Create a target. The same name always gives the same files. */
export async function target(name: string): Promise<FlipTarget> {
  return name === NODE ? await nodeFlipTarget(name) : await engineFlipTarget(name, RECIPES[name]!);
}
